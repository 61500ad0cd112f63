"""The planned stop of a systemd unit, which may take as long as the unit's own timeout allows.

To the guard, it is an ordinary command. An expired lease therefore ends the unit as it ends a running one,
and the stop times for which other nodes wait do not change.

The guard keeps the step under a key that matches no definition, so a restarted daemon inherits the step and
continues the stop.

After a crash of the daemon, the unit goes on stopping, and its timeout begins again. If amf.conf no longer
has the step, the default timeout applies.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from aisexec.config.types.cluster import DEFAULT_TIMES, Times
from aisexec.config.types.wrappers import KILL_UNIT
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers.dispatcher import Task, Waiter
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.systemd import parse_timeout
from aisexec_guard.core.unit_members import SHOW_STOP_TIMEOUT

STOPPING_KEY: Final = "stopping"
"""The key under which the guard keeps the unit during a daemon restart.

It matches no definition, so the next daemon inherits the step and stops it again.
"""

FAILURE_POLL_INTERVAL: Final = 0.5
"""Seconds between tests of whether a stop that has outlasted the timeout in amf.conf is still planned."""

SLOW_STOP_TIME: Final = 30.0
"""Seconds after which the status names the limit of a planned stop."""


@dataclass(slots=True)
class PlannedStop:
    """One attempt to stop a systemd unit. The caller then has the guard release the step."""

    host: Host
    waiter: Waiter
    step: str
    unit: str
    times: Times
    is_planned: Callable[[], bool]
    template: Command = Command((), {}, keeps=False)  # noqa: RUF009 (a tuple that nothing changes)
    """The settings of the commands that stop the unit."""
    on_slow: Callable[[float], None] = lambda limit: None
    """Gets the stop's limit in seconds, once the stop has taken SLOW_STOP_TIME."""

    def run(self) -> Task:
        """Ask systemd to stop the unit. Otherwise return False, and kill it unless it has a container."""
        host = self.host
        host.programs.keep(self.step, STOPPING_KEY)
        has_stopped = yield from self._stop()
        host.programs.keep(self.step, "")
        if not has_stopped and self.unit not in host.containers:
            kill = self.template._replace(argv=(*KILL_UNIT, self.unit))
            host.programs.run(self.waiter.expect(), self.step, kill, self.times.cleanup)
            yield
        return has_stopped

    def _stop(self) -> Task:
        """Return True if systemd has stopped the unit."""
        host = self.host
        timeout = self.times.terminate
        deadline = host.context.now + timeout
        # The definitions do not tell `stop = 30s` from the default.
        if timeout == DEFAULT_TIMES.terminate:
            show = Command((*SHOW_STOP_TIMEOUT, self.unit), {}, keeps=False)
            shown = yield from self._run_while_planned(show, timeout, deadline)
            if shown is None or shown.timed_out:
                return False
            timeout = max(timeout, 0.0 if shown.status else parse_timeout(shown.output))
        stop = self.template._replace(argv=("systemctl", "stop", self.unit))
        result = yield from self._run_while_planned(stop, timeout, deadline)
        return result is not None and not (result.status or result.timed_out)

    def _run_while_planned(self, command: Command, timeout: float, deadline: float) -> Task:
        """Return a command's result, or None once `deadline` has passed and the stop is no longer planned."""
        host = self.host
        number = self.waiter.expect()
        host.programs.run(number, self.step, command, timeout)
        left = max(0.0, deadline - host.context.now)
        host.dispatcher.set_timeout(number, min(left, SLOW_STOP_TIME))
        while not isinstance(event := (yield), Ran):
            if host.context.now >= deadline and not self.is_planned():
                return None
            if timeout > SLOW_STOP_TIME:
                self.on_slow(timeout)
            self.waiter.awaited = host.dispatcher.register(self.waiter, number)
            host.dispatcher.set_timeout(number, FAILURE_POLL_INTERVAL)
        return event
