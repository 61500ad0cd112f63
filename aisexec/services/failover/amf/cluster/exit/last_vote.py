"""Keeps a node in the ring during its shutdown, while the members need its vote to stop their services.

Without quorum, the leases would expire and the guards would kill the services. The node therefore announces
that its shutdown takes quorum away, which makes the scheduler stop all services. It waits only for those
stops, and never for another daemon, so any number of nodes can wait at once.

If a change of votes is about to make the vote unnecessary, the node waits for its commit, and nothing stops.

A mismatched member, such as a voter without amf.conf, has no table. The coordinator tells it when to go.

The node gives up after 30 seconds in which no stop is within its timeout and nothing happens. It does not
wait for services that are in maintenance, cannot be stopped, or run on a lost member. A failed stop gets no
node fenced meanwhile. The wait for a change of votes takes at most a lease and five seconds.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from aisexec.exit_limits import COMMIT_MARGIN, HANDOVER_WAIT_MAX, SYNC_WAIT_MAX
from aisexec.services.base.exit import Leavers
from aisexec.services.base.service import Context
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.failover.amf.cluster.exit.awaited_actions import (
    callback_time,
    last_actions,
    nodes_with_services,
)
from aisexec.services.failover.amf.cluster.exit.progress import Progress
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import AmfMessage, ServicesStopped, ShutdownAnnounced
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.last_position import receipt_time
from aisexec.services.history.engine import History
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


def are_shutdowns_announced(context: Context, status: NodeStatus) -> bool:
    """Return True if all members would obey an announcement, and the votes that they need are predictable."""
    table = status.table
    may_have_services = bool(table.cluster.units) or not status.participates
    if not (may_have_services and context.options.votequorum and status.all_report):
        return False
    # With `allow_downscale`, a shutdown itself lowers the number of votes that the others need.
    return not context.options.quorum.allow_downscale


class LastVote:
    """Announces this node's shutdown, and decides how long the daemon stays for the members' services."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, ledger: Ledger, quorum: Quorum, history: History
    ) -> None:
        self._context = local.host.context
        self._status = status
        self._reports = local.reports
        self._ledger = ledger
        self._quorum = quorum
        self._history = history
        self._progress = Progress(self._context)
        """It is watched from when the daemon is about to exit."""
        self._is_shutdown = False
        """False while the exit is a restart. systemd can replace a restart by a stop."""
        self._leavers = Leavers()
        """The members that have announced a shutdown. One that only restarts keeps its vote.

        The first announcement in a new ring counts on these, because `Go` may precede a corrected one.
        """
        self._remaining = 0
        """The number of stops that were outstanding at the latest test for progress."""
        self._stopped_in_ring: int | None = None
        """The ring of the latest `ServicesStopped`."""
        self._is_overdue = False
        self._was_waiting = False
        self._awaits_commit = False
        """True while the members need this vote only until a change is committed. Excludes `takes_quorum`."""
        self.takes_quorum = False
        """True if the members that stay would lack quorum, which the ring still has."""

    def begin(self) -> None:
        """Announce the shutdown. This must precede `NodeStopping`, or services could begin to move."""
        if not self._progress.is_watched:
            self._progress.watch(self._on_timer)
            self.update()

    def update(self) -> None:
        """Decide again, and tell the members if the result has changed."""
        if self._progress.is_watched:
            self._decide()
            self._reports.state(ShutdownAnnounced, self._announcement)
        if self._status.table.mismatched:
            self._reports.state(ServicesStopped, self._stop_report)

    def on_message_without_table(self, sender: int, message: AmfMessage) -> None:
        """Follow the shutdowns and the stops while this node is mismatched."""
        status = self._status
        if isinstance(message, ShutdownAnnounced) and message.ring == status.ring_seq:
            events.on_shutdown_while_mismatched(status.table, sender, message)
        elif isinstance(message, ServicesStopped):
            self._stopped_in_ring = message.ring

    def _stop_report(self) -> ServicesStopped | None:
        status = self._status
        is_awaited = status.is_coordinator and any(map(status.table.shutdowns.get, status.table.mismatched))
        return ServicesStopped(status.ring_seq) if is_awaited and not self._has_services else None

    def _announcement(self) -> ShutdownAnnounced | None:
        self._decide()
        return ShutdownAnnounced(self._status.ring_seq, self.takes_quorum) if self._may_announce else None

    @property
    def _may_announce(self) -> bool:
        return self._is_shutdown and are_shutdowns_announced(self._context, self._status)

    def _decide(self) -> None:
        status = self._status
        self._is_shutdown |= not self._context.machine.is_restarting
        if status.synchronised:
            self._leavers.note(status.table.shutdowns, self._context.joined_in)
        members = frozenset(self._context.members)
        if not self._may_announce or status.table.is_in_maintenance(status.nodeid):
            is_needed = False
        elif status.synchronised:
            has_term = self._ledger.decision.term is not None and self._has_quorum(members)
            is_needed = has_term and self._is_needed(members, self._has_quorum)
            self._awaits_commit = is_needed and not self._is_needed(members, self._has_quorum_after_commit)
        else:
            # Votequorum is still counting the new ring, so only the ledger's charters can be asked.
            is_needed = self.takes_quorum or self._is_needed(members, self._is_majority)
            is_needed = is_needed and self._is_majority(members)
        commit_time = self._ledger.facts.memory.charters.awaited_lease + COMMIT_MARGIN
        self._awaits_commit &= is_needed and self._context.now < self._progress.began_at + commit_time
        self.takes_quorum = is_needed and not self._awaits_commit

    def _is_needed(self, members: Set[int], suffices: Callable[[Set[int]], bool]) -> bool:
        others = members - {self._status.nodeid}
        if staying := self._leavers.staying(others, self._context.joined_in):
            return not suffices(staying)
        # All members leave. With `two_node` or a quorum device, each may still have quorum by itself.
        return not all(suffices({nodeid}) for nodeid in others)

    def _has_quorum(self, nodes: Set[int]) -> bool:
        return self._ledger.explain.would_have_term(nodes, self._quorum.forecast(nodes))

    def _has_quorum_after_commit(self, nodes: Set[int]) -> bool:
        voters = self._ledger.explain.pending_voters()
        is_majority = voters is not None and voters.is_majority(nodes, with_device=True)
        return is_majority and self._quorum.forecast(nodes)

    def _is_majority(self, nodes: Set[int]) -> bool:
        return self._ledger.explain.would_have_term(nodes, quorate=True)

    @property
    def is_vote_needed(self) -> bool:
        """True if the members need this node's vote, even if only until a change is committed."""
        return self.takes_quorum or self._awaits_commit

    @property
    def is_waiting(self) -> bool:
        """True while the daemon has to stay, for a commit or for a service that can still stop."""
        if self._awaits_commit:
            return True
        if not self.takes_quorum or self._is_overdue:
            return False
        status = self._status
        table = status.table
        # Until the announcement is delivered, the scheduler may start a service.
        if status.synchronised and not table.shutdowns.get(status.nodeid):
            return True
        return self._has_services if status.participates else self._stopped_in_ring != status.ring_seq

    @property
    def _has_services(self) -> bool:
        return any(nodes_with_services(self._status.table, self._ledger.fences.failed_stops.members))

    def _on_timer(self) -> None:
        context = self._context
        status = self._status
        self.update()
        # Each action has its own timeout, but a node that receives nothing does not learn of its end.
        is_stalled = context.check_stall() is not None
        if status.synchronised and not status.participates:
            is_progressing = any(self._history.running.values())
        elif status.synchronised:
            # The members report only slow actions, so a series of quick stops shows only in their number.
            failing = self._ledger.fences.failed_stops.members
            before, self._remaining = self._remaining, len(list(nodes_with_services(status.table, failing)))
            actions = last_actions(status.table, self._history, failing)
            is_progressing = self._remaining < before or any(actions)
        else:
            is_progressing = context.now < status.synchronised_until + SYNC_WAIT_MAX
        if not self.takes_quorum or (is_progressing and not is_stalled):
            self._progress.note()
        limit = HANDOVER_WAIT_MAX + callback_time(status.table) + receipt_time(status.table)
        if self.is_waiting and context.now >= self._progress.idle_since + limit:
            self._is_overdue = True
            text = f"Shutdown continues, because no service has made progress for {limit:.0f} s"
            advice = "What still runs stops when its lease expires. See `aisctl service history`"
            context.log(LOG_WARNING, f"{text}. {advice}")
        awaits_stops = self.is_waiting and self.takes_quorum
        if awaits_stops and not self._was_waiting:
            text = "Shutdown waits for all services to stop, because the other nodes will have no quorum"
            context.log(LOG_NOTICE, text)
        self._was_waiting = awaits_stops
