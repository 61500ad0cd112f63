"""Delays a shutdown while this node has the only copy of data that another member is still receiving.

Meanwhile the daemon serves clients, renews its lease, feeds the watchdog and extends systemd's stop timeout.
Just after a membership change, it may first need up to 30 s to learn what the others lack.

* The wait ends if the receiving node stops or dies, or if all nodes are stopped.
* If this node's disk fails, it waits at least until the receiving node has durable state in memory.
* If the receiving node's disk fails, this node waits only for the data that is not durable.
* If all nodes with the data stop at once, at least one stays until the copy ends, although it may have
  stopped its services and released its locks.
"""

from __future__ import annotations

from math import inf
from typing import cast

from aisexec.exit_limits import SETTLE_TIMEOUT, SYNC_TIMEOUT, TRANSFER_TIMEOUT
from aisexec.node.executive import Executive
from aisexec.services.base.exit import ExitWait, Leavers, Reason, Stage, has_time_left
from aisexec.services.base.replicas import Replicas
from aisexec.services.durable.engine import Durable
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING, Log
from aisexec_ipc.status.durable import format_nodes


class Transfers:
    """Decides whether a stopping node has to stay in the ring for the sake of its data."""

    def __init__(self, executive: Executive, now: float) -> None:
        self._executive = executive
        self._deadline = now + TRANSFER_TIMEOUT
        self._asked_at = now
        self._sync_deadline = self._settle_deadline = inf
        self._transfers = ""
        """A description of the transfers that were awaited when the ring was last synchronised."""
        self._leavers = Leavers()
        """The members that have sent any leave message. One that only restarts loses its volatile data too.
        """

    @property
    def wait(self) -> ExitWait:
        """What the node stays for while `must_wait` returns True, and until when at the latest."""
        reason = Reason.TRANSFER if self._transfers else Reason.SYNCHRONISATION
        return ExitWait(reason, self._transfers, self._deadline)

    def must_wait(self, now: float) -> bool:
        """Return True if the node has to stay for now. Log when a wait begins and ends."""
        if now >= self._deadline:
            self._give_up()
            return False
        is_needed = self._is_needed(now)
        if not is_needed:
            self._deadline += now - self._asked_at  # a slow action must not use up the time for a transfer
        self._asked_at = now
        if not is_needed and not self._executive.sync.running:
            self._sync_deadline = inf  # a member can join much later, while the services are still stopping
        return is_needed

    def _is_needed(self, now: float) -> bool:
        executive = self._executive
        services = [service for service in executive.services.values() if not service.is_absent]
        data = [replicas for service in services for replicas in service.replicas()]
        # Even without data, a restart has to await the members' hellos. Otherwise it would stop the services.
        exchanges = (wait for service in services for wait in service.exit_waits(Stage.TRANSFERRING))
        is_settling = has_time_left(exchanges, now)
        awaits_hellos = is_settling and executive.machine.is_restarting
        if not (data or awaits_hellos) or len(executive.totem.members) < 2:
            self._note("")
            return False
        if executive.sync.running:
            self._sync_deadline, self._settle_deadline = min(self._sync_deadline, now + SYNC_TIMEOUT), inf
            ledger = cast("Ledger | None", executive.services.get(Ledger.id))
            can_await_hellos = awaits_hellos and ledger is not None and ledger.is_sync_harmless
            return bool(self._transfers) or now < self._sync_deadline or can_await_hellos
        self._note(self._describe_transfers(data))
        if self._transfers:
            self._sync_deadline = self._settle_deadline = inf
            return True
        self._settle_deadline = min(self._settle_deadline, now + SETTLE_TIMEOUT)
        return now < self._settle_deadline and is_settling

    def _describe_transfers(self, data: list[Replicas]) -> str:
        """Name the data that no staying member has yet, and its receivers. Return "" if there is none."""
        executive = self._executive
        if ledger := cast("Ledger | None", executive.services.get(Ledger.id)):
            self._leavers.note(ledger.facts.ring.left, executive.joined_in)
        staying = self._leavers.staying(executive.totem.members, executive.joined_in) - {executive.nodeid}
        # A loading member is absent from some services, which therefore do not know that it lacks their data.
        durable = cast("Durable | None", executive.services.get(Durable.id))
        loading = durable.catching_up - durable.nodes if durable else frozenset()
        names, awaited = set[str](), set[int]()
        for name, holders, receivers in data:
            is_last = executive.nodeid in holders and staying.isdisjoint(holders)
            if is_last and (lacking := staying & (receivers | loading)):
                names.add(name)
                awaited |= lacking
        if not names:
            return ""
        return f"{', '.join(sorted(names))} to {format_nodes(' '.join(map(str, sorted(awaited))))}"

    def _note(self, transfers: str) -> None:
        if transfers and not self._transfers:
            self._log(
                LOG_NOTICE,
                f"Shutdown waits up to {TRANSFER_TIMEOUT:.0f} s for the transfer of {transfers},"
                " because this node has the only current copy",
            )
        elif self._transfers and not transfers:
            self._log(LOG_NOTICE, "Shutdown continues, because no transfer depends on this node any more")
        self._transfers = transfers

    def _give_up(self) -> None:
        if self._transfers:
            self._log(
                LOG_WARNING,
                f"Stopping after {TRANSFER_TIMEOUT:.0f} s without finishing the transfer of"
                f" {self._transfers}. Volatile data that only this node has is lost, and durable state may be"
                " unavailable until you start this node again",
            )
        self._transfers = ""

    def _log(self, priority: int, text: str) -> None:
        self._executive.emit(Log("MAIN", priority, text))
