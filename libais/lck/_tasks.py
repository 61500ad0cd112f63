"""The lock requests and releases of asyncio tasks.  At most three threads serve all tasks of one handle.

A lone task makes a brief call in its event loop, and overlapping tasks share a batch.  A request that neither
way can deliver becomes an ordinary call in the thread of `TaskCalls`.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import time
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Final

from aisexec_ipc import deadline
from aisexec_ipc._collector import is_interrupting
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.lck import LckGrantedNotice, LckRequest, LckStatus
from libais._common.call_thread import CallThread
from libais._common.finalizers import postponed
from libais._common.sa_types import decode
from libais._common.threads import in_thread, wake_when_done
from libais._common.waking import until_ready
from libais.lck._batcher import Part
from libais.lck._brief_call import BriefCall, can_call_briefly
from libais.lck._codec import LOCK_CALL, lock_request, time_until
from libais.lck._locks import Lock
from libais.lck._resources import assign_resource, with_resource
from libais.lck._room import ROOM_PAUSE, NoRoomError, NoRoomInTimeError, time_for_room
from libais.lck._waiters import Outcome
from libais.lck._watch import READER_DELAY

if TYPE_CHECKING:
    from libais.lck import Handle

TAKING_TIME: Final = 0.1
"""The seconds beyond its timeout in which the daemon may take a request.  Even 1 ns then gets a free lock."""

RELEASE_TIME: Final = 0.25
"""The seconds for which a release waits for its batch.  A thread then continues it, with its time limits."""


class NotTakenError(Exception):
    """The daemon has not taken a request within its timeout."""


class _Waker:
    """Wakes the tasks of one event loop from other threads, with one system call for all that are ready."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._ready: deque[asyncio.Future[None]] = deque()
        self._is_scheduled = False

    def wake(self, future: asyncio.Future[None]) -> None:
        self._ready.append(future)
        if not self._is_scheduled:
            try:
                self._is_scheduled = True
                with contextlib.suppress(RuntimeError):  # the loop is closed
                    self.loop.call_soon_threadsafe(self._run)
            except BaseException:
                self._is_scheduled = False
                raise

    def _run(self) -> None:
        self._is_scheduled = False
        while self._ready:
            if not (future := self._ready.popleft()).done():
                future.set_result(None)


class TaskCalls:
    """Runs the tasks' ordinary calls in order, in one thread."""

    def __init__(self) -> None:
        self._thread = CallThread()
        self._newest: dict[bytes, Future[None]] = {}
        """The newest unfinished call for each lock name."""
        self._waker: _Waker | None = None
        self.turns = weakref.WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock]()
        """The turn of the tasks that wait for room, by their loop.  See `_room.py`."""

    def has_call_for(self, name: bytes) -> bool:
        """Return True if a request for `name` would overtake an earlier call."""
        return name in self._newest

    def new_outcome(self) -> tuple[Outcome, asyncio.Future[None]]:
        """Return an outcome, and a future of the running loop that is done once it is set."""
        loop, waker = asyncio.get_running_loop(), self._waker
        if waker is None or waker.loop is not loop:
            waker = self._waker = _Waker(loop)
        ready: asyncio.Future[None] = loop.create_future()
        return Outcome(functools.partial(waker.wake, ready)), ready

    def submit(self, name: bytes, call: Callable[[], None]) -> Future[None]:
        """Run `call` after all earlier ones.  No deadline of the caller interrupts it."""

        def forget() -> None:
            if self._newest.get(name) is future:
                self._newest.pop(name, None)

        future = self._newest[name] = self._thread.submit(lambda: contextvars.Context().run(call))
        self._thread.submit(forget)  # a cancelled call is done before the earlier ones
        return future

    def close(self) -> None:
        """Let the thread exit."""
        self._thread.close()


