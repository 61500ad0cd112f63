"""Tells a planned stop from an urgent one, for which the recovery from a failure waits.

The table has the cause of each stop that ends an assignment (table/stop_causes.py). The runner adds what only
this node knows: the unit's own failure, its lease, and a local recovery that changes no assignment.

A `drain` file causes a planned stop, unless another failing check also moves the service. A check that fails
on all nodes does not count. <!-- promise: amf-drain --> If a unit's last `check` has failed, a planned stop
first repeats it, at most 5 s apart. One pass keeps the stop planned, and `fall` failures in a row make it
urgent. <!-- promise: amf-hung-stop -->
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.runner.unit_state import Activity, LocalUnit
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.records import StopCause

RECHECK_INTERVAL_MAX: Final = 5.0
"""The most seconds between two repetitions of a failed check, while a planned stop waits for them."""


def is_stop_planned(unit: LocalUnit) -> bool:
    """Return True unless the unit, its node or a service that waits for its stop has failed."""
    if unit.env.is_stop_urgent or _is_recorded_as_urgent(unit):
        return False
    if unit.env.faults or unit.is_recovering or unit.stopping_for or unit.stop_failure:
        return False
    if unit.neighbours.are_assignments_void:
        return False
    if unit.records.is_removed:  # its table is out of date
        return True
    return not _delays_local_recovery(unit)


def remember_urgency(unit: LocalUnit) -> None:
    """Keep a running stop urgent, even if the table loses its cause in a merge."""
    if unit.activity is Activity.STOPPING and _is_recorded_as_urgent(unit):
        unit.env.is_stop_urgent = True


def _is_recorded_as_urgent(unit: LocalUnit) -> bool:
    return any(assignment.stop_cause is StopCause.URGENT for assignment in unit.assignments.values())


def _delays_local_recovery(unit: LocalUnit) -> bool:
    """Return True if a local service that the unit needs has failed, and waits for its dependents to stop."""
    needed = unit.units_of(with_dependencies(unit.env.host.table.cluster, [unit.config.group]))
    return any(other.is_recovering and (other.is_restarting or not other.is_available) for other in needed)


def has_doubtful_check(unit: LocalUnit, step: Component) -> bool:
    """Return True if a step's last check has failed, and the planned stop has to repeat it first."""
    return step.name in unit.checks.problems and unit.env.has_deciding_check(step)


def repeat_check(unit: LocalUnit, step: Component) -> Task:
    """Repeat a failed check until it passes. Return its problem if it fails `fall` times in a row instead.

    One failure does not tell a hung unit from an overloaded one, which needs its time to stop most of all.
    """
    env = unit.env
    driver = unit.drivers[step.kind]
    unit.checks.pause(step)
    confirmed = ""
    while is_stop_planned(unit) and not unit.is_in_maintenance and env.has_deciding_check(step):
        check = driver.effective(step).check
        assert check is not None, "a deciding check exists"
        result = yield from env.run(step, driver.check_command(step, check), check.duration)
        problem = driver.check_problem(step, result)
        if unit.checks.count(step, problem):
            confirmed = problem
        if confirmed or not problem:
            break
        yield from env.waiter.sleep(min(check.period, RECHECK_INTERVAL_MAX))
    unit.checks.pause(step)
    unit.checks.schedule(step)  # maintenance can postpone the stop
    return confirmed
