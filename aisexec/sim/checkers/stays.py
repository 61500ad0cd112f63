"""HANDOFF: the old name of sync_periods.py."""

from aisexec.sim.checkers.sync_periods import SyncPeriod, sync_periods
from aisexec.sim.checkers.sync_periods import together as together

Stay = SyncPeriod  # HANDOFF
stays = sync_periods  # HANDOFF
