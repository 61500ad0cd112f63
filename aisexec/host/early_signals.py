"""Handles signals that arrive before the event loop runs.

No handler raises an exception. It would surface at an arbitrary line, and Python drops one that surfaces in a
finaliser or a fork hook, so the daemon would print a traceback and keep running.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from types import FrameType
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.host.early_priority import restore_weights

RESTART_SIGNAL: Final = signal.SIGRTMIN
"""The signal that shuts the daemon down for an immediate restart, leaving services running."""

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, RESTART_SIGNAL)


def take_early_signals() -> Callable[[], object]:
    """Exit at once on a stop signal, and ignore those for a running daemon. The result undoes this."""
    # Not SIG_IGN, which child processes would inherit.
    handlers = dict.fromkeys((signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2), _ignore)
    handlers |= dict.fromkeys(STOP_SIGNALS, _exit)
    before = {number: signal.signal(number, handler) for number, handler in handlers.items()}
    return lambda: [signal.signal(number, handler) for number, handler in before.items()]


def defer_stop_signals() -> set[int]:
    """Collect stop signals in the returned set. Call this before creating anything that needs cleaning up."""
    # A second call must keep the signals that have arrived since the first.
    current = signal.getsignal(signal.SIGTERM)
    collector = current if isinstance(current, _Collector) else _Collector()
    for number in STOP_SIGNALS:
        signal.signal(number, collector)
    return collector.received


class _Collector:
    """A signal handler that records the signals."""

    def __init__(self) -> None:
        self.received: set[int] = set()

    def __call__(self, number: int, frame: FrameType | None) -> None:
        self.received.add(number)


def _ignore(number: int, frame: FrameType | None) -> None:
    pass


def _exit(number: int, frame: FrameType | None) -> None:
    restore_weights()
    os._exit(ExitCode.OK)
