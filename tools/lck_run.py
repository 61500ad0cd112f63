"""`aisexec-lck run`: a command, and all that it starts, while this node has a lock.

It runs under a guard, see guard.foreground: whoever of us two is killed, the other ends all of it.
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

from aisexec_guard.child import adopt_orphans
from aisexec_guard.foreground import END, MESSAGE_MAX, STOP_TIME, News
from aisexec_guard.launch import launch
from aisexec_guard.processes import end_children
from libais import lck
from libais.errors import BadHandleError, LibraryError

from .lck_lease import LeaseWatch

PASSED_ON: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)

END_TIME: Final = STOP_TIME + 0.2
"""Seconds for the guard to end everything when the lock is lost; then it hangs."""


class LostError(Exception):
    """The command was ended, and with it all that it had started: others may have the lock."""


class GuardKilledError(Exception):
    """The same, since nobody would have done so if we had been killed, too."""


class Command:
    """From its start until nothing is left of it."""

    def __init__(
        self, argv: Sequence[str], environment: Mapping[str, str], lock: lck.Lock, lease: LeaseWatch
    ) -> None:
        """Raises LostError if it is too late to begin."""
        if not lease.ask() or lock.lost:
            raise LostError
        self.refused = ""
        """Ids of processes that are still there, since other users' may not be ended."""
        self._lock = lock
        self._lease = lease
        self._status: int | None = None
        self._error = 0
        self._channel, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        adopt_orphans()  # those of the guard, if it is killed
        with other, os.fdopen(os.memfd_create("command"), "w+b") as arguments:
            arguments.write(b"\0".join(map(os.fsencode, argv)))
            arguments.seek(0)
            passed = other.fileno(), lock.fileno(), arguments.fileno()
            self._guard = subprocess.Popen(
                launch("foreground", *passed, os.getpgrp()),
                env=environment,
                pass_fds=passed,
                process_group=0,  # what a terminal tells all in the foreground is not for it
            )

    def signal(self, number: int) -> None:
        """Pass it on to the command; or END."""
        with contextlib.suppress(OSError):
            self._channel.send(bytes([number]))

    def wait(self) -> int:
        """Until all has ended: the command's status, as waitstatus_to_exitcode() gives it.

        Raises OSError if it cannot be executed, LostError, GuardKilledError.
        """
        try:
            self._lease.start()
            lost = self._hear_until_lost()
            status = self._status
            if lost:
                self.signal(END)
                self._hear_until(time.monotonic() + END_TIME)
        finally:
            self._lease.stop()
            self._guard.kill()
            self._guard.wait()
            if not self.refused:
                end_children()
        if self._error:
            raise OSError(self._error, os.strerror(self._error))
        if status is None:
            raise LostError if lost else GuardKilledError
        return status

    def _hear_until_lost(self) -> bool:
        """False when the guard has ended."""
        poller = select.poll()
        poller.register(self._channel, select.POLLIN)
        try:
            poller.register(self._lock.fileno(), select.POLLIN)
            while not self._lock.lost and (patience := self._lease.patience()):
                ready = dict(poller.poll(1000 * patience))
                if self._channel.fileno() in ready and not self._hear():
                    return False
        except (BadHandleError, LibraryError):
            pass  # the executive is gone
        return True

    def _hear_until(self, end: float) -> None:
        """Or until the guard has ended."""
        while select.select([self._channel], [], [], max(0.0, end - time.monotonic()))[0] and self._hear():
            pass

    def _hear(self) -> bool:
        try:
            message = self._channel.recv(MESSAGE_MAX)
        except OSError:
            return False
        if not message:
            return False
        news, text = message[0], message[1:].decode()
        if news == News.FAILED:
            self._error = int(text)
        elif news == News.ENDED:
            self._status = int(text)
        elif news == News.REFUSED:
            self.refused = text
        return True


@contextlib.contextmanager
def passing_on_signals() -> Iterator[list[Command]]:
    """To the command, as far as there is one."""
    commands: list[Command] = []

    def pass_on(number: int, frame: FrameType | None) -> None:
        if not commands:
            raise SystemExit(128 + number)
        commands[0].signal(number)

    # What nohup and shells have us ignore the command ignores, too.
    numbers = [number for number in PASSED_ON if signal.getsignal(number) is not signal.SIG_IGN]
    before = {number: signal.signal(number, pass_on) for number in numbers}
    try:
        yield commands
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
