"""Regenerate the tables of docs/reference/limits.md: `python -m docs.generate.limits`.

Each value comes from the constant that enforces it, or from the schema of corosync.conf.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from aisexec import limits as daemon
from aisexec.totem import limits as totem
from aisexec_ipc import limits as ipc
from aisexec_tools.monitoring.exporter.document import page_with
from docs.generate import data_limits, node_limits
from docs.generate.cells import FIXED, Limit, count, default, size

PAGE: Final = Path(__file__).parents[1] / "reference" / "limits.md"

TABLES: Final = node_limits.TABLES | data_limits.TABLES
"""The rows of each table, keyed by the name in its marker lines."""

MEMORY: Final = {
    "Each connection": f"40 KB, plus {size(ipc.READ_BYTES_MAX)} for requests that are waiting to be handled",
    "Unread events and replies": size(ipc.QUEUES_TOTAL_BYTES_MAX),
    "Member lists of process groups, and open listings of them": "80 MB",
    "Reassembly of messages": "2.3 MB per member, or 4.3 MB with knet",
    "Frames kept for retransmission": (
        f"2 x ({count(totem.SORT_QUEUE_SIZE)} x (`netmtu` + 264 bytes) + 64 MB)"
    ),
    "Send queues": f"2 x {size(totem.SEND_QUEUE_BYTES)}",
    "Received messages that await delivery": "64 MB",
    "Log lines that cannot be written because the disk hangs": "66 MB per log file",
    "Retained and undelivered events": (
        f"{default('evt.retained_bytes')} + {default('evt.clients_bytes')} by default"
    ),
    "Keys that clients add to cmap": size(daemon.MAP_BYTES_MAX),
    "Each follower of a checkpoint that stops asking for changes": "5.5 MB",
    "Shared memory of each connection": "3 x (message size + 17 KB), which is 3.2 MB with the C libraries",
}
"""The worst case for each use of memory. The literal figures are estimates, which no constant enforces."""


def table(limits: Sequence[Limit]) -> Iterator[str]:
    """Yield the lines of a table. The last column is left out if all limits are fixed."""
    heads = ["Limit", "Value", "Beyond the limit", "Changed by"]
    if all(limit.changed_by == FIXED for limit in limits):
        heads.pop()
        yield from ("These limits are fixed.", "")
    yield f"| {' | '.join(heads)} |"
    yield "|---" * len(heads) + "|"
    for limit in limits:
        yield f"| {' | '.join(limit[: len(heads)])} |"


def regenerated(text: str) -> str:
    """Return the page `text` with all its tables regenerated."""
    for name, limits in TABLES.items():
        text = page_with(text, name, table(limits))
    memory = (f"| {use} | {worst} |" for use, worst in MEMORY.items())
    return page_with(text, "memory", ("| Use | Worst case |", "|---|---|", *memory))


if __name__ == "__main__":
    PAGE.write_text(regenerated(PAGE.read_text("utf-8")), "utf-8")
