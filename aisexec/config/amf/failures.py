"""Parse the lines that decide when a failing service moves: `migration_threshold` and `failure_timeout`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Item
from aisexec.config.types.cluster import Group

FAILURE_KEYS: Final = ("migration_threshold", "failure_timeout")

FAILURE_TIMEOUT_MAX: Final = 365 * 24 * 3600.0
"""The longest `failure_timeout` in seconds."""


def with_failure_options(group: Group, items: Mapping[str, Item], builder: Builder) -> Group:
    """Return the group with the options for its failure counts. As in Pacemaker, 0 turns an option off."""
    item = items.get("migration_threshold")
    if item is not None and item.value.lower() in ("infinity", "never", "no"):
        what = f"migration_threshold: invalid value {item.value!r}"
        builder.problems.error(item.where, what, "write 0 if failures should not move the service")
    elif item is not None and (threshold := builder.number(item)) is not None:
        group = replace(group, migration_threshold=threshold)
    item = items.get("failure_timeout")
    if item is not None and (seconds := builder.seconds(item, "s")) is not None:
        if seconds > FAILURE_TIMEOUT_MAX:
            what = "failure_timeout: the time is longer than a year"
            builder.problems.error(item.where, what, "write a shorter one, or 0 for counts that never expire")
        group = replace(group, failure_timeout=seconds)
    return group
