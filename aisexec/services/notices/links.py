"""Finds the redundant links that are down or avoided while another link still reaches the member."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.disk.faults import printable
from aisexec.services.history.node_events import node_name
from aisexec.services.notices.latches import Finding, Reading
from aisexec_ipc.status.health import NoticeKind, abbreviate

DOWN_CHECKS: Final = 10
"""A link is reported after this many checks in a row, because a new link needs some pings to come up."""


class LinkGauge:
    """Leaves out the nodes that no link reaches, because the status shows those as lost."""

    def __init__(self) -> None:
        self._checks: dict[tuple[int, int], int] = {}
        """The number of checks for which each link has been down, by its number and its node."""

    def readings(self, context: Context) -> Iterator[Reading]:
        if context.links is None:
            return
        down, avoided = [], []
        for nodeid in context.members if len(context.links.local_addresses()) > 1 else ():
            links = context.links.of(nodeid)
            if any(link.connected for link in links):
                down += [(link.number, nodeid) for link in links if not link.connected]
            avoided += [(link.number, nodeid) for link in links if link.is_avoided]
        self._checks = {link: self._checks.get(link, 0) + 1 for link in sorted(down)}
        dead = [link for link, count in self._checks.items() if count >= DOWN_CHECKS]
        if dead or not down:
            yield _reading(context, NoticeKind.LINK_DOWN, dead)
        yield _reading(context, NoticeKind.LINK_AVOIDED, sorted(avoided))


def _reading(context: Context, kind: NoticeKind, links: Sequence[tuple[int, int]]) -> Reading:
    """Return a reading that is bad if there are any `links`, each of which is a number and a node."""
    names = [f"link {number} to {node_name(context, nodeid)}" for number, nodeid in links]
    return Reading(Finding(kind, printable(abbreviate(names))), bool(links), not links)
