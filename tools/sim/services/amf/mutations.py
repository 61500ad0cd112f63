"""Planted faults in AMF that the checkers must detect. See aisexec_tools.sim.plans.mutations."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from aisexec.config.types import step_changes
from aisexec.config.types.cluster import Component, Group, Unit
from aisexec.config.types.failover_time import failover_times
from aisexec.services.base.lease import Lease
from aisexec.services.failover.alerts.engine import Alerts
from aisexec.services.failover.alerts.history import AlertHistory
from aisexec.services.failover.amf.admin import what_if
from aisexec.services.failover.amf.cluster.disks import ExclusiveDisks
from aisexec.services.failover.amf.cluster.exit.last_vote import LastVote
from aisexec.services.failover.amf.cluster.mount_units import MountUnits
from aisexec.services.failover.amf.cluster.self_fencing import SelfFencing
from aisexec.services.failover.amf.cluster.stop_times import StopTimes
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.cluster.unmanaged_mounts import UnmanagedMounts
from aisexec.services.failover.amf.drivers import csi_assignments
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.csi import Csi
from aisexec.services.failover.amf.drivers.csi_assignments import CsiAssignments
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.drivers.mount import MountDriver
from aisexec.services.failover.amf.drivers.program import ProgramDriver
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.health import observer, service_degraded, service_failed, service_unknown
from aisexec.services.failover.amf.messages import AmfMessage, UnitFailed
from aisexec.services.failover.amf.replica.switchover import Attempt, Switchover
from aisexec.services.failover.amf.runner import trouble, waits
from aisexec.services.failover.amf.runner.action_recorder import ActionRecorder
from aisexec.services.failover.amf.runner.inventory import Inventory
from aisexec.services.failover.amf.runner.leftovers import Outlook
from aisexec.services.failover.amf.runner.recovery import FailureCount, RestartLoop
from aisexec.services.failover.amf.runner.replica_notifications import FormerPrimaries
from aisexec.services.failover.amf.runner.sweeper import Sweeper
from aisexec.services.failover.amf.runner.unit import UnitRunner
from aisexec.services.failover.amf.runner.unit_reports import UnitReporter
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.runner.unit_tasks import UnitTasks
from aisexec.services.failover.amf.table import (
    assignments,
    fitness,
    preferences,
    reload,
    role_checks,
    scheduler,
)
from aisexec.services.failover.amf.table.replica_record import ReplicaRecord
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.fencing import power_restore
from aisexec.services.fencing.fence_topology import Topology
from aisexec.services.fencing.fencer import FenceConfig, Fencing
from aisexec.services.fencing.messages import Departure
from aisexec.services.fencing.unfencing import Unfencing
from aisexec.services.history.engine import History
from aisexec.services.ledger.absent_nodes import AbsentNodes
from aisexec.services.ledger.decision import Claim
from aisexec.services.ledger.fences import Fences
from aisexec_ipc.layouts.amf import HaState, Presence
from aisexec_tools.sim.plans.ledger_faults import keeps_nothing, no_lease, trusts_the_table
from aisexec_tools.sim.plans.mutation import Mutations, Patches
from aisexec_tools.sim.programs.device import QuorumDevice

MUTATIONS = Mutations("amf")
mutation = MUTATIONS.add


@mutation("amf-no-lease", "a lost node's services fail over without waiting for its lease", "one active")
def _amf_no_lease() -> Patches:
    return no_lease()


@mutation("amf-fenced-in-lease", "a node is fenced within its lease", "short outages", profile="leases")
def _amf_fenced_in_lease() -> Patches:
    return [(Fences, "waits_for_lease", lambda self, nodeid: False)]


@mutation("fence-ends-with-lease", "the lease's end cancels a running fence", "slow fences", profile="world")
def _fence_ends_with_lease() -> Patches:
    set_targets = Fencing.set_targets
    return [(Fencing, "set_targets", lambda self, names, delay, _: set_targets(self, names, delay, set()))]


@mutation("fence-outlasts-return", "nothing cancels a fence after the lease", "slow fences", profile="world")
def _fence_outlasts_return() -> Patches:
    cancel = Fencing.cancel

    def cancel_if_awaited(self: Fencing, nodeid: int) -> None:
        if nodeid in self._fences and self._fences[nodeid].is_awaited:
            cancel(self, nodeid)

    return [(Fencing, "cancel", cancel_if_awaited)]


@mutation("fence-proof-outlasts-return", "a node that has rejoined still counts as off",
          "failover invariants", profile="world")  # fmt: skip
def _fence_proof_outlasts_return() -> Patches:
    on_new_ring = AbsentNodes.on_new_ring

    def keep_proofs(self: AbsentNodes, members: frozenset[int]) -> None:
        on_new_ring(self, members.difference(self.select(lambda node: node.is_confirmed_off)))

    return [(AbsentNodes, "on_new_ring", keep_proofs)]


@mutation("fence-one-on", "a failed `on` is not repeated", "slow fences", profile="world")
def _fence_one_on() -> Patches:
    return [(power_restore, "RETRY_INTERVAL", power_restore.RESTORE_TIMEOUT)]


@mutation("fence-leaver-stays-off", "a node that `off` shut down stays off", "slow fences", profile="world")
def _fence_leaver_stays_off() -> Patches:
    is_kept_off = Fences._is_kept_off

    def also_after_leaving(self: Fences, nodeid: int) -> bool:
        return is_kept_off(self, nodeid) or self.monitor.departures.get(nodeid) == Departure.LEFT

    return [(Fences, "_is_kept_off", also_after_leaving)]


@mutation("amf-lease-ends-early", "a node uses only half of its lease", "short outages", profile="leases")
def _amf_lease_ends_early() -> Patches:
    seconds = vars(Lease)["seconds"].fget
    return [(Lease, "seconds", property(lambda self: max(0.0, seconds(self) - self._length() / 2)))]


@mutation("amf-vote-leaves-early", "a shutdown takes quorum away without waiting", "last vote")
def _amf_vote_leaves_early() -> Patches:
    return [(LastVote, "is_waiting", False)]


@mutation("amf-device-stops-first", "systemd stops the quorum device before the daemon", "last vote")
def _amf_device_stops_first() -> Patches:
    return [(QuorumDevice, "outlasts", frozenset())]


@mutation("amf-quorum-ignored", "every partition starts services", "one active")
def _amf_quorum_ignored() -> Patches:
    return [(Takeover, "claim", Claim.EVERYTHING)]


@mutation("amf-table-as-report", "a ring keeps the services that its table shows", "one active")
def _amf_table_as_report() -> Patches:
    return trusts_the_table()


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
    send, known = UnitReporter.send_presence, UnitReporter._known_presence
    sent: dict[UnitReporter, Presence] = {}

    def remembering(self: UnitReporter, presence: Presence, note: str = "") -> None:
        sent[self] = presence
        send(self, presence, note)

    return [
        (UnitReporter, "send_presence", remembering),
        (UnitReporter, "_known_presence", lambda self: sent.get(self) or known(self)),
    ]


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


@mutation("amf-one-supply", "a fence level succeeds with its first device", "one active")
def _amf_one_supply() -> Patches:
    levels = Topology.levels
    return [(Topology, "levels", lambda self, target: [level[:1] for level in levels(self, target)])]


@mutation("amf-not-unfenced", "services start on a node that has not unfenced itself", "failover unfences")
def _amf_not_unfenced() -> Patches:
    return [(Unfencing, "_read_devices", lambda self, if_new: None)]


@mutation("amf-lets-go", "with two_node, a node stops its services when its peer is lost", "failover keeps")
def _amf_lets_go() -> Patches:
    return keeps_nothing()


@mutation("amf-new-name-at-once", "a renamed service starts before the old one has stopped", "one active")
def _amf_new_name_at_once() -> Patches:
    return [
        (reload, "_hold_back_new_instances", lambda old, new, units, instances: None),
        (Outlook, "wait_for", lambda self, use, group, is_exclusive: None),
    ]


@mutation("amf-same-file-same-table", "equal files are taken to mean equal tables", "failover agreement")
def _amf_same_file_same_table() -> Patches:
    return [(TableSync, "on_reload", lambda self: None)]


@mutation("amf-owner-overruled", "a service is restarted during its own maintenance", "service maintenance")
def _amf_owner_overruled() -> Patches:
    return [(LocalUnit, "is_left_to_owner", False)]


@mutation("amf-no-rest", "a failed component is restarted during maintenance", "maintenance")
def _amf_no_rest() -> Patches:
    def mode(self: LocalUnit) -> Mode:
        return Mode.STOP if self.failure else self.env.host.mode

    return [(LocalUnit, "mode", property(mode))]


@mutation("amf-restart-needs-quorum", "a node restarts its services only in a term", "held restarts")
def _amf_restart_needs_quorum() -> Patches:
    return [(LocalUnit, "restarts_in_place", False)]


@mutation("amf-restarts-for-ever", "a service moves only by the restart windows", "failure counts")
def _amf_restarts_for_ever() -> Patches:
    return [(LocalUnit, "counts_failures", False)]


@mutation("amf-failures-add-up", "a failure count never expires", "failure counts")
def _amf_failures_add_up() -> Patches:
    return [(FailureCount, "expires_at", lambda self, group: float("inf"))]


@mutation("amf-forgets-failed-start", "a node is a working standby after a failed start", "failure counts")
def _amf_forgets_failed_start() -> Patches:
    return [(UnitTasks, "_remember_as_broken", lambda *_: None)]


@mutation("amf-failed-step-alone", "a failed step is restarted without the steps after it", "steps")
def _amf_failed_step_alone() -> Patches:
    return [(UnitTasks, "stop_from", UnitTasks.stop)]


@mutation("amf-mount-forgotten", "a failed unmount counts as a success", "one active")
def _amf_mount_forgotten() -> Patches:
    stop = MountDriver.stop

    def ignore_failure(self: MountDriver, component: Component) -> Task:
        yield from stop(self, component)
        return ""

    return [(MountDriver, "stop", ignore_failure)]


@mutation("amf-disk-after-lease", "an exclusive disk is taken over by time", "one mount", profile="world")
def _amf_disk_after_lease() -> Patches:
    return [(ExclusiveDisks, "_has_let_go", lambda self, nodeid: True)]


@mutation("amf-disk-stays-free", "a node that has rejoined counts as without a disk", "one mount")
def _amf_disk_stays_free() -> Patches:
    return [(ExclusiveDisks, "on_new_ring", lambda self, members: None)]


@mutation("amf-unit-no-disk", "the reports that a mount unit is a disk are ignored", "one mount")
def _amf_unit_no_disk() -> Patches:
    return [(MountUnits, "is_harmless", lambda self, disk: disk.device.endswith(".mount"))]


@mutation("amf-after-ignored", "a service does not wait for its dependencies", "steps")
def _amf_after_ignored() -> Patches:
    return [(Table, "missing_dependencies", lambda self, group: []), (LocalUnit, "lacks_dependency", False)]


@mutation("amf-restart-not-passed-on", "a restart does not reach dependents on other nodes", "restart with")
def _amf_restart_not_passed_on() -> Patches:
    return [(Table, "is_restarting", lambda self, group: False)]


@mutation("amf-fitness-ignored", "a service stays on a node that has lost its link", "failover fitness")
def _amf_fitness_ignored() -> Patches:
    return [(fitness, "avoided_units", lambda table, group, choice: set())]


@mutation("amf-leader-ignored", "a service stays on a node that no longer leads", "failover fitness")
def _amf_leader_ignored() -> Patches:
    return [(fitness, "leader_problem", lambda table, unit: "")]


@mutation("amf-takeover-check-bars", "a failing takeover check keeps a service down", "failover fitness")
def _amf_takeover_check_bars() -> Patches:
    return [(fitness, "leader_problem", role_checks.takeover_doubt)]


@mutation("amf-actions-at-once", "an agent's action does not wait for the previous one", "agent actions")
def _amf_actions_at_once() -> Patches:
    return [(SerialActions, "_submit", lambda self, queue, request: request.send())]


@mutation("amf-any-replica", "the first replica is promoted whatever its score", "failover replicas")
def _amf_any_replica() -> Patches:
    scores = Table.scores

    def equal(self: Table, group: Group) -> Mapping[int, int] | None:
        found = scores(self, group)
        return found and dict.fromkeys(found, 0)

    return [(Table, "scores", equal)]


@mutation("amf-apart-not-awaited", "a service starts while its opposite is stopping", "failover placement")
def _amf_apart_not_awaited() -> Patches:
    return [
        (scheduler, "_may_meet_excluded", lambda table, unit: False),
        (waits, "may_activate", lambda unit: None),
    ]


@mutation("amf-failures-forgotten", "a leader returns to where its follower failed", "failover placement")
def _amf_failures_forgotten() -> Patches:
    def own_problem(table: Table, unit: Unit, *, counts_failures: bool) -> str:
        return next(table.own_obstacles(unit), "")

    return [(preferences, "_own_problem", own_problem)]


@mutation("amf-no-post-demote", "a replica is not told that its primary is lost", "relay log")
def _amf_no_post_demote() -> Patches:
    return [(FormerPrimaries, "notify", lambda self: None)]


@mutation("amf-early-post-demote", "a replica is detached before its primary is released", "relay log")
def _amf_early_post_demote() -> Patches:
    update = FormerPrimaries.update

    def impatient(self: FormerPrimaries) -> None:
        update(self)
        for nodeid in self._pending.current.keys() - self._unit.env.host.table.present:
            self._run(nodeid, "demote", is_lost=True)

    return [(FormerPrimaries, "update", impatient)]


@mutation("amf-stale-replica", "a replica is promoted whatever it has missed", "failover data")
def _amf_stale_replica() -> Patches:
    return [(Table, "guards_replicas", lambda self, group: False)]


@mutation("amf-current-held-stale", "a replica that follows is recorded as stale", "failover repairs")
def _amf_current_held_stale() -> Patches:
    advanced = ReplicaRecord.advanced
    return [(ReplicaRecord, "advanced", lambda self, primary, followers: advanced(self, primary, {primary}))]


@mutation("amf-back-after-success", "a switchover outlasts its promotion", "failover data")
def _amf_back_after_success() -> Patches:
    def on_possible_success(self: Switchover) -> None:
        self.advance(Attempt.NONE)

    return [(Switchover, "on_possible_success", on_possible_success)]


@mutation("amf-never-certain", "a ring with an absent node never trusts its record", "failover repairs")
def _amf_never_certain() -> Patches:
    return [(Table, "is_record_certain", lambda self, group: self.nodes_of(group) <= self.present)]


@mutation("amf-stop-not-awaited", "a takeover does not wait for a lost node's agents", "failover replicas")
def _amf_stop_not_awaited() -> Patches:
    return [(StopTimes, "_configured", lambda *_: 0.0), (StopTimes, "of_unit", lambda *_: 0.0)]


@mutation("amf-only-client-killed", "the guard does not learn a program's stop command", "one active")
def _amf_only_client_killed() -> Patches:
    return [(ProgramDriver, "take_over", lambda self, component: iter(()))]


@mutation("amf-watchdog-always-fed", "a node feeds its watchdog without a lease", "failover replicas")
def _amf_watchdog_always_fed() -> Patches:
    return [(SelfFencing, "_objection", lambda self: "")]


@mutation("amf-vote-not-predicted", "what-if leaves out the wait for the device's vote", "failover time")
def _amf_vote_not_predicted() -> Patches:
    return [(what_if, "failover_times", lambda loss: failover_times(loss._replace(needs_device=False)))]


@mutation("amf-running-is-healthy", "every service that has been started counts as healthy", "true status")
def _amf_running_is_healthy() -> Patches:
    return [(service_failed, "broken", lambda *_: None), (service_degraded, "unprotected", lambda *_: None)]


@mutation("amf-minority-knows", "a node without quorum judges services by its own table", "true status")
def _amf_minority_knows() -> Patches:
    return [(service_unknown, rule, lambda service: None) for rule in ("out_of_sight", "on_lost_node")]


@mutation("amf-stop-unreported", "a unit does not report a stop that the table does not show", "true status")
def _amf_stop_unreported() -> Patches:
    return [(trouble, "interruption_of", lambda unit: "")]


@mutation("amf-loop-unreported", "a service is healthy between its crashes", "true status")
def _amf_loop_unreported() -> Patches:
    return [(RestartLoop, "count", lambda self, reason, now: None)]


@mutation("amf-held-is-running", "without quorum, whatever a node holds counts as running", "true status")
def _amf_held_is_running() -> Patches:
    return [(observer, problem, lambda unit: "") for problem in ("failure_of", "interruption_of")]


@mutation("amf-change-restarts-all", "every change of a step restarts the whole service", "least restart")
def _amf_change_restarts_all() -> Patches:
    return [(step_changes, "_unaffected", lambda old, new, reloadable: [])]


@mutation("amf-reload-skipped", "a changed parameter is neither reloaded nor restarted", "least restart")
def _amf_reload_skipped() -> Patches:
    return [(AgentDriver, "reload", lambda self, component: iter(()))]


@mutation("history-forgets-actions", "the results of actions are not recorded", "complete history")
def _history_forgets_actions() -> Patches:
    return [(ActionRecorder, "on_event", lambda self, event, units: None)]


@mutation("history-not-merged", "a node that joins is not told the older events", "complete history")
def _history_not_merged() -> Patches:
    return [(History, "_due_backlog", lambda self: ())]


@mutation("amf-start-before-probes", "an added step starts without waiting for the probes", "copies")
def _amf_start_before_probes() -> Patches:
    return [(Outlook, "is_new", lambda self, use: False)]


@mutation("amf-standby-unprobed", "a node does not probe what should be stopped", "copies")
def _amf_standby_unprobed() -> Patches:
    return [(Sweeper, "_on_round", lambda self, timer: None)]


@mutation("amf-probe-stops", "a periodic probe stops the copy that it finds", "copies")
def _amf_probe_stops() -> Patches:
    return [(Sweeper, "_on_periodic_result", Sweeper._on_stray_in_the_way)]


@mutation("amf-disk-unprobed", "a node does not look for foreign mounts", "foreign mounts")
def _amf_disk_unprobed() -> Patches:
    return [(Sweeper, "_on_lookup_round", lambda self, timer: None)]


@mutation("amf-probe-unmounts", "a periodic probe unmounts the disk that it finds", "foreign mounts")
def _amf_probe_unmounts() -> Patches:
    return [(Sweeper, "_may_unmount", lambda self, record: True)]


@mutation("amf-fstab-mount-stays", "a starting daemon leaves a foreign mount", "foreign mounts")
def _amf_fstab_mount_stays() -> Patches:
    return [(Sweeper, "_may_unmount", lambda self, record: False)]


@mutation("amf-start-beside-mount", "a start ignores another node's foreign mount", "foreign mounts")
def _amf_start_beside_mount() -> Patches:
    return [
        (Outlook, "node_with_disk_of", lambda self, service: 0),
        (UnmanagedMounts, "_note_foreign_mounts", lambda self: None),
    ]


@mutation("amf-absent-mount-forgotten", "the foreign mount of an absent node is forgotten", "foreign mounts")
def _amf_absent_mount_forgotten() -> Patches:
    return [(UnmanagedMounts, "_note_foreign_mounts", lambda self: None)]


@mutation("amf-required-disk-ignored", "a start ignores another node's required disk", "one mount")
def _amf_required_disk_ignored() -> Patches:
    return [(UnmanagedMounts, "_obstacle", lambda self, user: None)]


@mutation("alert-every-node", "every member reports what it notices", "alerts once")
def _alert_every_node() -> Patches:
    return [(Alerts, "_is_sender", True), (Alerts, "_publish", lambda self, entry: self.history.apply(entry))]


@mutation("alert-finish-forgotten", "a finished alert stays pending, and is taken over", "alerts once")
def _alert_finish_forgotten() -> Patches:
    return [(AlertHistory, "_finish", lambda self, event_id, destination, is_delivered: None)]


@mutation("alert-not-taken-over", "an alert is lost with its sender", "alerts once")
def _alert_not_taken_over() -> Patches:
    return [(Alerts, "_take_over", lambda self: None)]


@mutation("amf-stale-index", "the inventory lists a unit as occupied after its stop", "failover invariants")
def _amf_stale_index() -> Patches:
    return [(Inventory, "_update_occupied", lambda self, unit: self.occupied.setdefault(unit))]


@mutation("amf-serial-reused", "the scheduler uses an assignment's serial again", "failover invariants")
def _amf_serial_reused() -> Patches:
    def reusing(table: Table, instance: int, unit: int, role: HaState) -> None:
        assignments.issue(table, instance, unit, role)
        table.last_serial -= role is HaState.STANDBY

    return [(scheduler, "issue", reusing)]
