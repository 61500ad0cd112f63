"""Deliberate faults: see aisexec.sim.plans.mutations."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from aisexec.services import lost_nodes
from aisexec.services.amf import duties, renewal
from aisexec.services.amf.duties import Duties
from aisexec.services.amf.fencing import Fencing
from aisexec.services.amf.local import LocalUnits
from aisexec.services.amf.meeting import Meeting
from aisexec.services.amf.messages import AmfOp
from aisexec.services.amf.model import Component, Group, Kind
from aisexec.services.amf.reports import Reports
from aisexec.services.amf.roles import Task
from aisexec.services.amf.starting import Starter, Steps
from aisexec.services.amf.table import Table
from aisexec.services.amf.takeover import Takeover
from aisexec.services.amf.unit import UnitRunner
from aisexec.services.lost_nodes import Claim, LostNodes
from aisexec.sim.plans.mutation import Mutations, Patches
from aisexec_ipc.layouts.amf import HaState

MUTATIONS = Mutations("amf")
mutation = MUTATIONS.add


@mutation("amf-no-lease", "what ran on lost nodes is started elsewhere at once", "one active")
def _amf_no_lease() -> Patches:
    return [(lost_nodes, "lease", lambda context: 0.0), (lost_nodes, "STOPPING", 0.0)]


@mutation("amf-quorum-ignored", "every part starts services", "one active")
def _amf_quorum_ignored() -> Patches:
    return [(Takeover, "claim", lambda self: Claim.EVERYTHING)]


@mutation("amf-forgets-groups", "a group whose unit has failed is not looked at", "failover repairs")
def _amf_forgets_groups() -> Patches:
    return [(Table, "_look", lambda self, group: None)]


@mutation("amf-failure-unheard", "odd nodes do not hear that a unit has failed", "failover agreement")
def _amf_failure_unheard() -> Patches:
    failed = Reports.failed

    def unheard(self: Reports, nodeid: int, op: AmfOp, message: bytes) -> None:
        if not self._here % 2 or nodeid == self._here:
            failed(self, nodeid, op, message)

    return [(Reports, "failed", unheard)]


@mutation("amf-stopped-when-told", "who is told to stop has stopped", "failover roles")
def _amf_stopped_when_told() -> Patches:
    def working(self: Duties) -> Iterator[Task]:
        return (task for task, role in self._has.values() if role in duties.WORKING)

    return [(Duties, "_working", working)]


@mutation("amf-standby-forgotten", "a unit says only once that it runs", "failover repairs")
def _amf_standby_forgotten() -> Patches:
    return [(UnitRunner, "heard_presence", lambda self, presence: None)]


@mutation("amf-waits-for-the-dead", "who was asked and has died may answer", "failover repairs")
def _amf_waits_for_the_dead() -> Patches:
    return [(UnitRunner, "_will_not_answer", lambda self, component: None)]


@mutation("amf-told-again", "who died at it has to hand over anew", "failover roles")
def _amf_told_again() -> Patches:
    tell = UnitRunner._tell_done

    def late(self: UnitRunner, *, begun: bool) -> None:
        if begun:
            tell(self, begun=True)

    return [(duties, "BEGIN", tuple(HaState)), (UnitRunner, "_tell_done", late)]


@mutation("amf-fence-not-awaited", "leases are enough where there is a fence, too", "failover fences")
def _amf_fence_not_awaited() -> Patches:
    return [(Fencing, "required", False)]


@mutation("amf-lets-go", "with two_node a node ends what it has when its partner is lost", "failover keeps")
def _amf_lets_go() -> Patches:
    return [
        (LostNodes, "may_keep", lambda self: False),
        (LostNodes, "may_be_replaced", lambda self, *, takes_over: True),
    ]


@mutation("amf-new-name-at-once", "a service that was renamed begins while it still ends", "one active")
def _amf_new_name_at_once() -> Patches:
    return [(renewal, "_wait_for_old", lambda old, new, instances: None), (LocalUnits, "ends_removed", False)]


@mutation("amf-same-file-same-table", "nodes that have the same file now know the same", "failover agreement")
def _amf_same_file_same_table() -> Patches:
    return [(Meeting, "reloaded", lambda self: None)]


@mutation("amf-no-rest", "what has failed is started again while somebody works on the node", "maintenance")
def _amf_no_rest() -> Patches:
    def may(self: UnitRunner) -> bool | None:
        if self._node.must_end or self.given_up:
            return False
        return self._node.acts or None

    return [(UnitRunner, "_may", may)]


@mutation("amf-failed-step-alone", "a step that has failed is started again alone", "steps")
def _amf_failed_step_alone() -> Patches:
    def alone(self: UnitRunner, first: Component) -> Steps:
        yield from self._end(first)

    return [(UnitRunner, "_end_from", alone)]


@mutation("amf-mount-forgotten", "what cannot be unmounted is left to itself", "one active")
def _amf_mount_forgotten() -> Patches:
    end = Starter.end

    def forget(self: Starter, component: Component) -> Steps:
        problem = yield from end(self, component)
        return "" if component.kind is Kind.MOUNT else problem

    return [(Starter, "end", forget)]


@mutation("amf-after-ignored", "a service does not wait for those that it needs", "steps")
def _amf_after_ignored() -> Patches:
    return [(Table, "waits_for", lambda self, group: []), (LocalUnits, "lacks", lambda self, unit: False)]


@mutation("amf-any-replica", "the first replica takes over, be it good or bad", "failover replicas")
def _amf_any_replica() -> Patches:
    scores = Table.scores

    def equal(self: Table, group: Group) -> Mapping[int, int] | None:
        found = scores(self, group)
        return found and dict.fromkeys(found, 0)

    return [(Table, "scores", equal)]
