"""Planted faults in AMF that the checkers must detect. See aisexec.sim.plans.mutations."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from aisexec.services.amf.cluster.sync import TableSync
from aisexec.services.amf.cluster.takeover import Takeover
from aisexec.services.amf.drivers import csi_assignments
from aisexec.services.amf.drivers.csi import Csi
from aisexec.services.amf.drivers.csi_assignments import CsiAssignments
from aisexec.services.amf.drivers.dispatcher import Steps
from aisexec.services.amf.drivers.environment import Mode
from aisexec.services.amf.drivers.mount import MountDriver
from aisexec.services.amf.engine import Amf
from aisexec.services.amf.messages import AmfMessage, UnitFailed
from aisexec.services.amf.model import Component, Group
from aisexec.services.amf.runner.local_units import LocalUnits
from aisexec.services.amf.runner.unit import UnitRunner
from aisexec.services.amf.runner.unit_reports import UnitReporter
from aisexec.services.amf.runner.unit_state import LocalUnit
from aisexec.services.amf.runner.unit_steps import UnitSteps
from aisexec.services.amf.table import reload
from aisexec.services.amf.table.state import Table
from aisexec.services.ledger.engine import Claim
from aisexec.services.ledger.fencing import FenceConfig
from aisexec.sim.plans.ledger_faults import keeps_nothing, no_lease
from aisexec.sim.plans.mutation import Mutations, Patches
from aisexec_ipc.layouts.amf import HaState

MUTATIONS = Mutations("amf")
mutation = MUTATIONS.add


@mutation("amf-no-lease", "a lost node's services fail over without waiting for its lease", "one active")
def _amf_no_lease() -> Patches:
    return no_lease()


@mutation("amf-quorum-ignored", "every partition starts services", "one active")
def _amf_quorum_ignored() -> Patches:
    return [(Takeover, "claim", lambda self: Claim.EVERYTHING)]


@mutation("amf-forgets-groups", "a group is not rescheduled after a unit fails", "failover repairs")
def _amf_forgets_groups() -> Patches:
    return [(Table, "mark_group", lambda self, group: None)]


@mutation("amf-failure-unheard", "odd nodes ignore the failure of a remote unit", "failover agreement")
def _amf_failure_unheard() -> Patches:
    deliver = Amf._apply

    def ignoring(self: Amf, sender: int, message: AmfMessage, time: int) -> None:
        here = self.context.nodeid
        if not isinstance(message, UnitFailed) or not here % 2 or sender == here:
            deliver(self, sender, message, time)

    return [(Amf, "_apply", ignoring)]


@mutation("amf-stopped-when-told", "a component counts as stopped once it is told to stop", "failover roles")
def _amf_stopped_when_told() -> Patches:
    def working(self: CsiAssignments) -> Iterator[Csi]:
        return (csi for csi, role in self._roles.values() if role in csi_assignments.WORKING_ROLES)

    return [(CsiAssignments, "_working", working)]


@mutation("amf-standby-forgotten", "a unit reports only once that it is running", "failover repairs")
def _amf_standby_forgotten() -> Patches:
    return [(UnitReporter, "on_presence_delivered", lambda self, presence: None)]


@mutation("amf-waits-for-the-dead", "a unit keeps waiting for a dead component's answer", "failover repairs")
def _amf_waits_for_the_dead() -> Patches:
    return [(UnitRunner, "_stop_awaiting_answer", lambda self, component: None)]


@mutation("amf-told-again", "a component that died in a handover is told to quiesce again", "failover roles")
def _amf_told_again() -> Patches:
    confirm = UnitReporter.confirm_assignments

    def late(self: UnitReporter, *, only_stops: bool) -> None:
        if not only_stops:
            confirm(self, only_stops=False)

    return [(csi_assignments, "FIRST_ROLES", tuple(HaState)), (UnitReporter, "confirm_assignments", late)]


@mutation("amf-fence-not-awaited", "an expired lease replaces required fencing", "failover fences")
def _amf_fence_not_awaited() -> Patches:
    return [(FenceConfig, "is_required", False)]


@mutation("amf-lets-go", "with two_node, a node stops its services when its peer is lost", "failover keeps")
def _amf_lets_go() -> Patches:
    return keeps_nothing()


@mutation("amf-new-name-at-once", "a renamed service starts before the old one has stopped", "one active")
def _amf_new_name_at_once() -> Patches:
    return [
        (reload, "_hold_back_new_instances", lambda old, new, instances: None),
        (LocalUnits, "is_stopping_removed", False),
    ]


@mutation("amf-same-file-same-table", "equal files are taken to mean equal tables", "failover agreement")
def _amf_same_file_same_table() -> Patches:
    return [(TableSync, "on_reload", lambda self: None)]


@mutation("amf-no-rest", "a failed component is restarted during maintenance", "maintenance")
def _amf_no_rest() -> Patches:
    def mode(self: LocalUnit) -> Mode:
        return Mode.STOP if self.failure else self.env.host.mode

    return [(LocalUnit, "mode", property(mode))]


@mutation("amf-failed-step-alone", "a failed step is restarted without the steps after it", "steps")
def _amf_failed_step_alone() -> Patches:
    return [(UnitSteps, "stop_from", UnitSteps.stop)]


@mutation("amf-mount-forgotten", "a failed unmount counts as a success", "one active")
def _amf_mount_forgotten() -> Patches:
    stop = MountDriver.stop

    def ignore_failure(self: MountDriver, component: Component) -> Steps:
        yield from stop(self, component)
        return ""

    return [(MountDriver, "stop", ignore_failure)]


@mutation("amf-after-ignored", "a service does not wait for its dependencies", "steps")
def _amf_after_ignored() -> Patches:
    return [(Table, "missing_dependencies", lambda self, group: []), (LocalUnit, "lacks_dependency", False)]


@mutation("amf-any-replica", "the first replica is promoted whatever its score", "failover replicas")
def _amf_any_replica() -> Patches:
    scores = Table.scores

    def equal(self: Table, group: Group) -> Mapping[int, int] | None:
        found = scores(self, group)
        return found and dict.fromkeys(found, 0)

    return [(Table, "scores", equal)]
