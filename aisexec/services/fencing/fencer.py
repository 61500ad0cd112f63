"""Fencing: powering off a node or cutting it off from storage, so that others can safely take over from it.

With a fence device in corosync.conf, a lost node's services and locks are freed only after one of its levels
has succeeded, unless `fence_required: no` also accepts an expired lease. The levels are retried until one
succeeds, the node rejoins, or an operator declares the node gone. A level that cuts no power does not replace
the wait for the lease.

A device may need longer than the lease. A level that has begun to switch therefore runs to its end after the
lease has released the node, because its proof still ends the lease of the key-value store's leader key.

With `fence_required: no`, a power-off that has begun when the node's lease expires still finishes, but is not
retried. <!-- promise: fence-outlasts-lease --> The wait for an absent node's lease or boot ends early if its
device reports it as off, or if DLM needs it fenced.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from functools import partial
from typing import Final

from aisexec.config.types.failover_time import FENCE_DELAY_MS
from aisexec.services.base.lease import configured_lease
from aisexec.services.base.service import Context
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.fencing.fence_agents import ALREADY_OFF, IS_OFF, POISON_PILL
from aisexec.services.fencing.fence_topology import Device, Level, Target, Topology
from aisexec.services.fencing.power_query import PowerQuery
from aisexec.services.fencing.power_restore import PowerRestore
from aisexec.services.fencing.silent_devices import SilentDevices
from aisexec.services.fencing.tasks import (
    POLL_INTERVAL,
    RETRY_MAX,
    RETRY_MIN,
    Notify,
    Sleep,
    Steps,
    Task,
    Tasks,
    act,
    problem_of,
)
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING
from aisexec_ipc.status.advice import confirm_off, repair_fence
from aisexec_ipc.structure import NamedTuple

STATUS_TIMEOUT: Final = 5.0
"""Seconds for the device to report "off" after a fence agent's off action has succeeded."""

STATUS_POLL_INTERVAL: Final = 0.5

POISON_PILL_TIMEOUT: Final = 600.0
"""The seconds that a device gets at least to repeat a message. It has just answered, and a shorter timeout
than its `msgwait` would only begin the wait again and again.
"""

LEAVE_TIMEOUT_LEASES: Final = 3
"""The number of leases within which a member that has been powered off must have left the ring."""


class FenceConfig(Topology):
    """The fencing settings as cmap has them now, so that a reload takes effect at once."""

    def __init__(self, context: Context) -> None:
        super().__init__(context.map)
        self._context = context

    @property
    def is_required(self) -> bool:
        """True if a lost node's services may fail over only after it has been fenced."""
        return self.is_configured and self._values.text("amf.fence_required") != "no"

    @property
    def delay(self) -> float:
        """The seconds that the loser of a two-node fence race waits."""
        return self._values.number("amf.fence_delay", FENCE_DELAY_MS) / 1000

    def has_device(self, nodeid: int) -> bool:
        """Return False if fencing is configured, but none of the devices is for this node."""
        try:
            return not self.is_configured or bool(self.devices(self._target(nodeid)))
        except ValueError:  # a broken setting must not turn a required fence into an optional one
            return True

    def can_fence(self, nodeid: int) -> bool:
        """Return True if fencing is configured, and one of the devices is for this node."""
        return self.is_configured and self.has_device(nodeid)

    def has_power_switch(self, nodeid: int) -> bool:
        """Return True if the node has a fence device that can power it off."""
        return self.can_fence(nodeid) and self.can_power_off(nodeid)

    def can_power_off(self, nodeid: int) -> bool:
        """Return False if every level leaves the node running."""
        try:
            return any(map(_cuts_power, self.levels(self._target(nodeid))))
        except ValueError:  # an attempt reports the broken setting
            return True

    def always_powers_off(self, nodeid: int) -> bool:
        """Return False if any level leaves the node running."""
        try:
            return all(map(_cuts_power, self.levels(self._target(nodeid))))
        except ValueError:
            return False

    def can_fence_without(self, nodeid: int, failed: Set[str], *, must_power_off: bool) -> bool:
        """Return True if a level can fence a node after any kind of failure, and uses no `failed` device."""
        try:
            levels = self.levels(self._target(nodeid))
        except ValueError:
            return False

        def is_usable(level: Level) -> bool:
            if any(device.name in failed or device.needs_crash_dump for device in level):
                return False
            if must_power_off:
                return _cuts_power(level)
            return not all(device.is_heuristic for device in level)

        return any(map(is_usable, levels))

    def _target(self, nodeid: int) -> Target:
        return Target(nodeid, self._context.options.names.get(nodeid) or str(nodeid))


