"""Who holds which lock, and who waits for one: the same on all nodes, which do the same in the same order.

Any number of programs may share a resource, or one has it for itself.  When it becomes free, the oldest
request for all of it is served, without any all that want to share it; who has waited for long goes before
all that are younger, whatever they want.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from itertools import islice
from typing import NamedTuple

from aisexec.services.lck.limits import LCK_CIRCLE_STEPS_MAX, LCK_LOCKS_MAX, LCK_NUMBERS
from aisexec.services.serials import Key
from aisexec_ipc.layouts.lck import LckFlag, LckMode

_MICROSECOND = 1000


class Owner(NamedTuple):
    """Who can wait for itself: a thread of a program with its connection."""

    nodeid: int
    client: int
    thread: int


class Lock:
    """Held or waited for."""

    __slots__ = ("flags", "key", "mode", "number", "opened", "orphan", "owner", "pid", "signal", "since")

    def __init__(
        self,
        key: Key,
        opened: Key,
        owner: Owner,
        pid: int,
        mode: int,
        flags: int,
        since: int,
        signal: int = 0,
    ) -> None:
        self.key = key
        self.opened = opened
        """Through which it was asked for."""
        self.owner = owner
        self.pid = pid
        self.mode = mode
        self.flags = flags
        self.signal = signal
        """For those in whose way they are."""
        self.orphan = False
        """Its program has gone and has left it behind."""
        self.since = since
        """Nanoseconds since 1970 by its node's clock: when it was asked for, then when it was granted."""
        self.number = 0
        """Higher than those of all locks that were granted before, like the next ones; 0: it waits."""


class Resource:
    """It exists as long as somebody has it open, or has left a lock behind."""

    __slots__ = ("held", "name", "opens", "urgent", "waiting")

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.opens: dict[Key, dict[Key, Lock]] = {}
        """For each time that it is open the locks that were asked for through it."""
        self.held: dict[Key, Lock] = {}
        self.waiting: dict[Key, Lock] = {}
        """The oldest first."""
        self.urgent: dict[Key, Lock] = {}
        """Those of them that have waited for long."""

    @property
    def exclusive(self) -> bool:
        """Somebody has it for himself, and so nobody else has."""
        return any(lock.mode == LckMode.EXCLUSIVE for lock in islice(self.held.values(), 1))


class End(Enum):
    """What comes of a request, or of a lock."""

    GRANTED = "it is held"
    WAITS = "it is not free"
    WAITS_FOR_ITSELF = "it is not free, unless somebody in the circle lets go who hears of it"
    NOT_QUEUED = "it is not free, or was taken back"
    NO_QUORUM = "nothing is granted now, and it was not to wait"
    DUPLICATE = "its program has the resource for itself already"
    DEADLOCK = "it would have waited for itself"
    ORPHANED = "somebody has left a lock behind"
    NO_MORE = "there are too many"
    CLOSED = "its program has closed the resource"
    LOST = "others may have it"


class Outcome(NamedTuple):
    """For the node of the program."""

    lock: Lock
    end: End


class Wanted(NamedTuple):
    """For the node of a holder who wants to hear who waits."""

    held: Lock
    by: Lock


