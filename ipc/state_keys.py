"""The cmap keys through which the daemon reports on durable state and operators control it."""

from __future__ import annotations

from typing import Final

AWAITED_KEY: Final = "runtime.aisexec.durable_waits_for"
"""The nodes that may have newer state, or OTHERS if their ids are unknown."""

DISK_KEY: Final = "runtime.aisexec.durable_disk_error"
"""The error that prevents this node from writing to its disk."""

FORCE_RESUME_KEY: Final = "durable.go_on_without"
"""An operator sets this key to the value of AWAITED_KEY to resume without those nodes."""

OTHERS: Final = "others"


def format_nodes(nodes: str) -> str:
    """Format the value of AWAITED_KEY for a message."""
    if nodes == OTHERS:
        return "other nodes"
    return f"nodes {nodes}" if " " in nodes else f"node {nodes}"
