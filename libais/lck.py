"""One at a time in the whole cluster: the lock service (SA Forum B.03.01).

    with lck.Handle() as locks:
        with locks.exclusive("nightly-report", timeout=10) as lock:
            write(report, number=lock.number)

    with locks.leader("scheduler", value="10.0.0.1:8080"):      # waits until this program leads
        ...
    locks.who_leads("scheduler").value

For asyncio: `async with locks.aexclusive("nightly-report") as lock`, `ashared`, `aleader`.

A lock is held by this process until it is released, the process ends, or its node is lost to the cluster.
Who writes to something outside of the cluster sends `lock.number` along: numbers only grow, so a late writer
can be told.  `lock.lost` says whether others may have the lock by now.
Failures are exceptions of `libais.errors`, one class per SaAisErrorT.

Threads, greenlets and fork: as with `libais.cpg`; a thread that waits for a lock holds up no other.
"""

from __future__ import annotations

import contextlib
import itertools
import sys
import threading
import weakref
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, NamedTuple, Self, TypeVar

from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.lck import (
    LCK_FREE_REQUEST,
    LCK_LIST_REQUEST,
    LCK_LIST_RESPONSE,
    LCK_LISTED,
    LCK_LOCK_REQUEST,
    LCK_LOCK_RESPONSE,
    LCK_LOST_NOTICE,
    LCK_OPEN_REQUEST,
    LCK_RESOURCE_REQUEST,
    LCK_UNLOCK_REQUEST,
    LCK_WAIT_REQUEST,
    SERVICE_NAME,
    LckFlag,
    LckFreeRequest,
    LckHolding,
    LckListRequest,
    LckLockRequest,
    LckMode,
    LckNotice,
    LckOpenFlag,
    LckOpenRequest,
    LckRequest,
    LckResourceRequest,
    LckStatus,
    LckUnlockRequest,
    LckWaitRequest,
)
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.waiting import Waiter
from libais._sa_types import Name, encode, packed_name, to_time
from libais._types import Dispatch
from libais._waiting_calls import WaitingHandle
from libais.errors import (
    BadHandleError,
    CsException,
    ExistError,
    LibraryError,
    NotExistError,
    TimedOutError,
)

if TYPE_CHECKING:
    from libais._lck_leaders import Leader, Values
    from libais._lck_tasks import Wanted

__all__ = [
    "DeadlockError",
    "Dispatch",
    "Handle",
    "Leadership",
    "Lock",
    "LockedError",
    "Lost",
    "Mode",
    "Taken",
]

Mode = LckMode


_threads = itertools.count(1)


class _Thread(threading.local):
    """The present one; no other has had its number, while the system gives its own away again."""

    def __init__(self) -> None:
        self.number = next(_threads)


_thread = _Thread()
_tasks: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()


def _owner() -> int:
    """The task that runs, or else the thread: who waits for itself is told so."""
    asyncio = sys.modules.get("asyncio")
    with contextlib.suppress(RuntimeError):
        task = asyncio and asyncio.current_task()
        if task is not None:
            return _tasks.setdefault(task, next(_threads))
    return _thread.number


class LockedError(TimedOutError):
    """Somebody else has the lock, and it was not to be waited for, or not for so long."""

    advice = "`aisexec-lck list` says who has it"


class DeadlockError(ExistError):
    """Whoever has the lock waits, in the end, for one that this thread has."""

    advice = "release that first, or lock in the same order everywhere"


class Lost(NamedTuple):
    """An event: others may have this lock from now on."""

    lock: Lock | None
    """None: it was released meanwhile."""


class Taken(NamedTuple):
    """A lock that a program of the cluster has, or waits for."""

    name: bytes
    node: int
    pid: int
    mode: Mode
    waits: bool
    left_behind: bool
    """Its program has gone: `Handle.purge` releases it."""
    since: float
    """Seconds since 1970 by its node's clock: when it was granted, or asked for."""
    number: int