class TaskRequest:
    """A task's request for a lock that may wait for a holder."""

    def __init__(self, handle: Handle, calls: TaskCalls, lock: Lock, timeout: float | None) -> None:
        self._handle = handle
        self._calls = calls
        self._lock = lock
        self._end = None if timeout is None else time.monotonic() + timeout
        self._outcome, self._ready = calls.new_outcome()
        self._brief: BriefCall | None = None
        self._call: Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def run(self) -> LckGrantedNotice:
        """Return the daemon's notice of the outcome.  After an exception, the request is withdrawn."""
        handle, lock = self._handle, self._lock
        try:
            handle._waiters.outcomes[lock.id] = self._outcome
            handle._locks[lock.id] = lock
            self._send()
            await until_ready(self._ready, None)
            if self._outcome.value is False:
                self._send_again()
                await until_ready(self._ready, None)
            while isinstance(self._outcome.value, NoRoomError):
                await self._ask_in_turn()
            if isinstance(notice := self._outcome.value, Exception):
                raise notice
            assert isinstance(notice, LckGrantedNotice)
            if notice.error == CsError.OK and notice.status == LckStatus.GRANTED:
                lock.number = notice.number
                if handle._lease.on_granted():
                    settled = in_thread(handle._lease.settle)  # the calls thread may be busy for a long time
                    await until_ready(wake_when_done(settled), None)
                    settled.result()
            return notice
        except BaseException as error:
            if (withdrawn := self._withdraw()) is not None and not isinstance(error, GeneratorExit):
                # The program's next call should find the lock free.  A daemon that hangs delays no task.
                await asyncio.wait([wake_when_done(withdrawn)], timeout=deadline.CLEAN_UP_TIME)
            raise
        finally:
            if self._timer is not None:
                self._timer.cancel()

    async def _ask_in_turn(self) -> None:
        """Repeat a request that has found no room, and wait for its outcome, unless no turn comes in time."""
        turn = self._calls.turns.setdefault(asyncio.get_running_loop(), asyncio.Lock())
        seconds = time_for_room(self._lock, self._end)
        try:
            async with asyncio.timeout(seconds):
                await turn.acquire()
        except TimeoutError:
            return
        try:
            # The turn ends once the daemon has answered, because the request may then wait for a holder.
            await until_ready(wake_when_done(self._send_again()), time_until(self._end))
            if isinstance(self._outcome.value, NoRoomError):
                self._handle._shortage.note_refusal(self._lock)
                await asyncio.sleep(ROOM_PAUSE)
            else:
                self._handle._shortage.note_room()
        finally:
            turn.release()
        await until_ready(self._ready, None)
        if isinstance(self._outcome.value, NotTakenError):  # a LockedError would claim that there is a holder
            raise NoRoomInTimeError(f"{LOCK_CALL}: cannot lock {decode(self._lock.name)!r}")

    def _send(self) -> None:
        handle, lock, batcher = self._handle, self._lock, self._handle._batcher
        batcher.note_request(lock)
        must_follow = handle._abandoned or postponed.calls or self._calls.has_call_for(lock.name)
        if must_follow or (name := assign_resource(handle, lock)) is None:
            self._send_alone()
            return
        must_close = name and handle._idle.is_full
        if not (must_close or batcher.is_crowded) and can_call_briefly(handle._connection):
            self._send_briefly(name)
        elif batcher.is_usable:
            batcher.add(Part(lock, self._outcome, False, self._end))
            self._start_reading()
            self._limit_taking()
        else:
            self._send_alone()

    def _send_briefly(self, name: bytes) -> None:
        self._brief = BriefCall(self._handle._connection)
        if not self._brief.run(lock_request(LckRequest.LOCK_ASYNC, self._lock, time_until(self._end), name)):
            self._send_alone()
        elif self._handle._watches:  # another thread or task is reading the notices just now
            self._timer = self._ready.get_loop().call_later(READER_DELAY, self._start_reading)
        else:
            self._start_reading()

    def _send_again(self) -> Future[None]:
        self._outcome, self._ready = self._calls.new_outcome()
        self._handle._waiters.outcomes[self._lock.id] = self._outcome
        return self._send_alone()

    def _send_alone(self) -> Future[None]:
        self._call = self._calls.submit(self._lock.name, self._make_call)
        self._limit_taking()
        return self._call

    def _make_call(self) -> None:
        handle, lock = self._handle, self._lock

        def send(name: bytes) -> None:
            handle._request(LOCK_CALL, lock_request(LckRequest.LOCK_ASYNC, lock, time_until(self._end), name))

        try:
            self._start_reading()
            if self._brief is None or not self._brief.settle():
                handle._unlock_abandoned(lock.name)
                with_resource(handle, lock, send)
            self._outcome.is_taken = True
        except Exception as error:
            self._outcome.set(error)  # `Waiters.end` could go on to remove the outcome of a repeated request

    def _start_reading(self) -> None:
        self._handle._waiters.start_reading(self._handle._read_notices)

    def _limit_taking(self) -> None:
        """Watch the timeout until the daemon does."""
        if self._end is not None:
            if self._timer is not None:
                self._timer.cancel()
            left = self._end + TAKING_TIME - time.monotonic()
            self._timer = self._ready.get_loop().call_later(left, self._on_timeout)

    def _on_timeout(self) -> None:
        if not self._outcome.is_taken:
            self._handle._waiters.end(self._lock.id, NotTakenError())

    def _withdraw(self) -> Future[None] | None:
        """Withdraw the request, or release its grant.  Return the call for that, if it needs the daemon."""
        handle, lock = self._handle, self._lock
        handle._waiters.outcomes.pop(lock.id, None)
        lock._released = True
        has_called = self._call is not None and not self._call.cancel()
        if not (has_called or self._brief is not None or self._outcome.is_sent):
            handle._locks.pop(lock.id, None)
            self._calls.submit(lock.name, lambda: handle._discard(lock))  # a finalizer must take no mutex
            return None

        def unlock() -> None:
            handle._unlock_eventually(lock.id)
            handle._discard(lock)

        return self._calls.submit(lock.name, unlock)


async def arelease_in_batch(handle: Handle, calls: TaskCalls, lock: Lock) -> bool:
    """Return True once the daemon has released the lock, or False if a thread must ask for that."""
    outcome, ready = calls.new_outcome()
    timer = ready.get_loop().call_later(RELEASE_TIME, outcome.set, False)
    try:
        handle._batcher.add(Part(lock, outcome, True))
        await ready
        if outcome.value:
            lock._needs_unlock = False
            handle._idle.reclaim(lock)
    except BaseException:
        if is_interrupting():
            lock.release()  # this is postponed
        else:
            lock._abandon()  # the daemon may yet refuse the batch
        raise
    finally:
        timer.cancel()
    return outcome.value is True
