"""Descriptions of how a process exited, for the log and the history."""

from __future__ import annotations

from aisexec.services.programs import Ended, Ran
from aisexec_guard.protocol import UNKNOWN_STATUS


def describe_exit(event: Ended | Ran) -> str:
    """Return the exit status or signal of a process, followed by the last line of its output."""
    status = event.status
    if status == UNKNOWN_STATUS:
        return event.output
    what = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
    last = event.output.strip().rpartition("\n")[2]
    return f"{what}: {last}" if last else what


def describe_failure(event: Ran) -> str:
    """Return how a command failed: by timeout, signal or exit status."""
    return "timed out" if event.timed_out else describe_exit(event)
