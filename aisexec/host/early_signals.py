"""Handles signals that arrive before the event loop runs, whose default action would kill the process."""

from __future__ import annotations

import signal
from types import FrameType

from aisexec.exit_codes import ExitCode


def take_early_signals() -> None:
    """Exit cleanly on a termination signal, and ignore the signals meant for a running daemon."""
    for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, _ignore)  # not SIG_IGN, which child processes would inherit
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, _exit)


def _ignore(number: int, frame: FrameType | None) -> None:
    pass


def _exit(number: int, frame: FrameType | None) -> None:
    raise SystemExit(ExitCode.OK)