class Table:
    """All resources.  What came of an operation is added to `outcomes`."""

    def __init__(self) -> None:
        self.resources: dict[bytes, Resource] = {}
        self.locks: dict[Key, Resource] = {}
        self.opens = 0
        self.waiting = 0
        self.number = 0
        """Of the latest lock that was granted."""
        self.grants = False
        """Not where others may have quorum."""
        self.own: frozenset[bytes] | None = None
        """Resources on which locks are granted; None: all.  A partner may have the others."""
        self.present: frozenset[int] = frozenset()
        """Nodes whose programs get locks."""
        self.outcomes: list[Outcome] = []
        self.wanted: list[Wanted] = []
        self._waits: dict[Owner, dict[Key, Lock]] = {}
        self._passed_at = 0
        """The latest time of an operation by which a node that still granted locks may have done so."""

    def number_behind(self, unseen: int) -> int:
        """The highest that a node has used which has granted so many locks more than we."""
        passed = self._passed_at // _MICROSECOND
        return max(self.number, passed) + unseen * LCK_NUMBERS if unseen else self.number

    def take_outcomes(self) -> list[Outcome]:
        """Those since the last time."""
        outcomes, self.outcomes = self.outcomes, []
        return outcomes

    # Resources.

    def open(self, name: bytes, key: Key, *, create: bool) -> bool:
        """False when there is none of that name."""
        resource = self.resources.get(name)
        if resource is None:
            if not create:
                return False
            resource = self.resources[name] = Resource(name)
        self.opens += key not in resource.opens
        resource.opens.setdefault(key, {})
        return True

    def close(self, name: bytes, key: Key, time: int) -> None:
        """Once, with all locks that were asked for through it."""
        resource = self.resources.get(name)
        if resource is None or key not in resource.opens:
            return
        for lock in list(resource.opens[key].values()):
            if lock.number and lock.flags & LckFlag.ORPHAN:
                lock.orphan = True
                self.outcomes.append(Outcome(lock, End.CLOSED))
            else:
                self._remove(resource, lock, End.CLOSED)
        del resource.opens[key]
        self.opens -= 1
        self._serve(resource, time)

    def leave(self, nodeid: int, time: int) -> None:
        """All that a node's programs had."""
        for resource in list(self.resources.values()):
            for key in [key for key in resource.opens if key.nodeid == nodeid]:
                self.close(resource.name, key, time)

    # Locks.

    def request(self, name: bytes, lock: Lock) -> None:
        """Grant it, or have it wait."""
        if not self.grants:
            self._passed_at = max(self._passed_at, lock.since)
        resource = self.resources.get(name)
        if resource is None or lock.opened not in resource.opens:
            self.outcomes.append(Outcome(lock, End.CLOSED))
        elif len(self.locks) >= LCK_LOCKS_MAX:
            self.outcomes.append(Outcome(lock, End.NO_MORE))
        elif self._is_duplicate(resource, lock):
            self.outcomes.append(Outcome(lock, End.DUPLICATE))
        elif self._grants(resource) and self._is_free_for(resource, lock):
            self._grant(resource, lock, lock.since)
        elif lock.flags & LckFlag.NO_QUEUE:
            is_known = self._grants(resource) or (self.grants and resource.held)
            self.outcomes.append(Outcome(lock, End.NOT_QUEUED if is_known else End.NO_QUORUM))
        elif lock.flags & LckFlag.ORPHAN and any(held.orphan for held in resource.held.values()):
            self.outcomes.append(Outcome(lock, End.ORPHANED))
        else:
            self._have_wait(resource, lock)

    def _have_wait(self, resource: Resource, lock: Lock) -> None:
        circle = self._circle(resource, lock)
        if circle is not None and not any(held.flags & LckFlag.TELL for held in circle):
            self.outcomes.append(Outcome(lock, End.DEADLOCK))
            return
        self._queue(resource, lock)
        self.outcomes.append(Outcome(lock, End.WAITS if circle is None else End.WAITS_FOR_ITSELF))
        self._tell_holders(resource, lock)

    def judge(self, key: Key, time: int) -> None:
        """Those who could have let go had time to do so."""
        resource = self.locks.get(key)
        if resource is not None and key in resource.waiting:
            lock = resource.waiting[key]
            if self._circle(resource, lock) is not None:
                self._remove(resource, lock, End.DEADLOCK)
                self._serve(resource, time)

    def purge(self, name: bytes, time: int) -> None:
        """Release what programs have left behind."""
        resource = self.resources.get(name)
        if resource is not None:
            for lock in [lock for lock in resource.held.values() if lock.orphan]:
                self._remove(resource, lock, None)
            self._serve(resource, time)

    def unlock(self, key: Key, time: int) -> bool:
        """False when there is no such lock; a request that waits is taken back."""
        resource = self.locks.get(key)
        if resource is None:
            return False
        waiting = resource.waiting.get(key)
        self._remove(resource, waiting or resource.held[key], End.NOT_QUEUED if waiting else None)
        self._serve(resource, time)
        return True

    def hurry(self, key: Key, time: int) -> None:
        """It has waited for long."""
        resource = self.locks.get(key)
        if resource is not None and key in resource.waiting:
            resource.urgent[key] = resource.waiting[key]
            self._serve(resource, time)

    def free(self, name: bytes, nodeid: int, pid: int, time: int) -> None:
        """Take the locks of a resource from a program."""
        resource = self.resources.get(name)
        if resource is not None:
            for lock in list(resource.held.values()):
                if (lock.key.nodeid, lock.pid) == (nodeid, pid):
                    self._remove(resource, lock, End.LOST)
            self._serve(resource, time)

    def grant(self, time: int, *, allowed: bool, own: bool = False) -> None:
        """From here on locks are granted, or none.  own: on what nodes that are here have, and no other."""
        self.grants, self._passed_at = allowed, 0
        if not own:
            self.own = None
        elif self.own is None:
            self.own = frozenset(name for name, resource in self.resources.items() if self._is_here(resource))
        for resource in list(self.resources.values()) if allowed else ():
            self._serve(resource, time)

    def tell_who_waits(self, resource: Resource, lock: Lock) -> None:
        """Its program has just got it, and may want to hear of that."""
        first = next(iter(resource.waiting.values()), None) if lock.flags & LckFlag.TELL else None
        if first is not None and LckMode.EXCLUSIVE in (lock.mode, first.mode):
            self.wanted.append(Wanted(lock, first))

    def held(self, key: Key) -> Lock | None:
        """A lock that a program has, and nobody waits for."""
        resource = self.locks.get(key)
        return None if resource is None or resource.waiting else resource.held.get(key)

    # What is told of it.

    def __iter__(self) -> Iterator[tuple[Resource, Lock]]:
        for resource in self.resources.values():
            for lock in (*resource.held.values(), *resource.waiting.values()):
                yield resource, lock

    def replace(self, resources: Iterable[tuple[bytes, Iterable[Key], Iterable[Lock]]]) -> None:
        """Take over what the nodes have agreed on: names, who has it open, locks."""
        self.resources, self.locks, self._waits = {}, {}, {}
        self.opens = self.waiting = 0
        for name, opens, locks in resources:
            resource = self.resources[name] = Resource(name)
            resource.opens.update((key, {}) for key in opens)
            self.opens += len(resource.opens)
            for lock in locks:
                (self._hold if lock.number else self._queue)(resource, lock)

    # Rules.

    def _is_here(self, resource: Resource) -> bool:
        return any(lock.key.nodeid in self.present and not lock.orphan for lock in resource.held.values())

    def _grants(self, resource: Resource) -> bool:
        return self.grants and (self.own is None or resource.name in self.own)

    def _is_duplicate(self, resource: Resource, lock: Lock) -> bool:
        return lock.mode == LckMode.EXCLUSIVE and any(
            one.number and one.mode == LckMode.EXCLUSIVE for one in resource.opens[lock.opened].values()
        )

    def _is_free_for(self, resource: Resource, lock: Lock) -> bool:
        """Of those who have waited for long none may be passed, unless they wait for this very thread."""
        if not resource.held:
            return self._next(resource) is None
        if lock.mode == LckMode.EXCLUSIVE or resource.exclusive:
            return False
        return not resource.urgent or any(held.owner == lock.owner for held in resource.held.values())

    def _first(self, locks: Mapping[Key, Lock], *modes: LckMode) -> Lock | None:
        """Of a node that is there."""
        return next(
            (lock for lock in locks.values() if lock.mode in modes and lock.key.nodeid in self.present), None
        )

    def _next(self, resource: Resource) -> Lock | None:
        """Who gets it."""
        if resource.exclusive:
            return None
        if resource.urgent and (lock := self._first(resource.urgent, *LckMode)) is not None:
            return lock if not resource.held or lock.mode == LckMode.SHARED else None
        if not resource.held and (lock := self._first(resource.waiting, LckMode.EXCLUSIVE)) is not None:
            return lock
        return self._first(resource.waiting, LckMode.SHARED)

    def _serve(self, resource: Resource, time: int) -> None:
        if not self.grants and resource.waiting:
            self._passed_at = max(self._passed_at, time)
        while self._grants(resource) and resource.waiting and (lock := self._next(resource)) is not None:
            self._unqueue(resource, lock)
            self._grant(resource, lock, time)
        if not resource.opens and not resource.held:
            self.resources.pop(resource.name, None)

    def _grant(self, resource: Resource, lock: Lock, time: int) -> None:
        lock.since = time
        lock.number = max(self.number + 1, time // _MICROSECOND)
        self.number = lock.number + LCK_NUMBERS - 1
        self._hold(resource, lock)
        self.outcomes.append(Outcome(lock, End.GRANTED))
        self.tell_who_waits(resource, lock)

    def _tell_holders(self, resource: Resource, lock: Lock) -> None:
        """Those who want to hear who waits for them."""
        for held in resource.held.values():
            if held.flags & LckFlag.TELL and not held.orphan and LckMode.EXCLUSIVE in (held.mode, lock.mode):
                self.wanted.append(Wanted(held, lock))

    def _hold(self, resource: Resource, lock: Lock) -> None:
        self.locks[lock.key] = resource
        resource.held[lock.key] = lock
        if not lock.orphan:
            resource.opens[lock.opened][lock.key] = lock

    def _queue(self, resource: Resource, lock: Lock) -> None:
        self.locks[lock.key] = resource
        resource.waiting[lock.key] = resource.opens[lock.opened][lock.key] = lock
        self._waits.setdefault(lock.owner, {})[lock.key] = lock
        self.waiting += 1

    def _unqueue(self, resource: Resource, lock: Lock) -> None:
        del resource.waiting[lock.key], self.locks[lock.key], resource.opens[lock.opened][lock.key]
        resource.urgent.pop(lock.key, None)
        mine = self._waits[lock.owner]
        del mine[lock.key]
        if not mine:
            del self._waits[lock.owner]
        self.waiting -= 1

    def _remove(self, resource: Resource, lock: Lock, end: End | None) -> None:
        if lock.key in resource.waiting:
            self._unqueue(resource, lock)
        else:
            del resource.held[lock.key], self.locks[lock.key]
            if not lock.orphan:
                del resource.opens[lock.opened][lock.key]
        if end is not None:
            self.outcomes.append(Outcome(lock, end))

    def _circle(self, resource: Resource, lock: Lock) -> list[Lock] | None:
        """Locks in its way, if one is of its own thread, or of one that waits for it in the end; else None.

        (E. G. Coffman et al., System Deadlocks, 1971.)
        """
        seen: dict[Owner, Lock] = {}
        ahead = [(resource, lock)]
        steps = 0
        while ahead:
            where, wanted = ahead.pop()
            for held in where.held.values():
                steps += 1
                if steps > LCK_CIRCLE_STEPS_MAX:
                    return None
                if LckMode.EXCLUSIVE not in (held.mode, wanted.mode) or held.orphan or held.owner in seen:
                    continue
                seen[held.owner] = held
                if held.owner == lock.owner:
                    return list(seen.values())
                ahead += [(self.locks[key], one) for key, one in self._waits.get(held.owner, {}).items()]
        return None
