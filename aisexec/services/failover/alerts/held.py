"""What a node knows for certain while its ring may assign nothing: the fate of the services that it holds."""

from __future__ import annotations

import re
from typing import Final

from aisexec.config.types.cluster import Instance
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.trouble import failure_of, interruption_of
from aisexec.services.failover.amf.table.records import PreviousActive
from aisexec_ipc.structure import NamedTuple

_RETRY_DELAY: Final = re.compile(r"; retrying after \S+ s$")
"""The end of a failure's note. It is cut off, because a ring that may assign nothing retries nothing."""


class Held(NamedTuple):
    """A service that this node holds, or has released because it has failed."""

    failure: str = ""
    """Why the service does not work here, or an empty string."""
    is_restarting: bool = False


def held_here(local: LocalUnits, instance: Instance) -> Held | None:
    """Return the state of a service on this node, or None if it is not this node's to judge."""
    table = local.host.table
    config = table.ties.units.get((instance.group, local.host.context.nodeid))
    unit = None if config is None else local.runners[config.number].unit
    if unit is None or unit.mode is not Mode.HOLD or not unit.is_supervised:
        return None
    if unit.claim is not None and not unit.claim.standby:
        failure = failure_of(unit) or (interruption_of(unit) if unit.held else "")
        return Held(failure, unit.restarts_in_place)
    number = unit.config.number
    was_last = table.previous_active.get(instance.number) == PreviousActive(number, quiesced=False)
    note = table.units[number].note
    return Held(_RETRY_DELAY.sub("", note)) if was_last and note else None
