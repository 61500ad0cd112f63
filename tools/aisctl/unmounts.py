"""Names the foreign mounts that the stops of a command have removed."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from aisexec_guard.protocol import UNRESTORED_BIND
from aisexec_ipc.status.events import REMOVED_MOUNT
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.entities import short_name
from aisexec_tools.aisctl.output import CommandError
from libais.amf_admin import Entity, Event, Handle, Row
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
    before = amf.entities()
    try:
        yield
    except CommandError as error:
        if error.status == output.FAILED:
            _warn(amf, known, before)
        raise
    _warn(amf, known, before)


def _warn(amf: Handle, known: set[Event] | None, before: Sequence[Row]) -> None:
    if known is None:
        return
    earlier = _by_service(before)
    # The unmount of an earlier command may only now have reached this node's history.
    untouched = _untouched(amf, earlier)
    touched = (row for service, rows in earlier.items() if service not in untouched for row in rows)
    is_announced = any(UNRESTORED_BIND in row.note for row in touched)
    deadline = time.monotonic() + HISTORY_DELAY * is_announced
    while True:
        new = [event for event in (_unmounts(amf) or known) - known if event.service not in untouched]
        if new or time.monotonic() >= deadline:
            break
        time.sleep(POLL_INTERVAL)
    for event in sorted(new, key=lambda event: event.time):
        output.warn(
            f"the stop of {event.service} on {event.node} has unmounted {event.output}, so the directory"
            " beneath is visible. If the service needs that mount, stop the service and make it a mount step."
        )


def _by_service(rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Return the rows of each service's units and assignments."""
    services = {row.name: short_name(row.of) for row in rows if row.entity in (Entity.INSTANCE, Entity.UNIT)}
    found = defaultdict(list)
    for row in rows:
        if row.entity in (Entity.ASSIGNMENT, Entity.UNIT):
            found[services[row.name]].append(row)
    return found


def _untouched(amf: Handle, earlier: dict[str, list[Row]]) -> set[str]:
    """Return the services whose state is still the earlier one. Notes follow a change with a delay."""
    try:
        present = _by_service(amf.entities())
    except CsException:
        return set()
    return {name for name, rows in present.items() if _states(rows) == _states(earlier.get(name, ()))}


def _states(rows: Sequence[Row]) -> list[Row]:
    return [row._replace(note="") for row in rows]


def _unmounts(amf: Handle) -> set[Event] | None:
    """Return the unmounts in the history, or None if it cannot be read, which must not fail the command."""
    try:
        return set(filter(_is_unmount, amf.full_history()))
    except CsException:
        return None


def _is_unmount(event: Event) -> bool:
    # The public event has no field for this. The whole text is compared, because output can have any words.
    return event.text == f"{event.action} of step {event.step} {REMOVED_MOUNT}: {event.output}"
