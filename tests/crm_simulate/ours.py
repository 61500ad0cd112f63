"""Our side of the comparison: the daemon's table and scheduler, with nodes that obey at once."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence, Set
from copy import deepcopy

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Cluster, Component, NodeCheck, Unit
from aisexec.services.failover.amf.messages import (
    FIT,
    FailbackDue,
    Fitness,
    FitnessReport,
    RecordStatus,
    ReplicaReport,
    Shortfall,
)
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.assignments import confirm
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX, AttributeKey
from aisexec.services.failover.amf.table.fitness import apply_fitness, is_unreported
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, STANDBY, Failback, Phase
from aisexec.services.failover.amf.table.scheduler import schedule
from aisexec.services.failover.amf.table.state import Table
from tests.crm_simulate.outcome import PROMOTE, PROMOTION_SCORE, START, Action, Outcome, Placement, Situation

ROUNDS_MAX = 10_000

Steps = Mapping[tuple[str, int], str]
"""The resource that each step stands for, by the step's service and its position in the start order."""


def load(text: str, nodes: Sequence[str]) -> Cluster:
    """Parse an amf.conf as the daemon does, on a cluster that lists the nodes in this order."""
    problems = Problems()
    listed = [Node(number, f"node {number}", name) for number, name in enumerate(nodes, start=1)]
    cluster = build_cluster(parse(text.encode(), "amf.conf", problems), listed, problems)
    assert not problems.errors, problems.errors
    return cluster


class Ours:
    """A cluster in which all nodes are off at first."""

    def __init__(self, cluster: Cluster, nodes: Sequence[str], steps: Steps) -> None:
        self._table = Table(cluster, may_assign=True, phase=Phase.WORKING)
        self._ids = {name: number for number, name in enumerate(nodes, start=1)}
        self._steps = steps
        self._unfit: frozenset[str] = frozenset()
        self._running: set[tuple[Action, str]] = set()
        self._done: set[tuple[Action, str]] = set()

    def copy(self) -> Ours:
        constants = self._table.cluster, self._table.ties, self._steps
        return deepcopy(self, {id(one): one for one in constants})

    def change(self, situation: Situation) -> Outcome:
        """Return what the cluster does about a new situation."""
        self._set_members(situation.online)
        self._unfit = situation.unfit
        before = self.copy()
        done = self._settle(None)
        # An action waits for another if it does not happen while the other hangs.
        waits = {
            (first, then) for first in done for then in done.keys() - before.copy()._settle(first).keys()
        }
        return Outcome(_by_action(self._running), done, frozenset(one for one in waits if one[0] != one[1]))

    def _set_members(self, online: Set[str]) -> None:
        table, present = self._table, frozenset(self._ids[name] for name in online)
        before, table.present = table.present, present
        for nodeid in before - present:
            updates.release_node(table, nodeid, 0, "node lost")
        for nodeid in sorted(present - before):
            updates.set_node_idle(table, nodeid, 0, "node started")
        records = tuple(RecordStatus(one.number, 0, True, True) for one in table.cluster.groups)
        table.replica_reports = dict.fromkeys(present, ReplicaReport(0, 1, records))
        table.mark_all_groups()
        self._running = {(action, node) for action, node in self._running if node in online}

    def _settle(self, hanging: Action | None) -> Placement:
        """Deliver the nodes' reports until there are no more, and return the actions that were done."""
        table, self._done = self._table, set()
        for _ in range(ROUNDS_MAX):
            schedule(table)
            local = (unit for unit in table.cluster.units if unit.nodeid in table.present)
            if not table.dirty_groups and not any(self._report(unit, hanging) for unit in local):
                return _by_action(self._done)
        raise AssertionError("the scheduler does not come to rest")

    def _report(self, unit: Unit, hanging: Action | None) -> bool:
        """Deliver the next report about a unit, and return False if there is none."""
        table = self._table
        fitness = _fitness(table.cluster.groups[unit.group].node_checks if unit.node in self._unfit else ())
        has_changed = fitness != table.fitness.get(unit.number, FIT)
        if has_changed or is_unreported(table, unit) or unit.number in table.rechecking:
            apply_fitness(table, FitnessReport(unit.number, fitness), unit.nodeid, 0)
            return True
        if table.units[unit.number].failback is Failback.WAITING:
            updates.apply_report(table, FailbackDue(unit.number), unit.nodeid, 0)
            return True
        for instance, assignment in table.unit_assignments[unit.number].items():
            if not assignment.done and self._obey(unit, assignment.role, hanging):
                if unit.replica is not None and assignment.role is STANDBY:
                    key = AttributeKey(unit.nodeid, SCORE_PREFIX + resource_name(unit.replica.name))
                    updates.put_attribute(table, key, str(PROMOTION_SCORE), 0, if_newer=False)
                confirm(table, unit.number, instance, assignment.serial, unit.nodeid, 0)
                return True
        return False

    def _obey(self, unit: Unit, role: int, hanging: Action | None) -> bool:
        """Start and stop a unit's steps in order. Return False if one of them hangs."""
        service = self._table.cluster.groups[unit.group].label
        for position, component in enumerate(unit.components):
            if (resource := self._steps.get((service, position))) is None:
                continue
            for verb, is_wanted in _wanted(component, role).items():
                entry = Action(resource, verb), unit.node
                if not is_wanted:
                    self._running.discard(entry)
                elif entry not in self._running:
                    if entry[0] == hanging:
                        return False
                    self._running.add(entry)
                    self._done.add(entry)
        return True


def _fitness(failing: Sequence[NodeCheck]) -> Fitness:
    shortfall = Shortfall.REQUIRED_CHECK if any(one.stops for one in failing) else Shortfall.CHECK
    return Fitness(shortfall, sum(one.weight for one in failing), "a check fails") if failing else FIT


def _wanted(component: Component, role: int) -> dict[str, bool]:
    is_started = role is ACTIVE or (component.standby and role is not NONE)
    return {START: is_started, PROMOTE: component.promotes and role is ACTIVE}


def _by_action(entries: Set[tuple[Action, str]]) -> Placement:
    found: dict[Action, frozenset[str]] = defaultdict(frozenset)
    for action, node in entries:
        found[action] |= {node}
    return dict(found)
