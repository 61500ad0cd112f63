"""Keeps fencing tokens increasing across restarts, and between nodes that take over from each other.

A token is the larger of the previous token plus one and the `TokenClock` at the message's time. Each grant
reserves 1,000 tokens for relocks.py. Each node also reserves tokens on disk, ten minutes ahead.

Before the *horizon*, the clock shows the mean of the time and the horizon. Restarts and grants move the
horizon. A lone node with `two_node` or a quorum device cannot tell its peer of a new horizon. Its grants
therefore do not move it, and reserve no further tokens while they are ahead of the clock.

Tokens are strictly increasing wherever each quorum shares an aisexec node, with its disk, with the quorum
before it. No algorithm can promise that with `two_node` or a quorum device. Suppose that node 1 grants while
it is cut off, and node 2 then takes over. Node 2 has received the same messages whether node 1 granted one
lock or a million, because neither a fence agent nor corosync-qnetd stores a value. So it picks the same token
in both cases, and only clocks can order the two nodes' tokens. The same holds for a quorum in which every
node that knew the last token has lost its disk.

Tokens can be ahead of the clock by up to ten minutes for each recent node restart, or after more than 500
grants a second. Their lead shrinks by half a second each second.
"""

from __future__ import annotations

from struct import Struct, error
from typing import Final

from aisexec.services.base.machine import Machine
from aisexec.services.base.serials import MICROSECOND, SERIAL_MAX
from aisexec.services.data.lck.limits import LCK_NUMBERS

FILE: Final = "lock_numbers"
"""Name of the file in the state directory that holds the reservation."""

RESERVED: Final = 600_000_000
"""Number of fencing tokens reserved on disk at a time.

Tokens track the clock in microseconds, so after a restart they may be up to ten minutes ahead of the clock.
"""

HORIZON_MAX: Final = 2 * SERIAL_MAX

_NUMBER = Struct("<Q")


class TokenClock:
    """The lowest fencing token for each point in time. Nodes that have shared a ring read the same from it.

    It shows the wall clock in microseconds. When tokens have got ahead of that, as after a restart, it keeps
    up with them, and then runs at half speed until the wall clock has caught up. It never stops, so
    time orders the tokens of two nodes that cannot hear each other.
    """

    __slots__ = ("horizon", "is_alone")

    def __init__(self) -> None:
        self.horizon = 0
        """The time at which the wall clock catches up, in microseconds since 1970. It never decreases."""
        self.is_alone = False
        """True in a ring of one node from which an absent node could take over.

        That node would not learn of a later horizon, so the tokens must not outrun this clock.
        """

    def read(self, time: int) -> int:
        """Return the lowest token for a grant at `time`, in nanoseconds since 1970."""
        now = time // MICROSECOND
        return (now + self.horizon) // 2 if now < self.horizon else now

    def advance(self, number: int, time: int) -> None:
        """Make the clock show at least `number` at `time`."""
        self.horizon = max(self.horizon, 2 * number - time // MICROSECOND)

    def horizon_for(self, number: int, unseen: int, time: int) -> int:
        """Return a horizon that covers `number`, and `unseen` grants that a lost node may have made."""
        now = time // MICROSECOND
        after_unseen = max(self.horizon, now) + 2 * unseen * LCK_NUMBERS if unseen else self.horizon
        return min(max(after_unseen, 2 * number - now), HORIZON_MAX)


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
