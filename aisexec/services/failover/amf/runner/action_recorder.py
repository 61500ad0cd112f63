"""Records in the history what the guard does for the steps of this node's services.

Every request of every driver reaches the guard through `ActionRecorder`, so a new action needs no code here.
Requests that change nothing are routine, and are recorded only if they explain something: a check that fails,
a probe with a new and abnormal result, or a notification that is slow.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from math import inf
from typing import Any, Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.stop_time import command_timeout
from aisexec.config.types.wrappers import KILL_UNIT
from aisexec.services.base.programs import (
    UNKNOWN_STATUS,
    Addressed,
    Command,
    Ended,
    KilledForDisk,
    Mount,
    Mounted,
    ProgramEvent,
    Ran,
    Started,
    Stopped,
    UnmountedForDisk,
)
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.process import SHOW_STOP_RESULT
from aisexec.services.failover.amf.limits import LOGGED_LINES_MAX, SLOW_ACTION_TIME
from aisexec.services.failover.amf.names import resource_name, short_name
from aisexec.services.failover.amf.runner.action_results import (
    CHECK,
    PROBE,
    SETUP,
    START,
    STOP,
    action_name,
    last_output,
    outcome_of,
    without_secrets,
)
from aisexec.services.failover.amf.runner.own_checks import was_killed
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.history.engine import History
from aisexec.services.history.entries import RUN, Entry, Running
from aisexec.services.history.limits import RUNNING_ACTIONS_MAX
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_guard.check_protocol import RESIDENT
from aisexec_guard.protocol import UNMOUNTED_FOR_DISK, URL_CHECKER
from aisexec_ipc.history import EventKind
from aisexec_ipc.status.events import KILLED, REMOVED_MOUNT
from aisexec_ipc.status.health import EXTENDED_START, REPEATED_CHECK

FIRST_CHECK: Final = "first check"
"""All the checks with which a start waits until its step works. They count as one action."""

_ROUTINE: Final = (SETUP, FIRST_CHECK, "meta-data", "notify")
"""The actions whose success is recorded only if it is slow."""

_NORMAL_PROBES: Final = (*ocf.RUNNING, *ocf.PROMOTED, ocf.NOT_RUNNING)

Find = Callable[[str], "tuple[LocalUnit, Component] | None"]
"""Returns the component of this node that has a given name, and its unit."""


@dataclass(slots=True)
class _Action:
    unit: LocalUnit
    component: Component
    name: str
    began: float
    since: int
    """The same moment as `began`, by the wall clock."""
    is_routine: bool = False
    may_fail: bool = False
    """True if an exit status other than 0 is a normal answer."""
    last_result: Ran | None = None
    """The latest failure of a first check."""
    is_resident: bool = False
    """True for a check that repeats its test. The duration of its latest test is not known."""
    argv: tuple[str, ...] = ()
    kill_at: float = inf
    """For a stop by the guard, the time from which the guard kills whatever is left of the step."""
    is_extended: bool = False
    """True for a start whose systemd unit has extended its timeout."""

    @property
    def running_name(self) -> str:
        return EXTENDED_START if self.is_extended else self.name


class ActionRecorder:
    """A wrapper around `Programs` that times each request, and records its result."""

    def __init__(self, context: Context, history: History, find: Find) -> None:
        self._context = context
        self._programs = context.machine.programs
        self._history = history
        self._find = find
        self._actions: dict[int, _Action] = {}
        """The requests that the guard is executing, by number."""
        self._of_component: dict[str, dict[int, _Action]] = {}
        """The same requests by component name, without empty entries."""
        self._first_checks: dict[str, _Action] = {}
        """The first checks that have not passed yet, by component name."""
        self._repeated_checks: dict[str, _Action] = {}
        """One action for all the checks that a planned stop waits for, by component name."""
        self._abnormal: dict[tuple[str, str], str] = {}
        """The outcome of each component's latest check and probe, if that was abnormal."""
        self._stopped: set[str] = set()
        """The components whose stop command has just succeeded, so that the guard only has to clean up."""
        self._timer: Alarm | None = None

    def __getattr__(self, name: str) -> Any:
        """Pass the requests that have no result straight to the guard."""
        return getattr(self._programs, name)

    # Requests.

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        if (found := self._find(component.removeprefix("copies="))) is not None:
            if command.argv[:-1] == KILL_UNIT:  # the `systemctl stop` that still waits would succeed
                self._interrupt(component)
            self._begin(number, self._action_of(*found, command))
        self._programs.run(number, component, command, timeout)

    def unwatch(self, number: int) -> None:
        if number in self._actions and self._actions[number].is_resident:
            self._take(number)
        self._programs.unwatch(number)

    def extend_start(self, number: int, component: str, timeout: float, *, is_extended: bool) -> None:
        if (action := self._actions.get(number)) is not None and action.is_extended != is_extended:
            action.is_extended = is_extended
            self._publish_soon()
        self._programs.extend_start(number, component, timeout, is_extended=is_extended)

    def start(self, number: int, component: str, command: Command) -> None:
        self._begin_named(number, component, START)
        self._programs.start(number, component, command)

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        if (action := self._begin_named(number, component, STOP)) is not None:
            action.kill_at = action.began + _time_until_kill(action, timeout)
        self._programs.stop(number, component, timeout, asked=asked)

    def add_address(
        self, number: int, component: str, address: str, device: str, *, probes: bool = True
    ) -> None:
        self._begin_named(number, component, START)
        self._programs.add_address(number, component, address, device, probes=probes)

    def remove_address(self, number: int, component: str, address: str) -> None:
        self._begin_named(number, component, STOP)
        self._programs.remove_address(number, component, address)

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        self._begin_named(number, component, START)
        self._programs.mount(number, component, mount, timeout)

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        self._begin_named(number, component, STOP)
        self._programs.unmount(number, component, directory, timeout)

    def _action_of(self, unit: LocalUnit, component: Component, command: Command) -> _Action:
        if component.name in unit.running:  # its commands may be those of an earlier amf.conf
            component = next((step for step in unit.components if step.name == component.name), component)
        check = None
        current = unit.env.with_current_check(component).check
        if current is not None and component.kind is not Kind.AGENT:
            check = unit.drivers[component.kind].check_command(component, current)
        name = action_name(component, command, check)
        is_starting = unit.is_starting(component)
        action = _Action(unit, component, name, self._context.now, self._context.wall_time, argv=command.argv)
        if RESIDENT in command.env:
            return replace(action, name=CHECK, is_resident=True)
        if component.name not in unit.running and name != STOP:
            action.name = PROBE
        elif is_starting and name == CHECK:
            return self._first_checks.setdefault(component.name, replace(action, name=FIRST_CHECK))
        elif name == STOP and component.kind is not Kind.AGENT and not unit.is_stopping(component):
            # A stop command also runs as a precaution, and many fail when there is nothing to stop.
            action.is_routine = action.may_fail = is_starting or not component.systemd_unit
        return action

    def _begin_named(self, number: int, component: str, name: str) -> _Action | None:
        if (found := self._find(component)) is None:
            return None
        action = _Action(*found, name, self._context.now, self._context.wall_time)
        if name == STOP:  # the guard ends the component's unfinished requests without a reply
            self._interrupt(component)
            action.is_routine = component in self._stopped
        self._begin(number, action)
        return action

    def _begin(self, number: int, action: _Action) -> None:
        self._take(number)
        self._actions[number] = self._of_component.setdefault(action.component.name, {})[number] = action
        if action.name != SETUP:
            self._stopped.discard(action.component.name)
        if action.name == STOP:
            self._abnormal.pop((action.component.name, CHECK), None)
            self._interrupt(action.component.name, only_first_check=True)
        is_repeated = action.name == CHECK and _is_rechecked(action)
        if is_repeated:
            self._repeated_checks.setdefault(action.component.name, replace(action, name=REPEATED_CHECK))
        if self._timer is None and (is_repeated or _holds_up(action)):
            self._timer = self._context.call_later(SLOW_ACTION_TIME, self._on_timer)

    def _take(self, number: int) -> _Action | None:
        if (action := self._actions.pop(number, None)) is not None:
            del self._of_component[action.component.name][number]
            if not self._of_component[action.component.name]:
                del self._of_component[action.component.name]
        return action

    # Results.

    def on_event(self, event: ProgramEvent, units: Iterable[LocalUnit]) -> None:
        """Record the result of a request. The caller has not yet passed the event to the driver."""
        if isinstance(event, Ended):
            for unit in units:
                self._on_exit(unit, event)
        if not isinstance(event, Ran | Started | Stopped | Addressed | Mounted):
            return
        if (action := self._take(event.number)) is None:
            return
        if isinstance(event, Ran):
            self._on_ran(action, event)
        elif self._context.now >= action.kill_at:
            self._record_kill(action, event.problem, has_failed=bool(event.problem))
        elif event.problem or not action.is_routine or self._is_slow(action):
            outcome = "failed" if event.problem else "succeeded"
            self._history.add(self._entry(action, outcome, event.problem, has_failed=bool(event.problem)))
        if self._is_slow(action):
            self._publish_soon()

    def _on_ran(self, action: _Action, result: Ran) -> None:
        if action.is_resident and was_killed(result):
            return
        unit = action.unit
        is_ignored = result.number not in unit.checks and result.number != unit.env.waiter.awaited
        if action.name == CHECK and is_ignored and not (result.timed_out or self._is_slow(action)):
            return  # the step's role has changed since the check began
        name = action.component.name
        has_failed = self._has_failed(action, result)
        if action.name == FIRST_CHECK and has_failed:
            # A start repeats its check until it passes. The last failure is recorded only if it never does.
            action.last_result = result
            return
        if action.name == FIRST_CHECK:
            self._first_checks.pop(name, None)
        if action.name in (CHECK, PROBE):
            outcome = f"{result.status} {result.timed_out}" if has_failed else ""
            if outcome and action.argv[:1] == (URL_CHECKER,):  # its exit status is the same for all causes
                outcome += result.output
            before = self._abnormal.pop((name, action.name), "")
            if outcome:
                self._abnormal[name, action.name] = outcome
            # A check that only reports can fail for hours, which would push all else out of the history.
            only_reports = unit.env.with_current_check(action.component).check_only_reports
            counts_as_failure = has_failed and action.name == CHECK and not only_reports
            is_news = outcome != before or counts_as_failure
            is_news |= self._is_slow(action) and action.unit.starting is not None
        else:
            is_routine = action.is_routine or action.name in _ROUTINE
            is_news = has_failed or self._is_slow(action) or not is_routine
        if action.name == STOP and not has_failed and action.unit.is_stopping(action.component):
            self._stopped.add(name)
        if action.argv[:-1] == KILL_UNIT and (result.timed_out or not result.status):
            # A stop that needed a kill succeeds, but the service may have lost data, so the history says so.
            self._record_kill(action, result.output, has_failed=has_failed)
        elif action.argv[:-1] == SHOW_STOP_RESULT:
            # `systemctl stop` hides a kill by systemd, so the driver asks for the result of a slow stop.
            if result.output.strip() == "timeout":
                self._record_kill(action, "the unit's TimeoutStopSec has run out", has_failed=False)
        elif is_news:
            self._record_result(action, result, has_failed)

    def _record_kill(self, action: _Action, output: str, *, has_failed: bool) -> None:
        """Record a stop that has ended in SIGKILL, after which the step may have lost data."""
        outcome = "failed, and needed a kill" if has_failed else "needed a kill"
        entry = self._entry(action, outcome, output, has_failed=has_failed)
        if action.argv:  # the time has gone by in the stop command before this one
            entry = entry._replace(milliseconds=None)
        text = f"The stop of {resource_name(action.component.name)} needed a kill"
        advice = "Check its data. If it was only slow, raise its stop timeout"
        self._context.log(LOG_WARNING, f"{text}. {advice}")
        self._history.add(entry._replace(action=STOP, status=KILLED), at_once=True)

    def _has_failed(self, action: _Action, result: Ran) -> bool:
        component = action.component
        if result.timed_out or action.may_fail:
            return result.timed_out
        if action.name == PROBE:
            return component.kind is Kind.AGENT and result.status not in _NORMAL_PROBES
        if action.name in (CHECK, FIRST_CHECK):
            return bool(action.unit.drivers[component.kind].check_problem(component, result))
        return bool(result.status)

    def _on_exit(self, unit: LocalUnit, event: Ended) -> None:
        """Record that a component has ended by itself, if it belongs to this unit."""
        for component in unit.components:
            has_daemonised = component.aware and not event.status
            if unit.env.exit_requests.get(component.name) != event.number or has_daemonised:
                continue
            action = _Action(unit, component, RUN, self._context.now, self._context.wall_time)
            outcome = outcome_of(event, is_agent=False, has_failed=True)
            entry = self._entry(action, outcome, event.output, has_failed=True)
            status = None if event.status == UNKNOWN_STATUS else event.status
            self._history.add(entry._replace(milliseconds=None, status=status))

    def on_killed(self, event: KilledForDisk) -> None:
        """Name the killed users of a disk in the log and the history, even if amf.conf has lost the step."""
        context = self._context
        name = event.component
        context.log(LOG_WARNING, f"Killed to release the disk of {resource_name(name)}: {event.names}")
        self._add_disk_entry(name, "killed users of its disk", event.names, status=KILLED)

    def on_unmounted(self, event: UnmountedForDisk) -> None:
        """Name a foreign mount that a stop has removed in the log and the history."""
        name = event.component
        text = f"{resource_name(name)}{UNMOUNTED_FOR_DISK}{event.directory}"
        self._context.log(LOG_NOTICE, f"{text}. If the service needs that mount, make it a mount step")
        self._add_disk_entry(name, REMOVED_MOUNT, event.directory)

    def on_copy_unmounted(self, name: str, device: str) -> None:
        """Advise a check of a disk that this node had mounted outside cluster control."""
        text = f"Unmounted {device}, which the cluster did not mount; mark it noauto in /etc/fstab"
        advice = "If another node had it mounted too, stop the service and check the file system"
        self._context.log(LOG_WARNING, f"{text}. {advice}")
        self._add_disk_entry(name, "unmounted a foreign copy of its disk", advice)

    def _add_disk_entry(self, name: str, text: str, output: str, *, status: int | None = None) -> None:
        context = self._context
        found = self._find(name)
        entry = Entry(
            context.wall_time,
            EventKind.ACTION,
            text,
            unit=found[0].config.name if found else name.partition(",")[2],
            nodeid=context.nodeid,
            step=short_name(name),
            action=STOP,
            status=status,
            output=output,
        )
        self._history.add(entry, at_once=status == KILLED)

    def on_reload(self) -> None:
        """End the first checks for which no start waits any more."""
        for name, action in list(self._first_checks.items()):
            if not action.unit.env.awaits_check(action.component):
                self._interrupt(name, only_first_check=True)

    def on_guard_stopped_all(self, units: Iterable[LocalUnit]) -> None:
        """Record that the guard has stopped everything by itself, which ends all requests."""
        for name in [*self._of_component, *self._first_checks]:
            self._interrupt(name)
        self._stopped.clear()
        self._abnormal.clear()
        if any(unit.has_controlled_running for unit in units):
            text = "the guard has stopped all services, because their lease has expired or a guard has died"
            context = self._context
            self._history.add(Entry(context.wall_time, EventKind.NODE, text, nodeid=context.nodeid))

    def on_guard_stopped(self, components: Iterable[str]) -> None:
        """End the requests for components that the guard has stopped by itself."""
        for name in components:
            self._interrupt(name)

    def _interrupt(self, component: str, *, only_first_check: bool = False) -> None:
        """End the unfinished actions of a component, whose results will not arrive or no longer matter."""
        first_check = self._first_checks.pop(component, None)
        ended: list[_Action] = []
        for number, action in list(self._of_component.get(component, {}).items()):
            if action is first_check or not only_first_check:
                self._take(number)
                if action.name != FIRST_CHECK:
                    ended.append(action)
        if first_check is not None:
            ended.append(first_check)
        for action in ended:
            if action.last_result is not None:
                self._record_result(action, action.last_result, has_failed=True)
            elif action.name not in (CHECK, PROBE, SETUP) or self._is_slow(action):
                self._history.add(self._entry(action, "was interrupted", "", has_failed=False))
        if ended:
            self._publish_soon()

    def _record_result(self, action: _Action, result: Ran, has_failed: bool) -> None:
        is_agent = action.component.kind is Kind.AGENT and action.name != "prepare"
        outcome = outcome_of(result, is_agent=is_agent, has_failed=has_failed)
        entry = self._entry(action, outcome, result.output, has_failed=has_failed)
        self._history.add(entry._replace(status=None if result.timed_out else result.status))
        if has_failed and action.name in ("prepare", START):
            self._log_output(action, result.output)

    def _log_output(self, action: _Action, output: str) -> None:
        """Log an output of several lines, because the one that the history keeps may not be the error."""
        lines = without_secrets(action.unit, output).strip().splitlines()
        if len(lines) <= 1:
            return
        for line in lines[-LOGGED_LINES_MAX:]:
            self._context.log(LOG_WARNING, f"{resource_name(action.component.name)} {action.name}: {line}")

    def _entry(self, action: _Action, outcome: str, output: str, *, has_failed: bool) -> Entry:
        context = self._context
        return Entry(
            context.wall_time,
            EventKind.ACTION,
            outcome,
            unit=action.unit.config.name,
            nodeid=context.nodeid,
            step=short_name(action.component.name),
            action=action.name,
            milliseconds=None if action.is_resident else round(1000 * (context.now - action.began)),
            output=last_output(action.unit, output),
            has_failed=has_failed,
        )

    # Actions in progress.

    def _unfinished(self) -> list[_Action]:
        requests = (action for action in self._actions.values() if action.name != FIRST_CHECK)
        repeated = filter(_is_rechecked, self._repeated_checks.values())
        return [*requests, *self._first_checks.values(), *repeated]

    def _is_slow(self, action: _Action) -> bool:
        return not action.is_resident and self._context.now >= action.began + SLOW_ACTION_TIME

    def _shown(self) -> list[_Action]:
        """Return the unfinished actions that a service may be waiting for, oldest first."""
        shown = (action for action in self._unfinished() if _holds_up(action))
        return sorted(shown, key=lambda action: action.began)

    def _on_timer(self) -> None:
        self._publish()
        # No result ends a repeated check, so the timer has to notice its end.
        repeated = self._repeated_checks.items()
        self._repeated_checks = {name: action for name, action in repeated if _is_rechecked(action)}
        may_change = self._repeated_checks or any(not self._is_slow(action) for action in self._shown())
        self._timer = self._context.call_later(SLOW_ACTION_TIME, self._on_timer) if may_change else None

    def _publish_soon(self) -> None:
        """Publish at once, unless there are so many actions that their results have to share one pass."""
        if len(self._actions) + len(self._first_checks) <= RUNNING_ACTIONS_MAX:
            self._publish()
        elif self._timer is None:
            self._timer = self._context.call_later(SLOW_ACTION_TIME, self._on_timer)

    def _publish(self) -> None:
        self._history.set_running(
            Running(one.unit.config.name, short_name(one.component.name), one.running_name, one.since)
            for one in self._shown()
            if self._is_slow(one)
        )


def _time_until_kill(stop: _Action, timeout: float) -> float:
    """Return the seconds after which a stop by the guard is known to have ended in a kill.

    No guard reports a kill, but that of every release sends SIGKILL as soon as the timeout has passed.
    """
    step = stop.component
    is_inherited = step.name in stop.unit.inherited
    if step.systemd_unit:
        # The guard kills a unit at once. Only an inherited one can reach it without a stop command.
        return 0.0 if is_inherited and not stop.is_routine else inf
    if is_inherited and (step.kind is Kind.AGENT or command_timeout(step)):
        return inf  # only the guard knows the timeout of the earlier stop command
    return timeout


def _is_rechecked(action: _Action) -> bool:
    return action.unit.env.rechecked_step == action.component.name


def _holds_up(action: _Action) -> bool:
    """Return False for the checks and probes that run in the background."""
    if action.is_resident:
        return False
    return action.name not in (CHECK, PROBE) or action.unit.starting is not None
