"""The driver for components that are controlled by commands, and the base of all drivers.

Methods that return `Task` are coroutines. Unless documented otherwise, their result is the reason for a
failure, or an empty string on success.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.types.canonical import key_of
from aisexec.config.types.cluster import Check, Component, Kind, Times
from aisexec.config.types.stop_time import command_timeout
from aisexec.config.types.wrappers import UNLESS_MISSING, url_of
from aisexec.services.base.programs import DECLARED_TIMEOUT, Command, Mounted, Ran, Started
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode, UnitEnvironment
from aisexec.services.failover.amf.drivers.extended_start import StartExtension
from aisexec.services.failover.amf.drivers.planned_stop import PlannedStop
from aisexec.services.failover.amf.drivers.systemd import (
    END_POLL_INTERVAL,
    SHOW_TIMEOUT,
    find_end,
    is_inconclusive,
    is_systemd_check,
    own_start_timeout,
)
from aisexec.services.failover.amf.drivers.url_checks import describe_check, with_url_checker
from aisexec.services.failover.amf.limits import START_EXTENSION_MAX
from aisexec.services.failover.amf.names import resource_name
from aisexec.totem.types import LOG_WARNING

NO_OPERATION: Final = ("true",)
"""A command that does nothing. It is run only to register the accompanying stop command with the guard."""

SHOW_STOP_RESULT: Final = ("systemctl", "show", "--property=Result", "--value")

RESULT_QUERY_DELAY: Final = 1.0
"""A unit that stops within these seconds has not run into a timeout, so its failover needs no query."""

FIRST_CHECK_INTERVAL: Final = 0.2
"""Seconds between attempts at the first check of a component that has just been started."""

REGISTRATION_POLL_INTERVAL: Final = 0.05
"""Seconds between tests of whether a newly started SA-aware component has registered."""


class ProcessDriver:
    """Starts, checks and stops those components of a unit that are controlled by commands.

    It also handles `Kind.CLEANUP` components, which are only a command that runs when the unit stops.
    """

    def __init__(self, env: UnitEnvironment) -> None:
        self._env = env
        self._unstarted: set[str] = set()
        """The components whose latest launch has not succeeded. A unit's Result is then that of its start."""

    def effective(self, component: Component) -> Component:
        """Return the component with the timeouts and the check that apply on this node now."""
        return self._env.with_current_check(component)

    def stop_timeout(self, component: Component) -> float:
        """Return the seconds that amf.conf allows for a clean stop of the component."""
        return self.effective(component).times.terminate

    def start_batch(self, batch: Sequence[Component]) -> Task:
        """Start components together. Return the result of each start that was completed, by name."""
        (component,) = batch  # only virtual IPs form larger batches
        return {component.name: (yield from self.start(component))}

    def stop_batch(self, batch: Sequence[Component]) -> Task:
        """Stop components together. Return the result of each stop, by name."""
        (component,) = batch
        return {component.name: (yield from self.stop(component))}

    def start(self, component: Component) -> Task:
        """Start a component, and wait until it has registered and passed its check, where those apply."""
        own_timeout = yield from own_start_timeout(self._env, component)
        timed = component
        # systemd enforces a shorter timeout itself, and the start includes the units that this one requires.
        if own_timeout > component.times.instantiate:
            timed = replace(component, times=component.times._replace(instantiate=own_timeout))
        launch = self._launch_unit(timed, own_timeout) if own_timeout else self._launch(timed)
        self._unstarted.add(component.name)
        problem = (yield from self._prepare(timed)) or (yield from launch)
        if not problem:
            self._unstarted.remove(component.name)
        if not problem and component.aware:
            problem = yield from self._await_registration(component)
        # A systemd unit that is not active after its start has died, and more time only delays a failover.
        timeout = (component if is_systemd_check(self.effective(component)) else timed).times.instantiate
        try:
            return problem or (yield from self._await_first_check(component, timeout))
        finally:
            self._env.first_check_problem = ""

    def take_over(self, component: Component) -> Task:
        """Give the guard the stop command of a component that might already be running.

        The guard can then stop the component even if the start that follows fails early.
        """
        return self._run(component, NO_OPERATION, component.times.instantiate)

    def update_stop_command(self, component: Component) -> Task:
        """Give the guard the stop command of a running component again, with a changed timeout or order."""
        is_last = component.carries or component.kind is Kind.CLEANUP
        command = self._command(component, NO_OPERATION)._replace(last=is_last)
        if command.ending:
            yield from self._env.run(component, command, component.times.instantiate)

    def readopt(self, component: Component) -> Task:
        """Resume the control of a component that an earlier daemon started."""
        yield from ()

    def stop(self, component: Component) -> Task:
        """Run a component's stop commands, then have the guard kill whatever is left of it."""
        self._unwatch(component)
        began = self._env.host.context.now
        if component.kind is not Kind.CLEANUP:  # for CLEANUP, the guard runs the command in the stop below
            has_stopped = yield from self._run_stop_commands(component)
            if has_stopped and component.systemd_unit:
                yield from self._query_result(component, component.systemd_unit, began)
        return (yield from self._stop_by_guard(component, self.effective(component).times))

    def stop_as_planned(self, component: Component, unit: str, is_planned: Callable[[], bool]) -> Task:
        """Stop the systemd unit that a component runs. An inherited one may run another than it names."""
        env = self._env

        def on_slow(limit: float) -> None:
            env.slow_stop = unit, limit

        self._unwatch(component)
        stop = PlannedStop(env.host, env.waiter, component.name, unit, component.times, is_planned)
        stop.on_slow = on_slow
        if unit == component.systemd_unit:
            stop.template = self._command(component, ())
        began = env.host.context.now
        try:
            has_stopped = yield from stop.run()
        finally:
            env.slow_stop = None
        if has_stopped:
            yield from self._query_result(component, unit, began)
        return (yield from self._stop_by_guard(component, component.times))

    def _query_result(self, component: Component, unit: str, began: float) -> Task:
        """Ask for the history how a slow stop has ended. `systemctl stop` also succeeds after a kill."""
        is_slow = self._env.host.context.now >= began + RESULT_QUERY_DELAY
        if is_slow and component.name not in self._unstarted:
            query = Command((*SHOW_STOP_RESULT, unit), {}, keeps=False)
            yield from self._env.run(component, query, SHOW_TIMEOUT)

    def stop_inherited(self, component: Component) -> Task:
        """Stop a component that was started under another configuration.

        The guard uses the stop command that it recorded when the component was started.
        """
        self._unwatch(component)
        return (yield from self._stop_by_guard(component, component.times))

    def stop_command(self, component: Component) -> Command:
        """Return the component's cleanup command, or its terminate command if it has no cleanup command.

        The component must have one of the two. That is the case if `command_timeout(component)` is not 0.
        """
        return self._command(component, component.cleanup or component.terminate)

    def check_command(self, component: Component, check: Check) -> Command:
        """Return the command for a component's periodic check."""
        command = with_url_checker(self._command(component, check.argv), check.duration)
        return command._replace(user=self.effective(component).check_options.user or command.user)

    def check_problem(self, component: Component, result: Ran) -> str:
        """Return the problem that a periodic check has found, or an empty string."""
        if not (result.status or result.timed_out):
            return ""
        check = self.effective(component).check
        argv = () if check is None else check.argv
        if is_inconclusive(argv, result):
            return ""
        problem = f"its check {describe_check(argv, result)}"
        return "failed: " + self._check_timeout(component, result, problem, "it")

    def check_now(self, component: Component) -> Task:
        """Run a component's check at once. A component without a check counts as failed."""
        check = self.effective(component).check
        if check is None:
            return "no check"
        result = yield from self._env.run(component, self.check_command(component, check), check.duration)
        return self._check_timeout(component, result, _problem(check.argv, result))

    def check_repaired(self, component: Component) -> Task:
        """Test whether an operator has repaired a component that failed during maintenance."""
        if self.effective(component).check_only_reports:
            return self._check_built_in(component)
        return self.check_now(component)

    def _check_built_in(self, component: Component) -> Task:
        """Test a component without its own check, which only reports and so must decide nothing."""
        assert component.systemd_unit, "only units and mounts are rechecked with such a check"
        return find_end(self._env, component)

    def _check_timeout(
        self, component: Component, result: Ran, problem: str, action: str = "the check"
    ) -> str:
        check = self.effective(component).check
        limit = check.duration if check else 0.0
        return self._env.explain_timeout(problem, action, limit, "check_timeout", timed_out=result.timed_out)

    def _prepare(self, component: Component) -> Task:
        if not component.prepare:
            return ""
        timeout = self.effective(component).times.instantiate
        result = yield from self._env.run(component, self._prepare_command(component), timeout)
        if problem := _problem(component.prepare, result):
            problem = self._explain_start(problem, timeout, result, "prepare")
            text = f"Cannot prepare {resource_name(component.name)}: {problem}"
            self._env.host.context.log(LOG_WARNING, text)
        return problem

    def _prepare_command(self, component: Component) -> Command:
        return self._command(component, component.prepare)

    def _launch(self, component: Component) -> Task:
        env = self._env
        timeout = component.times.instantiate
        if component.kind is Kind.CLEANUP:
            # Nothing is started. A no-op command registers the cleanup command with the guard.
            command = self._command(component, NO_OPERATION)._replace(last=True)
            result = yield from env.run(component, command, timeout)
            return "" if result.status == 0 else "it cannot be prepared"
        if component.kind is Kind.PROGRAM or component.aware:
            # An SA-aware component is started like a program, because its command may stay in the foreground.
            number = env.waiter.expect()
            command = self._command(component, component.instantiate)._replace(start_timeout=timeout)
            env.host.programs.start(number, component.name, command)
            return (yield from self._await_start(component, number))
        command = self._command(component, component.instantiate, keeps=True)
        result = yield from env.run(component, command, timeout)
        return self._explain_start(_problem(command.argv, result), timeout, result)

    def _explain_start(
        self, problem: str, timeout: float, result: Ran | Started | Mounted, action: str = "the start"
    ) -> str:
        return self._env.explain_timeout(problem, action, timeout, "start", timed_out=result.timed_out)

    def _launch_unit(self, component: Component, own_timeout: float) -> Task:
        """Start a systemd unit whose own timeout applies, and may be extended."""
        env = self._env
        timeout = component.times.instantiate
        exhausted_at = env.host.context.now + timeout + START_EXTENSION_MAX
        number = env.waiter.expect()
        command = self._command(component, component.instantiate, keeps=True)
        env.host.programs.run(number, component.name, command, timeout)
        extension = StartExtension(env.host, component, number, own_timeout)
        try:
            result = yield
        finally:
            extension.close()
        extension.on_start_ended()
        if result.timed_out and env.host.context.now >= exhausted_at:
            return f"it has extended its start timeout by more than {START_EXTENSION_MAX / 60:g} min"
        return self._explain_start(_problem(command.argv, result), timeout, result)

    def _await_start(self, component: Component, number: int) -> Task:
        """Wait for the result of a start request.

        On success, remember `number`, because the guard will report the component's exit under that number.
        """
        reply = yield
        if not reply.problem:
            self._env.exit_requests[component.name] = number
        return self._explain_start(reply.problem, component.times.instantiate, reply)

    def _await_registration(self, component: Component) -> Task:
        waited = 0.0
        while component.name not in self._env.host.registry.registered:
            if fault := self._env.fault_of(component):
                return f"it {fault}"
            if waited >= component.times.instantiate:
                return f"it has not registered in {waited:.0f} s"
            yield from self._env.waiter.sleep(REGISTRATION_POLL_INTERVAL)
            waited += REGISTRATION_POLL_INTERVAL
        return ""

    def _await_first_check(self, component: Component, timeout: float) -> Task:
        """Wait until a component passes its check. Maintenance must not stop it meanwhile.

        The deadline is therefore suspended in maintenance, and the guard keeps the component if the daemon
        exits. Otherwise the guard stops it then, so that the next daemon does not take it for ready.
        """
        context = self._env.host.context
        if not self._env.awaits_check(component):
            return ""
        checked = component
        is_kept = False
        deadline = context.now + timeout
        look_at = context.now
        passes = 0
        while not (fault := self._env.fault_of(component)):
            if not self._env.awaits_check(component):
                return ""
            if (current := self.effective(component)) != checked:
                # An operator has corrected the check, which must not be ignored until the start timeout.
                checked, passes = current, 0
            assert checked.check is not None, "an awaited check exists"
            problem = yield from self.check_now(component)
            if self.effective(component) != checked or not self._env.awaits_check(component):
                continue  # an edit has overtaken this attempt
            self._env.first_check_problem = problem
            passes = 0 if problem else passes + 1
            end = ""
            if problem and component.systemd_unit and context.now >= look_at:
                # A unit that has ended fails its start at once, instead of using up the start timeout.
                end = yield from find_end(self._env, component)
                look_at = context.now + END_POLL_INTERVAL
            # An operator may use maintenance to protect a database in a long recovery.
            is_spared = self._env.is_in_maintenance and self._env.host.mode is not Mode.STOP
            if is_spared is not is_kept and not component.aware:
                is_kept = is_spared
                self._env.host.programs.keep(component.name, key_of(component) if is_kept else "")
            if end and not is_spared:
                return end
            is_overdue = context.now >= deadline and not is_spared
            if passes >= checked.check_options.rise or (problem and is_overdue):
                limit = self._env.describe_limit(timeout, "start")
                return problem and f"its check fails after {limit}: {problem}"
            yield from self._env.waiter.sleep(FIRST_CHECK_INTERVAL if problem else checked.check.period)
        return f"it {fault}"

    def _unwatch(self, component: Component) -> None:
        """Stop treating the component's exit as a failure."""
        number = self._env.exit_requests.pop(component.name, 0)
        self._env.host.dispatcher.cancel(number)
        if component.systemd_unit and number:
            self._env.host.programs.unwatch(number)

    def _run_stop_commands(self, component: Component) -> Task:
        """Run the terminate command, and the cleanup command if that fails. Return True if one succeeds."""
        times = component.times
        cleanup = () if component.systemd_unit in self._env.host.containers else component.cleanup
        for argv, timeout in ((component.terminate, times.terminate), (cleanup, times.cleanup)):
            if argv and not (yield from self._run(component, argv, timeout)):
                return True
        return False

    def _stop_by_guard(self, component: Component, times: Times, *, asked: bool = False) -> Task:
        self._env.host.programs.stop(self._env.waiter.expect(), component.name, times.terminate, asked=asked)
        reply = yield
        has_key = component.kind is not Kind.CLEANUP  # no key sets the timeout of a cleanup step
        timed_out = reply.timed_out and has_key
        return self._env.explain_timeout(
            reply.problem, "the stop", times.terminate, "stop", timed_out=timed_out
        )

    def _command(self, component: Component, argv: tuple[str, ...], *, keeps: bool = False) -> Command:
        """Build a command for a component.

        With `keeps`, the guard treats the processes that the command leaves running as the component.
        """
        variables = {
            "SA_AMF_COMPONENT_NAME": component.name,
            "SA_AMF_NODE": self._env.unit.node,
            **({} if component.standby else {"SA_AMF_HA_STATE": "ACTIVE"}),
            **dict(component.env),
        }
        stop = component.cleanup or (() if component.kind is Kind.PROGRAM else component.terminate)
        if component.systemd_unit and stop:
            stop = (*UNLESS_MISSING, *stop)
        elif stop:
            variables |= declared_timeout(component)
        identity = component.user, component.directory, component.limits
        return Command(argv, variables, stop, keeps, True, *identity, last=keeps and component.carries)

    def _run(self, component: Component, argv: tuple[str, ...], timeout: float) -> Task:
        result = yield from self._env.run(component, self._command(component, argv), timeout)
        return _problem(argv, result)


def declared_timeout(component: Component) -> dict[str, str]:
    """Return the environment variable that tells the guard the timeout of the component's stop command.

    If this node is lost, the other nodes allow the same time for the stop before they take over.
    """
    return {DECLARED_TIMEOUT: str(round(command_timeout(component) * 1000))}


def _problem(argv: tuple[str, ...], result: Ran) -> str:
    if not (result.status or result.timed_out):
        return ""
    return f"{'the request' if url_of(argv) else argv[0]} {describe_check(argv, result)}"
