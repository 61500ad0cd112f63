"""`aisctl service restart --rolling`: restarts a service on one node at a time.

Each program must stay healthy for a check interval plus check_timeout, or about 10 s without a check. A
service that runs `with` a copy first moves to another one. If it cannot, the command warns and restarts the
copy anyway. A service with failback, apart or prefer_apart is moved back to where it began, unless the
command ends early, and then stays there as after any move. A service whose leader another program chooses,
such as Patroni, is refused.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

from aisexec_ipc.status.rolling import Follower, RestartPlan, UnitProgress
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.common.amf.admin_commands import POLL_INTERVAL
from aisexec_tools.common.amf.catch_up import order
from aisexec_tools.common.amf.deadline import Deadline
from libais.amf_admin import Handle, Operation, RefusedError
from libais.errors import AccessError, TryAgainError


class StepFailed(Exception):
    """Ends the rolling restart. The message says why."""


class RollingRestart:
    """One run of the command. Each step is chosen from a fresh plan, because roles can change meanwhile."""

    def __init__(self, amf: Handle, group: str, label: str, timeout: float) -> None:
        self._amf = amf
        self._group = group
        self._label = label
        self._timeout = timeout
        self._plan = RestartPlan()
        self._restarted: dict[str, UnitProgress] = {}
        """The state of each unit just after its restart, by name. These units must not fail later."""
        self._dependents = 0
        self._home: UnitProgress | None = None
        """The unit to which the service has yet to return."""
        self._origins: dict[str, Follower] = {}
        """The followers that should end where they began, as they were then, by name."""
        self._displaced: dict[str, Follower] = {}
        """Those of `_origins` that this command has moved, and that have yet to return."""
        self._changed = False

    def run(self) -> list[str]:
        """Restart all units, and return their nodes in that order. Raise CommandError at a failure."""
        try:
            self._prepare()
            while unit := self._next():
                if unit.active_for and self._plan.moves:
                    self._hand_over(unit)
                else:
                    self._restart(unit)
            self._return_home()
            self._return_followers()
        except StepFailed as failure:
            raise self._as_error(failure) from None
        finally:
            if self._home is not None:
                _warn_of_move(self._label, self._home.node)
            for origin in self._displaced.values():
                _warn_of_move(origin.label, origin.node)
        return [unit.node for unit in self._restarted.values()]

    def _as_error(self, failure: StepFailed) -> CommandError:
        text = f"{self._label}: {failure}"
        if self._changed:
            active = ", ".join(unit.node for unit in self._serving()) or "no node"
            text += f"\nThe rolling restart has stopped, and {self._label} is active on {active}."
            text += f" See `aisctl service history {self._label}`, fix the cause, and repeat the command."
        restarted = [unit.node for unit in self._restarted.values()]
        return CommandError(text, details={"changed": self._changed, "restarted": restarted})

    # The steps.

    def _prepare(self) -> None:
        """Retry what an earlier run has left failed, and let the step that it has begun finish."""
        self._read()
        before = self._plan.units
        if not any(unit.active_for for unit in before):
            raise StepFailed(f"it is not running; see `aisctl service why {self._label}`")
        for unit in (unit for unit in before if unit.has_failed):
            output.note(f"Retrying {self._label} on {unit.node}, where it has failed")
            self._order(Operation.RESTART, unit.name)  # a spare's back-off is not in the table
            self._order(Operation.REPAIRED, unit.name)

        def awaited() -> str:
            for earlier in before:
                if self._current(earlier).has_failed:
                    self._check_for_failure(earlier)
            return self._awaited_change()

        self._wait(awaited)
        self._dependents = self._plan.dependents
        self._origins = {follower.name: follower for follower in self._plan.followers if follower.returns}
        if self._plan.moves and not any(unit.is_standby and not unit.active_for for unit in self._plan.units):
            raise StepFailed(f"no standby could take over; see `aisctl service why {self._label}`")

    def _next(self) -> UnitProgress | None:
        self._wait(lambda: self._awaited_change() or self._awaited_recovery())
        left = (unit for unit in self._plan.units if unit.should_run and unit.name not in self._restarted)
        return min(left, key=self._rank, default=None)

    def _rank(self, unit: UnitProgress) -> tuple[bool, ...]:
        """Sort the units so that new code is first tried where its failure costs clients the least."""
        followers = self._followers_on(unit)
        keeps_follower = not all(map(self._target_for, followers))
        return bool(unit.active_for), not unit.trouble, unit.is_standby, keeps_follower, bool(followers)

    def _restart(self, unit: UnitProgress) -> None:
        self._move_followers_off(unit)
        if unit.active_for and all(other.name == unit.name for other in self._serving()):
            raise StepFailed(f"only the copy on {unit.node} works; see `aisctl service why {self._label}`")
        for follower in self._followers_on(unit):
            reasons = "; ".join(f"{node}: {why}" for node, why in follower.move_refusals.items() if why)
            reasons = reasons or "none of its other nodes has a working copy"
            output.warn(f"{follower.label} stays on {unit.node} during the restart ({reasons})")
        role = "copy" if unit.active_for else "standby" if unit.is_standby else "spare"
        output.note(f"Restarting the {role} of {self._label} on {unit.node}")
        successors = len(self._successors())
        self._order(Operation.RESTART, unit.name)

        def awaited() -> str:
            self._check_for_failure(unit)
            now = self._current(unit)
            is_ready = now.since != unit.since and not (now.is_changing or now.trouble)
            return "" if is_ready else f"the restart on {unit.node}{_last_result(now)}"

        self._wait(awaited)
        self._restarted[unit.name] = self._current(unit)
        # A warm standby is watched when it takes over. A replica's score may date from before its restart.
        if unit.active_for or self._plan.has_replicas or self._plan.start_time:
            self._watch(unit, is_active=bool(unit.active_for))
        if self._plan.moves:
            # Only their number counts, because an agent may now prefer another replica to this one.
            self._wait(lambda: self._awaited_successors(successors))

    def _move_followers_off(self, unit: UnitProgress) -> None:
        # With `prefer_apart`, one follower's move can bring another one here.
        for _ in range(len(self._plan.followers)):
            follower = next(filter(self._target_for, self._followers_on(unit)), None)
            if follower is None:
                return
            if follower.name in self._origins:
                self._displaced[follower.name] = self._origins[follower.name]
            self._move_follower(follower, self._target_for(follower))

    def _return_followers(self) -> None:
        for origin in list(self._displaced.values()):
            now = self._followers().get(origin.name)
            if now is not None and now.node != origin.node:
                if now.move_refusals.get(origin.node):
                    continue  # the restart is complete, so a warning is enough
                self._move_follower(now, origin.node)
            del self._displaced[origin.name]

    def _move_follower(self, follower: Follower, node: str) -> None:
        """Move a follower, and wait until all followers that worked before do so again."""
        working = [other for other in self._plan.followers if other.is_working]

        def awaited() -> str:
            now = self._followers()
            if follower.name not in now or now[follower.name].node != node:
                history = f"aisctl service history {follower.label}"
                raise StepFailed(f"the move of {follower.label} to {node} has failed; see `{history}`")
            for other in working:
                if other.name not in now or not now[other.name].is_working:
                    return f"the move of {other.label}"
            return self._awaited_change() or self._awaited_recovery()

        output.note(f"Moving {follower.label} from {follower.node} to {node}")
        self._order(Operation.SI_SWAP, follower.name, node)
        self._wait(awaited)

    def _hand_over(self, source: UnitProgress) -> None:
        self._wait(lambda: self._awaited_successors(1))
        target = max(self._successors(), key=lambda unit: unit.is_standby)
        if target.name not in self._restarted:  # its node has only just joined
            self._restart(target)
            return
        if self._plan.returns:
            self._home = self._home or source
        self._move(source, target)

    def _return_home(self) -> None:
        home = self._home
        if home is not None and not self._current(home).active_for:
            self._wait(lambda: _awaited_takeover(self._current(home)))
            for source in [unit for unit in self._plan.units if unit.active_for == home.active_for]:
                self._move(source, home)
        self._home = None

    def _move(self, source: UnitProgress, target: UnitProgress) -> None:
        """Move the service, and move it back unless it stays healthy."""

        def awaited() -> str:
            self._check_active(target)
            now = self._current(target)
            return f"the move to {target.node}{_last_result(now)}" if now.is_changing or now.trouble else ""

        output.note(f"Moving {self._label} from {source.node} to {target.node}")
        self._order(Operation.SI_SWAP, source.active_for, target.node)
        try:
            self._wait(awaited)
            self._watch(target, is_active=True)
        except StepFailed as failure:
            output.note(f"Moving {self._label} back to {source.node}: {failure}")
            try:
                self._move_back(source)
            except StepFailed as second:
                output.warn(f"{self._label} has not moved back: {second}")
            raise

    def _move_back(self, source: UnitProgress) -> None:
        def awaited() -> str:
            now = self._current(source)
            if not (now.active_for or now.move_refusal):
                with suppress(StepFailed):  # the cluster's own recovery has come in between
                    self._order(Operation.SI_SWAP, source.active_for, source.node)
            return "" if now.active_for and not now.is_changing else f"the move to {source.node}"

        self._wait(awaited, ignores_failures=True)
        if self._home is source:
            self._home = None

    def _watch(self, unit: UnitProgress, *, is_active: bool) -> None:
        """Fail unless a restarted unit stays healthy until each of its checks has run again.

        No start waits for a check that only reports, so that check gets the step's start timeout here.
        """
        output.note(f"Watching {self._label} on {unit.node} for {self._plan.check_time:g} s")
        until = time.monotonic() + self._plan.check_time
        started_by = until + self._plan.start_time if self._plan.start_time else 0.0
        while time.monotonic() < until:
            time.sleep(POLL_INTERVAL)
            self._read()
            self._check_restarted()
            if trouble := self._current(unit).trouble:
                if time.monotonic() >= started_by:
                    raise StepFailed(f"on {unit.node}, {trouble}")
                until = time.monotonic() + self._plan.check_time
            if is_active:
                self._check_active(unit)

    # What the latest plan says.

    def _current(self, unit: UnitProgress) -> UnitProgress:
        for other in self._plan.units:
            if other.name == unit.name:
                return other
        raise StepFailed(f"{unit.node} has left the cluster")

    def _serving(self) -> list[UnitProgress]:
        return [unit for unit in self._plan.units if unit.active_for and not unit.is_changing]

    def _followers(self) -> dict[str, Follower]:
        return {follower.name: follower for follower in self._plan.followers}

    def _followers_on(self, unit: UnitProgress) -> list[Follower]:
        return [follower for follower in self._plan.followers if follower.node == unit.node]

    def _target_for(self, follower: Follower) -> str:
        """Return the node of the best working copy to which a follower can move, or an empty string."""
        allowed = (unit for unit in self._serving() if follower.move_refusals.get(unit.node) == "")
        working = [unit for unit in allowed if not unit.trouble]
        working.sort(key=lambda unit: (unit.name not in self._restarted, len(self._followers_on(unit))))
        return working[0].node if working else ""

    def _successors(self) -> list[UnitProgress]:
        idle = (unit for unit in self._plan.units if unit.should_run and not unit.active_for)
        return [unit for unit in idle if not _awaited_takeover(unit)]

    def _awaited_successors(self, count: int) -> str:
        if len(self._successors()) >= count:
            return ""
        reasons = (_awaited_takeover(unit) for unit in self._plan.units if not unit.active_for)
        return next(filter(None, reasons), "a standby")

    def _awaited_change(self) -> str:
        plan = self._plan
        for unit in (unit for unit in plan.units if unit.is_changing):
            return f"the start or stop on {unit.node}{_last_result(unit)}"
        if plan.awaited_dependent:
            return f"{plan.awaited_dependent}, which depends on it"
        return "the services that depend on it" if plan.dependents < self._dependents else ""

    def _awaited_recovery(self) -> str:
        """Name a restarted unit whose check has begun to fail since it was watched."""
        troubled = (unit for unit in self._plan.units if unit.trouble and unit.name in self._restarted)
        return next((f"{unit.node} to recover ({unit.trouble})" for unit in troubled), "")

    def _check_for_failure(self, earlier: UnitProgress) -> None:
        now = self._current(earlier)
        if now.since != earlier.since and now.last_failure:
            raise StepFailed(f"on {now.node}, {now.last_failure}")

    def _check_restarted(self) -> None:
        for unit in self._restarted.values():
            self._check_for_failure(unit)

    def _check_active(self, unit: UnitProgress) -> None:
        if not self._current(unit).active_for:
            raise StepFailed(f"it has not stayed on {unit.node}")

    # Requests.

    def _read(self) -> None:
        plan = self._amf.restart_plan(self._group)
        if plan.refusal:
            raise CommandError(f"{self._label}: {plan.refusal}", details={"changed": self._changed})
        self._plan = plan

    def _order(self, operation: Operation, entity: str, node: str = "") -> None:
        try:
            self._changed |= order(self._amf, operation, entity, node, self._timeout)
        except AccessError:
            raise
        except RefusedError as error:
            raise StepFailed(error.what) from None
        except TryAgainError:
            raise StepFailed("another operation is in progress") from None

    def _wait(self, awaited: Callable[[], str], *, ignores_failures: bool = False) -> None:
        """Read plans until `awaited` names nothing more to wait for."""
        until = Deadline(self._amf, self._timeout)
        while True:
            self._read()
            if not ignores_failures:
                self._check_restarted()
            if not (what := awaited()):
                return
            if until.has_passed():
                raise StepFailed(f"timed out after {self._timeout:g} s (--timeout) while waiting for {what}")
            time.sleep(POLL_INTERVAL)


def _warn_of_move(label: str, home: str) -> None:
    command = f"aisctl service move {label} {home}"
    output.warn(f"a move overrules failback and prefer_apart. To undo it, run `{command}`")


def _last_result(unit: UnitProgress) -> str:
    if unit.trouble:
        return f" ({unit.trouble})"
    return unit.last_failure and f" (last failure: {unit.last_failure})"


def _awaited_takeover(unit: UnitProgress) -> str:
    reason = unit.move_refusal or unit.trouble or ("it is starting" if unit.is_changing else "")
    return reason and f"{unit.node} to be able to take over ({reason})"
