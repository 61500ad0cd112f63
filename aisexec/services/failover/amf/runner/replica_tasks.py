"""The tasks that change a replica's role. runner/unit_tasks.py stops or fails the unit if they say so.

The replicas stop before their primary only if it cannot be stopped, or if their lease expires.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import Wait
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.replica.role import Change
from aisexec.services.failover.amf.replica.switchover import Attempt
from aisexec.services.failover.amf.runner import replica_following, replica_rollback, waits
from aisexec.services.failover.amf.runner.replica_notifications import FormerPrimaries
from aisexec.services.failover.amf.runner.replica_receipt import Receipt
from aisexec.services.failover.amf.runner.unit_reports import UnitReporter
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.demotions import due_roles
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec_ipc.layouts.amf import Presence

_TRIED: Final = (Attempt.RUNNING, Attempt.FAILED)


class ReplicaTasks:
    """Promotes and demotes the replica of one unit."""

    def __init__(self, unit: LocalUnit, reporter: UnitReporter, former_primaries: FormerPrimaries) -> None:
        self._unit = unit
        self._env = unit.env
        self._reporter = reporter
        self._former_primaries = former_primaries
        self._is_replica_unmonitored = False
        """True from a demotion that a stop was to follow."""

    # Promotion.

    def may_promote(self, replica: Component) -> Wait | None:
        """Return what `advance_promotion` has to wait for."""
        unit = self._unit
        if unit.switchover.attempt in _TRIED or replica_rollback.must_announce(unit):
            return None
        return waits.may_promote(unit, replica)

    def advance_promotion(self, replica: Component) -> Task:
        """Take the next step of a promotion. Return the reason if the unit has to fail instead."""
        unit = self._unit
        if unit.switchover.attempt in _TRIED:
            return (yield from self._give_up_promotion(replica))
        self._former_primaries.notify()
        if self._former_primaries.delays_promotion:
            # This can take minutes, in which the plan may change. An exit waits for a sleeping unit.
            unit.set_wait(self._former_primaries.wait)
            yield from self._env.waiter.sleep(replica_following.POLL_INTERVAL)
        elif replica_rollback.must_announce(unit):
            # This is a task of its own, after which a switchover can still be given up.
            yield from unit.agent.announce(replica, "promote")
            unit.switchover.advance(Attempt.ANNOUNCED)
        elif unit.data_state is DataState.STALE:
            # A stale replica can be assigned the active role in two ways: its node reported it as already
            # running (`adopt_running`), or it fell behind while the role was being handed over to it.
            return f"{short_name(replica.name)} was not promoted: its data is out of date"
        else:
            yield from self._promote(replica)
        return ""

    def _give_up_promotion(self, replica: Component) -> Task:
        """Fail the unit instead of a second attempt, because the old primary may take the service back."""
        switchover = self._unit.switchover
        if switchover.attempt is Attempt.RUNNING:
            # The daemon has restarted during the action. A replica that has died may have been promoted.
            if (yield from self._unit.agent.check_now(replica)):
                switchover.on_possible_success()
                return ""
            # The action may not even have begun, and the old primary has nothing to go back to.
            if switchover.is_source:
                switchover.advance(Attempt.NONE)
                return ""
            # The action's output is lost, and an agent that may have refused would accept the next attempt.
            switchover.is_refused = bool(replica.known_agent.refusal)
            switchover.advance(Attempt.FAILED)
        return f"{short_name(replica.name)} failed to be promoted"

    def _promote(self, replica: Component) -> Task:
        """Promote a replica, and record a fault if that fails."""
        unit = self._unit
        unit.checks.pause(replica)
        unit.role.apply(Change.BEGIN_PROMOTION, replica.name)
        is_announced = unit.switchover.attempt is Attempt.ANNOUNCED
        unit.switchover.advance(Attempt.RUNNING)
        # Tell the guard about the promotion before the agent runs. If the daemon restarts during the
        # promotion, the new daemon learns of it from the guard, and does not report the replica as a standby.
        unit.keep_across_restart(replica)
        if problem := (yield from unit.agent.promote(replica, is_announced=is_announced)):
            unit.add_fault(replica, f"failed to be promoted: {problem}")
            refusal = replica.known_agent.refusal
            unit.switchover.is_refused = unit.switchover.is_open and bool(refusal) and refusal in problem
            unit.switchover.advance(Attempt.FAILED)
        else:
            unit.switchover.on_possible_success()
            unit.checks.schedule(replica)

    # Demotion.

    def demote(self, replica: Component, *, stops: bool) -> Task:
        """Demote a replica. Return False if it may still accept writes, so that it has to be stopped.

        As in Pacemaker, no monitor runs between a demotion and a stop. MariaDB's monitor would elect the
        stopping replica as the next primary.
        """
        unit = self._unit
        unit.checks.pause(replica)
        problem = yield from unit.agent.demote(replica, Receipt(unit, replica, stops=stops).run)
        self._is_replica_unmonitored = not problem and (stops or self._is_stop_due())
        if not (problem or self._is_replica_unmonitored):
            problem = yield from unit.agent.confirm_demotion(replica)
        if problem:
            return False
        unit.keep_across_restart(replica)
        if not self._is_replica_unmonitored:
            unit.checks.schedule(replica)
        return True

    def _is_stop_due(self) -> bool:
        """Return True if the replica is to stop, at the latest once the unit has confirmed its demotion."""
        unit = self._unit
        if unit.mode is Mode.STOP or unit.lacks_dependency:
            return True
        table = self._env.host.table
        return not any(unit.config.number in due_roles(table, unit.group, one) for one in unit.assignments)

    def resume_monitor(self) -> None:
        """Monitor a demoted replica again if its stop has been cancelled."""
        replica = self._unit.replica
        if self._is_replica_unmonitored and replica and not self._is_stop_due():
            self._is_replica_unmonitored = False
            if replica.name in self._unit.running - self._unit.inherited:
                self._unit.checks.pause(replica)
                self._unit.checks.schedule(replica)

    # The stop of a standby.

    @property
    def must_detach(self) -> bool:
        """True if the replica has to follow its primary until that is demoted, and then announce its stop."""
        unit = self._unit
        if unit.records.is_removed or self._reporter.has_announced_stop:
            return False
        return replica_following.is_follower(unit) or replica_following.awaits_demotion(unit, self._env.host)

    def announce_stop(self) -> None:
        """Tell the primary's node of a stop that the assignment outlasts. Only the presence can show that."""
        unit = self._unit
        if replica_following.is_follower(unit):
            is_final = unit.mode is Mode.STOP or unit.stopping_for
            self._reporter.send_presence(Presence.TERMINATING if is_final else Presence.RESTARTING)
