"""Updates the cmap keys after a reload, in the same order as corosync."""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.icmap import CONFIGURED, Icmap, Value

DERIVED = frozenset({"nodelist.local_node_pos"})
"""Keys that are derived and not in the file. On reload, corosync deletes them and then sets them again."""


def apply_keys(map: Icmap, keys: Mapping[str, Value]) -> None:
    """Delete the keys that are gone, then set the others, so that trackers see only real changes."""
    for prefix in CONFIGURED:
        for key in map.keys(prefix):
            if key not in keys or key in DERIVED:
                map.delete(key)
    for key in sorted(keys):
        map.set(key, keys[key])
