"""Turns the notices of the health model into the states and events that alerts report.

Only the first nearly full queue is reported, and the recovery when all queues have room. A disk or a
certificate has recovered after 45 s without a notice. A disk that is both slow and nearly full is reported as
nearly full.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from aisexec.config.types.cluster import EventKind
from aisexec_ipc.status.health import Notice, NoticeKind
from aisexec_ipc.structure import NamedTuple

STORE, QUEUES, DISK, CERTIFICATES = "store", "queues", "disk ", "certificates "
"""The subjects. A node's id follows DISK and CERTIFICATES."""

WELL: Final = "well"
"""The state of a subject without a notice. Any other state is the kind of its most urgent notice."""

_EVENTS: Final = {
    NoticeKind.STORE_FULL: (STORE, EventKind.STORE_FULL),
    NoticeKind.STORE_NEARLY_FULL: (STORE, EventKind.STORE_NEARLY_FULL),
    NoticeKind.QUEUE_NEARLY_FULL: (QUEUES, EventKind.QUEUE_NEARLY_FULL),
    NoticeKind.DISK_NEARLY_FULL: (DISK, EventKind.DISK_NEARLY_FULL),
    NoticeKind.DISK_SLOW: (DISK, EventKind.DISK_SLOW),
    NoticeKind.CERTIFICATE_EXPIRED: (CERTIFICATES, EventKind.CERTIFICATE_EXPIRED),
    NoticeKind.CERTIFICATE_EXPIRING: (CERTIFICATES, EventKind.CERTIFICATE_EXPIRING),
}


class Verdict(NamedTuple):
    """The present state of a subject, and the event that would report it."""

    subject: str
    state: str
    event: EventKind
    text: str
    nodeid: int = 0


def verdicts(notices: Sequence[Notice], members: Mapping[int, str]) -> Iterator[Verdict]:
    """Yield a verdict on each subject that can be judged now. `notices` has the most urgent first."""

    def judge(topic: str, recovered: EventKind, text: str, nodeid: int = 0) -> Verdict:
        subject, node = (f"{topic}{nodeid}", members[nodeid]) if nodeid else (topic, "")
        for notice in notices:
            if notice.node == node and notice.kind in _EVENTS and _EVENTS[notice.kind][0] == topic:
                text = f"{notice.reason} {notice.next_step}"
                return Verdict(subject, notice.kind.value, _EVENTS[notice.kind][1], text, nodeid)
        return Verdict(subject, WELL, recovered, text, nodeid)

    # A node that catches up knows neither what the cluster holds nor how much space it will need.
    behind = {notice.node for notice in notices if notice.kind is NoticeKind.CATCHING_UP}
    if not behind.issuperset(members.values()):
        yield judge(STORE, EventKind.STORE_RECOVERED, "The key-value store has room.")
        yield judge(QUEUES, EventKind.QUEUE_RECOVERED, "All queues have room.")
    for nodeid, name in members.items():
        text = f"The state disk of {name} is neither nearly full nor slow."
        disk = judge(DISK, EventKind.DISK_RECOVERED, text, nodeid)
        if name not in behind or disk.state != WELL:
            yield disk
        text = f"No certificate on {name} is about to expire."
        yield judge(CERTIFICATES, EventKind.CERTIFICATE_RENEWED, text, nodeid)
