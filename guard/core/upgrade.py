"""Decides when the guard executes a newer build of itself.

A restarted daemon sends `Upgrade` with a checksum of the installed guard. A guard of another build has the
new program read its state, and stays if that fails. Once no resource is changing and enough of the lease is
left, it executes the new program, which keeps the pid, the children and the descriptors. The parent does the
same.

The requests and the record must stay readable for later releases. Raise `SNAPSHOT_FORMAT` if an earlier guard
could misread the state, so that it refuses a downgrade.

The services keep running while the guard replaces itself. <!-- promise: guard-upgrades -->
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from aisexec_guard.core.addresses import Address
from aisexec_guard.core.processes import Processes, Role
from aisexec_guard.core.resource import HELD, Context
from aisexec_guard.protocol import Upgrade

SNAPSHOT_FORMAT: Final = 1
"""The version of the snapshot, which includes the part of the kernel layer. A guard refuses a newer one."""

CHECK_ARGUMENT: Final = "--check"
"""Makes a guard read a snapshot from its standard input, and exit with status 0 if it could continue it."""
CHECK_TIMEOUT: Final = 30.0
START_TIME_MAX: Final = 1.5
"""The most seconds that the check may take. A guard that needs longer to start would be taken for hung."""
RETRY_DELAY: Final = 10.0
"""Seconds before the check is repeated if the machine was too slow, or the moment did not come."""
LEASE_SHARE: Final = 0.75
"""The part of the lease that must be left, because no guard enforces it while the new one starts."""
START_TIME_FACTOR: Final = 3.0
"""The lease must also last this many times as long as the check has taken."""

OWNER: Final = -1
"""Stands for the upgrade as the owner of the check."""


@dataclass(slots=True)
class PendingUpgrade:
    request: Upgrade
    check_at: float
    """The time at which the running check has begun, or else at which the next one may begin."""
    check: int = 0
    """The id of the running check, or 0."""
    is_executing: bool = False
    start_time: float = float("inf")
    """The seconds that the last successful check has taken."""

    def on_checked(self, context: Context) -> None:
        self.check = 0
        self.start_time = context.now - self.check_at
        self.check_at = context.now + RETRY_DELAY

    def has_time(self, context: Context, lease_length: float) -> bool:
        """Return True if the new guard will run well before the lease expires."""
        needed = max(LEASE_SHARE * lease_length, START_TIME_FACTOR * self.start_time)
        return self.start_time <= START_TIME_MAX and context.lease - context.now >= needed


def can_be_handed_over(context: Context) -> bool:
    """Return True if no resource waits for something that would not survive the upgrade."""
    for one in context.resources.values():
        if one.state is not HELD or (isinstance(one, Address) and one.unseen):
            return False
        # The kernel layer performs systemctl commands on its own connection to D-Bus.
        if (
            isinstance(one, Processes)
            and one.is_running
            and (one.role == Role.TOOL or one.program == "systemctl")
        ):
            return False
    return True
