"""What the rolling commands share.

They send only moves, restarts and repairs, each of which the cluster completes by itself. An interruption
therefore leaves nothing to undo.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import click

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError


@contextmanager
def rolling_command(subject: str, no_wait: bool) -> Iterator[None]:
    """Refuse --no-wait, and explain an interruption."""
    if no_wait:
        raise click.UsageError("--rolling cannot be used with --no-wait.", click.get_current_context())
    try:
        yield
    except KeyboardInterrupt:
        text = f"{subject}: interrupted. The cluster completes the current step; repeat the command to finish"
        raise CommandError(text, output.INTERRUPTED) from None
