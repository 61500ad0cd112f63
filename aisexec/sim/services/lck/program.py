"""A program that uses the lock service: one resource at a time, and one lock on it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar

from aisexec.sim.cluster.history import Life
from aisexec.sim.cluster.programs import MOMENT
from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, Recorder, pack
from aisexec.sim.services.lck.cron import begin_job
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import LckFlag, LckMode, LckNotice, LckOpenFlag, LckRequest, LckStatus
from aisexec_ipc.layouts.sa import pack_name

MODES = {"shared": LckMode.SHARED, "exclusive": LckMode.EXCLUSIVE, "orphan": LckMode.EXCLUSIVE}

STOPPING_TIME = 0.1
"""Seconds that it takes to stop when its lock is lost; other nodes wait a whole one."""

LAST_USES = 4
"""In that time."""

WORK_TIME = 0.1
"""Seconds between two things that a command does."""

COMMAND_STOPS = 0.7
"""Seconds that `aisexec-lck run` takes at most to end one that does not listen to SIGTERM."""


class LckProgram(Caller):
    """Calls are about the program's number for the open resource and its name, and then

    lock, ask: its number for the lock, the mode; use, unlock, take_back: number of the lock.  The result of
    lock is what came of it (LckStatus) and the lock's number in the cluster.  It hears "granted" with its
    number of a lock, and the same of what it has asked for; and "lost" with its number of a lock.  What
    its command does is "works" with that number, also when its connection is gone.
    """

    service: ClassVar[str] = lck.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME: a resource that can be locked",
        "lock": "NODE PID LOCK TIME: `shared`, `exclusive` or `orphan`, which outlives it; it waits for TIME",
        "ask": "NODE PID LOCK TIME: the same, and it does other things meanwhile",
        "try": "NODE PID LOCK: if it is free",
        "take_back": "NODE PID: what it has asked for last, or the lock if it has got it",
        "use": "NODE PID: it does what only holders of the lock may do",
        "unlock": "NODE PID",
        "run": "NODE PID TIME: a command works under its lock for so long, as with `aisexec-lck run`",
        "kill": "NODE PID: that wrapper is killed, or its guard; the other one ends the command",
        "job": "NODE PID MINUTE: cron begins `aisexec-lck run --no-wait`, as its clock shows that minute",
        "close": "NODE PID",
        "purge": "NODE PID: what programs have left behind of its resource",
    }

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        self._resource = 0
        self._name = ""
        """Of the resource that will be open when all that is to do is done."""
        self._refused = 0
        self._lock = 0
        """Of the latest lock that it has asked for, or is about to."""
        self._held = 0
        """The lock that it has, as far as it knows."""
        self._asked = 0
        """That it waits for while it does other things."""
        self._stops_at = float("inf")
        """It was told to."""
        self._command_until: float | None = None
        """None: it has none."""
        self._has_ended = False

    # What the plan wants of it.

    def want_open(self, name: str) -> None:
        """Created if it is not there."""
        if self._name:
            return
        self._resource += 1
        self._name = name
        layout, what = lck.LCK_OPEN_REQUEST, LckRequest.RESOURCE_OPEN
        request = pack(
            layout, what, layout.size, self._resource, LckOpenFlag.CREATE, pack_name(name.encode())
        )
        self._with("open", request)

    def want_close(self) -> None:
        """The resource, not the connection."""
        layout = lck.LCK_RESOURCE_REQUEST
        self._with("close", pack(layout, LckRequest.RESOURCE_CLOSE, layout.size, self._resource))
        self._name = ""

    def want_purge(self) -> None:
        """Without knowing whether there is something."""
        layout = lck.LCK_RESOURCE_REQUEST
        self._with("purge", pack(layout, LckRequest.PURGE, layout.size, self._resource))

    def want_lock(self, mode: str, time: str) -> None:
        """Unless it has one then."""
        self._want_lock("lock", LckRequest.LOCK, mode, time)

    def want_ask(self, mode: str, time: str) -> None:
        """The same."""
        self._want_lock("ask", LckRequest.LOCK_ASYNC, mode, time)

    def want_try(self, mode: str) -> None:
        """Recorded as `lock`."""
        self._want_lock("lock", LckRequest.LOCK, mode, "0", LckFlag.NO_QUEUE)

    def _want_lock(self, what: str, call: LckRequest, mode: str, time: str, flags: int = 0) -> None:
        self._lock += 1
        layout, timeout = lck.LCK_LOCK_REQUEST, int(float(time) * 1e9)
        number, kind = self._lock, MODES[mode]
        flags |= LckFlag.ORPHAN if mode == "orphan" else 0
        request = pack(layout, call, layout.size, self._resource, number, 1, 0, timeout, kind, flags)
        self._with(what, request, number, mode, patience=float(time) if what == "lock" else 0)

    def want_use(self) -> None:
        """If it has one then.  Any request will do."""
        layout = lck.LCK_LIST_REQUEST
        self._with("use", pack(layout, LckRequest.LIST, layout.size, 0), 0)

    def want_unlock(self) -> None:
        """If it has one then."""
        self._with("unlock", b"", 0)

    def want_run(self, time: str) -> None:
        """If it has a lock now."""
        if self._held and self._command_until is None and self._stops_at == float("inf"):
            self._command_until = self.recorder.now + float(time)
            self._work(self._held)

    def want_job(self, minute: str) -> None:
        """When it has nothing else to do."""
        if not (self.todo or self.awaited or self.then):
            begin_job(self, int(minute))

    def want_kill(self) -> None:
        """Both have the connection."""
        self._end_command()

    def _end_command(self) -> None:
        if self._command_until is not None:
            self._command_until = min(self._command_until, self.recorder.now + COMMAND_STOPS)

    def _work(self, lock: int) -> None:
        if self._command_until is None or self.recorder.programs(self.life[0]).is_off:
            return
        self.heard("works", lock)
        left = self._command_until - self.recorder.now
        if left > 0:
            self.recorder.later(min(left + MOMENT, WORK_TIME), lambda: self._work(lock))
        elif not self._has_ended:
            self._command_until = None
            self.want_close()

    def ended(self, how: str) -> None:
        """Its command outlives the executive; who dies otherwise is a program without a guard."""
        super().ended(how)
        self._has_ended = True
        self._end_command()
        if how != "node":
            self._command_until = None

    def want_take_back(self) -> None:
        """Granted or not."""
        self._with("take_back", b"", 0)

    def _with(self, what: str, request: bytes, *about: Any, patience: float = 0) -> None:
        if self._name:
            self.call(what, request, self._resource, self._name, *about, patience=patience)

    # Between it and the executive.

    def ready(self, pending: Pending) -> Pending | None:
        """Only what makes sense by then."""
        about = pending.about.about
        if about[0] == self._refused or (pending.what in ("lock", "ask") and (self._held or self._asked)):
            return None
        if pending.what not in ("use", "unlock", "take_back"):
            return pending
        number = self._held or (self._asked if pending.what == "take_back" else 0)
        if not number or (pending.what == "use" and self.recorder.now > self._stops_at):
            return None
        request, layout = pending.request, lck.LCK_UNLOCK_REQUEST
        if pending.what != "use":
            request = pack(layout, LckRequest.UNLOCK, layout.size, number, 0)
        return pending._replace(request=request, about=pending.about._replace(about=(*about[:2], number)))

    def taken_one(self, pending: Pending) -> None:
        """What it gives back it has no more."""
        super().taken_one(pending)
        if pending.what in ("unlock", "take_back", "close"):
            self._held = self._asked = 0
            self._stops_at = float("inf")
        elif pending.what == "ask":
            self._asked = pending.about.about[2]

    def tries_again(self, pending: Pending) -> bool:
        """Not who does not want to wait."""
        is_lock = pending.what == "lock" and len(pending.request) == lck.LCK_LOCK_REQUEST.size
        return not (is_lock and lck.LCK_LOCK_REQUEST.unpack(pending.request).flags & LckFlag.NO_QUEUE)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """A lock that is not free has a ticket: that is what it waits for next."""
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
        if pending.what == "ask" and error != CsError.OK:
            self._asked = 0
        if pending.what == "open" and error != CsError.OK:
            self._refused = pending.about.about[0]
            if self._refused == self._resource:
                self._name = ""

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
        if pending.what == "lock" and error == CsError.OK:
            outcome = lck.LCK_LOCK_RESPONSE.unpack(answer)
            return (int(outcome.status), outcome.number)
        return ()

    def event(self, event: bytes) -> None:
        """Of a lock that it has asked for, or one that others may have in a moment."""
        kind = RESPONSE_HEADER.unpack(event).id
        if kind == LckNotice.GRANTED:
            notice = lck.LCK_GRANTED_NOTICE.unpack(event)
            self.heard("granted", notice.lock, int(notice.status), notice.number)
            if notice.lock == self._asked:
                self._asked = 0
                if notice.error == CsError.OK and notice.status == LckStatus.GRANTED:
                    self._held = notice.lock
        elif kind == LckNotice.LOST:
            number = lck.LCK_LOST_NOTICE.unpack(event).lock
            self.heard("lost", number)
            if self._command_until is not None:
                self._end_command()
                return
            if number == self._held:
                self._stops_at = self.recorder.now + STOPPING_TIME
            for use in range(1, LAST_USES):
                self._later(use * STOPPING_TIME / LAST_USES, number, self.want_use)
            self._later(STOPPING_TIME, number, self.want_unlock)

    def _later(self, delay: float, number: int, want: Callable[[], None]) -> None:
        """Before all else, if it has that lock then."""

        def act() -> None:
            if number == self._held:
                want()
                self.todo.rotate(1)

        self.recorder.later(delay, act)
