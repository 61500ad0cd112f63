"""Gives an absent node that may be booting `amf.boot_time` to join before it is fenced.

This only delays fences, and releases nothing, so the members need not agree on it. They share what they have
seen, because the member that fences may have just booted itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from typing import Final

from aisexec.config.types.failover_time import BOOT_TIME_MS
from aisexec.services.base.service import Context
from aisexec.services.fencing import messages
from aisexec.services.fencing.messages import BootReport
from aisexec.services.fencing.tasks import POLL_INTERVAL
from aisexec.totem.types import Configuration

BOOT_TIME_KEY: Final = "amf.boot_time"

SAME_DEPARTURE: Final = 5.0
"""A member that has lost a node within this many seconds of its shutdown has only missed the announcement."""


class BootWait:
    """Knows how each absent node has left, and so for how long it may still be booting."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.on_change: Callable[[], None] = lambda: None
        self._started_at = context.now
        """The earliest start of a daemon whose observations this one has, including its own."""
        self._stopping: set[int] = set()
        """The nodes that have announced a shutdown since they last joined."""
        self._shut_down_at: dict[int, float] = {}
        self._vanished_at: dict[int, float] = {}
        self._ended: set[int] = set()
        """The nodes whose wait has ended early."""
        self._awaited: Set[int] = frozenset()
        self._term = self._reported_term = 0

    def start(self) -> None:
        self._started_at = self._context.now
        self._context.map.track(BOOT_TIME_KEY, lambda change: self._notify_soon())

    def _notify_soon(self) -> None:
        self._context.call_later(0.0, self.on_change)

    @property
    def _boot_time(self) -> float:
        return self._context.map.number(BOOT_TIME_KEY, BOOT_TIME_MS) / 1000

    @property
    def shut_down(self) -> set[int]:
        """The absent nodes that were shutting down when a member last saw them."""
        shutdowns = self._shut_down_at.items()
        return {node for node, at in shutdowns if self._vanished_at.get(node, at) < at + SAME_DEPARTURE}

    def time_left(self, nodeid: int) -> float:
        """Return the seconds for which a node must not be fenced, because it may be booting."""
        if nodeid not in self._awaited or nodeid in self._ended:
            return 0.0
        if nodeid in self.shut_down:
            since = self._shut_down_at[nodeid]
        elif nodeid in self._vanished_at:
            return 0.0
        else:
            since = self._started_at
        return max(0.0, since + self._boot_time - self._context.now)

    def end(self, nodeid: int) -> None:
        """End the wait for a node on all members."""
        if self.time_left(nodeid):
            self._ended.add(nodeid)
            self._send()
            self._notify_soon()

    # Inputs from the ledger.

    def on_configuration(self, change: Configuration, stopping: Iterable[int]) -> None:
        """Note a membership change. The members `stopping` have announced a shutdown in the last ring."""
        # Of nodes that stop together, one may stay for a further ring, and announce nothing in that one.
        self._stopping.update(stopping)
        for nodeid in change.left:
            self.note_departure(nodeid, self._context.ring_ended_at, is_shutdown=nodeid in self._stopping)
        for nodeid in change.joined:
            self._stopping.discard(nodeid)
            self._ended.discard(nodeid)
            self._shut_down_at.pop(nodeid, None)
            self._vanished_at.pop(nodeid, None)

    def note_departure(self, nodeid: int, at: float, *, is_shutdown: bool) -> None:
        times = self._shut_down_at if is_shutdown else self._vanished_at
        times[nodeid] = max(at, times.get(nodeid, at))

    def on_fresh_term(self) -> None:
        """Forget which waits have ended early, because a node that was off may be booting by now."""
        self._ended.clear()

    def follow(self, term: int, awaited: Set[int]) -> None:
        """Take the time that identifies the term, and the nodes to fence that were not lost from a term."""
        self._term = term
        self._awaited = awaited
        if awaited and self._boot_time and term != self._reported_term:
            self._reported_term = term
            self._context.call_later(0.0, self._send)

    # Messages.

    def _send(self) -> None:
        if not (self._awaited and self._boot_time):
            return
        report = BootReport(
            self._term,
            self._age(self._started_at),
            tuple((nodeid, self._age(at)) for nodeid, at in sorted(self._shut_down_at.items())),
            tuple((nodeid, self._age(at)) for nodeid, at in sorted(self._vanished_at.items())),
            tuple(sorted(self._ended)),
        )
        if not self._context.multicast([messages.encode(report)]):
            self._context.call_later(POLL_INTERVAL, self._send)

    def _age(self, time: float) -> int:
        return max(0, round(1000 * (self._context.now - time)))

    def on_report(self, sender: int, data: bytes) -> None:
        context = self._context
        report = messages.decode_boot_report(data)
        # The ages in a report that a membership change has held up are too low.
        if sender == context.nodeid or report.term != self._term:
            return
        absent = {*context.options.addresses, *self._awaited}.difference(context.members)
        self._started_at = min(self._started_at, context.now - report.running_ms / 1000)
        for departures, is_shutdown in ((report.shut_down, True), (report.vanished, False)):
            for nodeid, age in departures:
                if nodeid in absent:
                    self.note_departure(nodeid, context.now - age / 1000, is_shutdown=is_shutdown)
        self._ended.update(absent.intersection(report.ended))
        self.on_change()
