"""The alerts and hooks that a simulated guard runs."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from aisexec.services.base.programs import Command, Notification, Ran

NOTIFIER_COMPONENTS: Final = ("alert=", "hook=")

NOTIFYING: Final = 0.6
"""The seconds that a notification takes."""

HANGING_COMMAND: Final = "/bin/hang"
"""A command that runs until its timeout."""

BEGINS, ENDS = "notification begins", "notification ends"
"""The events in the history. They have the component and, for an alert, the event's id, kind, service,
node and text. For a hook, they have its command.
"""


class SimulatedNotifier:
    """Runs notifications, which need no lease, and records when they begin and end."""

    def __init__(
        self,
        later: Callable[[float, Callable[[], None]], None],
        record: Callable[..., None],
        emit: Callable[[Ran], None],
    ) -> None:
        self._later = later
        self._record = record
        self._emit = emit
        self._running: set[int] = set()

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Begin a notification."""
        notification = Notification(**json.loads(command.input))
        content = notification.argv
        if notification.body:
            names = "ID", "EVENT", "SERVICE", "NODE", "TEXT"  # the body depends on the webhook's format
            content = [notification.env[f"AISEXEC_{name}"] for name in names]
        is_late = notification.argv[:1] == [HANGING_COMMAND] or timeout < NOTIFYING

        def end() -> None:
            if number in self._running:
                self._running.remove(number)
                self._record(ENDS, component, *content)
                self._emit(Ran(number, -9 if is_late else 0, is_late, ""))

        self._running.add(number)
        self._record(BEGINS, component, *content)
        self._later(timeout if is_late else NOTIFYING, end)

    def kill(self) -> None:
        """End all notifications without a result."""
        self._running.clear()
