"""The replicated lock table. It is identical on all nodes, which apply the same operations in total order.

A resource has any number of shared holders or one exclusive holder. When a resource becomes free, the oldest
exclusive request is granted. If there is none, all shared requests are granted. A request that has waited for
a long time is escalated, and then goes before all newer requests of either mode.

The expiry of a lost node changes at once only the resources that have waiters, because only they can cause a
grant. Any other resource loses that node's handles when it is next used, or when `sweep` reaches it. No
result depends on how far the sweep has come.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import Enum
from typing import Any, Final

from aisexec.services.base.serials import Key
from aisexec.services.base.slices import Work
from aisexec.services.data.lck.limits import LCK_CYCLE_STEPS_MAX, LCK_LOCKS_MAX, LCK_NUMBERS
from aisexec.services.data.lck.numbers import TokenClock
from aisexec_ipc.layouts.lck import LckFlag, LckMode
from aisexec_ipc.structure import NamedTuple

_CLOSE_COST: Final = 2
"""The cost of removing one lock or handle of an expired node."""


class Owner(NamedTuple):
    """The owner of a lock for deadlock detection: one thread of one client connection."""

    nodeid: int
    client: int
    thread: int


class Lock:
    """A lock that is held or waited for."""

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
        """The open resource handle through which the lock was requested."""
        self.owner = owner
        self.pid = pid
        self.mode = mode
        self.flags = flags
        self.signal = signal
        """A client-supplied value that is passed to the lock holders which block this request."""
        self.orphan = False
        """True if the lock has outlived its resource handle (SA_LCK_LOCK_ORPHAN)."""
        self.since = since
        """Time of the request, and later of the grant, in nanoseconds since 1970."""
        self.number = 0
        """The fencing token, higher than that of every earlier grant; 0 while the request waits."""


class Resource:
    """A lockable name. It exists while a client has it open or an orphan lock holds it."""

    __slots__ = ("escalated", "expiries", "held", "mode", "name", "opens", "waiting")

    def __init__(self, name: bytes, expiries: int) -> None:
        self.name = name
        self.expiries = expiries
        """How many of the table's expiries this resource reflects. All of them, if it has waiters."""
        self.mode = 0
        """The mode of the locks in `held`, if there are any."""
        self.opens: dict[Key, dict[Key, Lock]] = {}
        """For each open handle, the locks that were requested through it."""
        self.held: dict[Key, Lock] = {}
        self.waiting: dict[Key, Lock] = {}
        """Waiting requests, oldest first."""
        self.escalated: dict[Key, Lock] = {}
        """The waiting requests that have waited long enough to get priority. Always a subset of `waiting`."""

    @property
    def exclusive(self) -> bool:
        """True if the resource is held in exclusive mode, and therefore by one lock only."""
        return bool(self.held) and self.mode == LckMode.EXCLUSIVE


class Result(Enum):
    """What happened to a lock request or to a held lock."""

    GRANTED = "granted"
    WAITS = "queued behind a conflicting lock"
    WAITS_IN_CYCLE = "queued in a wait-for cycle that a notified holder may still break"
    NOT_QUEUED = "not free and not allowed to wait, or cancelled"
    NO_QUORUM = "granting is suspended and the request is not allowed to wait"
    DUPLICATE = "the handle already holds the resource exclusively"
    DEADLOCK = "waiting would deadlock"
    ORPHANED = "blocked by an orphan lock"
    NO_MORE = "the table is full"
    CLOSED = "the client closed the resource"
    LOST = "revoked; another client may hold it"


class Outcome(NamedTuple):
    """The result for a lock or request, which the requesting node must report to its client."""

    lock: Lock
    result: Result


class Blocking(NamedTuple):
    """A notification to the holder of the lock `held` that the request `by` is waiting for that lock."""

    held: Lock
    by: Lock


