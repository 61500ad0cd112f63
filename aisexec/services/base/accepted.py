"""The state file that records what an operator has accepted on this node with `--allow-missing`."""

from __future__ import annotations

import zlib
from typing import Final

from aisexec.config.types.prerequisites import Prerequisite
from aisexec.services.base.machine import Machine

STATE_FILE: Final = "accepted_missing"
"""Has one key on each line. A damaged line matches nothing."""


def key_of(wanted: Prerequisite) -> str:
    """Return the key that accepts one unmet prerequisite. It is a hash, because a command can be secret."""
    return f"{zlib.crc32(ascii([wanted.need.value, *wanted.words]).encode()):08x}"


def key_of_all(digest: int) -> str:
    """Return the key that accepts whatever the next check of the definitions with this digest finds."""
    return f"all:{digest}"


def load_accepted(machine: Machine) -> set[str]:
    """Return the stored keys."""
    return set(machine.load(STATE_FILE).decode("ascii", "ignore").split())


def store_accepted(machine: Machine, keys: set[str]) -> None:
    """Replace the stored keys."""
    if machine.inspector and keys != load_accepted(machine):
        machine.store(STATE_FILE, "".join(f"{key}\n" for key in sorted(keys)).encode())
