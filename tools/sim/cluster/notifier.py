"""The alerts and hooks that a simulated guard runs."""

from __future__ import annotations

import json
from collections.abc import Callable
from math import inf
from typing import Final

from aisexec.services.base.programs import Notification
from aisexec_tools.sim.guard.processes import Process

NOTIFIER_COMPONENTS: Final = ("alert=", "hook=")

NOTIFYING: Final = 0.6
"""The seconds that a notification takes."""

HANGING_COMMAND: Final = "/bin/hang"
"""A command that runs until its timeout."""

BEGINS, ENDS = "notification begins", "notification ends"
"""The events in the history. They have the component and, for an alert, the event's id, kind, service,
node and text. For a hook, they have its command.
"""


def notify(process: Process, record: Callable[..., None]) -> None:
    """The notifier's program. It records its beginning, and its end unless the guard has ended it early."""
    notification = Notification(**json.loads(process.input))
    content = notification.argv
    if notification.body:
        names = "ID", "EVENT", "SERVICE", "NODE", "TEXT"  # the body depends on the webhook's format
        content = [notification.env[f"AISEXEC_{name}"] for name in names]
    is_late = notification.argv[:1] == [HANGING_COMMAND] or notification.timeout < NOTIFYING

    def end() -> None:
        record(ENDS, process.component, *content)
        process.finish(inf if is_late else 0.0)

    record(BEGINS, process.component, *content)
    process.after(notification.timeout if is_late else NOTIFYING, end)