class Table:
    """All resources and locks of the cluster. Operations append their results to `outcomes`."""

    def __init__(self) -> None:
        self.resources: dict[bytes, Resource] = {}
        """Until the sweep ends, this and the next three fields include what expired nodes had. See `find`."""
        self.locks: dict[Key, Resource] = {}
        self.opens = 0
        self.in_use = 0
        """The number of resources that have a lock or a waiting request."""
        self.waiting = 0
        self.number = 0
        """The highest fencing token that has been granted or reserved with a grant."""
        self.range_start = 0
        """The fencing token of the latest grant that has reserved LCK_NUMBERS tokens."""
        self.clock = TokenClock()
        self.is_granting = False
        """False during a membership change, and while this partition is not allowed to grant locks."""
        self.restricted_to: dict[bytes, bool] | None = None
        """Under Claim.OWN, the only resources that may be granted, each with whether it may be exclusive."""
        self.reported: dict[bytes, bool] | None = None
        """The same for what the members have reported in this ring. None if some of them send no reports."""
        self.present: frozenset[int] = frozenset()
        """The current members. Waiting requests from other nodes are not granted."""
        self.outcomes: list[Outcome] = []
        self.blocking: list[Blocking] = []
        self._waits: dict[Owner, dict[Key, Lock]] = {}
        self._opens_by_node: defaultdict[int, int] = defaultdict(int)
        self._names_by_node: defaultdict[int, dict[bytes, int]] = defaultdict(dict)
        """The number of each node's locks and requests on each resource."""
        self._expiries = 0
        self._expired: dict[int, int] = {}
        """The nodes whose handles the sweep has yet to close, each with the number of its latest expiry."""
        self._sweep: Work = iter(())
        self._ungranted_at = 0
        """The time of the latest operation that might have granted a lock while granting was suspended here.

        A lost node may have made that grant, with a fencing token based on this time.
        """

    @property
    def grants_everything(self) -> bool:
        """True if granting is neither suspended nor restricted to some resources."""
        return self.is_granting and self.restricted_to is None

    def token_bound(self, unseen: int) -> int:
        """Return the highest fencing token that another node can have used after `unseen` more grants."""
        passed = self.clock.read(self._ungranted_at)
        return max(self.number, passed) + unseen * LCK_NUMBERS if unseen else self.number

    def take_outcomes(self) -> list[Outcome]:
        """Return and clear the outcomes collected since the last call."""
        outcomes, self.outcomes = self.outcomes, []
        return outcomes

    # Resources.

    def find(self, name: bytes) -> Resource | None:
        """Return the resource with this name, without the handles and locks of expired nodes."""
        resource = self.resources.get(name)
        if resource is None or resource.expiries == self._expiries:
            return resource
        _finish(self._closing_expired(resource))
        return self.resources.get(name)

    def has_resources(self, count: int) -> bool:
        """Return True if there are at least `count` resources. Sweep as far as the answer needs."""
        while len(self.resources) >= count and next(self._sweep, 0):
            pass
        return len(self.resources) >= count

    def has_in_use(self, count: int) -> bool:
        """The same as `has_resources`, for those that have a lock or a waiting request."""
        while self.in_use >= count and next(self._sweep, 0):
            pass
        return self.in_use >= count

    def has_idle(self, count: int) -> bool:
        """The same as `has_resources`, for those that are only open."""
        while len(self.resources) - self.in_use >= count and next(self._sweep, 0):
            pass
        return len(self.resources) - self.in_use >= count

    def has_opens(self, count: int) -> bool:
        """The same as `has_resources`, for open handles."""
        while self.opens >= count and next(self._sweep, 0):
            pass
        return self.opens >= count

    def has_locks(self, count: int) -> bool:
        """The same as `has_resources`, for locks and waiting requests."""
        while len(self.locks) >= count and next(self._sweep, 0):
            pass
        return len(self.locks) >= count

    def open(self, name: bytes, key: Key, *, create: bool) -> bool:
        """Open a handle on a resource. Return False if the resource does not exist and `create` is False."""
        resource = self.find(name)
        if resource is None:
            if not create:
                return False
            resource = self.resources[name] = Resource(name, self._expiries)
        if key not in resource.opens:
            resource.opens[key] = {}
            self.opens += 1
            self._opens_by_node[key.nodeid] += 1
        return True

    def close(self, name: bytes, key: Key, time: int) -> None:
        """Close one handle and remove its locks. Held locks with the ORPHAN flag stay, as orphans."""
        resource = self.find(name)
        if resource is None or key not in resource.opens:
            return
        if locks := resource.opens[key]:
            self.outcomes += [Outcome(lock, Result.CLOSED) for lock in locks.values()]
            _finish(self._closing(resource, key))
        else:
            self._remove_handle(resource, key)
        self._serve(resource, time)

    def _closing(self, resource: Resource, key: Key) -> Work:
        """Remove a handle and its locks, without outcomes. Another call may finish the work meanwhile."""
        locks = resource.opens[key]
        for lock in list(locks.values()):
            if lock.key not in locks:
                continue
            if lock.number and lock.flags & LckFlag.ORPHAN:
                lock.orphan = True
                del locks[lock.key]
            else:
                self._remove(resource, lock, None)
            yield _CLOSE_COST
        if resource.opens.get(key) is locks:
            self._remove_handle(resource, key)

    def _remove_handle(self, resource: Resource, key: Key) -> None:
        del resource.opens[key]
        self.opens -= 1
        self._opens_by_node[key.nodeid] -= 1

    def leave(self, nodeid: int, time: int) -> None:
        """Close all handles of a member's clients."""
        for resource in list(self.resources.values()) if self._opens_by_node[nodeid] else ():
            for key in [key for key in resource.opens if key.nodeid == nodeid]:
                self.close(resource.name, key, time)

    # Lost nodes.

    def expire(self, nodeid: int, time: int) -> None:
        """Close all handles of an absent node, with the same grants as `leave`. Run `sweep` afterwards."""
        assert nodeid not in self.present
        self._expired[nodeid] = self._expiries = self._expiries + 1
        for resource in self._contended():
            resource.expiries = self._expiries
            for index, key in enumerate([key for key in resource.opens if key.nodeid == nodeid]):
                was_held = bool(resource.held)
                _finish(self._closing(resource, key))
                if not index or (was_held and not resource.held):  # absent waiters hold nobody up
                    self._serve(resource, time)
            self._drop_if_unused(resource)
        self._sweep = self._sweeping(list(self.resources.values()))

    @property
    def is_swept(self) -> bool:
        """True if no resource has a handle of an expired node."""
        return not self._expired

    def sweep(self) -> Work:
        """Close the remaining handles of expired nodes."""
        while cost := next(self._sweep, 0):
            yield cost

    def _sweeping(self, resources: list[Resource]) -> Work:
        while resources:
            yield from self._closing_expired(resources.pop())
            yield 1
        self._expired.clear()

    def _closing_expired(self, resource: Resource) -> Work:
        for key in list(resource.opens):
            if self._expired.get(key.nodeid, 0) > resource.expiries and key in resource.opens:
                assert not resource.waiting
                yield from self._closing(resource, key)
            yield _CLOSE_COST
        resource.expiries = self._expiries
        self._drop_if_unused(resource)

    def nodes_with_opens(self) -> set[int]:
        """Return the nodes that have a handle open. Until the sweep ends, that includes expired ones."""
        return {nodeid for nodeid, count in self._opens_by_node.items() if count}

    def names_used_by(self, nodes: Collection[int]) -> set[bytes]:
        """Return the resources that these nodes hold or wait for."""
        if not self._expired.keys().isdisjoint(nodes):  # it has returned, and is lost again during its sweep
            _finish(self._sweep)
        return set[bytes]().union(*(self._names_by_node[nodeid] for nodeid in nodes))

    def names_waited_for_by(self, nodes: Collection[int]) -> set[bytes]:
        """Return the resources that these nodes wait for."""
        return {self.locks[key].name for key in self._waiting_keys() if key.nodeid in nodes}

    def count_held_by(self, nodeid: int) -> int:
        """Return the number of locks that a node holds."""
        waiting = sum(key.nodeid == nodeid for key in self._waiting_keys())
        return sum(self._names_by_node[nodeid].values()) - waiting

    def _waiting_keys(self) -> Iterator[Key]:
        return (key for requests in self._waits.values() for key in requests)

    def _contended(self) -> list[Resource]:
        """Return the resources that have waiters, in the table's order, on which fencing tokens depend."""
        contended = set(map(self.locks.__getitem__, self._waiting_keys()))
        if len(contended) < 2:
            return list(contended)
        return list(filter(contended.__contains__, self.resources.values()))

    # Locks.

    def request(self, name: bytes, lock: Lock) -> None:
        """Grant, queue or reject a lock request."""
        if not self.is_granting:
            self._ungranted_at = max(self._ungranted_at, lock.since)
        resource = self.find(name)
        if resource is None or lock.opened not in resource.opens:
            self.outcomes.append(Outcome(lock, Result.CLOSED))
        elif len(self.locks) >= LCK_LOCKS_MAX and self.has_locks(LCK_LOCKS_MAX):
            self.outcomes.append(Outcome(lock, Result.NO_MORE))
        elif resource.held and self._is_duplicate(resource, lock):
            self.outcomes.append(Outcome(lock, Result.DUPLICATE))
        elif self._grants(resource, lock) and self._is_free_for(resource, lock):
            self._grant(resource, lock, lock.since)
        elif lock.flags & LckFlag.NO_QUEUE:
            is_known = self._grants(resource, lock) or (self.is_granting and resource.held)
            self.outcomes.append(Outcome(lock, Result.NOT_QUEUED if is_known else Result.NO_QUORUM))
        elif lock.flags & LckFlag.ORPHAN and any(held.orphan for held in resource.held.values()):
            self.outcomes.append(Outcome(lock, Result.ORPHANED))
        else:
            self._wait_or_deadlock(resource, lock)

    def _wait_or_deadlock(self, resource: Resource, lock: Lock) -> None:
        cycle = self._find_cycle(resource, lock)
        if cycle is not None and not any(held.flags & LckFlag.NOTIFY_HOLDER for held in cycle):
            self.outcomes.append(Outcome(lock, Result.DEADLOCK))
            return
        self._queue(resource, lock)
        self.outcomes.append(Outcome(lock, Result.WAITS if cycle is None else Result.WAITS_IN_CYCLE))
        self._notify_holders(resource, lock)

    def check_deadlock(self, key: Key, time: int) -> None:
        """Fail a waiting request with DEADLOCK if it is still part of a wait-for cycle."""
        resource = self.locks.get(key)
        if resource is not None and key in resource.waiting:
            lock = resource.waiting[key]
            if self._find_cycle(resource, lock) is not None:
                self._remove(resource, lock, Result.DEADLOCK)
                self._serve(resource, time)

    def purge(self, name: bytes, time: int) -> None:
        """Release the orphan locks on a resource."""
        resource = self.find(name)
        if resource is not None:
            for lock in [lock for lock in resource.held.values() if lock.orphan]:
                self._remove(resource, lock, None)
            self._serve(resource, time)

    def unlock(self, key: Key, time: int) -> bool:
        """Release a held lock or cancel a waiting request. Return False if the key is unknown."""
        resource = self.locks.get(key)
        if resource is None:
            return False
        waiting = resource.waiting.get(key)
        self._remove(resource, waiting or resource.held[key], Result.NOT_QUEUED if waiting else None)
        self._serve(resource, time)
        return True

    def escalate(self, key: Key, time: int) -> None:
        """Give a waiting request priority over all newer ones, so that it cannot starve."""
        resource = self.locks.get(key)
        if resource is not None and key in resource.waiting:
            resource.escalated[key] = resource.waiting[key]
            self._serve(resource, time)

    def force_release(self, name: bytes, nodeid: int, pid: int, time: int) -> None:
        """Revoke the locks that one process holds on a resource."""
        resource = self.find(name)
        if resource is not None:
            for lock in list(resource.held.values()):
                if (lock.key.nodeid, lock.pid) == (nodeid, pid):
                    self._remove(resource, lock, Result.LOST)
            self._serve(resource, time)

    def set_granting(self, time: int, *, allowed: bool, own: bool = False, upgrades: bool = False) -> None:
        """Resume or suspend granting. If `own` is set, grant only resources that members have reported.

        A resource that they share is then granted only in shared mode, unless `upgrades` is set.
        """
        self.is_granting, self._ungranted_at = allowed, 0
        if allowed and self.clock.is_alone:  # a request that is still on its way may predate the takeover
            self.number = max(self.number, self.clock.read(time) - 1)
        if not own:
            self.restricted_to = None
        elif self.reported is not None:
            self.restricted_to = self.reported
        elif self.restricted_to is None:  # a member without a ledger takes the table for the members' reports
            _finish(self._sweep)
            held = filter(self._is_held_by_member, self.resources.values())
            self.restricted_to = {resource.name: resource.exclusive or upgrades for resource in held}
        for resource in self._contended() if allowed else ():
            self._serve(resource, time)

    def report(self, held: Iterable[tuple[bytes, bool]], time: int) -> None:
        """Record the resources that a member has reported, each with whether it may be exclusive."""
        if self.reported is None:
            return
        for name, is_exclusive in held:
            if is_exclusive or name not in self.reported:
                self.reported[name] = is_exclusive
            if name in self.resources:
                self._serve(self.resources[name], time)

    def permits(self, lock: Lock) -> bool:
        """Return True if this partition could grant the lock now, were it free."""
        return self.grants_everything or (lock.key in self.locks and self._grants(self.locks[lock.key], lock))

    def notify_first_waiter(self, resource: Resource, lock: Lock) -> None:
        """Tell the new holder of `lock` about the first waiting request, if the two conflict.

        Only holders that asked for waiter notifications are told.
        """
        if resource.waiting and lock.flags & LckFlag.NOTIFY_HOLDER:
            first = next(iter(resource.waiting.values()))
            if LckMode.EXCLUSIVE in (lock.mode, first.mode):
                self.blocking.append(Blocking(lock, first))

    def held(self, key: Key) -> Lock | None:
        """Return the lock with this key if it is held and its resource has no waiters, else None."""
        resource = self.locks.get(key)
        return None if resource is None or resource.waiting else resource.held.get(key)

    # Reading and replacing the whole table.

    def __iter__(self) -> Iterator[tuple[Resource, Lock]]:
        for resource in self.resources.values():
            for lock in (*resource.held.values(), *resource.waiting.values()):
                yield resource, lock

    def insert(self, name: bytes, lock: Lock) -> None:
        """Add a lock or a request that a merge has kept. Its handle is open, unless it is an orphan."""
        resource = self.resources.get(name)
        if resource is None:
            resource = self.resources[name] = Resource(name, self._expiries)
        (self._hold if lock.number else self._queue)(resource, lock)

    def replace(self, merged: Table) -> None:
        """Take the resources and locks of `merged`, and leave it the former ones, for it to free."""
        assert self.is_swept
        self._expiries = merged._expiries
        self._opens_by_node, merged._opens_by_node = merged._opens_by_node, self._opens_by_node
        self._names_by_node, merged._names_by_node = merged._names_by_node, self._names_by_node
        self.resources, merged.resources = merged.resources, self.resources
        self.locks, merged.locks = merged.locks, self.locks
        self._waits, merged._waits = merged._waits, self._waits
        self.opens, merged.opens = merged.opens, self.opens
        self.in_use, merged.in_use = merged.in_use, self.in_use
        self.waiting, merged.waiting = merged.waiting, self.waiting

    def free(self) -> Work:
        """Free the contents of a table that is no longer used."""
        yield from _freeing(self.locks, self._waits, *self._names_by_node.values())
        while self.resources:
            _, resource = self.resources.popitem()
            yield from _freeing(resource.opens, resource.held, resource.waiting)

    # Rules.

    def _is_held_by_member(self, resource: Resource) -> bool:
        return any(lock.key.nodeid in self.present and not lock.orphan for lock in resource.held.values())

    def _grants(self, resource: Resource, lock: Lock) -> bool:
        if self.restricted_to is None:
            return self.is_granting
        may_be_exclusive = self.restricted_to.get(resource.name)
        is_allowed = may_be_exclusive or (may_be_exclusive is not None and lock.mode == LckMode.SHARED)
        return self.is_granting and is_allowed

    def _is_duplicate(self, resource: Resource, lock: Lock) -> bool:
        return lock.mode == LckMode.EXCLUSIVE and any(
            one.number and one.mode == LckMode.EXCLUSIVE for one in resource.opens[lock.opened].values()
        )

    def _is_free_for(self, resource: Resource, lock: Lock) -> bool:
        """Return True if a new request can be granted at once.

        A shared request may overtake escalated (long-waiting) requests only if its thread already holds the
        resource.
        """
        if not resource.held:
            return not resource.waiting or self._next(resource) is None
        if lock.mode == LckMode.EXCLUSIVE or resource.exclusive:
            return False
        return not resource.escalated or any(held.owner == lock.owner for held in resource.held.values())

    def _first(self, locks: Mapping[Key, Lock], *modes: LckMode) -> Lock | None:
        """Return the first request in one of `modes` whose node is a current member."""
        return next(
            (lock for lock in locks.values() if lock.mode in modes and lock.key.nodeid in self.present), None
        )

    def _next(self, resource: Resource) -> Lock | None:
        """Return the waiting request that can be granted now, or None."""
        if resource.exclusive:
            return None
        if resource.escalated and (lock := self._first(resource.escalated, *LckMode)) is not None:
            return lock if not resource.held or lock.mode == LckMode.SHARED else None
        if not resource.held and (lock := self._first(resource.waiting, LckMode.EXCLUSIVE)) is not None:
            return lock
        return self._first(resource.waiting, LckMode.SHARED)

    def _serve(self, resource: Resource, time: int) -> None:
        if not self.is_granting and resource.waiting:
            self._ungranted_at = max(self._ungranted_at, time)
        if resource.waiting and (first := self._next(resource)) and self._grants(resource, first):
            for lock in self._readers(resource) if first.mode == LckMode.SHARED else (first,):
                self._unqueue(resource, lock)
                self._grant(resource, lock, time)
        if not resource.opens:
            self._drop_if_unused(resource)

    def _readers(self, resource: Resource) -> Iterable[Lock]:
        """Return the shared requests that are granted together. An escalated exclusive request ends them."""
        readers: dict[Key, Lock] = {}
        for key, lock in resource.escalated.items():
            if key.nodeid in self.present:
                if lock.mode != LckMode.SHARED:
                    return readers.values()
                readers[key] = lock
        for key, lock in resource.waiting.items():
            if key.nodeid in self.present and lock.mode == LckMode.SHARED:
                readers[key] = lock
        return readers.values()

    def _drop_if_unused(self, resource: Resource) -> None:
        if not resource.opens and not resource.held and self.resources.get(resource.name) is resource:
            del self.resources[resource.name]

    def _grant(self, resource: Resource, lock: Lock, time: int) -> None:
        assert not resource.held or (lock.mode == LckMode.SHARED and not resource.exclusive)
        lock.since = time
        clock = self.clock
        reading = clock.read(time)
        self.number = lock.number = max(self.number + 1, reading)
        if not clock.is_alone:
            self.range_start, self.number = lock.number, lock.number + LCK_NUMBERS - 1
            clock.advance(self.number, time)
        elif lock.number == reading:  # a range for every grant would outrun the clock
            self.range_start, self.number = lock.number, lock.number + LCK_NUMBERS - 1
        self._hold(resource, lock)
        self.outcomes.append(tuple.__new__(Outcome, (lock, Result.GRANTED)))  # the constructor is slow
        if resource.waiting:
            self.notify_first_waiter(resource, lock)

    def _notify_holders(self, resource: Resource, lock: Lock) -> None:
        """Queue a notification for each holder that blocks `lock` and asked to be told of waiters."""
        for held in resource.held.values():
            if (
                held.flags & LckFlag.NOTIFY_HOLDER
                and not held.orphan
                and LckMode.EXCLUSIVE in (held.mode, lock.mode)
            ):
                self.blocking.append(Blocking(held, lock))

    def _index(self, resource: Resource, key: Key) -> None:
        """Count a lock or request, before it is added to its resource."""
        self.locks[key] = resource
        if not (resource.held or resource.waiting):
            self.in_use += 1
        names = self._names_by_node[key.nodeid]
        names[resource.name] = names.get(resource.name, 0) + 1

    def _unindex(self, resource: Resource, key: Key) -> None:
        """Stop counting a lock or request, before it is removed from its resource."""
        del self.locks[key]
        if len(resource.held) + len(resource.waiting) == 1:
            self.in_use -= 1
        names = self._names_by_node[key.nodeid]
        if others := names.pop(resource.name) - 1:
            names[resource.name] = others

    def _hold(self, resource: Resource, lock: Lock) -> None:
        self._index(resource, lock.key)
        resource.mode = lock.mode
        resource.held[lock.key] = lock
        if not lock.orphan:
            resource.opens[lock.opened][lock.key] = lock

    def _queue(self, resource: Resource, lock: Lock) -> None:
        self._index(resource, lock.key)
        resource.waiting[lock.key] = resource.opens[lock.opened][lock.key] = lock
        self._waits.setdefault(lock.owner, {})[lock.key] = lock
        self.waiting += 1

    def _unqueue(self, resource: Resource, lock: Lock) -> None:
        self._unindex(resource, lock.key)
        del resource.waiting[lock.key], resource.opens[lock.opened][lock.key]
        resource.escalated.pop(lock.key, None)
        mine = self._waits[lock.owner]
        del mine[lock.key]
        if not mine:
            del self._waits[lock.owner]
        self.waiting -= 1

    def _remove(self, resource: Resource, lock: Lock, result: Result | None) -> None:
        if lock.key in resource.waiting:
            self._unqueue(resource, lock)
        else:
            self._unindex(resource, lock.key)
            del resource.held[lock.key]
            if not lock.orphan:
                del resource.opens[lock.opened][lock.key]
        if result is not None:
            self.outcomes.append(Outcome(lock, result))

    def _find_cycle(self, resource: Resource, lock: Lock) -> list[Lock] | None:
        """Detect whether waiting for `lock` would deadlock. Return None if it would not.

        Otherwise return the held locks that the search visited. See E. G. Coffman et al., System Deadlocks,
        1971.
        """
        seen: dict[Owner, Lock] = {}
        ahead = [(resource, lock)]
        steps = 0
        while ahead:
            where, wanted = ahead.pop()
            for held in where.held.values():
                steps += 1
                if steps > LCK_CYCLE_STEPS_MAX:
                    return None
                if LckMode.EXCLUSIVE not in (held.mode, wanted.mode) or held.orphan or held.owner in seen:
                    continue
                seen[held.owner] = held
                if held.owner == lock.owner:
                    return list(seen.values())
                ahead += [(self.locks[key], one) for key, one in self._waits.get(held.owner, {}).items()]
        return None


def _finish(work: Work) -> None:
    for _ in work:
        pass


def _freeing(*containers: dict[Any, Any]) -> Work:
    for container in containers:
        while container:
            container.popitem()
            yield 1
