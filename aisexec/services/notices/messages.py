"""The notice service's only message: all that a member has raised, as a JSON array."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.disk.faults import printable
from aisexec.services.notices.latches import Finding
from aisexec_ipc.status.health import NoticeKind

SERVICE: Final = 29
REPORT: Final = 0


def encode(findings: Iterable[Finding]) -> bytes:
    """Return the message."""
    body = json.dumps(list(findings), separators=(",", ":")).encode()
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, REPORT), EXEC_HEADER.size + len(body))) + body


def decode(data: bytes) -> tuple[Finding, ...]:
    """Return at most one finding of each kind that this release knows. Raise AnomalyError if malformed."""
    try:
        rows = json.loads(data[EXEC_HEADER.size :])
        if not isinstance(rows, list):
            raise ValueError
        return tuple(
            {finding.kind: finding for finding in map(_finding, rows) if finding is not None}.values()
        )
    except (ValueError, RecursionError):
        raise AnomalyError("malformed report of notices") from None


def _finding(row: Any) -> Finding | None:
    match row:
        case [str(kind), str(subject), str(detail)]:
            is_known = kind in tuple(NoticeKind) and kind != NoticeKind.DELIVERY_STALLED  # never reported
            return Finding(NoticeKind(kind), printable(subject), printable(detail)) if is_known else None
    raise ValueError
