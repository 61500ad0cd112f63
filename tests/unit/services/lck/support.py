"""Locks by hand."""

from __future__ import annotations

from itertools import count

from aisexec.services.lck.table import End, Lock, Owner, Table
from aisexec.services.serials import Key
from aisexec_ipc.layouts.lck import LckFlag, LckMode

EX, PR = LckMode.EXCLUSIVE, LckMode.SHARED


class Locks:
    """A table, and programs 1, 2, 3 ... of nodes of the same numbers that have `r` open."""

    def __init__(self, *nodes: int) -> None:
        self.table = Table()
        self.table.present = frozenset(nodes)
        self.table.grants = True
        self._serials = count(1)
        for nodeid in nodes:
            self.open(nodeid, b"r")

    def open(self, nodeid: int, name: bytes) -> None:
        assert self.table.open(name, Key(nodeid, len(name)), create=True)

    def ask(self, nodeid: int, mode: LckMode, name: bytes = b"r", *, flags: int = 0, thread: int = 1) -> Lock:
        serial = next(self._serials) + 100
        lock = Lock(
            Key(nodeid, serial), Key(nodeid, len(name)), Owner(nodeid, 1, thread), 7, mode, flags, serial
        )
        self.table.request(name, lock)
        return lock

    def now(self, nodeid: int, mode: LckMode, name: bytes = b"r", **how: int) -> End:
        """What comes of a request at once."""
        self.table.take_outcomes()
        lock = self.ask(nodeid, mode, name, flags=how.get("flags", 0), thread=how.get("thread", 1))
        (outcome,) = self.table.take_outcomes()
        assert outcome.lock is lock
        return outcome.end

    def unlock(self, lock: Lock) -> list[tuple[int, End]]:
        """What comes of it: nodes of programs."""
        self.table.take_outcomes()
        assert self.table.unlock(lock.key, 5000)
        return self.ends()

    def ends(self) -> list[tuple[int, End]]:
        return [(lock.key.nodeid, end) for lock, end in self.table.take_outcomes()]


NO_QUEUE, ORPHAN, TELL = map(int, (LckFlag.NO_QUEUE, LckFlag.ORPHAN, LckFlag.TELL))
