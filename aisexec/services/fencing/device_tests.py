"""Tests the fence devices of other nodes from this node, one at a time and without switching anything.

Pacemaker runs the action `monitor`, by pcs's default every 60 s, and tries it twice. The action here is
`status` where the agent has one, because that also shows whether the node's plug or address is right.

The peer with the lowest id tests a node's devices, also after a reload, a rejoin or `aisctl node fence-test`.
A node that is off is tested too, because the others must fence it again if they lose quorum or restart.

Tests never switch power or storage access. A real fence never waits for a test, and also tries a device that
has failed one. <!-- promise: fence-test-harmless --> `aisctl node fence-test` also fails if two nodes have
the same plug or management board, unless their options name that device in different ways.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from functools import partial
from math import inf
from typing import Final

from aisexec.services.base.timers import Alarm
from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON, REPORTS_RUNNING_NODE_OFF
from aisexec.services.fencing.fence_topology import Device, Target, Topology
from aisexec.services.fencing.messages import Failure, one_line
from aisexec.services.fencing.tasks import (
    POLL_INTERVAL,
    Notify,
    Sleep,
    Steps,
    Task,
    Tasks,
    act,
    has_status,
    problem_of,
)
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_ipc.status.advice import repair_fence

TEST_COMPONENT: Final = "fence-test="
"""The prefix of the name under which the guard runs a test."""

TEST_INTERVAL: Final = 60.0
"""Seconds from the end of a test of a node's devices to the next one."""

RETEST_INTERVAL: Final = 15.0
"""The same while one of them fails."""

TEST_DELAY: Final = 2.0
"""The unit, in seconds, of the pause before a first test and before a second attempt."""


