"""Keeps fencing tokens increasing across outages. Each node reserves them on disk ahead of their use."""

from __future__ import annotations

from struct import Struct, error
from typing import Final

from aisexec.services.machine import Machine
from aisexec.services.serials import SERIAL_MAX

FILE: Final = "lock_numbers"
"""Name of the file in the state directory that holds the reservation."""

RESERVED: Final = 600_000_000
"""Number of tokens reserved at a time.

Tokens follow the clock in microseconds, so after a restart they may be up to ten minutes ahead of it.
"""

_NUMBER = Struct("<Q")


class Numbers:
    """The range of fencing tokens that this node has reserved on disk."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        try:
            (reserved,) = _NUMBER.unpack(machine.load(FILE))
        except error:
            reserved = 0
        self.reserved = min(int(reserved), SERIAL_MAX)
        """Upper bound of all fencing tokens that this node has seen granted."""

    def reserve(self, number: int) -> str:
        """Extend the reservation if `number` is close to its end. Return an error text, or "" on success."""
        if number + RESERVED // 2 <= self.reserved:
            return ""
        self.reserved = number + RESERVED
        return self._machine.store(FILE, _NUMBER.pack(self.reserved))
