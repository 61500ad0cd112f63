"""The cmap keys through which the daemon reports on durable state and operators control it."""

from __future__ import annotations

from typing import Final

AWAITED_KEY: Final = "runtime.aisexec.durable_waits_for"
"""The absent nodes that may have newer state, or OTHERS if their ids are unknown.

If durable state waits although no absent node can help, it has the value of LOST_KEY. If restored and other
journals have met, it names the members whose state would give way to this node's.
"""

LOST_KEY: Final = "runtime.aisexec.durable_lost_on"
"""While durable state waits, the members that no longer have their state, which may have been newer."""

DISK_KEY: Final = "runtime.aisexec.durable_disk_error"
"""The error that prevents this node from writing to its disk."""

CATCHING_UP_KEY: Final = "runtime.aisexec.durable_catching_up"
"""LOADING, COPYING or WAITING_TO_WRITE while this node catches up with durable state. Otherwise empty."""

LOADING: Final = "loading"
"""The node is reading its journal."""

COPYING: Final = "copying"
"""The node is copying the key-value store from another node."""

WAITING_TO_WRITE: Final = "waiting to write"
"""The node has a complete copy in memory, and may not store it until another node's disk works."""

KEPT_KEY: Final = "runtime.aisexec.durable_go_on_keeps"
"""While durable state waits, `status.durable.KeptState` as a JSON object. Otherwise empty."""

FORCE_RESUME_KEY: Final = "durable.go_on_without"
"""An operator sets this key to the value of AWAITED_KEY to resume without those nodes."""

OTHERS: Final = "others"

STORE_PAUSE_KEY: Final = "runtime.aisexec.store_pause"
"""The longest pause of the key-value store after the loss of another node, in ms.  0 means unknown."""