def _cuts_power(level: Level) -> bool:
    return any(device.cuts_power for device in level)


class Hooks(NamedTuple):
    """The callbacks that all fence operations share."""

    may_run: Callable[[], bool]
    on_fenced: Callable[[int, bool], None]
    on_active: Callable[[Fence, bool], None]
    """Called before an operation first uses a device, and after it has last used one."""
    record: Callable[[int, str, str], None]
    """Adds to the history what this node has done to another, and the details."""
    misreports: Callable[[int, Device], bool]
    """Says whether a device has reported a node as off while that node was running."""
    needs_proof: Callable[[int], bool]
    """Says whether a takeover from a lost node still waits for the fence after the node's lease."""
    silent: SilentDevices
    """Says which levels a pair must not use now."""


class Fence:
    """The attempts to fence one node."""

    def __init__(self, tasks: Tasks, target: Target, hooks: Hooks, restore: PowerRestore) -> None:
        self._tasks = tasks
        self._context = tasks.context
        self._config = FenceConfig(tasks.context)
        self._target = target
        self._may_run = hooks.may_run
        self._on_fenced = hooks.on_fenced
        self._on_active = hooks.on_active
        self._record = hooks.record
        self._misreports = hooks.misreports
        self._needs_proof = hooks.needs_proof
        self._silent = hooks.silent
        self.progress = f"fencing of {target.name}"
        """What fencing is waiting for, as a phrase to follow "waiting for". Empty once the node is off."""
        self.has_succeeded = False
        self.has_failed = False
        self.is_requested = False
        """True if the node is fenced on request, and not because the ledger waits for it."""
        self.is_switching = False
        """True from the first command of a level that can fence the node, unless that level has failed."""
        self.is_awaited = True
        """False while time has released the node. The current level is then the last one."""
        self.on_done: list[Callable[[str], None]] = []
        """The callbacks for the outcome of the current attempt: why it has failed, or an empty string."""
        self._restore = restore
        self._is_powered_off = False
        self._must_power_off = False
        self._reason = "node lost"
        self._level: Level = ()
        """The level that is being tried, or has succeeded."""

    def start(self, delay: Callable[[], float], give_up: Callable[[], None]) -> None:
        """Fence a lost node after `delay()` seconds. Retry while `is_awaited`, and then call `give_up`."""
        self._start(self._fence_lost_node(delay, give_up))

    def start_requested(self, reason: str, *, must_power_off: bool) -> None:
        """Make one attempt to fence a node, which may be a member."""
        self.is_requested = True
        self._must_power_off = must_power_off
        self._reason = reason
        self._start(self._fence_on_request())

    def _start(self, steps: Steps) -> None:
        def to_the_end() -> Steps:
            yield from steps
            yield Notify(partial(self._on_active, self, False))

        self._restore.cancel()
        self._on_active(self, True)
        self._task = Task(self._tasks, f"fence={self._target.name}", to_the_end())
        self._task.resume()

    def cancel(self) -> None:
        """Stop trying to fence the node."""
        self._task.cancel()
        self._restore.start()
        self._on_active(self, False)
        self._report("" if self.has_succeeded else "the membership has changed meanwhile")

    def finish_level(self) -> None:
        """Let the current level run to its end, although time has released the node."""
        if self.is_awaited:
            name = self._target.name
            text = f"Fencing {name} continues after its lease has expired; takeover does not wait for it"
            self._context.log(LOG_NOTICE, text)
        self.is_awaited = False

    @property
    def _has_request(self) -> bool:
        """True if a request has begun or joined this attempt. It uses silent devices, too."""
        return self.is_requested or bool(self.on_done)

    def must_yield_to(self, silent: Level) -> bool:
        """Return True if the fence has to begin again, because a level has stopped answering."""
        return not self._has_request and (self._level == silent or not self.is_switching)

    def _takeover_condition(self) -> str:
        needs_proof = self._needs_proof(self._target.nodeid)
        return "fencing succeeds" if needs_proof else "fencing succeeds or its lease expires"

    def _report(self, problem: str) -> None:
        callbacks = self.on_done
        self.on_done = []
        for callback in callbacks:
            callback(problem)

    def _add_to_history(self, what: str, detail: str) -> None:
        self._record(self._target.nodeid, what, f" ({self._reason}): {detail}")

    def _await_turn(self, delay: Callable[[], float]) -> Steps:
        """Wait until a level may be used, and then for this node's place in a fence race."""
        log = self._context.log
        name = self._target.name
        has_waited = yield from self._await_devices()
        if not (has_waited and self._has_request) and (seconds := delay()):
            race = f"if {name} is alive, it fences this node first"
            self.progress = f"fence_delay before fencing {name}: {race}"
            log(LOG_NOTICE, f"Fencing {name} in {seconds:g} s (fence_delay): {race}")
            yield Sleep(seconds)
        log(LOG_NOTICE, f"Fencing {name} (node lost); takeover follows when {self._takeover_condition()}")
        self.progress = f"fencing of {name}"

    def _silence(self) -> str:
        """Return why no level may be used now, or an empty string."""
        self._silent.follow_settings()
        return "" if self._has_request else self._silent.problems(self._target.nodeid)

    def _await_devices(self) -> Steps:
        """Wait while no level may be used. Return True if that was necessary."""
        nodeid, name = self._target
        if not (problem := self._silence()):
            return False
        text = f"Fencing {name} waits for a fence device to answer: {problem}. The network may have failed"
        self._context.log(LOG_WARNING, f"{text}. {confirm_off(name).text}")
        if not self.has_failed:
            self._add_to_history("could not be fenced by", problem)
        self.has_failed = True
        while problem := self._silence():
            if self._silent.has_returned(nodeid):
                self.progress = f"{name} to rejoin, or else its fencing: a fence device answers again"
            else:
                self.progress = f"fencing of {name}, which needs an answer from a fence device: {problem}"
            yield Sleep(POLL_INTERVAL)
        return True

    def _fence_lost_node(self, delay: Callable[[], float], give_up: Callable[[], None]) -> Steps:
        log = self._context.log
        name = self._target.name
        pause = RETRY_MIN
        yield from self._await_turn(delay)
        while problem := (yield from self._try_levels()):
            if pause == RETRY_MIN:  # the retries would push everything else out of the history
                self._add_to_history("could not be fenced by", problem)
            self.has_failed = True
            if not self.is_awaited:
                log(LOG_ERR, f"Fencing {name} failed: {problem}. Not retrying, because its lease has expired")
                yield Notify(partial(self._report, problem))
                yield Notify(give_up)
                return
            self.progress = f"fencing of {name}, which has failed so far: {problem}"
            text = f"Fencing {name} failed: {problem}. Retrying in {pause:g} s; takeover follows when"
            log(LOG_ERR, f"{text} {self._takeover_condition()}. {confirm_off(name).text}")
            yield Notify(partial(self._report, problem))
            yield Sleep(pause)
            pause = min(2 * pause, RETRY_MAX)
            if self._silence():
                yield from self._await_turn(delay)
        yield from self._finish(is_proof=True)

    def _fence_on_request(self) -> Steps:
        context = self._context
        nodeid, name = self._target
        context.log(LOG_NOTICE, f"Fencing {name} on request: {self._reason}")
        was_member = nodeid in context.members
        problem = yield from self._try_levels()
        if not problem and was_member and self._is_powered_off:
            # A proof is about an absent node. The node stays off until the ring has noticed that.
            deadline = context.now + LEAVE_TIMEOUT_LEASES * configured_lease(context)
            while (nodeid in context.members or not self._may_run()) and context.now < deadline:
                yield Sleep(POLL_INTERVAL)
            if nodeid in context.members:
                problem = "the device reports success, but the node is still a member. Check its options"
        if problem:
            context.log(LOG_ERR, f"Fencing {name} failed: {problem}")
            self._add_to_history("could not be fenced by", problem)
            self.has_failed = True
            self._restore.start()
            yield Notify(partial(self._report, problem))
        else:  # a member that has only lost its storage unfences itself again
            yield from self._finish(is_proof=self._is_powered_off or not was_member)

    def _finish(self, *, is_proof: bool) -> Steps:
        log = self._context.log
        nodeid, name = self._target
        self.progress = ""
        self.has_succeeded = True
        log(LOG_NOTICE, f"Fenced {name}")
        how = "powered off" if self._is_powered_off else "cut off"
        labels = " + ".join(device.label for device in self._level)
        self._add_to_history("fenced by", f"{how} with {labels}")
        if is_proof:
            yield Notify(partial(self._on_fenced, nodeid, self._is_powered_off))
        yield Notify(partial(self._report, ""))
        # The devices of other levels may not answer, so they come last.
        switched_off = sorted(self._restore.devices.values(), key=lambda device: device not in self._level)
        for device in switched_off:
            if problem := problem_of(device, (yield from act(device, "on"))):
                log(LOG_NOTICE, f"Could not power {name} on again after fencing: {problem}")
            del self._restore.devices[device.name]

    def _try_levels(self) -> Steps:
        """Make one attempt. Return why the node cannot be assumed to be fenced, or an empty string."""
        name = self._target.name
        problems: list[str] = []
        try:
            levels = self._config.levels(self._target)
        except ValueError as error:
            return f"the fence settings are invalid: {error}"
        for number, level in enumerate(levels, start=1):
            if all(device.is_heuristic for device in level):
                problem = f"{level[0].label} fences nothing; join it to a device with + in fence_levels"
            elif self._must_power_off and not _cuts_power(level):
                problem = "it only cuts off storage, which leaves a member in the cluster"
            elif not (problem := (yield from self._try_level(level))):
                self._is_powered_off = _cuts_power(level)
                return ""
            self.is_switching = False
            problems.append(problem)
            if not (self.is_awaited or self.on_done):  # a request that has joined gets all levels
                break
            if number < len(levels):
                text = f"Fence level {number} of {name} failed: {problem}. Trying the next level"
                self._context.log(LOG_WARNING, f"{text}. {repair_fence(name).text}")
        return "; ".join(problems) or f"node {name} has no fence device in corosync.conf"

    def _try_level(self, level: Level) -> Steps:
        if not self._has_request and (problem := self._silent.problem(self._target.nodeid, level)):
            return problem
        self._level = level
        for device in level:
            if device.tries_reset(is_alone=len(level) == 1):
                reset = yield from self._switch(device, "reboot")
                # The status is "on" after a reset. A stopped machine may refuse one, but accepts `off`.
                if not problem_of(device, reset):
                    continue
            action = device.fence_action(is_alone=len(level) == 1)
            result = yield from self._switch(device, action)
            problem = problem_of(device, result)
            if not (problem or device.has_status) and ALREADY_OFF in result.output:
                problem = yield from self._complete_earlier_attempt(device)
            if problem:
                return problem
            if device.reboots and action == "off":
                self._restore.devices[device.name] = device
            if device.has_status and (problem := (yield from self._verify(device))):
                return problem
        switches = [level_device for level_device in level if level_device.cuts_power]
        if switches and all(self._misreports(self._target.nodeid, switch) for switch in switches):
            text = f"{switches[0].label} has reported the node as off while it was running"
            return f"{text}, so its success proves nothing; check the plug or address"
        return ""

    def _switch(self, device: Device, action: str) -> Steps:
        """Run the action that fences the node. The device counts as switched off until its agent exits."""
        switched_off = self._restore.devices
        # Without a term, the node may be in the ring that is forming.
        while not self._may_run():
            yield Sleep(POLL_INTERVAL)
        self.is_switching |= not device.is_heuristic
        is_first = device.needs_on_if_interrupted and device.name not in switched_off
        if is_first:
            switched_off[device.name] = device
        result = yield from act(device, action, self._may_run)
        if is_first and not result.timed_out:
            del switched_off[device.name]
        return result

    def _complete_earlier_attempt(self, device: Device) -> Steps:
        """Follow up an `off` that has relied on a status which is not trusted. Return the problem, if any.

        Any node may have begun the earlier attempt, at any time, so nothing is known about its progress.
        """
        log = self._context.log
        text = f"{device.label} has found an earlier attempt to fence {device.node}"
        if device.kind in POISON_PILL:
            log(LOG_NOTICE, f"{text}. Sending the message again, and waiting for msgwait")
            device = device._replace(timeout=max(device.timeout, POISON_PILL_TIMEOUT))
            return problem_of(device, (yield from act(device, "reboot", self._may_run)))
        # Another action could power the node on, so the attempt gets all the time that it may take.
        log(LOG_NOTICE, f"{text}, and has no status. Waiting for its timeout of {device.timeout:g} s")
        yield Sleep(device.timeout)
        return ""

    def _verify(self, device: Device) -> Steps:
        deadline = self._context.now + STATUS_TIMEOUT  # some agents report success before the power is off
        while problem := problem_of(device, (yield from act(device, "status")), IS_OFF):
            if self._context.now >= deadline:
                break
            yield Sleep(STATUS_POLL_INTERVAL)
        return problem


