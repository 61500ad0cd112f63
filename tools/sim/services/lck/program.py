"""A simulated lock client. It has at most one resource open and one lock on it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckOpenFlag, LckRequest, LckStatus
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.cluster.programs import MOMENT
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, Recorder, pack
from aisexec_tools.sim.services.lck.cron import begin_job

MODES = {"shared": LckMode.SHARED, "exclusive": LckMode.EXCLUSIVE, "orphan": LckMode.EXCLUSIVE}

STOPPING_TIME = 0.1
"""Seconds that the client takes to stop after losing its lock. Other nodes allow a full second."""

LAST_USES = 4
"""Number of steps into which STOPPING_TIME is divided; the lock is used between them."""

WORK_TIME = 0.1
"""Seconds between two recorded actions of a running command."""

COMMAND_STOPS = 0.7
"""Longest time in seconds that `aisctl lock run` takes to stop a command that ignores SIGTERM."""

DECOY = 1 << 32
"""Added to a lock id, for the request that a batch makes and withdraws ahead of the real one."""


def opening_verb(pid: int) -> str:
    """Return the verb with which a random client begins: half of them act as the Python library does."""
    return "lck.name" if pid % 2 else "lck.open"


def _open(resource: int, name: str) -> bytes:
    layout, what = lck.LCK_OPEN_REQUEST, LckRequest.RESOURCE_OPEN
    return pack(layout, what, layout.size, resource, LckOpenFlag.CREATE, pack_name(name.encode()))


def _unlock(number: int) -> bytes:
    return pack(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, lck.LCK_UNLOCK_REQUEST.size, number, 0)


class LckProgram(Caller):
    """A simulated client of the lock service.

    Every recorded call starts with the resource handle and name. `lock` and `ask` add the lock id and mode;
    `use`, `unlock` and `take_back` add the lock id. The result of `lock` is (LckStatus, fencing token).

    Recorded events: "granted" (lock id, status, token), "lost" (lock id), and "works" (lock id) for each
    action of its command, even after the connection has closed.
    """

    service: ClassVar[str] = lck.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME: open a lock resource",
        "name": "NODE PID NAME: like open, but lock requests carry the name, and other requests use batches",
        "lock": "NODE PID LOCK TIME: wait up to TIME for a `shared`, `exclusive` or `orphan` lock",
        "ask": "NODE PID LOCK TIME: like lock, but asynchronous",
        "try": "NODE PID LOCK: take the lock only if it is free",
        "take_back": "NODE PID: cancel the last request, or release the lock if it was granted",
        "use": "NODE PID: do something that requires the lock",
        "unlock": "NODE PID",
        "run": "NODE PID TIME: run a command under the lock for TIME, like `aisctl lock run`",
        "hold": "NODE PID SECONDS: wait up to SECONDS for an exclusive lock, then run a command for as long",
        "kill": "NODE PID: kill that wrapper or its guard; the survivor stops the command",
        "job": "NODE PID MINUTE: start `aisctl lock run --no-wait` as the cron job for MINUTE",
        "close": "NODE PID",
        "purge": "NODE PID: release the orphan locks on its resource",
    }

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._resource = 0
        self._name = ""
        """Name of the resource that will be open once all queued calls are done."""
        self._named: set[int] = set()
        """The resources that lock requests open."""
        self._unconfirmed: set[int] = set()
        """Those of them whose first request has no response yet."""
        self._refused = 0
        self._lock = 0
        """Id of the most recent lock request, sent or queued."""
        self._held = 0
        """Id of the lock that the client believes it holds, or 0."""
        self._asked = 0
        """Id of the asynchronous request that is waiting, or 0."""
        self._stops_at = float("inf")
        """Time by which the client stops using a lock that it was told is lost."""
        self._command_until: float | None = None
        """Time at which the running command ends; None if there is no command."""
        self._has_ended = False
        self._commands: dict[int, str] = {}
        """The duration of the command to run when a lock request is granted, by lock id."""

    # Plan verbs.

    def want_open(self, name: str) -> None:
        """Open a resource, creating it if necessary."""
        if self._name:
            return
        self._resource += 1
        self._name = name
        self._with("open", _open(self._resource, name))

    def want_name(self, name: str) -> None:
        """Choose the resource that the next lock request opens."""
        if not self._name:
            self._resource += 1
            self._name = name
            self._named.add(self._resource)
            self._unconfirmed.add(self._resource)

    def want_close(self) -> None:
        """Close the resource. The connection stays open."""
        layout = lck.LCK_RESOURCE_REQUEST
        request = pack(layout, LckRequest.RESOURCE_CLOSE, layout.size, self._resource)
        self._with("close", self._batched(self._resource, request))
        self._name = ""

    def want_purge(self) -> None:
        """Purge the resource's orphan locks, whether or not there are any."""
        layout = lck.LCK_RESOURCE_REQUEST
        self._with("purge", pack(layout, LckRequest.PURGE, layout.size, self._resource))

    def want_lock(self, mode: str, time: str) -> None:
        """Request a lock and wait for it, unless the client already has one by then."""
        self._want_lock("lock", LckRequest.LOCK, mode, time)

    def want_ask(self, mode: str, time: str) -> None:
        """Request a lock asynchronously, unless the client already has one by then."""
        self._want_lock("ask", LckRequest.LOCK_ASYNC, mode, time)

    def want_try(self, mode: str) -> None:
        """Request a lock without waiting. The call is recorded as `lock`."""
        self._want_lock("lock", LckRequest.LOCK, mode, "0", LckFlag.NO_QUEUE)

    def _want_lock(self, what: str, call: LckRequest, mode: str, time: str, flags: int = 0) -> None:
        self._lock += 1
        layout, timeout = lck.LCK_LOCK_REQUEST, int(float(time) * 1e9)
        number, kind = self._lock, MODES[mode]
        flags |= LckFlag.ORPHAN if mode == "orphan" else 0
        name = self._name.encode() if self._resource in self._named else b""

        def encode(lock: int, flags: int) -> bytes:
            size = layout.size + len(name)
            return pack(layout, call, size, self._resource, lock, 1, 0, timeout, kind, flags) + name

        request = encode(number, flags)
        if name and call is LckRequest.LOCK_ASYNC:
            request = lck.pack_batch([encode(number + DECOY, 0), _unlock(number + DECOY), request])
        self._with(what, request, number, mode, patience=float(time) if what == "lock" else 0)

    def want_use(self) -> None:
        """Record a use of the lock, if one is held by then. A LIST request stands in for the work."""
        layout = lck.LCK_LIST_REQUEST
        self._with("use", pack(layout, LckRequest.LIST, layout.size, 0), 0)

    def want_unlock(self) -> None:
        """Release the lock, if one is held by then."""
        self._with("unlock", b"", 0)

    def want_run(self, time: str) -> None:
        """Start a command for `time` seconds, if the client holds a lock now."""
        if self._held and self._command_until is None and self._stops_at == float("inf"):
            self._command_until = self.recorder.now + float(time)
            self._work(self._held)

    def want_hold(self, seconds: str) -> None:
        """Wait for an exclusive lock and run a command under it, unless the client is doing that already."""
        if not (self._held or self._commands) and self._name:
            self.want_lock("exclusive", seconds)
            self._commands[self._lock] = seconds

    def want_job(self, minute: str) -> None:
        """Start the cron job for `minute`, if the client is idle."""
        if not (self.todo or self.awaited or self.then):
            begin_job(self, int(minute))

    def want_kill(self) -> None:
        """Kill the wrapper or its guard. The survivor keeps the connection open until the command stops."""
        self._end_command()

    def _end_command(self) -> None:
        if self._command_until is not None:
            self._command_until = min(self._command_until, self.recorder.now + COMMAND_STOPS)

    def _work(self, lock: int) -> None:
        if self._command_until is None or self.recorder.programs(self.incarnation[0]).is_off:
            return
        self.record_event("works", lock)
        left = self._command_until - self.recorder.now
        if left > 0:
            self.recorder.later(min(left + MOMENT, WORK_TIME), lambda: self._work(lock))
        elif not self._has_ended:
            self._command_until = None
            self.want_close()

    def ended(self, how: str) -> None:
        """Handle the end of the connection. The command lingers only if it was the daemon that died."""
        super().ended(how)
        self._has_ended = True
        self._end_command()
        if how != "node":
            self._command_until = None

    def want_take_back(self) -> None:
        """Cancel the last request, or release the lock if it has been granted."""
        self._with("take_back", b"", 0)

    def _with(self, what: str, request: bytes, *about: Any, patience: float = 0) -> None:
        if self._name:
            self.call(what, request, self._resource, self._name, *about, patience=patience)

    def _batched(self, resource: int, request: bytes) -> bytes:
        return lck.pack_batch([request]) if resource in self._named else request

    # Exchange with the daemon.

    def answer(self, message: bytes) -> None:
        """Treat the response to a batch as the response to its last request."""
        pending = self.awaited
        if RESPONSE_HEADER.unpack(message).id == LckRequest.BATCH:
            message = pack_response(LckRequest.BATCH, message[-1])
        super().answer(message)
        if pending is not None and pending.what in ("lock", "ask") and not self.backing_off:
            self._confirm_open(*pending.about.about[:2])

    def _confirm_open(self, resource: int, name: str) -> None:
        """Follow a resource's first request with an open, so that the checkers know that it is open.

        The response to a request that has failed does not say whether it has opened the resource.
        """
        if resource in self._unconfirmed:
            self._unconfirmed.remove(resource)
            self.call("open", _open(resource, name), resource, name)
            self.todo.rotate(1)

    def ready(self, pending: Pending) -> Pending | None:
        """Return the call with the current lock id filled in, or None if it no longer applies."""
        about = pending.about.about
        if about[0] == self._refused or (pending.what in ("lock", "ask") and (self._held or self._asked)):
            return None
        if pending.what not in ("use", "unlock", "take_back"):
            return pending
        number = self._held or (self._asked if pending.what == "take_back" else 0)
        if not number or (pending.what == "use" and self.recorder.now > self._stops_at):
            return None
        request = pending.request if pending.what == "use" else self._batched(about[0], _unlock(number))
        return pending._replace(request=request, about=pending.about._replace(about=(*about[:2], number)))

    def on_request_read(self, pending: Pending) -> None:
        """Update the client's view of its lock once the daemon has accepted a call."""
        super().on_request_read(pending)
        if pending.what in ("unlock", "take_back", "close"):
            self._held = self._asked = 0
            self._stops_at = float("inf")
        elif pending.what == "ask":
            self._asked = pending.about.about[2]

    def should_retry(self, pending: Pending) -> bool:
        """Return False for a no-wait lock request, which is not retried after TRY_AGAIN."""
        is_lock = pending.what == "lock" and len(pending.request) >= lck.LCK_LOCK_REQUEST.size
        return not (is_lock and lck.LCK_LOCK_REQUEST.unpack(pending.request).flags & LckFlag.NO_QUEUE)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Handle a response. If it carries a ticket, queue a WAIT call for the outcome."""
        if pending.what == "open" and pending.about.about[0] in self._named:
            is_open = error in (CsError.OK, CsError.INVALID_PARAM)
            self._record(pending.about.number, CsError.OK if is_open else error, ())
            return
        if pending.what == "lock" and error == CsError.OK:
            outcome = lck.LCK_LOCK_RESPONSE.unpack(answer)
            if outcome.ticket:
                layout = lck.LCK_WAIT_REQUEST
                request = pack(layout, LckRequest.WAIT, layout.size, outcome.ticket)
                self.todo.appendleft(pending._replace(request=request))
                return
            if outcome.status == LckStatus.GRANTED:
                self._held = pending.about.about[2]
        super().answered(pending, error, answer)
        if pending.what == "lock" and (seconds := self._commands.pop(pending.about.about[2], "")):
            self.want_run(seconds)
        if pending.what == "ask" and error != CsError.OK:
            self._asked = 0
        if pending.what == "open" and error != CsError.OK:
            self._refused = pending.about.about[0]
            if self._refused == self._resource:
                self._name = ""

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return (status, fencing token) for a lock call, and () for any other."""
        if pending.what == "lock" and error == CsError.OK:
            outcome = lck.LCK_LOCK_RESPONSE.unpack(answer)
            return (int(outcome.status), outcome.number)
        return ()

    def event(self, event: bytes) -> None:
        """Handle a notification that a lock was granted or lost."""
        kind = RESPONSE_HEADER.unpack(event).id
        if kind == LckNotice.GRANTED:
            notice = lck.LCK_GRANTED_NOTICE.unpack(event)
            self.record_event("granted", notice.lock, int(notice.status), notice.number)
            if notice.lock == self._asked:
                self._asked = 0
                if notice.error == CsError.OK and notice.status == LckStatus.GRANTED:
                    self._held = notice.lock
        elif kind == LckNotice.LOST:
            number = lck.LCK_LOST_NOTICE.unpack(event).lock
            self.record_event("lost", number)
            if self._command_until is not None:
                self._end_command()
                return
            if number == self._held:
                self._stops_at = self.recorder.now + STOPPING_TIME
            for use in range(1, LAST_USES):
                self._later(use * STOPPING_TIME / LAST_USES, number, self.want_use)
            self._later(STOPPING_TIME, number, self.want_unlock)

    def _later(self, delay: float, number: int, want: Callable[[], None]) -> None:
        """After `delay`, put `want` at the front of the call queue if lock `number` is still held."""

        def act() -> None:
            if number == self._held:
                want()
                self.todo.rotate(1)

        self.recorder.later(delay, act)
