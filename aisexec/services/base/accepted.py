"""The state file that records what an operator has accepted on this node with `--allow-missing`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.prerequisites import key_of, list_prerequisites
from aisexec.services.base.machine import Machine

STATE_FILE: Final = "accepted_missing"
"""Has one `key_of_finding` on each line. A damaged line matches nothing.

A `key_of` alone, which is all that release 1.9.0 writes, accepts every finding of its prerequisite.
"""


def load_accepted(machine: Machine) -> set[str]:
    """Return the stored keys."""
    return set(machine.load(STATE_FILE).decode("ascii", "ignore").split())


def prerequisite_of(key: str) -> str:
    """Return the `key_of` of the prerequisite that a stored key belongs to."""
    return key.partition(":")[0]


def needed_keys(cluster: Cluster, nodeid: int) -> set[str]:
    """Return the `key_of` of each of a node's prerequisites."""
    return {key_of(wanted) for _, listed in list_prerequisites(cluster, nodeid) for _, wanted in listed}


def accept(machine: Machine, new: Iterable[str], needed: set[str]) -> None:
    """Add to the stored keys, and forget those whose prerequisite is no longer `needed`."""
    keys = {key for key in (*load_accepted(machine), *new) if prerequisite_of(key) in needed}
    if machine.inspector and keys != load_accepted(machine):
        machine.store(STATE_FILE, "".join(f"{key}\n" for key in sorted(keys)).encode())
