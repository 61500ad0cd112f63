"""Records the starts and stops of daemons, and the changes of membership, quorum and links."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.services.base.service import Context
from aisexec.services.history.entries import Entry
from aisexec.totem.types import Configuration
from aisexec_ipc.history import EventKind
from aisexec_ipc.status.advice import abbreviate


class NodeEvents:
    """Records nothing in a cluster without services.

    Of the nodes that see a change together, the one with the lowest id records it.
    """

    def __init__(self, context: Context, add: Callable[[Entry], None]) -> None:
        self._context = context
        self._add = add
        self._companions = {context.nodeid}
        """The members that have been in every ring with this node since the last synchronisation."""
        self._left: dict[int, float] = {}
        """The nodes that have left since then, each with the time of the last token of its ring."""
        self._members = {context.nodeid}
        """The members at the last synchronisation."""
        self._was_quorate: bool | None = None
        """None until this daemon has had quorum for the first time."""

    def _record(self, nodeid: int, text: str) -> None:
        if self._context.options.amf.units:
            self._add(Entry(self._context.wall_time, EventKind.NODE, text, nodeid=nodeid))

    def on_start(self) -> None:
        context = self._context
        uptime = max(0, context.wall_time - context.boot_time) / 1e9
        self._record(context.nodeid, f"the daemon has started, {uptime:.0f} s after the machine booted")

    def on_leaving(self) -> None:
        what = "restarting" if self._context.machine.is_restarting else "shutting down"
        self._record(self._context.nodeid, f"the daemon is {what}")

    def on_links_changed(self, down: str) -> None:
        """Record which of this node's redundant links are down, or that none is."""
        text = f"a redundant link is down: {down}" if down else "all links to the other members are up"
        self._record(self._context.nodeid, text)

    def on_configuration(self, change: Configuration) -> None:
        self._companions.difference_update(change.left)
        for nodeid in self._members.intersection(change.left):
            self._left.setdefault(nodeid, self._context.ring_ended_at)

    def on_synchronised(self) -> None:
        context, members = self._context, set(self._context.members)
        if self._is_recorder:
            for nodeid, ended_at in sorted(self._left.items()):
                text = f"left the membership of {self._named(self._companions)}"
                self._record(nodeid, f"{text}; last heard {context.now - ended_at:.1f} s ago")
            if joined := members - self._companions:
                self._record(context.nodeid, f"joined by {self._named(joined)}")
        self._companions, self._members, self._left = set(members), members, {}
        self.on_quorum_known()

    def on_quorum_known(self) -> None:
        """Record a loss of quorum, or its return."""
        context = self._context
        if self._was_quorate is None and not context.quorate:
            return
        is_news, self._was_quorate = self._was_quorate != context.quorate, context.quorate
        if is_news and self._is_recorder:
            what = "quorum" if context.quorate else "no quorum"
            self._record(context.nodeid, f"{what} with {self._named(context.members)}")

    @property
    def _is_recorder(self) -> bool:
        context = self._context
        able = self._companions & context.aisexec_members
        return context.nodeid == min(able | {context.nodeid})

    def _named(self, nodes: Iterable[int]) -> str:
        return abbreviate([node_name(self._context, nodeid) for nodeid in sorted(nodes)])


def node_name(context: Context, nodeid: int) -> str:
    """Return the name of a node in the nodelist or in amf.conf, or else its id."""
    in_services = (node.name for node in context.options.amf.nodes if node.nodeid == nodeid)
    return next(in_services, None) or context.options.names.get(nodeid) or str(nodeid)
