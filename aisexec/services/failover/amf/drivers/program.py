"""The driver for programs, which run in the foreground.

A program with a stop command might be merely a client of the real workload, as `docker run` is. Killing such
a program does not prove that the workload has stopped. The guard therefore keeps the stop command for as long
as the workload might be running.

Many stop commands fail when there is nothing to stop, for example after the program has crashed. To find out
whether a command behaves like that, the driver runs it up to twice before each start. If both runs succeed, a
later non-zero exit status counts as a failed stop. Otherwise only a timeout counts as one.

A timeout of the command before a start fails that start. When the lease expires, the guard kills the program
at once and runs the command, even if the daemon is down.
"""

from __future__ import annotations

import json

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import STOP_SETTINGS, STOPPER, Command, StopSettings, describe_failure
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.drivers.process import NO_OPERATION, ProcessDriver, declared_timeout
from aisexec.services.failover.amf.names import short_name
from aisexec.totem.types import LOG_WARNING


class ProgramDriver(ProcessDriver):
    """Starts and stops a unit's programs."""

    def __init__(self, env: UnitEnvironment) -> None:
        super().__init__(env)
        self._is_strict: dict[str, bool] = {}
        """Whether a non-zero exit status of the stop command counts as a failed stop, by component name."""

    def start(self, component: Component) -> Task:
        """Stop any stray of the workload, give the guard the stop command, and start the program."""
        if component.terminate:
            command = self.stop_command(component)
            result = yield from self._env.run(component, command, component.times.terminate)
            if not (result.status or result.timed_out):
                # The first run may have found something to stop. A second run shows whether the stop command
                # also succeeds when nothing runs.
                result = yield from self._env.run(component, command, component.times.terminate)
            if result.timed_out:
                problem = "its stop command, which runs before each start, timed out"
                timeout = component.times.terminate
                return self._env.explain_timeout(problem, "it", timeout, "stop", timed_out=True)
            self._is_strict[component.name] = not result.status
            if result.status:
                text = (
                    f"{short_name(component.name)} of {component.name.rpartition('=')[2]}: its stop command "
                    f"{describe_failure(result)}. Make it succeed when nothing runs, or a failed stop goes "
                    "unnoticed"
                )
                self._env.host.context.log(LOG_WARNING, text)
            yield from self.take_over(component)
        return (yield from super().start(component))

    def take_over(self, component: Component) -> Task:
        if not component.terminate:
            return (yield from super().take_over(component))
        command = self.stop_command(component)
        limits = {name: [soft, hard] for name, soft, hard in command.limits}
        is_strict = self._is_strict.get(component.name, False)
        settings = StopSettings(dict(command.env), command.user, command.directory, limits, is_strict)
        variables = {STOP_SETTINGS: json.dumps(settings._asdict()), **declared_timeout(component)}
        return (yield from self._record(component, (STOPPER, *command.argv), variables))

    def update_stop_command(self, component: Component) -> Task:
        if not component.terminate:
            return super().update_stop_command(component)
        # Only the daemon that started the program has tested the command. Overlooking a failed stop is worse
        # than repeating a needless one.
        self._is_strict.setdefault(component.name, True)
        return self.take_over(component)

    def stop(self, component: Component) -> Task:
        if not component.terminate:
            return (yield from super().stop(component))
        self._unwatch(component)
        times = component.times
        context = self._env.host.context
        if not (yield from self._run_stop_commands(component)):
            # The stop command has failed. `_stop_by_guard` repeats it and then kills the program. If that
            # stop fails too, try once more: the command may have hung on the program, which is now dead.
            problem = yield from self._stop_by_guard(component, times)
            return problem and (yield from self._stop_by_guard(component, times))
        # The stop command has succeeded. The guard must not repeat it, because a second request to stop makes
        # some programs abort.
        yield from self._record(component, NO_OPERATION, {})
        deadline = context.now + times.terminate
        problem = yield from self._stop_by_guard(component, times, asked=True)
        if not problem and context.now < deadline:
            return ""
        # The program did not exit in time and had to be killed. It may have created its workload (such as a
        # container) after the stop command ran, so give that command back to the guard to run once more.
        yield from self.take_over(component)
        return (yield from self._stop_by_guard(component, times))

    def _record(self, component: Component, ending: tuple[str, ...], variables: dict[str, str]) -> Task:
        """Replace the command that the guard runs when it stops the component."""
        command = Command(NO_OPERATION, variables, ending, keeps=False, last=component.carries)
        return self._env.run(component, command, component.times.instantiate)
