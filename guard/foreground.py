"""The supervisor between `aisctl lock run` and its command. It ensures that no process outlives the lock.

Its arguments are three file descriptors and a process group id:
* a socket to `aisctl`;
* the lock's connection to the executive;
* a file with the command's arguments;
* the process group of `aisctl`, which the command joins.

The supervisor is a subreaper, which needs no privilege. It inherits every orphan below the command, in any
session or cgroup, so once it has no children, nothing is left. If it is killed, `aisctl` inherits those
processes and kills them. The supervisor keeps the lock's connection open, so the executive does not grant the
lock to another client until all processes have exited.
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

from aisexec_guard.core.effects import Kill, Terminate
from aisexec_guard.core.processes import Processes, Role
from aisexec_guard.core.resource import HELD, Context, Release
from aisexec_guard.kernel.child import adopt_orphans, set_parent_death_signal
from aisexec_guard.kernel.loop import Loop, now
from aisexec_guard.kernel.processes import reap_children
from aisexec_guard.kernel.trees import Tree

PROCESS_NAME: Final = "aisexec-guard"

STOP_TIMEOUT: Final = 0.5
"""Seconds from SIGTERM to SIGKILL. The next holder of a lost lock waits for a full second."""
BACKGROUND_TIMEOUT: Final = 5.0
"""Seconds that background processes, such as `tee` or `mail`, may run on after the command has exited."""
READ_TIMEOUT: Final = 0.25
"""Seconds within which `aisctl` must read an event on the lock's connection, or it counts as hung."""
END: Final = 0
"""Sent to the supervisor instead of a signal number to make it stop all processes."""

MESSAGE_MAX: Final = 4096
"""The size limit in bytes for messages between the supervisor and `aisctl`."""


class ReportKind(IntEnum):
    """The first byte of a report from the supervisor to `aisctl`. Text follows it."""

    FAILED = 1
    """The command could not be executed. The text is the errno."""
    ENDED = 2
    """The command has exited. The text is its exit status, or the negated number of the fatal signal."""
    REFUSED = 3
    """Some processes belong to other users and cannot be killed. The text lists their ids."""


class Foreground:
    """Supervises the command until it and all its descendants have exited."""

    def __init__(self, loop: Loop, channel: socket.socket, lock: int) -> None:
        self._loop = loop
        self._channel = channel
        self._lock = lock
        self._pid = 0
        """The command's process id, or 0 if it is not running."""
        self._context = Context()
        self._processes = self._context.add(Processes(state=HELD, role=Role.SERVICE, is_executed=True))
        """The same resource as a service's processes. This process takes the place of their shim."""
        self._tree = Tree(loop, os.getpid())
        self._has_children = True
        loop.watch(channel.fileno(), self._on_request)
        loop.watch(lock, self._on_lock_event)

    def start(self, argv: Sequence[bytes], group: int, ignored: Sequence[int]) -> None:
        """Start the command in process group `group`, with the signals in `ignored` ignored."""
        problem, report = os.pipe()
        own = os.getpid()
        self._pid = os.fork()
        if not self._pid:
            _execute(argv, group, ignored, report, own)
        os.close(report)
        with os.fdopen(problem, "rb") as file:
            if error := file.read():
                self._report(ReportKind.FAILED, error.decode())

    def _report(self, news: ReportKind, text: object) -> None:
        with suppress(OSError):  # aisctl has exited; the event loop will notice
            self._channel.send(bytes([news]) + str(text).encode()[:MESSAGE_MAX])

    def reap(self) -> None:
        """Collect the children that have exited, including adopted orphans."""
        exited, self._has_children = reap_children()
        if self._pid in exited:
            status, self._pid = exited[self._pid], 0
            self._on_command_exit(os.waitstatus_to_exitcode(status))

    def _on_command_exit(self, status: int) -> None:
        self._report(ReportKind.ENDED, status)
        if status < 0:  # killed by a signal: stop its background processes at once
            self.stop_all()
        else:
            self._loop.call_later(BACKGROUND_TIMEOUT, self.stop_all)

    def _on_request(self) -> None:
        """Forward signals from `aisctl` to the command. Stop everything on END or disconnection."""
        try:
            numbers = self._channel.recv(MESSAGE_MAX)
        except OSError:
            numbers = b""
        if not numbers:
            self._loop.forget(self._channel.fileno())
        if not numbers or END in numbers or not self._pid:
            self.stop_all()
            return
        for number in numbers:
            with suppress(PermissionError):
                os.kill(self._pid, number)  # it is not reaped yet, so the pid is still its own

    def _on_lock_event(self) -> None:
        """Give `aisctl` a deadline to read the event or hang-up on the lock's connection."""
        self._loop.forget(self._lock)
        self._loop.call_later(READ_TIMEOUT, self._check_event_was_read)

    def _check_event_was_read(self) -> None:
        poller = select.poll()
        poller.register(self._lock, select.POLLIN)
        if poller.poll(0):
            self.stop_all()
        else:
            self._loop.watch(self._lock, self._on_lock_event)

    def stop_all(self) -> None:
        """Send SIGTERM to all descendants, and SIGKILL after a timeout."""
        self._context.now = now()
        self._context.deliver(self._processes, Release(STOP_TIMEOUT))

    def run(self) -> None:
        """Return when no process is left, or none that this user may kill."""
        context = self._context
        while self._has_children and not self._tree.refused:
            self._loop.run_once(context.next_deadline)
            context.now = now()
            context.run_timers()
            effects, context.effects = context.effects, []
            for effect in effects:
                if isinstance(effect, Terminate):
                    self._tree.terminate()
                elif isinstance(effect, Kill):
                    self._tree.kill()
        if self._has_children:
            self._report(ReportKind.REFUSED, " ".join(map(str, self._tree.refused)))


def _execute(argv: Sequence[bytes], group: int, ignored: Sequence[int], report: int, parent: int) -> NoReturn:
    try:
        signal.set_wakeup_fd(-1)
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            with suppress(OSError, ValueError):  # the C library reserves some signals
                signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)
        os.setpgid(0, group)
        set_parent_death_signal(parent)
        os.execvpe(argv[0], list(argv), os.environb)
    except OSError as error:
        os.write(report, str(error.errno).encode())
    finally:
        os._exit(127)


def main(arguments: Sequence[str] = sys.argv[1:]) -> None:
    """Run the command, and return when all its processes have exited."""
    # If the caller closed its standard descriptors, these may have taken their numbers.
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
    # Signals that a terminal, a shell or systemd sends to all processes are meant for the command.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGTSTP):
        signal.signal(number, signal.SIG_IGN)
    loop.catch_signals((signal.SIGCHLD,), lambda numbers: foreground.reap())
    foreground.start(argv, int(arguments[3]), ignored)
    _detach_stdio()
    foreground.run()


def _ignored() -> list[int]:
    """Return the signals that the caller ignored, as nohup does, except those that Python itself ignores."""
    ignored_by_python = (signal.SIGPIPE, signal.SIGXFSZ)
    return [
        number
        for number in signal.valid_signals()
        if number not in ignored_by_python and signal.getsignal(number) is signal.SIG_IGN
    ]


def _detach_stdio() -> None:
    """Redirect the standard descriptors to /dev/null, so that readers see EOF when the command exits."""
    null = os.open(os.devnull, os.O_RDWR)
    for standard in range(3):
        os.dup2(null, standard)
    os.close(null)


if __name__ == "__main__":
    main()
