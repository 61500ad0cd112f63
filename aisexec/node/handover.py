"""What the services pass to the next daemon in an orderly restart, through the guard.

docs/internals/ledger.md says why that is safe. Without it, the next daemon starts as after a crash.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from aisexec.services.base.service import Service
from aisexec.totem.limits import RING_SEQ_SKIP


def hand_over(services: Iterable[Service], ring_seq: int, *, has_left_others: bool) -> str:
    """Return the services' last state, or "" if they have none to pass on."""
    parts = {str(one.id): one.hand_over(has_left_others=has_left_others) for one in services}
    parts = {number: part for number, part in parts.items() if part is not None}
    return json.dumps({"ring": ring_seq, "services": parts}, separators=(",", ":")) if parts else ""


def take_over(services: Iterable[Service], ring_seq: int, text: str) -> str:
    """Give the services their parts of `text`. Return why the rest of it cannot be used, or "".

    `ring_seq` comes from the ring id file, which any daemon in between has changed, even corosync.
    """
    try:
        saved = json.loads(text)
        if saved["ring"] not in (ring_seq, ring_seq - RING_SEQ_SKIP):
            return "the ring id file has changed since"
        for service in services:
            if str(service.id) in saved["services"]:
                service.take_over(saved["services"][str(service.id)])
    except (LookupError, TypeError, ValueError, AttributeError, RecursionError) as error:
        return f"it is unreadable ({error})"
    return ""
