"""Numbers of locks grow over any outage: each node reserves some on its disk, so that no lock waits."""

from __future__ import annotations

from struct import Struct, error
from typing import Final

from aisexec.services.machine import Machine
from aisexec.services.serials import SERIAL_MAX

FILE: Final = "lock_numbers"
"""In the state directory."""

RESERVED: Final = 600_000_000
"""Numbers at a time.  They follow the clock in microseconds, so this is ten minutes: when a node has been
started anew, numbers may be ahead of the clock by so many."""

_NUMBER = Struct("<Q")


class Numbers:
    """What this node has reserved."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        try:
            (reserved,) = _NUMBER.unpack(machine.load(FILE))
        except error:
            reserved = 0
        self.reserved = min(int(reserved), SERIAL_MAX)
        """All numbers that were ever granted are below."""

    def see_to(self, number: int) -> str:
        """Such numbers are about to be granted.  Empty, or why none could be reserved."""
        if number + RESERVED // 2 <= self.reserved:
            return ""
        self.reserved = number + RESERVED
        return self._machine.store(FILE, _NUMBER.pack(self.reserved))
