"""The part of a simulated message client that puts jobs into a work queue and takes them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from math import ceil
from typing import Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg_work as work
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg_work import WorkNotice, WorkOutcome, WorkRequest
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Recorder, pack

DURABLE_QUEUE: Final = "jobs"
"""The name of the work queue that is durable. Those with other names are not."""

RETRIES: Final = 20
"""How often a client repeats a request after TRY_AGAIN. The limit lets a cluster without quorum settle."""

RETRY_PAUSE: Final = 0.3

VERBS: Final[Mapping[str, str]] = {
    "work": "NODE PID NAME COUNT SECONDS MOST: open a work queue (prefetch, ack timeout, deliveries)",
    "patient": "NODE PID NAME COUNT SECONDS MOST TIME: like work, with a constant back-off of TIME",
    "put": "NODE PID COUNT SIZE: put COUNT jobs with one request",
    "take": "NODE PID COUNT DELAY ack|nack|keep: ask for jobs COUNT times, and settle them after DELAY",
    "loop": "NODE PID COUNT DELAY: like take with ack, but ask again only when the ack is answered",
    "later": "NODE PID COUNT SIZE TIME: like put, with a delay of TIME",
    "postpone": "NODE PID COUNT DELAY TIME: like take with nack, with a delay of TIME",
    "extend": "NODE PID COUNT DELAY SECONDS: like take with ack, but first extend each job to SECONDS",
    "requeue": "NODE PID COUNT: move up to COUNT dead letters back",
}


class JobProgram(Caller):
    """Records the events `queued` (messages), `job` (tag, message, identity, deliveries) and `lost` (tags).

    The `about` of `work` is the queue's name, ack timeout, MOST, prefetch and back-off.
    That of `ack` and `nack` is the tags.
    Three more events start with a time and the seconds that count from then at the earliest: `delayed`
    (messages) when a put is attempted, and `postponed` (tags) and `extended` (tag) when a call has succeeded.
    """

    unanswered = frozenset({"put", "want", "ack", "nack", "extend", "requeue"})

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._job_calls = count(1)
        self._on_result: dict[int, Callable[[int, int], None]] = {}
        self._dead_letter = b""
        self._is_open = False
        self._after_open: list[Callable[[], None]] = []
        self._takes: deque[tuple[float, str, float]] = deque()
        """For each request for jobs: how long the client works on them, what it does, and for how long."""

    def want_work(self, name: str, prefetch: str, seconds: str, most: str) -> None:
        """Open a work queue. MOST is 0 for no limit on deliveries."""
        self.want_patient(name, prefetch, seconds, most, "0")

    def want_patient(self, name: str, prefetch: str, seconds: str, most: str, backoff: str) -> None:
        """Open a work queue with a back-off."""
        tail = work.BACKOFF.pack(float(backoff), float(backoff)) if float(backoff) else b""
        self._dead_letter = f"{name}.dead".encode()
        names = pack_name(name.encode()), pack_name(self._dead_letter if int(most) else b"")
        numbers = 0, int(float(seconds) * 1e9), int(most), int(prefetch), name.startswith(DURABLE_QUEUE)

        def send(call: int) -> None:
            layout = work.WORK_OPEN_REQUEST
            request = pack(layout, WorkRequest.OPEN, layout.size + len(tail), call, *numbers, *names)
            self.call("work", request + tail, name, float(seconds), int(most), int(prefetch), float(backoff))

        self._attempt(send, self._on_open, RETRIES)

    def _on_open(self) -> None:
        self._is_open = True
        for action in self._after_open:
            action()

    def _when_open(self, action: Callable[[], None]) -> None:
        if self._is_open:
            action()
        else:
            self._after_open.append(action)

    def want_put(self, jobs: str, size: str) -> None:
        """Put a batch of jobs."""
        self.want_later(jobs, size, "0")

    def want_later(self, jobs: str, size: str, seconds: str) -> None:
        """Put a batch of delayed jobs."""
        batch = [self.recorder.new_message(max(int(size), 20)) for _ in range(int(jobs))]
        request, body = WorkRequest.PUT, work.pack_batch(batch)
        if float(seconds):
            request, body = WorkRequest.PUT_DELAYED, _milliseconds(float(seconds)) + body
            self.record_event("delayed", self.recorder.now, float(seconds), *map(self.recorder.intern, batch))
        send = partial(self._send, "put", request, len(batch), body, ())
        queued = partial(self.record_event, "queued", *map(self.recorder.intern, batch))
        self._when_open(lambda: self._attempt(send, queued, RETRIES))

    def want_requeue(self, most: str) -> None:
        """Move dead letters back."""
        send = partial(self._send, "requeue", WorkRequest.REQUEUE, int(most))
        self._when_open(lambda: self._attempt(partial(send, self._dead_letter, ()), lambda: None, RETRIES))

    def want_postpone(self, times: str, delay: str, seconds: str) -> None:
        """Take jobs, and reject them with a delay."""
        self.want_take(times, delay, "postpone", seconds)

    def want_extend(self, times: str, delay: str, seconds: str) -> None:
        """Take jobs, extend them at once, and acknowledge them after `delay`."""
        self.want_take(times, delay, "extend", seconds)

    def want_take(self, times: str, delay: str, outcome: str, seconds: str = "0") -> None:
        """Ask for jobs several times, each time after the previous jobs have arrived."""
        is_idle = not self._takes
        self._takes += [(float(delay), outcome, float(seconds))] * int(times)
        if is_idle:
            self._when_open(self._ask)

    def want_loop(self, times: str, delay: str) -> None:
        """Take jobs as an ordinary worker does, whose acks soon carry its next requests."""
        self.want_take(times, delay, "loop")

    def _ask(self) -> None:
        if self._takes:
            self._send("want", WorkRequest.WANT, 0, b"", (), 0)

    def _send(
        self, what: str, request: WorkRequest, number: int, body: bytes, about: tuple[int, ...], call: int
    ) -> None:
        layout = work.WORK_CALL_REQUEST
        head = pack(layout, request, layout.size + len(body), call, number)
        self.call(what, head + body, *about, answered=False)

    def _attempt(self, send: Callable[[int], None], done: Callable[[], None], retries: int) -> None:
        def on_result(error: int, _: int) -> None:
            if error == CsError.OK:
                done()
            elif error == CsError.TRY_AGAIN and retries:
                self.recorder.later(RETRY_PAUSE, lambda: self._attempt(send, done, retries - 1))

        call = next(self._job_calls)
        self._on_result[call] = on_result
        send(call)

    def event(self, event: bytes) -> None:
        """Handle a notice about the work queue."""
        kind = RESPONSE_HEADER.unpack(event).id
        if kind == WorkNotice.RESULT:
            head = work.WORK_NOTICE.unpack(event)
            if on_result := self._on_result.pop(head.call, None):
                on_result(head.error, head.number)
        elif kind == WorkNotice.LOST:
            self.record_event("lost", *work.unpack_tags(event[work.WORK_NOTICE.size :]))
        elif kind == WorkNotice.JOBS:
            self._on_jobs(event)

    def _on_loop_acked(self, error: int, missed: int) -> None:
        self._takes.popleft()
        self._ask()

    def _on_jobs(self, event: bytes) -> None:
        tags = []
        for job in work.unpack_jobs(event):
            ident = job.nodeid, job.serial
            self.record_event("job", job.tag, self.recorder.intern(job.data), ident, job.deliveries)
            tags.append(job.tag)
        if self._takes[0][1] == "loop":
            call = next(self._job_calls)
            self._on_result[call] = self._on_loop_acked
            ack = "ack", WorkRequest.SETTLE, WorkOutcome.DONE, work.pack_tags(tags), tuple(tags), call
            self.recorder.later(self._takes[0][0], lambda: self._send(*ack))
            return
        delay, what, seconds = self._takes.popleft()
        if what == "extend":
            for tag in tags:
                self._send_timed("extend", WorkRequest.EXTEND, "extended", seconds, [tag])
            what = "ack"
        if what == "postpone":
            nack = "nack", WorkRequest.POSTPONE, "postponed", seconds, tags
            self.recorder.later(delay, lambda: self._send_timed(*nack))
        elif what != "keep":
            outcome = WorkOutcome.DONE if what == "ack" else WorkOutcome.REJECTED
            settle = what, WorkRequest.SETTLE, outcome, work.pack_tags(tags), tuple(tags), 0
            self.recorder.later(delay, lambda: self._send(*settle))
        self._ask()

    def _send_timed(
        self, what: str, request: WorkRequest, event: str, seconds: float, tags: list[int]
    ) -> None:
        """Send a request about held jobs, and record `event` if it succeeds for all of them."""
        call, since = next(self._job_calls), self.recorder.now

        def on_result(error: int, missed: int) -> None:
            if error == CsError.OK and not missed:
                self.record_event(event, since, seconds, *tags)

        self._on_result[call] = on_result
        self._send(what, request, 0, _milliseconds(seconds) + work.pack_tags(tags), tuple(tags), call)


def _milliseconds(seconds: float) -> bytes:
    return work.MILLISECONDS.pack(ceil(1000 * seconds))