class Fencing:
    """The fence operations that this node is running.

    `on_fenced` gets a node, and whether it is off. `is_kept_off` says whether a node has to stay off for now.
    """

    def __init__(
        self,
        monitor: FenceMonitor,
        may_run: Callable[[], bool],
        on_fenced: Callable[[int, bool], None],
        record: Callable[[int, str, str], None],
        *,
        is_kept_off: Callable[[int], bool],
        needs_proof: Callable[[int], bool],
    ) -> None:
        self.config = FenceConfig(monitor.context)
        self.tasks = monitor.tasks
        self._monitor = monitor
        self.silent = SilentDevices(monitor, self.config)
        self._hooks = Hooks(
            may_run, on_fenced, self._on_active, record, monitor.misreports, needs_proof, self.silent
        )
        self._fences: dict[int, Fence] = {}
        self._active: set[Fence] = set()
        self._restores: dict[int, PowerRestore] = {}
        self._is_kept_off = is_kept_off

    def _on_active(self, fence: Fence, is_active: bool) -> None:
        self._active = self._active | {fence} if is_active else self._active - {fence}
        self._monitor.set_fencing(bool(self._active))

    def progress(self, nodeid: int) -> str:
        """Return what the fencing of a node is waiting for, or "" if this node is not fencing it."""
        return self._fences[nodeid].progress if nodeid in self._fences else ""

    def has_failed(self, nodeid: int) -> bool:
        """Return True if this node is fencing a node, and an attempt has failed."""
        fence = self._fences.get(nodeid)
        return fence is not None and fence.has_failed and not fence.has_succeeded

    def set_targets(self, names: Mapping[int, str], delay: Callable[[int], float], expired: Set[int]) -> None:
        """Fence the lost nodes in `names`, and cancel the unfinished operations for all other lost nodes.

        Only time has released the nodes in `expired`. For them, a level that is switching runs to its end.
        """
        for nodeid in self._fences.keys() - names.keys():
            if not self._is_fencing(nodeid) or self._fences[nodeid].is_requested:
                continue
            if nodeid in expired and self._fences[nodeid].is_switching:
                self._fences[nodeid].finish_level()
            else:
                self.cancel(nodeid)
        if not self.config.is_configured:
            return
        for nodeid, name in names.items():
            if self._is_fencing(nodeid):
                self._fences[nodeid].is_awaited = True
            else:
                fence = self._new_fence(Target(nodeid, name))
                fence.start(partial(delay, nodeid), partial(self.cancel, nodeid))

    def on_silent(self, nodeid: int, level: Level) -> None:
        """Cancel a fence that a silent level affects, and kill its agent. `set_targets` begins it again."""
        if self._is_fencing(nodeid) and self._fences[nodeid].must_yield_to(level):
            self.cancel(nodeid)

    def request(
        self,
        nodeid: int,
        name: str,
        reason: str,
        on_done: Callable[[str], None],
        *,
        must_power_off: bool = False,
    ) -> None:
        """Make one attempt to fence another node, which may be a member, or join the attempt in flight.

        `on_done` gets the reason of a failure, or an empty string. It may be called before this returns. The
        ledger gets its proof when a member that was powered off has left the ring. A member whose level only
        cuts off storage stays in the ring, stops its services when it notices, and unfences itself.
        `must_power_off` skips such levels.
        """
        if self._is_fencing(nodeid):
            self._fences[nodeid].on_done.append(on_done)
            return
        fence = self._new_fence(Target(nodeid, name))
        fence.on_done += [partial(self._on_request_done, nodeid, fence), on_done]
        fence.start_requested(reason, must_power_off=must_power_off)

    def _on_request_done(self, nodeid: int, fence: Fence, problem: str) -> None:
        if problem and self._fences.get(nodeid) is fence:
            del self._fences[nodeid]

    def ask_is_off(self, nodeid: int, name: str, on_answer: Callable[[bool], None]) -> PowerQuery | None:
        """Ask whether a node is powered off, without switching anything and without needing a term.

        Return None, and never call `on_answer`, if no level is all power switches with a reliable status.
        The answer is False if a device fails. It is no proof for the ledger unless the caller makes it one.
        """
        try:
            levels = self.config.levels(Target(nodeid, name))
        except ValueError:
            return None
        levels = [level for level in levels if self._monitor.can_tell_power(nodeid, level)]
        return PowerQuery(self.tasks, levels, on_answer) if levels else None

    def _is_fencing(self, nodeid: int) -> bool:
        return nodeid in self._fences and not self._fences[nodeid].has_succeeded

    def _new_fence(self, target: Target) -> Fence:
        if target.nodeid in self._fences:  # it has succeeded, and must not power the node on any more
            self._fences[target.nodeid].cancel()
        if target.nodeid not in self._restores:
            is_safe = partial(self._may_power_on, target.nodeid)
            self._restores[target.nodeid] = PowerRestore(self.tasks, target, is_safe)
        restore = self._restores[target.nodeid]
        fence = self._fences[target.nodeid] = Fence(self.tasks, target, self._hooks, restore)
        return fence

    def _may_power_on(self, nodeid: int) -> bool:
        return self._hooks.may_run() and self._monitor.is_quiet and not self._is_kept_off(nodeid)

    def cancel(self, nodeid: int) -> None:
        """Stop fencing a node. An operation that has succeeded may still power the node on again."""
        if self._is_fencing(nodeid):
            self._fences.pop(nodeid).cancel()

    def cancel_all(self) -> None:
        """Stop all unfinished operations, so that their results are not used as proof."""
        for nodeid in list(self._fences):
            self.cancel(nodeid)
