"""Chooses the virtual IPs that start or stop together. Any other step is a batch by itself."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.config.types.cluster import Component, Recovery
from aisexec.config.types.step_changes import consecutive_addresses
from aisexec.services.failover.amf.limits import ADDRESSES_AT_ONCE_MAX
from aisexec.services.failover.amf.runner import waits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit


def to_start(unit: LocalUnit, first: Component) -> list[Component]:
    """Return the next step to start, with the addresses of the same copy that may start with it."""
    batch = [first]
    names_device = bool(first.device)
    for step in consecutive_addresses(unit.components, first):
        if step is first or step.instance != first.instance or step.name in unit.running:
            continue
        # The guard may need an earlier address with a device to find the device of one without.
        if not unit.should_run(step) or (names_device and not step.device):
            continue
        if len(batch) == ADDRESSES_AT_ONCE_MAX or waits.may_start(unit, step):
            break
        batch.append(step)
        names_device |= bool(step.device)
    return batch


def to_stop(unit: LocalUnit, last: Component, is_due: Callable[[Component], bool]) -> list[Component]:
    """Return the next step to stop, with the addresses beside it for which `is_due` holds."""
    known = unit.running - unit.inherited  # only the guard knows the address of an inherited step
    beside = consecutive_addresses(unit.components, last) if last.name in known else ()
    others = (step for step in reversed(beside) if step.name != last.name and step.name in known)
    return [last, *filter(is_due, others)][:ADDRESSES_AT_ONCE_MAX]


def lost_with(unit: LocalUnit, failed: Component) -> list[Component]:
    """Return the addresses beside a failed one that need a restart too. Together they are one failure."""
    faults = (unit.env.faults.get(step.name) for step in consecutive_addresses(unit.components, failed))
    lost = (fault.component for fault in faults if fault and fault.recovery is Recovery.NO_RECOMMENDATION)
    return [step for step in lost if step.recovery is Recovery.COMPONENT_RESTART]
