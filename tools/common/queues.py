"""List message queues, their groups and their messages."""

from __future__ import annotations

import functools
import math
import time

from aisexec_tools.common.tables import print_table, shown
from libais import msg
from libais.msg._holders import Holder, holders

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for a daemon that is still starting."""

CHANGE_TIMEOUT = 30.0
"""Seconds to wait until a purge or a removal is confirmed."""

SHOWN_BYTES = 60
"""Bytes of each message's data that `show` prints."""


def list_queues(messages: msg.Handle) -> None:
    """Print each queue's reader, its message count for each priority, and the age of its oldest message."""
    now = time.time()
    rows = []
    for queue in messages.queues():
        reader = (str(queue.node), str(queue.pid)) if queue.node else ("-", "-")
        counts = (str(area.messages) if area.size or area.messages else "-" for area in queue.status.areas)
        age = "" if queue.oldest is None else f"{max(0.0, now - queue.oldest):.0f} s"
        rows.append((shown(queue.name), *reader, *counts, age))
    head = ("queue", "node", "pid", *map(str, range(msg.PRIORITIES)), "oldest")
    print_table(head, rows, "There are no queues.")


def list_groups(messages: msg.Handle) -> None:
    """Print the queue groups, if any, after an empty line."""
    rows = [
        (shown(group.name), group.policy.name.lower().replace("_", " "), " ".join(map(shown, group.queues)))
        for group in messages.groups()
    ]
    if rows:
        print()
    print_table(("group", "policy", "queues"), rows)


def _holder_cells(holder: Holder | None) -> tuple[str, str]:
    if holder is None:
        return "-", "-"
    process = "" if holder.pid is None else f", pid {holder.pid}"
    return f"node {holder.node}{process}", f"{holder.seconds:.0f} s"


@functools.lru_cache(maxsize=1)  # neighbours in a long queue were mostly sent in the same second
def _local_time(seconds: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds))


def show(messages: msg.Handle, name: str) -> None:
    """Print one line for each message in a queue. If workers hold jobs, two more columns say which."""
    rows, held = [], holders(messages, name)
    for message in messages.browse(name, SHOWN_BYTES):
        sent = _local_time(math.floor(message.sent))
        sender = shown(message.sender)
        more = "..." if message.size > len(message.data) else ""
        rows.append(
            (
                str(message.priority),
                sent,
                str(message.id.node),
                sender,
                str(message.size),
                *(_holder_cells(held.get(message.id)) if held else ()),
                shown(message.data) + more,
            )
        )
    holding = ("held by", "for") if held else ()
    print_table(
        ("priority", "sent", "node", "sender", "bytes", *holding, "data"), rows, "The queue is empty."
    )
