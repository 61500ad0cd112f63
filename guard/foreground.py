"""The process between `aisexec-lck run` and its command: all that the command starts ends with the lock.

    FOREGROUND CHANNEL LOCK ARGUMENTS GROUP

descriptors of a socket to who has started us, of the lock's connection to the executive, and of a file with
the command's arguments; and the process group that the command belongs to, with its caller.

The kernel gives us every process below the command whose parent has ended, in whatever session, cgroup or
environment it is: when we have no child any more, nothing is left.  That takes no privilege.  If we are
killed, the same processes go to who has started us, who ends them then.  And as long as we live the executive
sees the lock's connection open, so nobody else gets the lock before all has ended.
"""

from __future__ import annotations

import fcntl
import os
import select
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final, NoReturn

from aisexec_guard.child import adopt_orphans, end_with_parent
from aisexec_guard.loop import Loop
from aisexec_guard.processes import KILL_AGAIN, descendants, may_signal, send_signal
from aisexec_guard.signals import catch_signals

PROCESS_NAME: Final = "aisexec-guard"

STOP_TIME: Final = 0.5
"""Seconds from SIGTERM to SIGKILL: when a lock is lost, others wait a whole one."""
LEFT_TIME: Final = 5.0
"""Seconds that processes have to finish which the command has left in the background: a `tee`, a mail."""
UNREAD_TIME: Final = 0.25
"""Seconds until who has started us has read what the executive says of the lock; else he hangs."""
END: Final = 0
"""In place of a signal's number: end everything."""

MESSAGE_MAX: Final = 4096
"""Bytes."""


class News(IntEnum):
    """First byte of what we say; text follows."""

    FAILED = 1
    """The command cannot be executed: the error's number."""
    ENDED = 2
    """Its exit status; negative: the signal that it died of."""
    REFUSED = 3
    """Processes of other users, which we may not end."""


class Foreground:
    """The command, until nothing is left of it."""

    def __init__(self, loop: Loop, channel: socket.socket, lock: int) -> None:
        self._loop = loop
        self._channel = channel
        self._lock = lock
        self._pid = 0
        """Of the command, while it runs."""
        self._ending = False
        self.over = False
        loop.watch(channel.fileno(), self._hear)
        loop.watch(lock, self._unread)

    def start(self, argv: Sequence[bytes], group: int, ignored: Sequence[int]) -> None:
        """In that process group."""
        problem, report = os.pipe()
        own = os.getpid()
        self._pid = os.fork()
        if not self._pid:
            _execute(argv, group, ignored, report, own)
        os.close(report)
        with os.fdopen(problem, "rb") as file:
            if error := file.read():
                self._tell(News.FAILED, error.decode())

    def _tell(self, news: News, text: object) -> None:
        with suppress(OSError):  # he is gone, which the loop notices
            self._channel.send(bytes([news]) + str(text).encode()[:MESSAGE_MAX])

    def reap(self) -> None:
        """Children have ended, or such that others left to us."""
        try:
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self._pid:
                    self._pid = 0
                    self._command_ended(os.waitstatus_to_exitcode(ended[1]))
        except ChildProcessError:
            self.over = True

    def _command_ended(self, status: int) -> None:
        self._tell(News.ENDED, status)
        if status < 0:  # somebody wants it to end
            self.end()
        else:
            self._loop.call_later(LEFT_TIME, self.end)

    def _hear(self) -> None:
        """Signals for the command; or the end, also if nobody is there any more."""
        try:
            numbers = self._channel.recv(MESSAGE_MAX)
        except OSError:
            numbers = b""
        if not numbers:
            self._loop.forget(self._channel.fileno())
        if not numbers or END in numbers or not self._pid:
            self.end()
            return
        for number in numbers:
            send_signal(self._pid, number)

    def _unread(self) -> None:
        """The executive says something about the lock, or is gone."""
        self._loop.forget(self._lock)
        self._loop.call_later(UNREAD_TIME, self._look_whether_read)

    def _look_whether_read(self) -> None:
        poller = select.poll()
        poller.register(self._lock, select.POLLIN)
        if poller.poll(0):
            self.end()
        else:
            self._loop.watch(self._lock, self._unread)

    def end(self) -> None:
        """Everything."""
        if not self._ending:
            self._ending = True
            for pid in self._all():
                send_signal(pid, signal.SIGTERM)
                send_signal(pid, signal.SIGCONT)
            self._loop.call_later(STOP_TIME, self._kill)

    def _kill(self) -> None:
        left = self._all()
        for pid in left:
            send_signal(pid, signal.SIGKILL)
        if left and not any(map(may_signal, left)):
            self._tell(News.REFUSED, " ".join(map(str, left)))
            self.over = True
        self._loop.call_later(KILL_AGAIN, self._kill)

    def _all(self) -> list[int]:
        return descendants([os.getpid()])


def _execute(argv: Sequence[bytes], group: int, ignored: Sequence[int], report: int, parent: int) -> NoReturn:
    try:
        signal.set_wakeup_fd(-1)
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            with suppress(OSError, ValueError):  # the C library keeps some for itself
                signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)
        os.setpgid(0, group)
        end_with_parent(parent)
        os.execvpe(argv[0], list(argv), os.environb)
    except OSError as error:
        os.write(report, str(error.errno).encode())
    finally:
        os._exit(127)


def main(arguments: Sequence[str] = sys.argv[1:]) -> None:
    """Until nothing is left."""
    # Whoever called may have closed standard descriptors, so that these took their places.
    descriptor, lock, file = (fcntl.fcntl(int(each), fcntl.F_DUPFD_CLOEXEC, 3) for each in arguments[:3])
    for each in arguments[:3]:
        os.set_inheritable(int(each), False)
    with suppress(OSError):
        Path("/proc/self/comm").write_text(PROCESS_NAME)
    with open(file, "rb") as listed:
        argv = listed.read().split(b"\0")
    adopt_orphans()
    loop = Loop()
    foreground = Foreground(loop, socket.socket(fileno=descriptor), lock)
    ignored = _ignored()
    # What a terminal, a shell or systemd says to all is for the command.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGTSTP):
        signal.signal(number, signal.SIG_IGN)
    catch_signals(loop, (signal.SIGCHLD,), lambda numbers: foreground.reap())
    foreground.start(argv, int(arguments[3]), ignored)
    _let_go_of_terminal()
    while not foreground.over:
        loop.turn()


def _ignored() -> list[int]:
    """Signals that whoever called `aisexec-lck` has ignored, as nohup does; Python ignores some by itself."""
    pythons = (signal.SIGPIPE, signal.SIGXFSZ)
    return [
        number
        for number in signal.valid_signals()
        if number not in pythons and signal.getsignal(number) is signal.SIG_IGN
    ]


def _let_go_of_terminal() -> None:
    """Who reads from the command hears the end when it has ended."""
    null = os.open(os.devnull, os.O_RDWR)
    for standard in range(3):
        os.dup2(null, standard)
    os.close(null)


if __name__ == "__main__":
    main()
