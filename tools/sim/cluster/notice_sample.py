"""Measures a node's store and queues without the daemon's gauges, for the checker of notices."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from aisexec.services.base.service import Service
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.msg.engine import Msg
from aisexec.services.data.msg.limits import MSG_JOBS_MAX
from aisexec.services.notices.engine import Notices
from aisexec_ipc import kv
from aisexec_ipc.status.health import NoticeKind

NOTICES: Final = "notices"
"""The name under which the history has these samples."""


class Level(NamedTuple):
    """How full something is at one of a daemon's checks, and what the daemon says of it."""

    what: str
    share: float
    is_raised: bool
    """True if this daemon has raised the notice."""
    is_shown: bool
    """True if its status has the notice, or a more urgent one, which may come from another member."""


def levels(notices: Notices, services: Mapping[int, Service]) -> tuple[Level, ...]:
    """Return the levels of the store and of the fullest queue."""
    raised = notices.latches.raised
    shown = {notice.kind for notice in notices.notices({notices.context.nodeid: "here"})}
    queues, store = services[Msg.id], services[KeyValue.id]
    assert isinstance(queues, Msg)
    kind = NoticeKind.QUEUE_NEARLY_FULL
    found = [Level("fullest queue", max(_queue_shares(queues)), kind in raised, kind in shown)]
    if isinstance(store, KeyValue):
        limits = {"keys": kv.KEYS_MAX, "bytes": kv.STORE_BYTES_MAX, "leases": kv.LEASES_MAX}
        share = max(store.counters()[unit] / limit for unit, limit in limits.items())
        kind = NoticeKind.STORE_NEARLY_FULL
        found.append(Level("store", share, kind in raised, bool(shown & {kind, NoticeKind.STORE_FULL})))
    return tuple(found)


def _queue_shares(queues: Msg) -> Iterator[float]:
    limits = queues.calls.limits
    yield queues.table.bytes / max(1, limits.bytes)
    for queue in queues.table.names.values():
        for size, used, count in zip(*queue.usage, strict=True):
            if size:
                yield used / size
                yield count / (MSG_JOBS_MAX if queue.is_work_queue else max(1, limits.messages))
