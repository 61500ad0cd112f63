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
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally
from aisexec_ipc._collector import is_interrupting
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import (
    LCK_FREE_REQUEST,
    LCK_GRANTED_NOTICE,
    LCK_LIST_REQUEST,
    LCK_LIST_RESPONSE,
    LCK_LOCK_RESPONSE,
    LCK_LOST_NOTICE,
    LCK_RESOURCE_REQUEST,
    LCK_WAIT_REQUEST,
    SERVICE_NAME,
    LckFreeRequest,
    LckListRequest,
    LckNotice,
    LckRequest,
    LckResourceRequest,
    LckStatus,
    LckWaitRequest,
)
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.waiting import GeventWaiter, Waiter, poll_now
from libais._common import publishers, send_check
from libais._common.changes import run_under
from libais._common.finalizers import postponable_ending, postponed
from libais._common.finalizing import finalizing, wait_for_events
from libais._common.held_locks import held_locks
from libais._common.listings import Listings
from libais._common.node_probe import node_probe
from libais._common.owners import current_owner
from libais._common.sa_types import Name, decode, encode, packed_name
from libais._common.threads import cancellable, finished, in_thread, threaded, threaded_list, to_completion
from libais._common.types import Dispatch
from libais._common.waiting_calls import WaitingHandle
from libais.errors import (
    BadHandleError,
    CsException,
    LibraryError,
    LockLostError,
    NoQuorumError,
    NotExistError,
    TimedOutError,
    TryAgainError,
    from_code,
    from_os_error,
)
from libais.lck._batcher import Batcher
from libais.lck._brief_call import BriefCall, can_call_briefly
from libais.lck._codec import (
    LEASE_QUERY,
    LOCK_CALL,
    listed_lock,
    lock_request,
    refusal,
    seconds_left,
    time_until,
    unlock_request,
)
from libais.lck._idle import IdleResources
from libais.lck._lease import LeaseWatch
from libais.lck._lease_connection import LeaseConnection
from libais.lck._locks import Leadership, Lock, Lost, give_up
from libais.lck._resources import assign_resource, close_retired, open_resource, wait_for_room, with_resource
from libais.lck._room import NoRoomError, NoRoomInTimeError, Shortage
from libais.lck._threads import acquire_in_batch, release_in_batch
from libais.lck._types import DeadlockError, LockedError, Mode, Taken
from libais.lck._waiters import Waiters
from libais.lck._watch import Watch
from libais.limits import RETRY_PAUSE_MAX, SHORT_MESSAGE_SIZE

if TYPE_CHECKING:
    from concurrent.futures import Future

    from libais.lck._greenlets import GreenletWaiters
    from libais.lck._leaders import Leader, LeaderValues
    from libais.lck._pending import PendingLock
    from libais.lck._tasks import TaskCalls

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

# Tracebacks, pickles and programs know these classes by their public module.
for _kind in DeadlockError, Leadership, Lock, LockedError, Lost, Taken:
    _kind.__module__ = __name__

L = TypeVar("L", bound=Lock)


