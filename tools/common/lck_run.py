"""Runs the command of `aisctl lock run`, and stops all its processes when the lock is lost.

The command runs under a guard process (see guard.foreground). If this process or the guard is killed, the
other one stops the command.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from types import FrameType
from typing import Final

from aisexec_guard._linux import memfd_create
from aisexec_guard.foreground import END, MESSAGE_MAX, STOP_TIMEOUT, ReportKind
from aisexec_guard.kernel.child import adopt_orphans
from aisexec_guard.kernel.processes import kill_descendants
from aisexec_guard.launch import launch
from libais import lck
from libais.errors import BadHandleError, LibraryError

FORWARDED: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)

END_TIME: Final = STOP_TIMEOUT + 0.2
"""Seconds that the guard gets to stop everything after the lock is lost, before it is considered hung."""


class LostError(Exception):
    """The lock was lost, so the command and all its child processes were stopped."""


class GuardKilledError(Exception):
    """The guard was killed, so the command was stopped: it would otherwise survive if we were killed too."""


class Command:
    """A command running under a lock, from its start until its last process has exited."""

    def __init__(self, argv: Sequence[str], environment: Mapping[str, str], lock: lck.Lock) -> None:
        """Prepare the command, which `run` starts. Raise LostError if the lock is already lost.

        From now on `signal` works. An exit in the middle of the start would leave the lock with the guard.
        """
        if lock.lost:
            raise LostError
        self.refused = ""
        """The pids of surviving processes, which belong to other users and could not be signalled."""
        self._lock = lock
        self._status: int | None = None
        self._error = 0
        self._argv, self._environment = argv, environment
        self._channel, self._guard_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)

    def _start(self) -> None:
        adopt_orphans()  # inherit the guard's children if it is killed
        with self._guard_end as other, os.fdopen(memfd_create(b"command"), "w+b") as arguments:
            arguments.write(b"\0".join(map(os.fsencode, self._argv)))
            arguments.seek(0)
            passed = other.fileno(), self._lock.handle.fileno(), arguments.fileno()
            self._guard = subprocess.Popen(
                launch("foreground", *passed, os.getpgrp()),
                env=self._environment,
                pass_fds=passed,
                process_group=0,  # keep terminal signals away from the guard
            )

    def signal(self, number: int) -> None:
        """Have the guard forward a signal to the command, or stop everything if `number` is END."""
        with contextlib.suppress(OSError):
            self._channel.send(bytes([number]))

    def run(self) -> int:
        """Start the command, wait for all its processes, and return the status as waitstatus_to_exitcode().

        Raise OSError if the command cannot be executed, or else LostError or GuardKilledError if it was
        stopped.
        """
        self._start()
        try:
            lost = self._receive_until_lost()
            status = self._status
            if lost:
                self.signal(END)
                self._receive_until(time.monotonic() + END_TIME)
        finally:
            self._guard.kill()
            self._guard.wait()
            if not self.refused:
                kill_descendants()
        if self._error:
            raise OSError(self._error, os.strerror(self._error))
        if status is None:
            raise LostError if lost else GuardKilledError
        return status

    def _receive_until_lost(self) -> bool:
        """Process the guard's messages. Return True when the lock is lost, or False when the guard exits."""
        poller = select.poll()
        poller.register(self._channel, select.POLLIN)
        try:
            poller.register(self._lock.fileno(), select.POLLIN)
            while not self._lock.lost:
                ready = dict(poller.poll())
                # If this process was slow, the guard may have stopped the command because the lock is lost.
                if self._channel.fileno() in ready and not self._lock.lost and not self._receive():
                    return False
        except (BadHandleError, LibraryError):
            pass  # the daemon has exited
        return True

    def _receive_until(self, end: float) -> None:
        """Process the guard's messages until the time `end`, or until the guard exits."""
        while select.select([self._channel], [], [], max(0.0, end - time.monotonic()))[0] and self._receive():
            pass

    def _receive(self) -> bool:
        try:
            message = self._channel.recv(MESSAGE_MAX)
        except ConnectionResetError:
            return True  # the guard has exited without reading a signal, and its last messages follow
        except OSError:
            return False
        if not message:
            return False
        news, text = message[0], message[1:].decode()
        if news == ReportKind.FAILED:
            self._error = int(text)
        elif news == ReportKind.ENDED:
            self._status = int(text)
        elif news == ReportKind.REFUSED:
            self.refused = text
        return True


@contextlib.contextmanager
def forwarding_signals() -> Iterator[list[Command]]:
    """Forward termination signals to the command in the yielded list, or exit if there is none yet."""
    commands: list[Command] = []

    def pass_on(number: int, frame: FrameType | None) -> None:
        if not commands:
            raise SystemExit(128 + number)
        commands[0].signal(number)

    # Signals that nohup or a shell made us ignore stay ignored for the command.
    numbers = [number for number in FORWARDED if signal.getsignal(number) is not signal.SIG_IGN]
    before = {number: signal.signal(number, pass_on) for number in numbers}
    try:
        yield commands
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