class DeviceTests:
    """This node's tests. Calls `on_change` when `failures` has changed."""

    def __init__(self, tasks: Tasks, on_change: Callable[[], None]) -> None:
        self._tasks = tasks
        self._context = tasks.context
        self._on_change = on_change
        self.failures: dict[int, tuple[Failure, ...]] = {}
        """The failed devices of each tested node. An absent node's entry stays until its next test."""
        self.misreporting: dict[tuple[int, str], tuple[tuple[str, ...], Mapping[str, str] | None]] = {}
        """The agent and options with which a device last called a running node off, by node id and device."""
        self.failing_since: dict[int, dict[str, float]] = {}
        """The time at which each device in `failures` was first listed, by node id and device."""
        self.answer_times: dict[int, dict[str, float]] = {}
        """The seconds that each device took for its last answer, by node id and device."""
        self._names: Mapping[int, str] = {}
        self._assigned: Set[int] = frozenset()
        self._due: dict[int, float] = {}
        self._requested: set[int] = set()
        """The nodes whose devices an operator has just tested here, so that one more failure is enough."""
        self._pause = TEST_DELAY
        self._task: Task | None = None
        self._timer: Alarm | None = None

    def follow(self, names: Mapping[int, str], assigned: Set[int]) -> None:
        """Take the other nodes, or none to stop testing, and those of them that this node would fence."""
        if (names, assigned) != (self._names, self._assigned):
            self._names = names
            self._assigned = assigned
            self._restart()

    def make_due(self, requested: Set[int] = frozenset()) -> None:
        """Test soon. The `requested` nodes' devices are tested even if another node would fence them."""
        self._due.clear()
        self._requested |= requested
        self._restart()

    def forget(self, nodes: Set[int]) -> None:
        """Have the devices of these nodes tested as soon as they are members again."""
        self._due = {nodeid: at for nodeid, at in self._due.items() if nodeid not in nodes}

    def _restart(self) -> None:
        if self._task is not None:
            self._task.cancel(kills=True)
        self._task = None
        # Many devices accept only one session, so the two nodes that test regularly keep different times.
        position = sum(nodeid < self._context.nodeid for nodeid in self._names)
        self._pause = TEST_DELAY * (1 + min(position, 2))
        self._schedule(self._pause)

    def _schedule(self, pause: float) -> None:
        failed = (nodeid for nodeid, found in self.failures.items() if found)
        nodes = self._names.keys() & {*self._assigned, *failed, *self._requested}
        if self._timer is not None:
            self._timer.cancel()
        if nodes:
            at, nodeid = min((self._due.get(node, -inf), node) for node in nodes)
            delay = max(pause, at - self._context.now)
            self._timer = self._context.call_later(delay, partial(self._start, nodeid))

    def _start(self, nodeid: int) -> None:
        target = Target(nodeid, self._names[nodeid])
        try:
            levels = Topology(self._context.map).levels(target)
        except ValueError:  # only a change of cmap can cause this, and fencing reports it
            levels = []
        # A device that is part of several levels is tested once.
        testable = {device.name: device for level in levels for device in level if device.test_action}
        devices = list(testable.values())
        # A guard that is still connecting drops the command, and no result follows.
        longest = sum(2 * (device.timeout + self._pause) for device in devices)
        self._timer = self._context.call_later(longest + TEST_DELAY, self._restart)
        self._task = Task(self._tasks, TEST_COMPONENT + target.name, self._test(target, devices))
        self._task.resume()

    def _test(self, target: Target, devices: list[Device]) -> Steps:
        failed_before = {failure.device for failure in self.failures.get(target.nodeid, ())}
        found: list[Failure] = []
        times = self.answer_times.get(target.nodeid, {})
        self.answer_times[target.nodeid] = {one.name: times.get(one.name, 0.0) for one in devices}
        for device in devices:
            problem = yield from self._ask(target, device)
            name = one_line(device.name)
            if problem and name not in failed_before and target.nodeid not in self._requested:
                yield Sleep(self._pause)  # the device may have been busy
                problem = yield from self._ask(target, device)
            if problem:
                found.append(Failure(target.nodeid, name, one_line(problem)))
        yield Notify(partial(self._on_tested, target, tuple(found)))

    def _on_tested(self, target: Target, found: tuple[Failure, ...]) -> None:
        log = self._context.log
        nodeid, name = target
        before = self.failures.get(nodeid)
        self.failures[nodeid] = found
        since = self.failing_since.get(nodeid, {})
        self.failing_since[nodeid] = {one.device: since.get(one.device, self._context.now) for one in found}
        for failure in found:
            if all(failure.device != old.device for old in before or ()):
                text = f"The fence test for {name} failed: {failure.problem}"
                log(LOG_WARNING, f"{text}. {repair_fence(name).text}")
        if before and not found:
            log(LOG_NOTICE, f"The fence devices of {name} pass their test again")
        self._requested.discard(nodeid)
        self._due[nodeid] = self._context.now + (RETEST_INTERVAL if found else TEST_INTERVAL)
        self._schedule(0.0)
        if found != before:
            self._on_change()

    def _ask(self, target: Target, device: Device) -> Steps:
        """Return what is wrong with the device of a node, or an empty string."""
        asked_at = self._context.now
        result = yield from act(device, device.test_action)
        if has_status(result, IS_ON) or has_status(result, IS_OFF):
            self.answer_times[target.nodeid][device.name] = self._context.now - asked_at
        if has_status(result, IS_ON) and target.nodeid in self._context.members:
            self.misreporting.pop((target.nodeid, device.name), None)
        if not (device.has_status and has_status(result, IS_OFF)):
            return problem_of(device, result)
        if device.unfences:  # a member may lack access to storage until it has unfenced itself
            return ""
        if target.nodeid not in self._context.members:  # "off" is plausible, unless the device always says so
            known = self.misreporting.get((target.nodeid, device.name)) == (device.argv, device.options)
            return f"{device.label} {REPORTS_RUNNING_NODE_OFF}" if known else ""
        # The answer is wrong only if the node passes the token afterwards. Losing the ring ends the test.
        answered_at = self._context.now
        while self._context.rotation_began_at < answered_at:
            yield Sleep(POLL_INTERVAL)
        self.misreporting[target.nodeid, device.name] = device.argv, device.options
        return f"{device.label} {REPORTS_RUNNING_NODE_OFF}"
