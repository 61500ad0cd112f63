"""A guard, and whoever talks to it as the executive does."""

import itertools
import os
import signal
import socket
import subprocess
import time
from pathlib import Path

from aisexec_guard.groups import remove_cgroup
from aisexec_guard.launch import launch
from aisexec_guard.lines import decode_report, encode
from aisexec_guard.protocol import Alive, Clean, Heard, Lease, Notice
from aisexec_guard.record import Record

PATIENCE = 20


def soon(seconds):
    """A moment on the guard's clock."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) + seconds


class Talk:
    def __init__(self, name, record, enter=(), notices=None):
        self.name, self.record = name, record
        own, other = socket.socketpair()
        own.settimeout(PATIENCE)
        self.socket, self.lines = own, own.makefile("rb")
        self.process = subprocess.Popen(
            [*enter, *launch("main", other.fileno(), name, record)],
            pass_fds=[other.fileno()],
            start_new_session=True,
        )
        other.close()
        self.numbers = itertools.count(1)
        self.notices = [] if notices is None else notices
        assert self.hear(Clean) == Clean("the guard has started")
        self.tell(Heard())
        self.tell(Lease(soon(3600)))

    def say(self, kind, *members):
        """A request with a number of its own, which is returned."""
        number = next(self.numbers)
        self.tell(kind(number, *members))
        return number

    def tell(self, request):
        self.socket.sendall(encode(request))

    def hear(self, kind):
        """The next report, which has to be of this kind."""
        while True:
            line = self.lines.readline()
            assert line, f"the guard has ended: {self.notices}"
            report = decode_report(line)
            if isinstance(report, kind):
                return report
            assert isinstance(report, Alive | Notice), report
            if isinstance(report, Notice):
                self.notices.append(report.text)

    def ask(self, kind, *members, answer):
        number = self.say(kind, *members)
        report = self.hear(answer)
        assert report.number == number
        return report

    @property
    def pid(self):
        """Of the guard itself: what we have started only waits for it."""
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def kill(self):
        """With its parent, in the same moment."""
        pid = self.pid
        os.kill(self.process.pid, signal.SIGSTOP)
        os.kill(pid, signal.SIGKILL)
        self.process.kill()
        self.process.wait(PATIENCE)

    def close(self):
        """As when the executive dies."""
        self.lines.close()
        self.socket.close()
        self.process.wait(PATIENCE)
        if self.record.exists():  # it was killed, and there is no next one
            remove_cgroup(Path(Record(self.record).groups))


def alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def processes_with(word):
    """Process ids by an argument."""
    found = []
    for each in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if word.encode() in each.read_bytes().split(b"\0"):
                found.append(int(each.parent.name))
        except OSError:
            continue
    return [pid for pid in found if alive(pid) and pid != os.getpid()]
