"""Fencing: powering off a lost node, so that other nodes can safely take over from it.

With `amf { fence: COMMAND }` in corosync.conf, a lost node's services and locks are freed only after the
command has succeeded, unless `fence_required: no` also accepts an expired lease. The command is retried until
it succeeds, the node rejoins, or an operator declares the node gone.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

from aisexec.services.base import Context
from aisexec.services.ledger.fence_agents import IS_OFF, IS_ON, Agent, read_agent
from aisexec.services.programs import Clean, Command, ProgramEvent, Ran, describe_failure
from aisexec.services.timers import Alarm
from aisexec.totem.types import LOG_ERR, LOG_NOTICE

Steps = Generator[None, Any, Any]
"""A coroutine that yields to wait, and is resumed with the result of its command, or None after a pause."""

FENCE_TIMEOUT: Final = 60.0
"""Seconds that one run of the fence command may take."""

FENCE_DELAY_MS: Final = 5000
"""The default of `amf.fence_delay`."""

STATUS_TIMEOUT: Final = 5.0
"""Seconds for the device to report "off" after a fence agent's off action has succeeded."""

STATUS_POLL_INTERVAL: Final = 0.5

SYNC_POLL_INTERVAL: Final = 0.1
"""Seconds between tests of whether a new ring has formed, which shows whether the node is still lost."""

FIRST_REQUEST: Final = 2**60
"""The lowest number of a guard request for fencing."""

FENCE_RETRY_MIN, FENCE_RETRY_MAX = 2.0, 60.0
"""The bounds, in seconds, of the exponential back-off after a failed fence command."""


class FenceConfig:
    """The fencing settings, read from cmap on every use so that a reload takes effect at once."""

    def __init__(self, context: Context) -> None:
        self._context = context

    @property
    def command(self) -> str:
        """The fence command, or an empty string if fencing is not configured."""
        return self._context.map.text("amf.fence")

    @property
    def is_required(self) -> bool:
        """True if a lost node's services may fail over only after it has been fenced."""
        return bool(self.command) and self._context.map.text("amf.fence_required") != "no"

    @property
    def delay(self) -> float:
        """The seconds that the node with fewer services waits in a two-node fence race."""
        return self._context.map.number("amf.fence_delay", FENCE_DELAY_MS) / 1000

    def has_device(self, nodeid: int) -> bool:
        """Return False if the command is a fence agent and the nodelist has no options for this node."""
        with suppress(ValueError):  # a broken command must not turn a required fence into an optional one
            return read_agent(self.command) is None or bool(self.device_options(nodeid))
        return True

    def device_options(self, nodeid: int) -> str:
        """Return the `fence` setting in a node's section of the nodelist."""
        values = self._context.map
        name = self._context.options.names.get(nodeid, "")
        for index in range(len(self._context.options.addresses)):
            node = f"nodelist.node.{index}."
            if values.number(node + "nodeid") == nodeid or (name and values.text(node + "name") == name):
                return values.text(node + "fence")
        return ""


class FencePolicy(NamedTuple):
    """What AMF knows about a node, by its id."""

    is_in_maintenance: Callable[[int], bool] = lambda nodeid: False
    hosts_services: Callable[[int], bool] = lambda nodeid: True
    workload: Callable[[int], int] = lambda nodeid: 0
    """The number of services that the node would lose in a fence race."""


class Hooks(NamedTuple):
    """The callbacks that all fence operations share."""

    may_run: Callable[[], bool]
    on_fenced: Callable[[int], None]
    next_request: Callable[[], int]