def _timed_out(name: bytes, timeout: float | None, advice: str | None) -> LockedError:
    return LockedError(f"{LOCK_CALL}: {name!r} did not become free within {timeout} s", advice=advice)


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
    _close_releases = True
    """False if the library may close the handle.  Its locks then go on stopping their owners' changes."""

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
        self._listings = Listings()
        self._locks: dict[int, Lock] = {}
        self._abandoned: set[int] = set()
        """The locks that the program has given up, and that another thread has yet to release."""
        self._values: LeaderValues | None = None
        self._seen: deque[Lost] = deque()
        """Events that `Lock.lost` has read and that the program has not yet received."""
        self._watches: set[Watch] = set()
        """One for each thread or task that waits for an event."""
        self._has_unread = False
        """True while only the library has seen a loss, when it read for waiting tasks or before a change."""
        self._waiters = Waiters()
        self._task_calls: TaskCalls | None = None
        self._advising: Future[str | None] | None = None
        """The newest search for the cause of a timeout.  The tasks that time out together share it."""
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self._batcher = Batcher(self._connection, self._idle, self._locks)
        self._turn_for_room = self._waiter.lock()
        self._shortage = Shortage()
        self._lease = LeaseWatch(self, self._waiter)
        self._lease_connection = LeaseConnection(self._connection, self._waiting._connect, self._waiter)
        self._probe = node_probe(self._waiter)
        self._probe.add_owner(self)
        self._greenlets: GreenletWaiters | None = None
        if isinstance(self._waiter, GeventWaiter):
            from libais.lck import _greenlets  # imported late, because it loads gevent

            self._greenlets = _greenlets.GreenletWaiters()

    # --- locks ---------------------------------------------------------------------------------

    def exclusive(self, name: Name, timeout: float | None = None) -> Lock:
        """Acquire an exclusive lock on `name`, which is created if necessary (saLckResourceLock).

        timeout: seconds to wait for the lock; None waits indefinitely, and 0 does not wait.
        Raises LockedError on timeout, DeadlockError if the holder waits for this thread, TryAgainError if the
        node has no quorum and the call may not wait, and NoResourcesError at a limit in the lck section of
        corosync.conf.  At a limit of open names, a caller that holds no other lock first waits for room.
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

        owner = current_owner(self._waiter)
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
            self._acquire(lock, timeout, current_owner(self._waiter) if owner is None else owner)
            return lock
        except BaseException:
            lock._give_up()
            raise

    def _acquire(self, lock: Lock, timeout: float | None, owner: int) -> None:
        lock._owner = owner
        may_wait = timeout is None or timeout > 0
        greenlets = self._greenlets if may_wait else None
        is_queued = False
        left = timeout
        end = None if timeout is None else time.monotonic() + timeout

        def wait_for(ticket: int) -> bytes:
            nonlocal is_queued
            is_queued = True
            return LCK_WAIT_REQUEST.pack(LckWaitRequest(LckRequest.WAIT, LCK_WAIT_REQUEST.size, ticket))

        def send(name: bytes) -> tuple[int, int]:
            nonlocal is_queued
            if greenlets is not None:
                is_queued = True
                return greenlets.acquire(self, lock, left, name)
            request = lock_request(LckRequest.LOCK, lock, left, name)
            outcome, _ = self._resolve(LOCK_CALL, request, LCK_LOCK_RESPONSE, wait_for)
            return outcome.status, outcome.number

        # Another thread may read the notice of the loss before this one has read the grant.
        self._locks[lock.id] = lock
        try:
            if self._abandoned or postponed.calls:
                self._unlock_abandoned(lock.name)
            self._batcher.note_request(lock)
            result = None
            if may_wait and self._shares_requests() and assign_resource(self, lock) is not None:
                is_queued = True
                result = acquire_in_batch(self, lock, end)
                is_queued, left = False, time_until(end)
            try:
                status, number = result or with_resource(self, lock, send)
            except NoRoomError:
                if not may_wait:
                    raise
                is_queued = False
                wait_for_room(self, lock, end)
                left = time_until(end)
                status, number = send(b"")
        except NoRoomInTimeError:
            self._discard(lock)
            raise
        except TimedOutError:
            if greenlets is None:  # otherwise the timeout may not be the daemon's
                self._discard(lock)
            raise _timed_out(lock.name, timeout, self._timeout_advice()) from None
        except CsException as error:
            is_refused = greenlets is not None and isinstance(error, TryAgainError)
            if is_refused or not is_queued:  # otherwise the daemon may still grant the request
                self._discard(lock)
            if type(error) is TryAgainError and self.retry_for and (advice := self._obstacles()):
                raise TryAgainError(error.what, advice=advice) from None
            raise
        if status != LckStatus.GRANTED:
            self._discard(lock)
            raise refusal(lock.name, status, self._waiter)
        lock.number = number
        held_locks.add(lock, self._waiter)
        if self._lease.on_granted():
            self._lease.settle()

    def _shares_requests(self) -> bool:
        """Return True if the calling thread uses a batch.  A change checks its locks at each own request."""
        return self._batcher.is_crowded and send_check.current.get() is None

    async def _alock(self, kind: type[L], name: Name, mode: Mode, timeout: float | None, owner: int) -> L:
        from libais.lck import _tasks  # imported late, because it loads asyncio

        if timeout is not None and timeout <= 0:  # it waits for no other program
            return await cancellable(lambda: self._lock(kind, name, mode, timeout, owner), kind.release)
        self._check_open(LOCK_CALL)
        lock = kind(self, next(self._numbers), 0, encode(name), mode, 0)
        lock._owner = owner
        try:
            notice = await _tasks.TaskRequest(self, self._calls_of_tasks(), lock, timeout).run()
        except BaseException as error:
            if lock.id in self._locks:
                self._abandoned.add(lock.id)
            if isinstance(error, _tasks.NotTakenError):
                raise _timed_out(lock.name, timeout, await self._atimeout_advice()) from None
            raise
        if notice.error == CsError.OK and notice.status == LckStatus.GRANTED:
            held_locks.add(lock, self._waiter)
            return lock
        self._discard(lock)
        if notice.error == CsError.TIMEOUT:
            raise _timed_out(lock.name, timeout, await self._atimeout_advice())
        if notice.error != CsError.OK:
            raise from_code(notice.error, LOCK_CALL)
        raise refusal(lock.name, notice.status, self._waiter)

    def _calls_of_tasks(self) -> TaskCalls:
        if (calls := self._task_calls) is None:
            from libais.lck._tasks import TaskCalls

            with self._dispatch_lock:
                calls = self._task_calls = self._task_calls or TaskCalls()
        return calls

    def _discard(self, lock: Lock) -> None:
        """Forget a lock that the program has not got."""
        self._locks.pop(lock.id, None)
        self._idle.reclaim(lock)

    def _timeout_advice(self) -> str | None:
        return NoQuorumError.advice if self._lacks_quorum() else self._obstacles() or None

    async def _atimeout_advice(self) -> str | None:
        if self._advising is None or self._advising.done():
            self._advising = in_thread(self._timeout_advice)  # the calls thread may be busy
        return await finished(self._advising)

    def _obstacles(self) -> str:
        from libais.lck._obstacles import describe_obstacles  # imported late: few programs get here

        with using_directory(self._directory):
            return describe_obstacles(self._waiter)

    def _release(self, lock: Lock) -> None:
        held_locks.remove(lock)
        self._locks.pop(lock.id, None)
        if lock._resource and not self.closed:
            publishers.confirm(self._connection)
            if not (self._shares_requests() and release_in_batch(self, lock)):
                self._request_unlock(lock.id)
            self._idle.reclaim(lock)

    def _release_briefly(self, lock: Lock) -> bool:
        held_locks.remove(lock)
        self._locks.pop(lock.id, None)
        if publishers.unconfirmed(self._connection):
            return False
        if self._batcher.is_crowded or not can_call_briefly(self._connection):
            return False
        if is_released := BriefCall(self._connection).run(unlock_request(lock.id)):
            self._idle.reclaim(lock)
        return is_released

    async def _arelease(self, lock: Lock) -> bool:
        """Continue `_release_briefly` in a batch.  Return False if a thread must do so instead."""
        from libais.lck import _tasks

        if publishers.unconfirmed(self._connection):
            return False
        return self._batcher.is_usable and await _tasks.arelease_in_batch(self, self._calls_of_tasks(), lock)

    def _release_later(self, lock: Lock) -> None:
        held_locks.remove(lock)
        self._locks.pop(lock.id, None)
        if lock._resource and not self.closed and not sys.is_finalizing():  # the exit releases it
            self._abandoned.add(lock.id)
            in_thread(lambda: self._unlock_eventually(lock.id))
            self._idle.reclaim(lock)

    def _unlock_eventually(self, number: int) -> None:
        while True:
            with contextlib.suppress(TryAgainError):
                return self._request_unlock(number)
            self._waiter.sleep(RETRY_PAUSE_MAX)

    def _request_unlock(self, number: int) -> None:
        self._batcher.wait_for_answer(number)
        publishers.confirm(self._connection)
        try:  # noqa: SIM105 - contextlib.suppress costs three calls in every release
            self._request("saLckResourceUnlock", unlock_request(number))
        except (NotExistError, LibraryError, BadHandleError):
            pass  # the lock is already lost
        self._abandoned.discard(number)

    def _unlock_abandoned(self, name: bytes) -> None:
        """Precede a lock request, which would otherwise be a deadlock with its owner's abandoned lock."""

        def has_name(target: object) -> bool:
            lock = getattr(target, "_lock", target)  # a connection's lock wraps one of ours
            return isinstance(lock, Lock) and lock._handle is self and lock.name == name

        postponed.wait(self._waiter, has_name)
        for number in self._abandoned.copy():
            self._request_unlock(number)

    def forget(self, name: Name) -> None:
        """Close the resources that the handle keeps open for later locks on `name` (saLckResourceClose).

        No program needs this, because the handle closes the least recently used resources by itself.
        """
        self._idle.retire(encode(name))
        close_retired(self)

    # --- the lease -----------------------------------------------------------------------------

    def lease_left(self) -> float:
        """Return the seconds, from this call, for which no other node can take over a lock that is not lost.

        This holds even if the daemon hangs and cannot report a loss.  The result is infinite if other nodes
        never take over automatically.
        """
        return seconds_left(self._request("lease_left", LEASE_QUERY))

    alease_left = threaded(lease_left)

    def _query_lease(self, on_answer: Callable[[float], object]) -> None:
        def receive(response: bytes) -> None:
            if RESPONSE_HEADER.unpack(response).error == CsError.OK:
                on_answer(seconds_left(response))

        def query_shared() -> None:
            self._request("lease_left", LEASE_QUERY, retry_for=math.inf, on_response=receive)

        self._lease_connection.query(receive, query_shared)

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
        return self._lead(name, value, timeout, current_owner(self._waiter), [])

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
            give_up(requested)
            raise

    async def _alead(self, name: Name, value: Name, timeout: float | None, owner: int) -> Leadership:
        lock = await self._alock(Leadership, name, Mode.EXCLUSIVE, timeout, owner)
        return await cancellable(lambda: self._publish(lock, value), Leadership.release)

    def _publish(self, lock: Leadership, value: Name) -> Leadership:
        """Publish a new leader's value, or release its lock if that fails."""
        try:
            # A retry that has waited for quorum could overwrite the next leader's value.
            run_under((lock,), f"leader {decode(lock.name)!r}", lambda: lock._store(value), needs_lock=False)
        except BaseException:
            lock._give_up()
            raise
        return lock

    def who_leads(self, name: Name) -> Leader | None:
        """Return the holder of the exclusive lock on `name` with its published value, or None."""
        from libais.lck._leaders import Leader

        key = encode(name)
        for taken in self._taken(key[:NAME_MAX]):
            if taken.name == key and not taken.waits and taken.mode == Mode.EXCLUSIVE:
                number, value = self._leaders().load(key, taken.number)
                return Leader(taken.node, taken.pid, value, taken.since, number)
        return None

    awho_leads = threaded(who_leads)

    def _evict_dead_leaders(self) -> bool:
        """Delete some values that no leader has any more.  Return False if there is none."""
        from libais.lck._leaders import EVICTED_AT_ONCE

        held, evicted = {taken.name for taken in self.taken()}, 0
        for name in self._leaders().oldest_names():
            if evicted == EVICTED_AT_ONCE:
                break
            if name not in held:
                # The lock keeps a new leader from publishing a value that this call would then delete.
                with contextlib.suppress(LockedError, LockLostError), self.shared(name, 0):
                    self._leaders().forget(name)
                    evicted += 1
                self.forget(name)
        return evicted > 0

    def _leaders(self) -> LeaderValues:
        """Return the store of leader values.  It is loaded on first use, because most programs only lock."""
        from libais.lck._leaders import LeaderValues

        if self._values is None:
            self._values = LeaderValues(self.retry_for, self._waiter, self._directory)
        return self._values

    @postponable_ending
    @finalizing
    def close(self) -> None:
        """Disconnect and release all locks. Blocked calls raise BadHandleError. It is safe to repeat."""
        if self._locks:
            wait_for_events(self._connection)
        if self._close_releases:
            for lock in self._locks.copy().values():
                lock._disown()
        super().close()
        self._set_all_lost()
        if hasattr(self, "_probe"):
            self._lease_connection.close()
            self._batcher.close()
            if self._task_calls is not None:
                self._task_calls.close()
            self._probe.remove_owner(self)
        if getattr(self, "_values", None) is not None:
            self._leaders().close()

    async def aclose(self) -> None:
        """Close the handle from asyncio.  See `close`.  It is closed even if the task is cancelled."""
        if self._locks and publishers.unconfirmed(self._connection):
            await to_completion(self.close)
        else:
            await super().aclose()

    # --- administration ------------------------------------------------------------------------

    def taken(self) -> Iterator[Taken]:
        """Iterate over all locks in the cluster by name, with holders before waiters.

        A lock that exists during the whole iteration appears once, whatever happens to the others.
        """
        yield from self._taken()

    def _taken(self, only: bytes = b"") -> Iterator[Taken]:
        """List all locks, or the first holder of `only`."""

        def page(skip: int, listing: bytes) -> list[Taken]:
            request = LckListRequest(LckRequest.LIST, LCK_LIST_REQUEST.size + len(listing) + len(only), skip)
            answer = self._request("taken", LCK_LIST_REQUEST.pack(request) + listing + only)
            count = self._unpack("taken", LCK_LIST_RESPONSE, answer).locks
            return [listed_lock(answer, index) for index in range(count)]

        return self._listings.read(page)

    ataken = threaded_list(taken)

    def free(self, name: Name, node: int, pid: int) -> None:
        """Revoke the locks that a process, such as a hung one, has on `name`.  The process is notified.

        Raises NotExistError if the process has no lock on `name`, and AccessError for a user whose rights
        include neither `order` nor `data`.
        """
        what = "free"
        request = LckFreeRequest(LckRequest.FREE, LCK_FREE_REQUEST.size, node, pid, packed_name(what, name))
        self._request(what, LCK_FREE_REQUEST.pack(request))

    def purge(self, name: Name) -> None:
        """Release orphan locks on `name` that C programs took with SA_LCK_LOCK_ORPHAN (saLckLockPurge)."""
        borrower = Lock(self, 0, 0, encode(name), Mode.EXCLUSIVE, 0)
        with Finally(self._idle.reclaim, borrower):
            open_resource(self, borrower)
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
        self._collect_quietly()

    def _collect_quietly(self) -> None:
        """Decode the notices, and leave the socket readable if one of them reports a loss."""
        with self._dispatch_lock, contextlib.suppress(OSError):
            self._has_unread |= self._collect()
            self._connection.acknowledge(leave=int(self._has_unread))

    def _poll_lost(self) -> None:
        """Update the locks' `lost` flags without blocking.  The events stay queued for the program."""
        try:
            self._check_owner("lost")
            if is_interrupting() and not poll_now(self.fileno(), select.POLLIN):
                return  # no notice has arrived, so a finalizer need not read
            with self._dispatch_lock:
                self._collect()
                self._has_unread = False
            super()._wait(0.0)
        except (LibraryError, BadHandleError):
            self._set_all_lost()

    def _poll_losses(self) -> bool:
        """Update the locks' `lost` flags if a notice has arrived.  Return True if the lease is in doubt."""
        is_in_doubt = self._lease.is_in_doubt  # see `Lock._peek_lost` for the order
        if self._connection.has_news:
            if self._connection.is_broken:
                self._poll_lost()
            else:
                try:
                    self._collect_quietly()
                except (LibraryError, BadHandleError):
                    self._set_all_lost()
        return is_in_doubt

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
            with self._watching() as watch:
                while deadline.poll(self._waiter, watch.fileno(), select.POLLIN, timeout):
                    if timeout is not None or watch.is_set or self.closed:
                        return True
                    # A grant is no event, and a new watch would cost more than the whole lock call.
                    with self._dispatch_lock:
                        self._collect()
                    if self._seen or super()._wait(0.0):
                        return True
                return False
        except OSError as error:
            raise from_os_error(error, "dispatch") from None

    @contextlib.contextmanager
    def _watch_events(self) -> Iterator[int]:
        """Yield a descriptor that also becomes readable if `Lock.lost` takes the event off the socket."""
        with self._watching() as watch:
            yield watch.fileno()

    @contextlib.contextmanager
    def _watching(self) -> Iterator[Watch]:
        with super()._watch_events() as socket:
            watch = Watch(socket)
            try:
                with self._dispatch_lock:
                    self._watches.add(watch)
                    if self._seen:
                        watch.set()
                yield watch
            finally:
                with self._dispatch_lock:
                    self._watches.discard(watch)

    def _decode(self, message: bytes) -> Lost | None:
        kind = RESPONSE_HEADER.unpack(message).id
        if kind == LckNotice.GRANTED:
            notice = LCK_GRANTED_NOTICE.unpack(message)
            self._waiters.notify(notice)
            if self._greenlets is not None:
                self._greenlets.notify(notice)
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
