"""Keeps fencing tokens increasing across restarts, by reserving ranges of them on disk before use."""

from __future__ import annotations

from struct import Struct, error
from typing import Final

from aisexec.services.base.machine import Machine
from aisexec.services.base.serials import SERIAL_MAX

FILE: Final = "lock_numbers"
"""Name of the file in the state directory that holds the reservation."""

RESERVED: Final = 600_000_000
"""Number of fencing tokens reserved on disk at a time.

Tokens track the clock in microseconds, so after a restart they may be up to ten minutes ahead of the clock.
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
        """Reserve more tokens on disk if `number` is near the limit. Return an error text, if any."""
        if number + RESERVED // 2 <= self.reserved:
            return ""
        self.reserved = number + RESERVED
        return self._machine.store(FILE, _NUMBER.pack(self.reserved))
