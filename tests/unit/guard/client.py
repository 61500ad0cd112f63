"""A test client that starts a real guard and plays the executive's part."""

import itertools
import json
import os
import signal
import socket
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

from aisexec_guard.codec import decode_report, encode
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.executives import find_guard
from aisexec_guard.launch import launch
from aisexec_guard.protocol import Alive, Clean, Heard, Held, Lease, Notice, StopFailed
from tests.harness import process
from tests.harness.wait import wait_until

TIMEOUT = 20


def soon(seconds):
    """Return the time `seconds` from now on the guard's clock."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) + seconds


class GuardClient:
    def __init__(self, name, record, enter=(), notices=None):
        self.name, self.record = name, record
        own, other = socket.socketpair()
        own.settimeout(TIMEOUT)
        self.socket, self.lines = own, own.makefile("rb")
        self.process = subprocess.Popen(
            [*enter, *launch("main", other.fileno(), name, record, "")],
            pass_fds=[other.fileno()],
            start_new_session=True,
        )
        other.close()
        self.numbers = itertools.count(1)
        self.notices = [] if notices is None else notices
        assert self.expect(Clean) == Clean("the guard has started")
        self.send(Heard())
        self.send(Lease(soon(3600)))

    def request(self, kind, *members):
        """Send a request with a new number, and return the number."""
        number = next(self.numbers)
        self.send(kind(number, *members))
        return number

    def send(self, request):
        self.socket.sendall(encode(request))

    def expect(self, kind):
        """Return the next report, which must be of this kind. Alive and Notice are skipped."""
        while True:
            line = self.lines.readline()
            assert line, f"the guard has ended: {self.notices}"
            report = decode_report(line)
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

    @property
    def pid(self):
        """The guard's process id. `self.process` is its waiting parent."""
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    @contextmanager
    def paused(self):
        """Stop the guard's process, so that none of its timers fires before the test has set the scene."""
        pid = self.pid
        os.kill(pid, signal.SIGSTOP)
        try:
            # Until the guard has stopped, its current poll can return only the first events of the scene.
            wait_until(lambda: process.state(pid) == "T", TIMEOUT, "the guard has stopped")
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def kill(self):
        """Kill the guard and its parent together, so that neither can clean up."""
        pid = self.pid
        os.kill(self.process.pid, signal.SIGSTOP)
        os.kill(pid, signal.SIGKILL)
        self.process.kill()
        self.process.wait(TIMEOUT)

    def reconnect(self):
        """Connect again, as a restarted executive would. The guard closes the old connection."""
        lines, old = self.lines, self.socket
        self.socket, _ = find_guard(self.record)
        self.socket.settimeout(TIMEOUT)
        self.lines = self.socket.makefile("rb")
        lines.close()
        old.close()

    def close(self):
        """Disconnect as a dying executive would, and wait for the guard to exit."""
        self.lines.close()
        self.socket.close()
        self.process.wait(TIMEOUT)
        if self.record.exists():  # the guard was killed, and no later guard cleaned up
            cgroups.remove(json.loads(self.record.read_text())["groups"])


def alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def processes_with(word):
    """Return the ids of the live processes that have `word` as an argument."""
    found = []
    # Not `glob`, which raises ProcessLookupError if a process exits meanwhile.
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            if word.encode() in Path("/proc", name, "cmdline").read_bytes().split(b"\0"):
                found.append(int(name))
        except OSError:
            continue
    return [pid for pid in found if alive(pid) and pid != os.getpid()]
