"""The lock service: cluster-wide locks and leader election (SA Forum B.03.01).

    with lck.Handle() as locks:
        with locks.exclusive("nightly-report", timeout=10) as lock:
            write(report, number=lock.number)

    with locks.leader("scheduler", value="10.0.0.1:8080"):      # waits until this program leads
        ...
    locks.who_leads("scheduler").value

With asyncio, use `async with locks.aexclusive("nightly-report") as lock`, `ashared` and `aleader`.

A process holds a lock until it releases it, exits, or its node drops out of the cluster.  `lock.lost` is true
once the lock is no longer safe to use.  `lock.number` is a fencing token, which increases with every grant,
except in the two cases that `Lock.number` names.  Send it with each write to an external system, so that the
system can reject a stale holder.
Errors are raised as exceptions from `libais.errors`, one class per SaAisErrorT.

For threads, greenlets and fork, see `libais.cpg`.  A thread that waits for a lock blocks no other thread.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import select
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, NamedTuple, Self, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally, on_failure
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.lck import (
    LCK_FREE_REQUEST,
    LCK_GRANTED_NOTICE,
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
    LckGrantedNotice,
    LckHolding,
    LckListRequest,
    LckMode,
    LckNotice,
    LckOpenFlag,
    LckOpenRequest,
    LckRequest,
    LckResourceRequest,
    LckStatus,
    LckWaitRequest,
)
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.waiting import GeventWaiter, Waiter
from libais._common.sa_types import NANOSECONDS, Name, decode, encode, packed_name, to_time
from libais._common.threads import cancellable, in_thread, threaded, threaded_list, to_completion
from libais._common.types import Dispatch
from libais._common.waiting_calls import WaitingHandle
from libais.errors import (
    FORKED,
    BadHandleError,
    CsException,
    ExistError,
    LibraryError,
    NoQuorumError,
    NoResourcesError,
    NotExistError,
    TimedOutError,
    TryAgainError,
    from_code,
    from_os_error,
)
from libais.lck._idle import IdleResources
from libais.lck._lease import LeaseWatch
from libais.lck._watch import Watch
from libais.limits import IDLE_LOCK_NAMES_MAX, RETRY_PAUSE_MAX, SHORT_MESSAGE_SIZE

if TYPE_CHECKING:
    from libais.lck._leaders import Leader, LeaderValues
    from libais.lck._pending import PendingLock
    from libais.lck._waiters import Waiters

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

_LOCK = "saLckResourceLock"

_LEASE_QUERY = REQUEST_HEADER.pack(RequestHeader(LckRequest.LIMIT_GET, REQUEST_HEADER.size))


_threads = itertools.count(1)


class _Thread(threading.local):
    """Gives each thread a unique number.  The system's thread ids are unsuitable, because they are reused."""

    def __init__(self) -> None:
        self.number = next(_threads)


_thread = _Thread()
_tasks: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()


def _owner(waiter: Waiter) -> int:
    """Return the owner id of the current asyncio task, greenlet or thread, which deadlock detection uses."""
    asyncio = sys.modules.get("asyncio")
    loop = asyncio and asyncio._get_running_loop()  # unlike get_running_loop, it raises no exception
    task = asyncio and loop and asyncio.current_task(loop)
    if task is None and isinstance(waiter, GeventWaiter):
        from gevent import getcurrent

        # `_thread` cannot tell greenlets apart if gevent patches the process after this import, or never.
        task = getcurrent()
    return _thread.number if task is None else _tasks.setdefault(task, next(_threads))


class LockedError(TimedOutError):
    """The lock did not become free within the timeout. Another owner holds it, or an absent node may."""

    advice = "`aisctl lock list` shows the holder"


class DeadlockError(ExistError):
    """The lock's holder is this thread, or waits directly or indirectly for a lock that this thread holds."""

    advice = (
        "release this thread's lock first, or acquire locks in the same order everywhere; "
        "acquire a lock that another thread will release in a thread of its own"
    )


class Lost(NamedTuple):
    """An event that reports a lost lock.  Another program may now hold it."""

    lock: Lock | None
    """The lost lock, or None if it has since been released."""


