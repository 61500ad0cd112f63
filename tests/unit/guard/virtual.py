"""A test client like GuardClient, for the guard's real core on the fake kernel and a virtual clock.

Time passes only in `expect`, `call`, `sleep`, `wait` and `close`. A breach of the guard's rules raises
AssertionError from there. The fake runs no shell: see `PROGRAMS`, and add others to `client.kernel.programs`.
"""

import heapq
import itertools
from collections import deque
from contextlib import contextmanager
from math import inf

from aisexec_guard.codec import decode_report, decode_request, encode
from aisexec_guard.core.events import Connected, Disconnected
from aisexec_guard.protocol import Alive, Clean, Heard, Held, Lease, Notice, StopFailed
from aisexec_tools.sim.guard.driver import GuardDriver
from aisexec_tools.sim.guard.kernel import FakeKernel

TIMEOUT = 120
"""The virtual seconds for which a test waits."""


class VirtualClock:
    def __init__(self):
        self.now = 1000.0
        self._agenda, self._ties = [], itertools.count()

    def later(self, delay, action):
        heapq.heappush(self._agenda, (self.now + delay, next(self._ties), action))

    def wait(self, condition, seconds=TIMEOUT):
        """Let time pass until the condition holds. Return False if it does not within `seconds`."""
        until = self.now + seconds
        while not condition():
            if not self._agenda or self._agenda[0][0] > until:
                self.now = until
                return False
            self.now, _, action = heapq.heappop(self._agenda)
            action()
        return True

    def sleep(self, seconds):
        self.wait(lambda: False, seconds)


def _stubborn(process):
    process.stop_time = inf


def _daemon(process):
    process.fork(process.argv[1])
    process.exit()


def _agent(process):
    _, name, action, *more = process.argv
    seconds, status = (*map(float, more), *(0, 0)[len(more) :])
    kernel = process.machine

    def act():
        if action == "start":
            kernel.start_workload(name, process.component)
        elif action == "stop" and not status:
            kernel.stop_workload(name)
        process.exit(7 if action == "monitor" and name not in kernel.workloads else int(status))

    process.after(seconds, act)


PROGRAMS = {
    "true": lambda process: process.exit(0),
    "false": lambda process: process.exit(1),
    "echo": lambda process: process.exit(0, " ".join(process.argv[1:])),
    "sleep": lambda process: process.finish(float(process.argv[1])),  # sleep SECONDS [WORD...]
    "stubborn": _stubborn,  # runs forever, and ignores SIGTERM
    "daemon": _daemon,  # daemon NAME: exits, and leaves a process of that name
    "agent": _agent,  # agent NAME start|stop|monitor [SECONDS [STATUS]]: controls kernel.workloads[NAME]
}


class VirtualGuardClient:
    """Plays the executive's part. `after` is a client whose killed or finished guard this one succeeds."""

    def __init__(self, after=None, *, waits=True):
        self.clock = after.clock if after else VirtualClock()
        self.kernel = after.kernel if after else FakeKernel(self.clock)
        if after is None:
            self.kernel.programs |= PROGRAMS
        self.driver = GuardDriver(self.kernel, "1.6.0", self._receive)
        self.driver.record = after.driver.record if after else "{}"
        self.sleep, self.wait = self.clock.sleep, self.clock.wait
        self.numbers = itertools.count(1)
        self.notices = []
        self.reports = deque()
        """The reports that `expect` has not read yet."""
        self._is_connected = True
        self.driver.start()
        if waits:
            assert self.expect(Clean) == Clean("the guard has started")
            self.send(Heard())
            self.send(Lease(self.soon(3600)))

    @property
    def now(self):
        return self.clock.now

    def soon(self, seconds):
        """Return the time `seconds` from now on the guard's clock."""
        return self.clock.now + seconds

    def request(self, kind, *members):
        """Send a request with a new number, and return the number."""
        number = next(self.numbers)
        self.send(kind(number, *members))
        return number

    def send(self, request):
        self.driver.post(decode_request(encode(request)))

    def _receive(self, report):
        if self._is_connected:
            self.reports.append(decode_report(encode(report)))

    def expect(self, kind):
        """Return the next report, which must be of this kind. Alive and Notice are skipped."""
        until = self.soon(TIMEOUT)
        while True:
            assert self.wait(lambda: self.reports, until - self.now), f"no {kind} has come: {self.notices}"
            report = self.reports.popleft()
            if isinstance(report, kind):
                return report
            if isinstance(report, Held) and issubclass(StopFailed, kind):  # the list precedes the failure
                continue
            assert isinstance(report, Alive | Notice), report
            if isinstance(report, Notice):
                self.notices.append(report.text)

    def call(self, kind, *members, answer):
        number = self.request(kind, *members)
        report = self.expect(answer)
        assert report.number == number
        return report

    def processes_with(self, word):
        """Return the live processes of steps that have `word` as their name or as an argument."""
        return [one for one in self.kernel.processes if word in (one.name, *one.argv)]

    @contextmanager
    def paused(self):
        """Stop the guard's process. Its children and the clock go on."""
        self.driver.pause()
        try:
            yield
        finally:
            self.driver.resume()

    def kill(self):
        """Kill the guard. `VirtualGuardClient(after=self)` starts the next one."""
        self.driver.kill()

    def disconnect(self):
        """Disconnect as a dying executive would."""
        if self._is_connected:
            self.sleep(0)
            self._is_connected = False
            self.reports.clear()
            self.driver.handle([Disconnected()])

    def reconnect(self):
        """Connect again, as a restarted executive would. The guard closes the old connection."""
        assert self.driver.core is not None, "the guard has ended"
        events = [Disconnected(), Connected()] if self._is_connected else [Connected()]
        self.sleep(0)
        self._is_connected = True
        self.reports.clear()
        self.driver.handle(events)

    def close(self):
        """Disconnect, and wait for the guard to exit."""
        self.disconnect()
        assert self.wait(lambda: self.driver.core is None), "the guard does not exit"
