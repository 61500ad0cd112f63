"""Short names for the messages of a run, made of the sender and its serial number."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.corosync.cpg.joinlist import MCAST, PARTIAL_MCAST, SERVICE
from aisexec_tools.sim.cluster.history import History, ProgramSent, Submitted

RANGES_SHOWN = 6
"""The limit of message ranges that are listed in one entry."""

WORKLOAD_PREFIX = b"message "
"""The prefix of workload messages."""

_OF_PROGRAMS = frozenset((exec_id(SERVICE, MCAST), exec_id(SERVICE, PARTIAL_MCAST)))


def is_internal(message: bytes) -> bool:
    """Return True for a service's internal message, False for a workload message."""
    if message.startswith(WORKLOAD_PREFIX) or len(message) < EXEC_HEADER.size:
        return False
    return EXEC_HEADER.unpack(message[: EXEC_HEADER.size]).id not in _OF_PROGRAMS


class Names:
    """Names Totem messages as node.number, and client messages as pid#number."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._internal: dict[int, bool] = {}
        self._serials: dict[tuple[int, int], int] = {}
        self._counts: dict[int, int] = {}
        self._program_serials: dict[tuple[int, int], int] = {}
        self._program_counts: dict[int, int] = {}
        for record in history.records:
            if isinstance(record, Submitted):
                if not self._service(record.message):
                    self._count(self._serials, self._counts, record.incarnation[0], record.message)
            elif isinstance(record, ProgramSent):
                self._count(self._program_serials, self._program_counts, record.pid, record.message)

    def _service(self, message: int) -> bool:
        known = self._internal.get(message)
        if known is None:
            messages = self._history.messages
            known = message < len(messages) and is_internal(messages[message])
            self._internal[message] = known
        return known

    @staticmethod
    def _count(
        serials: dict[tuple[int, int], int], counts: dict[int, int], sender: int, message: int
    ) -> None:
        if (sender, message) not in serials:
            counts[sender] = serials[sender, message] = counts.get(sender, 0) + 1

    def totem(self, messages: Sequence[tuple[int, int]]) -> str:
        """Summarise delivered (sender, message) pairs, as in "5 delivered: 1.4..1.7, 3.2; 2 internal"."""
        own = [pair for pair in messages if not self._service(pair[1])]
        others = len(messages) - len(own)
        if not own:
            return f"{others} internal delivered"
        words = _ranges(((s, self._serials.get((s, m)), m) for s, m in own), ".")
        return f"{len(own)} delivered: {words}" + (f"; {others} internal" if others else "")

    def program(self, messages: Iterable[tuple[int, int]]) -> str:
        """Summarise delivered (pid, message) pairs, as in "1004#4..1004#15"."""
        return _ranges(((s, self._program_serials.get((s, m)), m) for s, m in messages), "#")


def _ranges(messages: Iterable[tuple[int, int | None, int]], mark: str) -> str:
    """Format messages as ranges for each sender. A message that was never sent shows its global number."""
    runs: dict[int, list[list[int]]] = {}
    unknown: list[str] = []
    for sender, serial, message in messages:
        if serial is None:
            unknown.append(f"{sender}{mark}?{message}")
            continue
        mine = runs.setdefault(sender, [])
        if mine and mine[-1][1] + 1 == serial:
            mine[-1][1] = serial
        else:
            mine.append([serial, serial])
    words = [
        f"{sender}{mark}{first}" + (f"..{sender}{mark}{last}" if last > first else "")
        for sender, mine in runs.items()
        for first, last in mine
    ]
    words = unknown + words
    more = len(words) - RANGES_SHOWN
    return ", ".join(words[:RANGES_SHOWN]) + (f" and {more} more ranges" if more > 0 else "")