class Taken(NamedTuple):
    """A lock that a program in the cluster holds or waits for, as listed by `Handle.taken`."""

    name: bytes
    node: int
    pid: int
    mode: Mode
    waits: bool
    left_behind: bool
    """True for an orphan lock, whose program has exited.  `Handle.purge` releases it."""
    since: float
    """When the lock was granted or requested, in seconds since the epoch by its node's clock."""
    number: int


class Lock:
    """A granted lock, returned by `Handle.exclusive` and `Handle.shared`.  A `with` block releases it."""

    def __init__(self, handle: Handle, id: int, resource: int, name: bytes, mode: Mode, number: int) -> None:
        self.name = name
        self.mode = mode
        self.number = number
        """The fencing token.  It is higher than that of every lock granted earlier, on any node.

        It can repeat or decrease in two cases.  A partition takes over, but none of its aisexec nodes was in
        the partition that last granted locks.  Or every node that knew the latest token has lost its state
        directory, or has restarted while that directory's disk was full.
        """
        self.id = id
        """The number that identifies the lock on this connection."""
        self._resource = resource
        """Invariant: while the daemon may have the lock, this is not 0 or the lock is in `_abandoned`."""
        self._handle = handle
        self._lost = False
        self._has_expired = False
        """True if the library has reported the loss, so that the daemon's notice is no further event."""
        self._released = False
        self._watch: Watch | None = None

    @property
    def handle(self) -> Handle:
        """The connection that holds the lock."""
        return self._handle

    @property
    def released(self) -> bool:
        """True after release()."""
        return self._released

    @property
    def lost(self) -> bool:
        """True if the lock is no longer safe to use, or if the daemon has exited.  A lost lock stays lost.

        The program's own clock follows the node's lease.  So this is true before a timeout lets another node
        get the lock, even if the daemon hangs.  A fence, `aisctl node confirm-off` and `aisctl lock release`
        do not wait for that.  If the lease seems to have ended, this waits up to a second for the daemon.
        """
        while (is_lost := self._peek_lost()) is None:
            self._handle._lease.settle()
        return is_lost

    def _peek_lost(self) -> bool | None:
        """Return `lost` without blocking, or None while the lease is in doubt."""
        if self._lost or self._released:
            return self._lost
        # A node that has rejoined has a new lease, so the notices must be read after the lease.
        is_in_doubt = self._handle._lease.is_in_doubt
        self._handle._poll_lost()
        return None if is_in_doubt and not self._lost else self._lost

    def check(self) -> None:
        """Raise NotExistError if the lock is lost."""
        if self._handle._connection.is_inherited:
            raise NotExistError(f"lock {self.name!r}", advice=FORKED)
        if self.lost:
            raise NotExistError(
                f"lock {self.name!r} is lost: the node was cut off, or its daemon has exited or hangs",
                advice="stop using what the lock protects, then acquire it again",
            )

    def fileno(self) -> int:
        """Return a select or poll descriptor that is readable if the lock may be lost. Do not read it.

        The descriptor stays readable once the lock is lost.  The first call opens two descriptors.
        """
        socket = self._handle.fileno()
        with self._handle._dispatch_lock:
            watch = self._watch = self._watch or Watch(socket)
        if self._lost:
            watch.set()
        return watch.fileno()

    def _set_lost(self) -> None:
        self._lost = True
        if self._watch is not None:
            self._watch.set()

    def _abandon(self) -> None:
        """Leave the release to another thread, because the program will not try again."""
        self._released = True
        self._handle._release_later(self)

    def _give_up(self) -> None:
        """Withdraw the request of a call that has failed.  A daemon that hangs delays this only briefly."""
        with contextlib.suppress(deadline.Expired, CsException), deadline.Deadline(deadline.CLEAN_UP_TIME):
            self.release()

    @on_failure(_abandon)
    def release(self) -> None:
        """Release the lock.  This has no effect if the lock is already released or lost."""
        if not self._released:
            self._released = True
            self._handle._release(self)

    async def arelease(self) -> None:
        """Release the lock from asyncio.  It is released even if the task is cancelled meanwhile."""
        await to_completion(self.release)

    @on_failure(_abandon)
    def __enter__(self) -> Self:
        return self

    @on_failure(_abandon)
    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.arelease()

    def __repr__(self) -> str:
        state = "released" if self._released else "lost" if self._lost else self.mode.name.lower()
        return f"<libais.lck.Lock {self.name!r} {state}>"


L = TypeVar("L", bound=Lock)


