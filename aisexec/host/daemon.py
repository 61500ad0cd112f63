"""Forks into the background so that the command's exit status still shows whether the start succeeded."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from typing import Final, NoReturn

import gevent.os

from aisexec.exit_codes import ExitCode, FatalError

UMASK: Final = 0o027


class DaemonError(FatalError):
    """The process cannot go into the background, or must not start."""


class Startup:
    """The pipe to the foreground command, which waits for the result of the start.

    Without a pipe, when the daemon runs in the foreground, the methods do nothing.
    """

    def __init__(self, pipe: int | None = None) -> None:
        self._pipe = pipe
        self.is_background = pipe is not None

    def succeeded(self) -> None:
        """Detach from the terminal and make the command exit with status 0. May raise DaemonError."""
        if self._pipe is None:
            return
        try:
            _detach_standard_streams()
        finally:
            self._send_status(ExitCode.OK)

    def failed(self, exit_code: ExitCode) -> None:
        """Make the command exit with this status. The error must already be on its standard error."""
        if self._pipe is not None:
            self._send_status(exit_code)

    def _send_status(self, exit_code: ExitCode) -> None:
        assert self._pipe is not None
        with suppress(BrokenPipeError):  # the command was interrupted with Ctrl-C
            os.write(self._pipe, bytes([exit_code]))
        os.close(self._pipe)
        self._pipe = None


def go_to_background() -> Startup:
    """Fork, and return only in the daemon, which must later call succeeded() or failed().

    The daemon is not a session leader, so it never gets a controlling terminal. It keeps standard error until
    it has succeeded. The original process waits here and exits with the status that it is sent. Call this
    before starting threads. May raise DaemonError.
    """
    for stream in (sys.stdout, sys.stderr):
        stream.flush()  # else both processes write what is buffered
    try:
        read_end, write_end = os.pipe2(os.O_CLOEXEC)
        child = gevent.os.fork()
    except OSError as error:
        raise DaemonError(
            f"Cannot go into the background: {error.strerror} ({error.errno}). Use -f to stay in the"
            " foreground.",
            ExitCode.FORK,
        ) from None
    if child:
        os.close(write_end)
        _wait_for_daemon(read_end, child)
    os.close(read_end)
    os.setsid()
    _leave_session_leader(write_end)
    os.umask(UMASK)
    return Startup(write_end)


def _leave_session_leader(write_end: int) -> None:
    try:
        if gevent.os.fork():
            os._exit(ExitCode.OK)
    except OSError as error:
        os.write(2, f"Cannot go into the background: {error.strerror}\n".encode())
        os.write(write_end, bytes([ExitCode.FORK]))
        os._exit(ExitCode.FORK)


def _wait_for_daemon(read_end: int, child: int) -> NoReturn:
    os.waitpid(child, 0)
    status = os.read(read_end, 1)
    if not status:
        os.write(2, b"aisexec exited during start-up; see the last lines of its log.\n")
        os._exit(ExitCode.FATAL_ERROR)
    os._exit(status[0])


def _detach_standard_streams() -> None:
    for stream in (sys.stdout, sys.stderr):
        stream.flush()
    try:
        null = os.open(os.devnull, os.O_RDWR)
        for fd in (0, 1, 2):
            os.dup2(null, fd)
        if null > 2:
            os.close(null)
    except OSError as error:
        raise DaemonError(
            f"Cannot connect standard input and output to {os.devnull}: {error.strerror} ({error.errno}).",
            ExitCode.STD_TO_NULL_REDIR,
        ) from None