class Lock:
    """Made by `Handle.exclusive` and `Handle.shared`; released as a context manager."""

    def __init__(self, handle: Handle, id: int, resource: int, name: bytes, mode: Mode, number: int) -> None:
        self.name = name
        self.mode = mode
        self.number = number
        """Higher than those of all locks that were granted before this one, by any node."""
        self.id = id
        """By which the executive knows it on this connection."""
        self._resource = resource
        self._handle = handle
        self._lost = False
        self._released = False

    @property
    def released(self) -> bool:
        """True after release()."""
        return self._released

    @property
    def lost(self) -> bool:
        """May others have it by now?  Also when the executive is gone."""
        if not self._lost and not self._released:
            self._handle._look()
        return self._lost

    def check(self) -> None:
        """Raise NotExistError if others may have it by now."""
        if self.lost:
            raise NotExistError(f"lock {self.name!r} is lost: the node was cut off from the cluster")

    def fileno(self) -> int:
        """Descriptor that is readable when it may be lost: for select and poll, never to be read."""
        return self._handle.fileno()

    def release(self) -> None:
        """Give it back; twice is harmless, and so is giving back what is lost."""
        if not self._released:
            self._released = True
            self._handle._release(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()

    def __repr__(self) -> str:
        state = "released" if self._released else "lost" if self._lost else self.mode.name.lower()
        return f"<libais.lck.Lock {self.name!r} {state}>"


L = TypeVar("L", bound=Lock)


class Leadership(Lock):
    """The lock of a leader; made by `Handle.leader`."""

    def say(self, value: Name) -> None:
        """Something else to all who ask `Handle.who_leads`."""
        self._handle._leaders().say(self.name, self.number, encode(value))

    def release(self) -> None:
        """Let somebody else lead; twice is harmless."""
        if not self.released and not self.lost:
            self._handle._leaders().forget(self.name)
        super().release()


class Handle(WaitingHandle[Lost]):
    """A connection to the lock service.  saLckInitialize.

    Its locks go with it.  Who wants to hear at once that a lock is lost takes the events, or waits for the
    descriptor to be readable and asks for `Lock.lost`.
    retry_for, connect_timeout, waiter: as in `libais.cpg.Handle`.
    Raises LibraryError when no executive runs, NotSupportedError when it has no lock service, TryAgainError
    when it is not ready yet, AccessError.
    """

    _prefix = "saLck"

    def __init__(
        self,
        *,
        retry_for: float = 10.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self._unused: defaultdict[bytes, list[int]] = defaultdict(list)
        """Numbers of open resources by name: each is for one lock at a time."""
        self._numbers = itertools.count(1)
        self._locks: dict[int, Lock] = {}
        self._values: Values | None = None
        self._seen: deque[Lost] = deque()
        """Events that `Lock.lost` has come upon."""
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    # --- locks ---------------------------------------------------------------------------------

    def exclusive(self, name: Name, timeout: float | None = None) -> Lock:
        """Lock a name for this thread alone; it need not exist before.  saLckResourceLock.

        timeout: seconds to wait until it is free, None for ever, 0 not at all.
        Raises LockedError when it is not free in time, DeadlockError when its holder waits for this thread,
        TryAgainError when nothing is granted here for want of quorum, and it was not to be waited for,
        NoResourcesError beyond the limits in section lck of corosync.conf.
        """
        return self._lock(Lock, name, Mode.EXCLUSIVE, timeout)

    def shared(self, name: Name, timeout: float | None = None) -> Lock:
        """Lock it together with others who share it.  Else as `exclusive`."""
        return self._lock(Lock, name, Mode.SHARED, timeout)

    def aexclusive(self, name: Name, timeout: float | None = None) -> Wanted[Lock]:
        """`exclusive` for asyncio, with `async with` or `await`; a task counts as a thread."""
        return self._later(
            lambda owner, number: self._lock(Lock, name, Mode.EXCLUSIVE, timeout, owner, number)
        )

    def ashared(self, name: Name, timeout: float | None = None) -> Wanted[Lock]:
        """`shared` for asyncio."""
        return self._later(lambda owner, number: self._lock(Lock, name, Mode.SHARED, timeout, owner, number))

    def _later(self, lock: Callable[[int, int], L]) -> Wanted[L]:
        from libais._lck_tasks import Wanted

        owner, number = _owner(), next(self._numbers)
        return Wanted(lambda: lock(owner, number), lambda: self._unlock(number))

    def _lock(
        self,
        kind: type[L],
        name: Name,
        mode: Mode,
        timeout: float | None,
        owner: int | None = None,
        number: int | None = None,
    ) -> L:
        what = "saLckResourceLock"
        key = encode(name)
        resource = self._open(key)
        number = next(self._numbers) if number is None else number
        flags = LckFlag.NO_QUEUE if timeout is not None and timeout <= 0 else 0
        request = LckLockRequest(
            LckRequest.LOCK,
            LCK_LOCK_REQUEST.size,
            resource,
            number,
            _owner() if owner is None else owner,
            0,
            to_time(timeout),
            mode,
            flags,
        )
        status = None
        try:
            outcome, _ = self._settle(what, LCK_LOCK_REQUEST.pack(request), LCK_LOCK_RESPONSE, _wait_for)
            status = outcome.status
        except TimedOutError:
            raise LockedError(f"{what}: {key!r} was not free for {timeout} s") from None
        except CsException:
            raise
        except BaseException:
            self._unlock(number)  # interrupted: it may be granted all the same
            raise
        finally:
            if status != LckStatus.GRANTED:
                self._unused[key].append(resource)
        if status == LckStatus.GRANTED:
            lock = self._locks[number] = kind(self, number, resource, key, mode, outcome.number)
            return lock
        if status in (LckStatus.DEADLOCK, LckStatus.DUPLICATE_EX):
            raise DeadlockError(f"{what}: whoever has {key!r} waits for this thread")
        raise LockedError(f"{what}: {key!r} is not free")

    def _open(self, name: bytes) -> int:
        """One that is kept, or a new one."""
        with contextlib.suppress(IndexError):
            return self._unused[name].pop()
        what = "saLckResourceOpen"
        number = next(self._numbers)
        request = LckOpenRequest(
            LckRequest.RESOURCE_OPEN,
            LCK_OPEN_REQUEST.size,
            number,
            LckOpenFlag.CREATE,
            packed_name(what, name),
        )
        self._request(what, LCK_OPEN_REQUEST.pack(request))
        return number

    def _release(self, lock: Lock) -> None:
        self._locks.pop(lock.id, None)
        if not self.closed:
            self._unlock(lock.id)
            self._unused[lock.name].append(lock._resource)

    def _unlock(self, number: int) -> None:
        what = "saLckResourceUnlock"
        request = LckUnlockRequest(LckRequest.UNLOCK, LCK_UNLOCK_REQUEST.size, number, 0)
        with contextlib.suppress(NotExistError, LibraryError, BadHandleError):  # it is lost already
            self._request(what, LCK_UNLOCK_REQUEST.pack(request))

    def lease_left(self) -> float:
        """Seconds from the call on in which no other node takes over a lock that is not lost yet, even if the
        executive stands still and cannot tell of it.

        Infinite where others never take over by themselves, and with executives before version 1.3.4.
        """
        request = REQUEST_HEADER.pack(RequestHeader(LckRequest.LIMIT_GET, REQUEST_HEADER.size))
        left = LCK_LOCK_RESPONSE.unpack(self._request("lease_left", request)).ticket
        return (left - 1) / 1000 if left else float("inf")

    def forget(self, name: Name) -> None:
        """Keep nothing for the next lock on a name.  saLckResourceClose.

        For programs that lock ever new names; all others need not care.
        """
        for number in self._unused.pop(encode(name), ()):
            request = LckResourceRequest(LckRequest.RESOURCE_CLOSE, LCK_RESOURCE_REQUEST.size, number)
            self._request("saLckResourceClose", LCK_RESOURCE_REQUEST.pack(request))

    # --- leaders -------------------------------------------------------------------------------

    def leader(self, name: Name, value: Name = b"", timeout: float | None = None) -> Leadership:
        """Lead as soon as nobody else does: `exclusive`, and who leads can be asked.

        value: up to 4096 bytes, for all who ask `who_leads`: an address, say.
        Raises what `exclusive` raises, and the errors of checkpoints.
        """
        return self._lead(name, value, timeout, _owner(), next(self._numbers))

    def aleader(self, name: Name, value: Name = b"", timeout: float | None = None) -> Wanted[Leadership]:
        """`leader` for asyncio."""
        return self._later(lambda owner, number: self._lead(name, value, timeout, owner, number))

    def _lead(self, name: Name, value: Name, timeout: float | None, owner: int, number: int) -> Leadership:
        lock = self._lock(Leadership, name, Mode.EXCLUSIVE, timeout, owner, number)
        try:
            lock.say(value)
        except BaseException:
            lock.release()
            raise
        return lock

    def who_leads(self, name: Name) -> Leader | None:
        """Whoever has the lock of this name, with what it says of itself; None: nobody."""
        from libais._lck_leaders import Leader

        key = encode(name)
        for taken in self.taken():
            if taken.name == key and not taken.waits and taken.mode == Mode.EXCLUSIVE:
                said = self._leaders().said(key, taken.number)
                return Leader(taken.node, taken.pid, said, taken.since, taken.number)
        return None

    def _leaders(self) -> Values:
        """Loaded when it is needed: most programs lock, and have nothing to say."""
        from libais._lck_leaders import Values

        if self._values is None:
            self._values = Values(self.retry_for, self._waiter)
        return self._values

    def close(self) -> None:
        """Give all locks back; calls that wait raise BadHandleError.  Twice is harmless."""
        super().close()
        if getattr(self, "_values", None) is not None:
            self._leaders().close()

    # --- what there is -------------------------------------------------------------------------

    def taken(self) -> Iterator[Taken]:
        """All locks of the cluster, by name those that are held before those that are waited for."""
        what = "taken"
        skip = 0
        while True:
            request = LckListRequest(LckRequest.LIST, LCK_LIST_REQUEST.size, skip)
            answer = self._request(what, LCK_LIST_REQUEST.pack(request))
            count = self._unpack(what, LCK_LIST_RESPONSE, answer).locks
            for index in range(count):
                found = LCK_LISTED.unpack(answer, LCK_LIST_RESPONSE.size + index * LCK_LISTED.size)
                yield Taken(
                    name_of(found.name),
                    found.nodeid,
                    found.pid,
                    Mode(found.mode),
                    found.holding == LckHolding.WAITED_FOR,
                    found.holding == LckHolding.LEFT_BEHIND,
                    found.since / 1e9,
                    found.number,
                )
            skip += count
            if not count:
                return

    def free(self, name: Name, node: int, pid: int) -> None:
        """Take the locks on a name from a process, which is told.  For one that hangs.

        Raises NotExistError when it has none.
        """
        what = "free"
        request = LckFreeRequest(LckRequest.FREE, LCK_FREE_REQUEST.size, node, pid, packed_name(what, name))
        self._request(what, LCK_FREE_REQUEST.pack(request))

    def purge(self, name: Name) -> None:
        """Release locks that C programs have left behind with SA_LCK_LOCK_ORPHAN.  saLckLockPurge."""
        key = encode(name)
        number = self._open(key)
        request = LckResourceRequest(LckRequest.PURGE, LCK_RESOURCE_REQUEST.size, number)
        self._request("saLckLockPurge", LCK_RESOURCE_REQUEST.pack(request))
        self._unused[key].append(number)

    # --- events --------------------------------------------------------------------------------

    def _look(self) -> None:
        """Whether a lock has been lost, without waiting; others get the events all the same."""
        try:
            with self._dispatch_lock:
                while (event := super()._take()) is not None:
                    self._seen.append(event)
            super()._wait(0.0)
        except (LibraryError, BadHandleError):
            for lock in self._locks.values():
                lock._lost = True

    def _take(self) -> Lost | None:
        return self._seen.popleft() if self._seen else super()._take()

    def _wait(self, timeout: float | None) -> bool:
        return bool(self._seen) or super()._wait(timeout)

    def _decode(self, message: bytes) -> Lost | None:
        if RESPONSE_HEADER.unpack(message).id != LckNotice.LOST:
            return None
        lock = self._locks.get(LCK_LOST_NOTICE.unpack(message).lock)
        if lock is not None:
            lock._lost = True
        return Lost(lock)

    def _call_back(self, event: Lost) -> None:
        """Whoever dispatches looks at `Lock.lost`."""


def _wait_for(ticket: int) -> bytes:
    return LCK_WAIT_REQUEST.pack(LckWaitRequest(LckRequest.WAIT, LCK_WAIT_REQUEST.size, ticket))