class Fence:
    """The attempts to fence one lost node."""

    def __init__(self, context: Context, nodeid: int, name: str, hooks: Hooks) -> None:
        self._context = context
        self._config = FenceConfig(context)
        self._nodeid = nodeid
        self._name = name
        self._may_run, self._on_fenced, self._next_request = hooks
        self.progress = ""
        """What fencing is waiting for, as a phrase to follow "waiting for". Empty once the node is off."""
        self.has_succeeded = False
        self.request = 0
        """The number of the guard request whose result is awaited, or 0."""
        self._pause: Alarm | None = None

    def start(self, delay: float) -> None:
        """Fence the node after `delay` seconds."""
        self._steps = self._run(delay)
        self.resume(None)

    def cancel(self) -> None:
        """Stop trying to fence the node."""
        if self._pause is not None:
            self._pause.cancel()
        self._steps.close()

    def resume(self, result: Ran | None) -> None:
        """Continue with the result of the awaited command, or after a pause."""
        had_succeeded, self.request = self.has_succeeded, 0
        with suppress(StopIteration):
            self._steps.send(result)
        if self.has_succeeded and not had_succeeded:
            self._on_fenced(self._nodeid)

    def _run(self, delay: float) -> Steps:
        log, name = self._context.log, self._name
        if delay:
            race = f"if {name} is alive, it fences this node first"
            self.progress = f"fence_delay before fencing {name}: {race}"
            log(LOG_NOTICE, f"Fencing {name} in {delay:g} s (fence_delay): {race}")
            yield from self._sleep(delay)
        pause = FENCE_RETRY_MIN
        log(LOG_NOTICE, f"Fencing {name} (node lost); takeover follows when fencing succeeds")
        self.progress = f"fencing of {name}"
        while problem := (yield from self._power_off()):
            self.progress = f"fencing of {name}, which has failed so far: {problem}"
            until = "fencing succeeds" if self._config.is_required else "its lease expires"
            text = f"Fencing {name} failed: {problem}. Retrying in {pause:g} s; takeover follows when"
            log(LOG_ERR, f"{text} {until}. If {name} is powered off, run: aisexec-amf gone {name}")
            yield from self._sleep(pause)
            pause = min(2 * pause, FENCE_RETRY_MAX)
        self.progress, self.has_succeeded = "", True
        log(LOG_NOTICE, f"Fenced {name}")
        agent = read_agent(self._config.command)
        if (
            agent is not None
            and agent.action == "reboot"
            and (problem := (yield from self._act(agent, "on")))
        ):
            log(LOG_NOTICE, f"Could not power {name} on again after fencing: {problem}")

    def _power_off(self) -> Steps:
        """Make one attempt. Return why the node cannot be assumed to be off, or an empty string."""
        while not self._may_run():  # the node may be in the ring that is forming
            yield from self._sleep(SYNC_POLL_INTERVAL)
        try:
            agent = read_agent(self._config.command)
        except ValueError as error:
            return f"amf.fence: {error}"
        if agent is None:
            argv = (*self._config.command.split(), self._name)
            return (yield from self._execute(Command(argv, {}, keeps=False, leased=False)))
        if problem := (yield from self._act(agent, "off")):
            return problem
        deadline = self._context.now + STATUS_TIMEOUT  # some agents report success before the power is off
        while problem := (yield from self._act(agent, "status", IS_OFF)):
            if self._context.now >= deadline:
                return problem
            yield from self._sleep(STATUS_POLL_INTERVAL)
        return ""

    def _act(self, agent: Agent, action: str, expected: int = 0) -> Steps:
        options = self._config.device_options(self._nodeid)
        if not options:
            return f"node {self._name} has no 'fence' setting in the nodelist to identify its fence device"
        stdin = agent.input(self._name, options, action)
        command = Command((agent.program,), {}, keeps=False, leased=False, input=stdin)
        return (yield from self._execute(command, expected))

    def _execute(self, command: Command, expected: int = 0) -> Steps:
        self.request = self._next_request()
        self._context.machine.programs.run(self.request, f"fence={self._name}", command, FENCE_TIMEOUT)
        result = yield
        if result.status == expected and not result.timed_out:
            return ""
        if expected == IS_OFF and result.status == IS_ON:
            return f"{command.argv[0]} reports that the node is still powered on"
        return f"{command.argv[0]} {describe_failure(result)}"

    def _sleep(self, seconds: float) -> Steps:
        self._pause = self._context.call_later(seconds, lambda: self.resume(None))
        yield


class Fencing:
    """The fence operations that this node is running. Calls `on_fenced` for each node that is off."""

    def __init__(
        self, context: Context, may_run: Callable[[], bool], on_fenced: Callable[[int], None]
    ) -> None:
        self.config = FenceConfig(context)
        self._context = context
        self._hooks = Hooks(may_run, on_fenced, self._next_request)
        self._fences: dict[int, Fence] = {}
        self._last_request = 0

    def _next_request(self) -> int:
        """Return a number that is above all of AMF's, and above those of an earlier daemon."""
        self._last_request = max(self._last_request + 1, FIRST_REQUEST + int(self._context.now * 1e6))
        return self._last_request

    def progress(self, nodeid: int) -> str:
        """Return what the fencing of a node is waiting for, or "" if this node is not fencing it."""
        return self._fences[nodeid].progress if nodeid in self._fences else ""

    def set_targets(self, names: Mapping[int, str], delay: Callable[[int], float]) -> None:
        """Fence the nodes in `names`, and cancel the unfinished operations for all other nodes."""
        for nodeid in self._fences.keys() - names.keys():
            self.cancel(nodeid)
        for nodeid, name in names.items() if self.config.command else ():
            if nodeid not in self._fences or self._fences[nodeid].has_succeeded:
                fence = self._fences[nodeid] = Fence(self._context, nodeid, name, self._hooks)
                fence.start(delay(nodeid))

    def cancel(self, nodeid: int) -> None:
        """Stop fencing a node. An operation that has succeeded may still power the node on again."""
        if nodeid in self._fences and not self._fences[nodeid].has_succeeded:
            self._fences.pop(nodeid).cancel()

    def cancel_all(self) -> None:
        """Stop all unfinished operations, so that their results are not used as proof."""
        for nodeid in list(self._fences):
            self.cancel(nodeid)

    def on_guard_event(self, event: ProgramEvent) -> bool:
        """Pass on a command's result. Return True if the guard has restarted and so has lost the commands."""
        for fence in list(self._fences.values()):
            if isinstance(event, Ran) and event.number == fence.request:
                fence.resume(event)
        if isinstance(event, Clean):
            for nodeid in [nodeid for nodeid, fence in self._fences.items() if fence.request]:
                self.cancel(nodeid)
        return isinstance(event, Clean)
