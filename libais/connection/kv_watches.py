"""Watches of the key-value store, which continue behind their last revision after every interruption."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections import deque
from collections.abc import Sequence

from aisexec_ipc import kv
from aisexec_ipc._cleanup import complete
from aisexec_ipc._collector import refuse_if_interrupting
from aisexec_ipc.kv import Answer, Error, Event, Failure
from libais._common.background import stop_copied_greenlet
from libais._common.finalizers import postponable_ending
from libais._common.timeouts import end_of, timeout_error
from libais._common.waking import Signal
from libais.connection.kv_background import Background, Dispatcher
from libais.connection.streams import Source
from libais.errors import (
    FORKED,
    AccessError,
    BadHandleError,
    CsException,
    LibraryError,
    TimedOutError,
    TryAgainError,
    with_builtin,
)
from libais.kv._errors import describe, error_of
from libais.limits import KV_WATCH_BYTES_MAX, KV_WATCH_EVENTS_MAX


def _size_of(event: Event) -> int:
    return sum(len(entry.key) + len(entry.value) for entry in event if entry is not None)


class Watch(Source[Event]):
    """The changes of a range: each once, in order, and without gaps.

    If the history lacks changes that the watch has missed, `get` raises CompactedError after the last event.
    """

    def __init__(self, background: Background, request: kv.Watch) -> None:
        self._background, self._request = background, request
        self._signal = Signal()
        self._lock = threading.Lock()
        """Protects all that follows.  It is never held during a blocking call."""
        self._next = max(0, request.revision)
        """Invariant: all events before this revision have been queued.  It is 0 until the start is known."""
        self._cluster = 0
        """The id of the store, or 0 until the daemon has confirmed the watch for the first time."""
        self._unread: deque[Event] = deque()
        self._unread_bytes = 0
        self._call: tuple[Dispatcher, int] | None = None
        self._is_confirmed = False
        """True while the daemon sends the events for `_call`."""
        self._earlier_progress: Answer | None = None
        """The dispatcher's progress at the time of the confirmation, which says nothing about this watch."""
        self._failure: Failure | None = None
        """Why the watch has ended permanently."""
        self._interruption: Failure | None = None
        self._is_closed = False
        self._is_refused = False
        """True if the watch has ended because the user has lost its right."""

    def _open(self, timeout: float | None) -> Watch:
        """Return once the daemon has confirmed the watch, so that it gets all later changes."""
        end, what = end_of(timeout), describe(self._request)
        try:
            dispatcher = self._background.link.call(what, lambda opened: opened, timeout)
            with contextlib.suppress(TryAgainError, LibraryError):  # the next tick tries again
                self.tick(dispatcher)
            self._background.add(self, needs_progress=True)
            self._signal.wait(lambda: bool(self._cluster) or self._has_news(), end)
            if self._cluster:
                return self
            self._check()
            if self._interruption is not None:
                raise error_of(self._request, self._interruption)
            state = self._background.session.node_state()
            raise with_builtin(timeout_error(what, is_read=True, state=state))
        except BaseException:
            self.close()
            raise

    def _forget_store(self) -> None:
        """Drop all that has come from a store that an empty one replaces.  `_open` then begins again."""
        self._background.remove(self)
        with self._lock:
            self._stop()
            self._next = 0
            self._cluster = 0
            self._interruption = None
            self._unread.clear()
            self._unread_bytes = 0

    def _end_as_compacted(self) -> None:
        """End a watch whose first revision belongs to a replaced store, so that the program reads again."""
        with self._lock:
            self._end(Failure(Error.COMPACTED, 1))
        self._signal.notify()

    # --- for the program -----------------------------------------------------------------------

    @property
    def closed(self) -> bool:
        """True if the watch or its connection has been closed."""
        return self._is_closed or self._background.closed

    @property
    def is_interrupted(self) -> bool:
        """True while no events arrive: without the daemon, without quorum, or with too many unread ones."""
        return not self._is_confirmed

    @property
    def revision(self) -> int:
        """The program has got all events up to this revision.  A new watch can begin with the next one."""
        refuse_if_interrupting()
        with self._lock:
            self._note_progress()
            return (self._unread[0].entry.mod_revision if self._unread else self._next) - 1

    def get(self, timeout: float | None = None) -> Event:
        refuse_if_interrupting()
        end = end_of(timeout)
        while (event := self._take()) is None:
            if not self._signal.wait(self._has_news, end):
                raise self._timed_out()
            if self._background.is_inherited:
                stop_copied_greenlet()
        return event

    async def aget(self, timeout: float | None = None) -> Event:
        end = end_of(timeout)
        while (event := self._take()) is None:
            if not await self._signal.await_(self._has_news, end):
                raise self._timed_out()
        return event

    @postponable_ending
    def close(self) -> None:
        """End the watch.  Iterations over it end."""
        self._is_closed = True
        if not self._background.closed:
            self._background.remove(self)
            with self._lock:
                self._stop()
            self._signal.notify()

    def _has_news(self) -> bool:
        return bool(self._unread) or self._failure is not None or self._is_refused or self.closed

    def _take(self) -> Event | None:
        if self._background.is_inherited:  # a thread of the parent may have held the lock
            raise with_builtin(BadHandleError(describe(self._request), advice=FORKED))
        with self._lock:
            if self.closed or not self._unread:
                self._check()
                return None
            event = self._unread[0]
            return complete(self._remove, event, self._unread_bytes - _size_of(event))

    def _remove(self, event: Event, bytes_left: int) -> Event:
        self._unread_bytes = bytes_left
        if self._unread and self._unread[0] is event:
            self._unread.popleft()
        return event

    def _check(self) -> None:
        if self.closed:
            raise with_builtin(BadHandleError(describe(self._request), advice="it is closed"))
        if self._failure is not None:
            raise error_of(self._request, self._failure)
        if self._is_refused:
            raise with_builtin(AccessError(describe(self._request)))

    def _timed_out(self) -> CsException:
        advice = "the watch is interrupted" if self.is_interrupted else "nothing changed within the timeout"
        return with_builtin(TimedOutError(describe(self._request), advice=advice))

    def __repr__(self) -> str:
        return f"<libais {describe(self._request)}{' closed' if self.closed else ''}>"

    # --- in the background ---------------------------------------------------------------------

    def tick(self, dispatcher: Dispatcher | None) -> None:
        """Begin again behind the last revision, if the watch is interrupted and has room."""
        if dispatcher is None:
            return
        with self._lock:
            if self._call is not None:
                self._background.rest(self)
            elif not (self._is_closed or self._is_refused or self._failure or self._is_fuller_than(0.5)):
                request = self._request._replace(revision=self._next)
                receiver = functools.partial(self._on_answer, dispatcher)
                self._call = dispatcher, dispatcher.submit(request, receiver)

    def on_refused(self) -> None:
        """End the watch after its unread events."""
        with self._lock:
            self._is_refused = True
            self._stop()
            self._background.remove(self)
        self._signal.notify()

    def _is_fuller_than(self, share: float) -> bool:
        has_too_many = len(self._unread) > share * KV_WATCH_EVENTS_MAX
        return has_too_many or self._unread_bytes > share * KV_WATCH_BYTES_MAX

    def _note_progress(self) -> None:
        if self._is_confirmed and self._call is not None:
            progress = self._call[0].progress
            if progress is not None and progress is not self._earlier_progress:
                self._next = max(self._next, progress.header.revision + 1)

    def _forget_call(self) -> None:
        self._note_progress()
        self._background.wake(self)
        self._call, self._is_confirmed = None, False

    def _stop(self) -> None:
        call = self._call
        self._forget_call()
        if call is not None:
            call[0].cancel(call[1])

    def _end(self, failure: Failure) -> None:
        self._failure = failure
        self._background.remove(self)

    def _runs_on(self, dispatcher: Dispatcher) -> bool:
        """Return False for an earlier connection, whose thread may still be delivering."""
        return self._call is not None and self._call[0] is dispatcher

    def _on_answer(self, dispatcher: Dispatcher, answer: Answer | None) -> None:
        with self._lock:
            if not self._runs_on(dispatcher):
                if answer is not None:  # an interrupted `tick` may not have recorded its call
                    dispatcher.cancel(answer.call)
                return
            if answer is None:
                self._forget_call()
            elif isinstance(answer.result, kv.Changes):
                self._on_events(answer.result.events)
            elif isinstance(answer.result, Failure):
                self._on_failure(answer.result)
            else:
                self._on_confirmed(dispatcher, answer.header)
        self._signal.notify()

    def _on_confirmed(self, dispatcher: Dispatcher, header: kv.Header) -> None:
        if self._cluster not in (0, header.cluster):  # the revisions of another store mean nothing here
            self._stop()
            self._end(Failure(Error.COMPACTED, header.revision))
            return
        self._next = self._next or header.revision + 1
        self._earlier_progress = dispatcher.progress
        self._cluster, self._is_confirmed = header.cluster, True

    def _on_events(self, events: Sequence[Event]) -> None:
        self._unread += events
        self._unread_bytes += sum(map(_size_of, events))
        self._next = events[-1].entry.mod_revision + 1
        if self._is_fuller_than(1.0):
            self._stop()

    def _on_failure(self, failure: Failure) -> None:
        self._forget_call()
        self._interruption = failure
        is_refused = failure.error is Error.UNSUPPORTED and not self._cluster
        if is_refused or failure.error in (Error.COMPACTED, Error.TOO_LARGE):
            self._end(failure)
