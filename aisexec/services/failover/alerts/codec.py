"""The wire format of the alert service: a JSON array of entries, each an array that begins with its type."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from aisexec.config.types.cluster import EventKind
from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.alerts.limits import ENTRIES_PER_MESSAGE, EVENT_TEXT_MAX
from aisexec.services.failover.alerts.messages import (
    SERVICE,
    Complete,
    Entry,
    Event,
    Finished,
    Pending,
    Reported,
)

ENTRIES: Final = 0
"""The function number of the only message."""

_TAGS: Final = {Reported: "reported", Pending: "pending", Finished: "finished", Complete: "complete"}


def encode(entries: Iterable[Entry]) -> bytes:
    """Return the message that carries these entries."""
    import json  # imported late, because most nodes have no alerts

    rows = [(_TAGS[type(entry)], *entry) for entry in entries]
    body = json.dumps(rows, separators=(",", ":"), default=lambda kind: kind.value).encode()
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, ENTRIES), EXEC_HEADER.size + len(body))) + body


def decode(data: bytes) -> list[Entry]:
    """Return the entries of a message. Raise AnomalyError if it is malformed."""
    import json

    try:
        rows = json.loads(data[EXEC_HEADER.size :])
        if not isinstance(rows, list) or len(rows) > ENTRIES_PER_MESSAGE:
            raise ValueError
        return [_entry(row) for row in rows]
    except (ValueError, RecursionError):
        raise AnomalyError("malformed alert message") from None


def _entry(row: Any) -> Entry:
    match row:
        case ["reported", str(subject), int(version), str(state)] if abs(version) < 2**64:
            return Reported(subject, version, state)
        case ["pending", list(event), list(names), bool(is_claimed)] if all(type(n) is str for n in names):
            return Pending(_event(event), tuple(names), is_claimed)
        case ["finished", str(event), str(destination), bool(is_delivered)]:
            return Finished(event, destination, is_delivered)
        case ["complete", int(ring_seq)]:
            return Complete(ring_seq)
    raise ValueError


def _event(fields: Sequence[Any]) -> Event:
    match fields:
        case [str(ident), str(kind), int(time), str(text), str(service), str(node), int(nodeid)]:
            is_text = (ident + text + service + node).isprintable() and len(text) <= EVENT_TEXT_MAX
            if is_text and 0 <= time < 2**63:
                return Event(ident, EventKind(kind), time, text, service, node, nodeid)
    raise ValueError
