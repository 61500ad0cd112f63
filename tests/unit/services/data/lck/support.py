"""Helpers for driving a lock table directly."""

from __future__ import annotations

from itertools import count

from aisexec.services.base.serials import Key
from aisexec.services.data.lck.table import Lock, Owner, Result, Table
from aisexec_ipc.layouts.lck import LckFlag, LckMode

EX, PR = LckMode.EXCLUSIVE, LckMode.SHARED


class Locks:
    """A lock table in which one client on each of the given nodes has resource `r` open."""

    def __init__(self, *nodes: int) -> None:
        self.table = Table()
        self.table.present = frozenset(nodes)
        self.table.is_granting = True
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

    def now(self, nodeid: int, mode: LckMode, name: bytes = b"r", **how: int) -> Result:
        """Request a lock and return the immediate result."""
        self.table.take_outcomes()
        lock = self.ask(nodeid, mode, name, flags=how.get("flags", 0), thread=how.get("thread", 1))
        (outcome,) = self.table.take_outcomes()
        assert outcome.lock is lock
        return outcome.result

    def unlock(self, lock: Lock) -> list[tuple[int, Result]]:
        """Release a lock and return the outcomes as (node id, result) pairs."""
        self.table.take_outcomes()
        assert self.table.unlock(lock.key, 5000)
        return self.ends()

    def ends(self) -> list[tuple[int, Result]]:
        return [(lock.key.nodeid, result) for lock, result in self.table.take_outcomes()]


NO_QUEUE, ORPHAN, NOTIFY_HOLDER = map(int, (LckFlag.NO_QUEUE, LckFlag.ORPHAN, LckFlag.NOTIFY_HOLDER))