class Leadership(Lock):
    """The lock that a leader holds, returned by `Handle.leader`."""

    def say(self, value: Name) -> None:
        """Publish a new value, which `Handle.who_leads` then returns."""
        self._handle._check_owner(f"leader {self.name!r}")
        self._handle._leaders().store(self.name, self.number, encode(value))

    asay = threaded(say)

    @on_failure(Lock._abandon)
    def release(self) -> None:
        """Step down, so that another program can lead.  A second call has no effect."""
        try:
            if self.number and not self.released and not self.lost:  # a request has no number yet
                self._handle._leaders().forget(self.name)
        finally:
            super().release()


class Handle(WaitingHandle[Lost]):
    """A connection to the lock service (saLckInitialize).  Closing it releases its locks.

    To learn of a lost lock at once, iterate over `events`, or wait until `Lock.fileno()` is readable and then
    check `Lock.lost`.  The handle's own `fileno()` shows neither a notice that any `Lock.lost` has read, nor
    the end of the lease while the daemon hangs.  While the handle has locks, one thread follows that lease.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, NotSupportedError if it has no lock service,
    TryAgainError if it is not ready, and AccessError if the user may not connect.
    """

    _prefix = "saLck"
    _needs_quorum = True
    _message_size = SHORT_MESSAGE_SIZE

    def __init__(
        self,
        *,
        retry_for: float = 10.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self._idle = IdleResources()
        """Each open resource serves one lock at a time, and is here in between."""
        self._numbers = itertools.count(1)
        self._locks: dict[int, Lock] = {}
        self._abandoned: set[int] = set()
        """The locks that the program has given up, and that another thread has yet to release."""
        self._values: LeaderValues | None = None
        self._seen: deque[Lost] = deque()
        """Events that `Lock.lost` has read and that the program has not yet received."""
        self._watches: set[Watch] = set()
        """One for each thread or task that waits for an event."""
        self._has_unread = False
        """True while only the thread that reads for waiting tasks has seen a loss."""
        self._waiters: Waiters | None = None
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self._lease = LeaseWatch(self, self._waiter)

    # --- locks ---------------------------------------------------------------------------------

    def exclusive(self, name: Name, timeout: float | None = None) -> Lock:
        """Acquire an exclusive lock on `name`, which is created if necessary (saLckResourceLock).

        timeout: seconds to wait for the lock; None waits indefinitely, and 0 does not wait.
        Raises LockedError on timeout, DeadlockError if the holder waits for this thread, TryAgainError if the
        node has no quorum and the call may not wait, and NoResourcesError at a limit in the lck section of
        corosync.conf.
        """
        return self._lock(Lock, name, Mode.EXCLUSIVE, timeout)

    def shared(self, name: Name, timeout: float | None = None) -> Lock:
        """Acquire a shared lock on `name`.  For the arguments and errors, see `exclusive`."""
        return self._lock(Lock, name, Mode.SHARED, timeout)

    def aexclusive(self, name: Name, timeout: float | None = None) -> PendingLock[Lock]:
        """Acquire an exclusive lock with `async with` or `await`.  Each task is a separate owner."""
        return self._pending(lambda owner: self._alock(Lock, name, Mode.EXCLUSIVE, timeout, owner))

    def ashared(self, name: Name, timeout: float | None = None) -> PendingLock[Lock]:
        """Acquire a shared lock with `async with` or `await`."""
        return self._pending(lambda owner: self._alock(Lock, name, Mode.SHARED, timeout, owner))

    def _pending(self, lock: Callable[[int], Awaitable[L]]) -> PendingLock[L]:
        from libais.lck._pending import PendingLock

        owner = _owner(self._waiter)
        return PendingLock(lambda: lock(owner))

    def _lock(
        self,
        kind: type[L],
        name: Name,
        mode: Mode,
        timeout: float | None,
        owner: int | None = None,
        requested: list[Lock] | None = None,
    ) -> L:
        """Acquire a lock.  It is first put into `requested`, so that an interrupted caller can give it up."""
        lock = kind(self, next(self._numbers), 0, encode(name), mode, 0)
        if requested is not None:
            requested[:] = [lock]
        try:
            self._acquire(lock, timeout, _owner(self._waiter) if owner is None else owner)
            return lock
        except BaseException:
            lock._give_up()
            raise

    def _acquire(self, lock: Lock, timeout: float | None, owner: int) -> None:
        self._open(lock)
        request = _lock_request(LckRequest.LOCK, lock, owner, timeout)
        is_queued = False

        def wait_for(ticket: int) -> bytes:
            nonlocal is_queued
            is_queued = True
            return LCK_WAIT_REQUEST.pack(LckWaitRequest(LckRequest.WAIT, LCK_WAIT_REQUEST.size, ticket))

        # Another thread may read the notice of the loss before this one has read the grant.
        self._locks[lock.id] = lock
        try:
            if self._abandoned:
                self._unlock_abandoned()
            outcome, _ = self._resolve(_LOCK, request, LCK_LOCK_RESPONSE, wait_for)
        except TimedOutError:
            self._discard(lock)
            raise self._timed_out(lock.name, timeout) from None
        except CsException as error:
            if not is_queued:  # otherwise the daemon may still grant the request
                self._discard(lock)
            if type(error) is TryAgainError and self.retry_for and (advice := self._obstacles()):
                raise TryAgainError(error.what, advice=advice) from None
            raise
        if outcome.status != LckStatus.GRANTED:
            self._discard(lock)
            raise _refusal(lock.name, outcome.status)
        lock.number = outcome.number
        if self._lease.on_granted():
            self._lease.settle()

    async def _alock(self, kind: type[L], name: Name, mode: Mode, timeout: float | None, owner: int) -> L:
        from libais.lck._waiters import NotTakenError

        if timeout is not None and timeout <= 0:  # it waits for no other program
            return await cancellable(lambda: self._lock(kind, name, mode, timeout, owner), kind.release)
        self._check_open(_LOCK)
        lock, waiters = kind(self, next(self._numbers), 0, encode(name), mode, 0), self._task_waiters()
        end = None if timeout is None else time.monotonic() + timeout

        def timed_out() -> Awaitable[LockedError]:
            return to_completion(lambda: self._timed_out(lock.name, timeout))  # the calls thread may be busy

        def request() -> None:
            self._open(lock)
            self._locks[lock.id] = lock
            self._unlock_abandoned()
            left = None if end is None else max(end - time.monotonic(), 1 / NANOSECONDS)  # 0 means NO_QUEUE
            self._request(_LOCK, _lock_request(LckRequest.LOCK_ASYNC, lock, owner, left))

        def accept(notice: LckGrantedNotice) -> Callable[[], None] | None:
            if notice.error != CsError.OK or notice.status != LckStatus.GRANTED:
                return None
            lock.number = notice.number
            return self._lease.settle if self._lease.on_granted() else None

        try:
            notice = await waiters.acquire(
                lock.id, request, accept, lambda: self._withdraw(lock), self._read_notices, timeout
            )
        except BaseException as error:
            if lock.id in self._locks:
                self._abandoned.add(lock.id)
            if isinstance(error, NotTakenError):
                raise await timed_out() from None
            raise
        if notice.error == CsError.OK and notice.status == LckStatus.GRANTED:
            return lock
        self._discard(lock)
        if notice.error == CsError.TIMEOUT:
            raise await timed_out()
        if notice.error != CsError.OK:
            raise from_code(notice.error, _LOCK)
        raise _refusal(lock.name, notice.status)

    def _task_waiters(self) -> Waiters:
        from libais.lck._waiters import Waiters  # imported late, because it loads asyncio

        with self._dispatch_lock:
            waiters = self._waiters = self._waiters or Waiters()
        return waiters

    def _withdraw(self, lock: Lock) -> None:
        """Cancel a task's request, or release the lock that it has been granted."""
        if lock.id in self._locks:
            self._unlock_eventually(lock.id)
            self._discard(lock)

    def _discard(self, lock: Lock) -> None:
        """Forget a lock that the program has not got."""
        self._locks.pop(lock.id, None)
        self._idle.reclaim(lock)

    def _timed_out(self, name: bytes, timeout: float | None) -> LockedError:
        advice = NoQuorumError.advice if self._lacks_quorum() else self._obstacles() or None
        return LockedError(f"{_LOCK}: {name!r} did not become free within {timeout} s", advice=advice)

    def _obstacles(self) -> str:
        from libais.lck._obstacles import describe_obstacles  # imported late: few programs get here

        with using_directory(self._directory):
            return describe_obstacles(self._waiter)

    def _open(self, lock: Lock) -> None:
        """Give `lock` an idle open resource for its name, opening one if necessary."""
        if self._idle.lend(lock):
            return
        self._close_idle(keep=IDLE_LOCK_NAMES_MAX - 1)
        while True:
            try:
                self._open_resource(lock)
                return
            except NoResourcesError as error:
                if not self._close_idle(keep=0):
                    raise NoResourcesError(
                        error.what,
                        advice=f"cannot lock {decode(lock.name)!r}: too many lock names are in use, "
                        f"{len(self._locks)} of them on this handle (limits: lck.opens and lck.resources)",
                    ) from None

    def _open_resource(self, lock: Lock) -> None:
        what = "saLckResourceOpen"
        number = next(self._numbers)
        request = LckOpenRequest(
            LckRequest.RESOURCE_OPEN,
            LCK_OPEN_REQUEST.size,
            number,
            LckOpenFlag.CREATE,
            packed_name(what, lock.name),
        )
        try:
            self._request(what, LCK_OPEN_REQUEST.pack(request))
            lock._resource = number
        except CsException:
            raise
        except BaseException:
            self._idle.retired[number] = lock.name  # the call was interrupted, but the open may still succeed
            raise

    def _close_idle(self, keep: int) -> bool:
        """Close all but `keep` idle resources.  Return True if there were more."""
        self._idle.retire_surplus(keep)
        return self._close_retired()

    def _close_retired(self) -> bool:
        numbers = list(self._idle.retired)
        for number in numbers:
            self._close_resource(number)
            self._idle.retired.pop(number, None)
        return bool(numbers)

    def _close_resource(self, number: int) -> None:
        request = LckResourceRequest(LckRequest.RESOURCE_CLOSE, LCK_RESOURCE_REQUEST.size, number)
        try:
            self._request("saLckResourceClose", LCK_RESOURCE_REQUEST.pack(request))
        except BadHandleError:
            self._check_open("saLckResourceClose")  # otherwise the resource was not open

    def _release(self, lock: Lock) -> None:
        self._locks.pop(lock.id, None)
        if lock._resource and not self.closed:
            self._request_unlock(lock.id)
            self._idle.reclaim(lock)

    def _release_later(self, lock: Lock) -> None:
        self._locks.pop(lock.id, None)
        if lock._resource and not self.closed:
            self._abandoned.add(lock.id)
            in_thread(lambda: self._unlock_eventually(lock.id))
            self._idle.reclaim(lock)

    def _unlock_eventually(self, number: int) -> None:
        while True:
            with contextlib.suppress(TryAgainError):
                return self._request_unlock(number)
            self._waiter.sleep(RETRY_PAUSE_MAX)

    def _request_unlock(self, number: int) -> None:
        request = LCK_UNLOCK_REQUEST.struct.pack(LckRequest.UNLOCK, LCK_UNLOCK_REQUEST.size, number, 0)
        try:  # noqa: SIM105 - contextlib.suppress costs three calls in every release
            self._request("saLckResourceUnlock", request)
        except (NotExistError, LibraryError, BadHandleError):
            pass  # the lock is already lost
        self._abandoned.discard(number)

    def _unlock_abandoned(self) -> None:
        """Precede a lock request, which would otherwise be a deadlock with its owner's abandoned lock."""
        for number in self._abandoned.copy():
            self._request_unlock(number)

    def forget(self, name: Name) -> None:
        """Close the resources that the handle keeps open for later locks on `name` (saLckResourceClose).

        No program needs this, because the handle closes the least recently used resources by itself.
        """
        self._idle.retire(encode(name))
        self._close_retired()

    # --- the lease -----------------------------------------------------------------------------

    def lease_left(self) -> float:
        """Return the seconds, from this call, for which no other node can take over a lock that is not lost.

        This holds even if the daemon hangs and cannot report a loss.  The result is infinite if other nodes
        never take over automatically, or if the daemon is too old to report it.
        """
        return _seconds_left(self._request("lease_left", _LEASE_QUERY))

    alease_left = threaded(lease_left)

    def _query_lease(self, on_answer: Callable[[float], object]) -> None:
        def receive(response: bytes) -> None:
            if RESPONSE_HEADER.unpack(response).error == CsError.OK:
                on_answer(_seconds_left(response))

        self._request("lease_left", _LEASE_QUERY, retry_for=math.inf, on_response=receive)

    def _held(self) -> list[int]:
        return [lock.id for lock in self._locks.copy().values() if lock.number and not lock._lost]

    def _expire(self, ids: list[int]) -> None:
        with self._dispatch_lock:
            for lock in map(self._locks.get, ids):
                if lock is not None and not lock._lost:
                    lock._has_expired = True
                    lock._set_lost()
                    self._queue(Lost(lock))

    # --- leaders -------------------------------------------------------------------------------

    def leader(self, name: Name, value: Name = b"", timeout: float | None = None) -> Leadership:
        """Wait to become the leader for `name`: acquire its exclusive lock and publish `value`.

        value: up to 4096 bytes that `who_leads` returns, such as the leader's address.
        Raises the errors of `exclusive` and of checkpoints.
        """
        return self._lead(name, value, timeout, _owner(self._waiter), [])

    def aleader(self, name: Name, value: Name = b"", timeout: float | None = None) -> PendingLock[Leadership]:
        """Become the leader for `name` with `async with` or `await`.  See `leader`."""
        return self._pending(lambda owner: self._alead(name, value, timeout, owner))

    def _lead(
        self, name: Name, value: Name, timeout: float | None, owner: int, requested: list[Lock]
    ) -> Leadership:
        try:
            lock = self._lock(Leadership, name, Mode.EXCLUSIVE, timeout, owner, requested)
            return self._publish(lock, value)
        except BaseException:
            _give_up(requested)
            raise

    async def _alead(self, name: Name, value: Name, timeout: float | None, owner: int) -> Leadership:
        lock = await self._alock(Leadership, name, Mode.EXCLUSIVE, timeout, owner)
        return await cancellable(lambda: self._publish(lock, value), Leadership.release)

    def _publish(self, lock: Leadership, value: Name) -> Leadership:
        """Publish a new leader's value, or release its lock if that fails."""
        try:
            lock.say(value)
        except BaseException:
            lock._give_up()
            raise
        return lock

    def who_leads(self, name: Name) -> Leader | None:
        """Return the holder of the exclusive lock on `name` with its published value, or None."""
        from libais.lck._leaders import Leader

        key = encode(name)
        for taken in self.taken():
            if taken.name == key and not taken.waits and taken.mode == Mode.EXCLUSIVE:
                number, value = self._leaders().load(key, taken.number)
                return Leader(taken.node, taken.pid, value, taken.since, number)
        return None

    awho_leads = threaded(who_leads)

    def _leaders(self) -> LeaderValues:
        """Return the store of leader values.  It is loaded on first use, because most programs only lock."""
        from libais.lck._leaders import LeaderValues

        if self._values is None:
            self._values = LeaderValues(self.retry_for, self._waiter, self._directory)
        return self._values

    def close(self) -> None:
        """Disconnect and release all locks. Blocked calls raise BadHandleError. It is safe to repeat."""
        super().close()
        self._set_all_lost()
        if getattr(self, "_values", None) is not None:
            self._leaders().close()

    # --- administration ------------------------------------------------------------------------

    def taken(self) -> Iterator[Taken]:
        """Iterate over all locks in the cluster by name, with holders before waiters."""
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
                    found.holding == LckHolding.ORPHANED,
                    found.since / 1e9,
                    found.number,
                )
            skip += count
            if not count:
                return

    ataken = threaded_list(taken)

    def free(self, name: Name, node: int, pid: int) -> None:
        """Revoke the locks that a process, such as a hung one, has on `name`.  The process is notified.

        Raises NotExistError if the process has no lock on `name`.
        """
        what = "free"
        request = LckFreeRequest(LckRequest.FREE, LCK_FREE_REQUEST.size, node, pid, packed_name(what, name))
        self._request(what, LCK_FREE_REQUEST.pack(request))

    def purge(self, name: Name) -> None:
        """Release orphan locks on `name` that C programs took with SA_LCK_LOCK_ORPHAN (saLckLockPurge)."""
        borrower = Lock(self, 0, 0, encode(name), Mode.EXCLUSIVE, 0)
        with Finally(self._idle.reclaim, borrower):
            self._open(borrower)
            request = LckResourceRequest(LckRequest.PURGE, LCK_RESOURCE_REQUEST.size, borrower._resource)
            self._request("saLckLockPurge", LCK_RESOURCE_REQUEST.pack(request))

    afree = threaded(free)
    apurge = threaded(purge)

    # --- events --------------------------------------------------------------------------------

    def _collect(self) -> bool:
        """Decode the notices that have arrived, and return True if one of them reports a loss."""
        before = len(self._seen)
        self._process_events(self._on_notice)
        return len(self._seen) > before

    def _on_notice(self, message: bytes) -> None:
        if (event := self._decode(message)) is not None:
            self._queue(event)

    def _queue(self, event: Lost) -> None:
        self._seen.append(event)
        for watch in self._watches:
            watch.set()

    def _read_notices(self, timeout: float) -> None:
        """Read for the waiting tasks, without hiding a loss from a program that polls `fileno`."""
        if self._has_unread and not self._connection.is_broken:
            self._waiter.sleep(RETRY_PAUSE_MAX)  # the socket stays readable for the program
        elif not super()._wait(timeout):
            return
        with self._dispatch_lock, contextlib.suppress(OSError):
            self._has_unread |= self._collect()
            self._connection.acknowledge(leave=int(self._has_unread))

    def _poll_lost(self) -> None:
        """Update the locks' `lost` flags without blocking.  The events stay queued for the program."""
        try:
            self._check_owner("lost")
            with self._dispatch_lock:
                self._collect()
                self._has_unread = False
            super()._wait(0.0)
        except (LibraryError, BadHandleError):
            self._set_all_lost()

    def _set_all_lost(self) -> None:
        for lock in list(self._locks.values()):
            lock._set_lost()

    def _take(self) -> Lost | None:
        if len(self._seen) == 1:
            self._has_unread = False
        return self._seen.popleft() if self._seen else super()._take()

    def _wait(self, timeout: float | None) -> bool:
        if self._seen or super()._wait(0.0):
            return True
        if timeout is not None and timeout <= 0:
            return bool(self._seen)
        try:
            with self._watch_events() as descriptor:
                return bool(deadline.poll(self._waiter, descriptor, select.POLLIN, timeout))
        except OSError as error:
            raise from_os_error(error, "dispatch") from None

    @contextlib.contextmanager
    def _watch_events(self) -> Iterator[int]:
        """Yield a descriptor that also becomes readable if `Lock.lost` takes the event off the socket."""
        with super()._watch_events() as socket:
            watch = Watch(socket)
            try:
                with self._dispatch_lock:
                    self._watches.add(watch)
                    if self._seen:
                        watch.set()
                yield watch.fileno()
            finally:
                with self._dispatch_lock:
                    self._watches.discard(watch)

    def _decode(self, message: bytes) -> Lost | None:
        kind = RESPONSE_HEADER.unpack(message).id
        if kind == LckNotice.GRANTED and self._waiters is not None:
            self._waiters.notify(LCK_GRANTED_NOTICE.unpack(message))
        if kind != LckNotice.LOST:
            return None
        lock = self._locks.get(LCK_LOST_NOTICE.unpack(message).lock)
        if lock is not None:
            if lock._has_expired:
                return None
            lock._set_lost()
        return Lost(lock)

    def _call_back(self, event: Lost) -> None:
        """Do nothing: there is no callback, and a program that dispatches checks `Lock.lost`."""


def _give_up(requested: list[Lock]) -> None:
    for lock in requested:
        lock._give_up()


def _lock_request(kind: LckRequest, lock: Lock, owner: int, timeout: float | None) -> bytes:
    flags = LckFlag.NO_QUEUE if timeout is not None and timeout <= 0 else 0
    fields = lock._resource, lock.id, owner, 0, to_time(timeout), lock.mode, flags
    return LCK_LOCK_REQUEST.struct.pack(kind, LCK_LOCK_REQUEST.size, *fields)


def _seconds_left(response: bytes) -> float:
    left = LCK_LOCK_RESPONSE.unpack(response).ticket
    return (left - 1) / 1000 if left else math.inf


def _refusal(name: bytes, status: int | None) -> CsException:
    if status in (LckStatus.DEADLOCK, LckStatus.DUPLICATE_EX):
        return DeadlockError(f"{_LOCK}: the holder of {name!r} waits for this thread")
    return LockedError(f"{_LOCK}: {name!r} is not free")
