"""Names the foreign mounts that the stops of a command have removed."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from aisexec_guard.protocol import UNRESTORED_BIND
from aisexec_ipc.status.events import REMOVED_MOUNT
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError
from libais.amf_admin import Event, Handle
from libais.errors import CsException

HISTORY_DELAY: Final = 1.0
"""The seconds for which an announced unmount is awaited. A node sends its history later than its state."""
POLL_INTERVAL: Final = 0.1


@contextmanager
def naming_unmounts(amf: Handle, no_wait: bool) -> Iterator[None]:
    """Warn of each unmount during the block, also if the command fails: the unmount may be the reason."""
    if no_wait:
        yield
        return
    known = _unmounts(amf)
    is_announced = any(UNRESTORED_BIND in row.note for row in amf.entities())
    try:
        yield
    except CommandError as error:
        if error.status == output.FAILED:
            _warn(amf, known, is_announced)
        raise
    _warn(amf, known, is_announced)


def _warn(amf: Handle, known: set[Event] | None, is_announced: bool) -> None:
    if known is None:
        return
    deadline = time.monotonic() + HISTORY_DELAY * is_announced
    while not (new := (_unmounts(amf) or known) - known) and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL)
    for event in sorted(new, key=lambda event: event.time):
        output.warn(
            f"the stop of {event.service} on {event.node} has unmounted {event.output}, so the directory"
            " beneath is visible. If the service needs that mount, stop the service and make it a mount step."
        )


def _unmounts(amf: Handle) -> set[Event] | None:
    """Return the unmounts in the history, or None if it cannot be read, which must not fail the command."""
    try:
        return {event for event in amf.full_history() if REMOVED_MOUNT in event.text}
    except CsException:
        return None
