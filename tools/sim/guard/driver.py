"""The guard's process on a fake kernel: it feeds the real core, and can pause, crash and execute itself."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Sequence
from math import inf
from typing import Final

from aisexec_guard.core.effects import Effect, Reexecute, Save, Send
from aisexec_guard.core.events import Event, Paused, ReexecuteFailed, Tick
from aisexec_guard.core.guard import Guard
from aisexec_guard.protocol import Report
from aisexec_tools.sim.guard.kernel import FakeKernel
from aisexec_tools.sim.guard.processes import Process
from aisexec_tools.sim.guard.rules import Rules

GUARD_PROGRAM: Final = "aisexec-guard"
"""The program for an Upgrade request. Its first argument is its build."""
START_TIME: Final = 0.1
"""The seconds that the guard's program takes to start."""
EVENTS_MAX: Final = 20_000
"""A guard that handles more events without any time passing is in an endless loop."""

_TICK: Final = Tick()


class GuardDriver:
    """The successive guards of one machine."""

    def __init__(self, kernel: FakeKernel, release: str, send: Callable[[Report], None]) -> None:
        """`send` gets the reports. It must not run the guard before it returns."""
        self.kernel, self.release, self._send = kernel, release, send
        self.core: Guard | None = None
        self.record = "{}"
        self.rules = Rules(kernel)
        self.on_exit: Callable[[], None] = lambda: None
        self.on_idle: Callable[[], None] = lambda: None
        """Is called whenever the guard has handled all its events."""
        self.upgrades = 0
        self.is_resuming = False
        """True while the effects of an upgraded guard's start are carried out."""
        self._events: deque[Event] = deque()
        self._is_running = self._is_paused = False
        self.is_starting = False
        """True while the guard executes another build, and handles no event."""
        self._wake_at = inf
        kernel.post, kernel.owner_of = self.post, self._owner_of
        kernel.programs[GUARD_PROGRAM] = self._check_snapshot

    def start(self, *, has_executive: bool = True) -> None:
        """Start a guard from the record."""
        assert self.core is None
        self.core = core = self.rules.core = Guard(self.release)
        if not self._is_paused:
            self.rules.on_awake()
        self._is_running = True
        record = json.loads(self.record)
        self._carry_out(core, core.start(record, self.kernel.clock.now, has_executive=has_executive))
        self._is_running = False
        self._wake(self.kernel.clock.now)

    def kill(self) -> None:
        """End the guard's process without warning."""
        self._forget()
        self.kernel.on_guard_exited()

    def power_off(self) -> None:
        self._forget()
        self.record = "{}"
        self.kernel.power_off()

    def _forget(self) -> None:
        self.core = self.rules.core = None
        self._events.clear()
        self._is_paused, self.is_starting, self._wake_at = False, False, inf
        self.rules.on_guard_exited()

    def pause(self) -> None:
        """Stop the guard's process. Its events wait."""
        self._is_paused = True
        self.rules.on_asleep()

    def resume(self) -> None:
        if self._is_paused:
            self._is_paused = False
            self.rules.on_awake()
            if self.core is not None:
                self._events.appendleft(Paused(self.kernel.clock.now))
                self.run()

    def post(self, event: Event) -> None:
        """Queue an event, which the guard handles as soon as it can run."""
        if self.core is not None:
            self._events.append(event)
            if not self._is_running:
                self._wake(self.kernel.clock.now)

    def handle(self, events: Sequence[Event]) -> None:
        """Queue events, and let the guard run at once if it can."""
        if self.core is not None:
            self._events.extend(events)
            self.run()

    def run(self) -> None:
        """Handle the events that wait and the ticks that are due."""
        core, events, now = self.core, self._events, self.kernel.clock.now
        if core is None or self._is_running or self._is_paused or self.is_starting:
            return
        self._is_running = True
        for _ in range(EVENTS_MAX):
            if not events and (wake_at := core.wake_at) > now:
                break
            event = events.popleft() if events else _TICK
            self.rules.on_event(event)
            self._carry_out(core, core.handle(event, now))
            if self.core is not core or self.is_starting:
                self._is_running = False
                return
        else:
            raise AssertionError("the guard is in an endless loop")
        self._is_running = False
        self.rules.on_idle()
        self.on_idle()
        if core.is_finished:
            self.kill()
            self.on_exit()
        else:
            self._wake(wake_at)

    def _wake(self, when: float) -> None:
        def wake() -> None:
            if self._wake_at == when:
                self._wake_at = inf
                self.run()

        if when < self._wake_at:
            self._wake_at = when
            self.kernel.clock.later(when - self.kernel.clock.now, wake)

    def _carry_out(self, core: Guard, effects: list[Effect]) -> None:
        for effect in effects:
            if self.core is not core:  # a fence command has switched this machine off
                return
            self.rules.on_effect(effect)
            if type(effect) is Send:
                self._send(effect.report)
            elif type(effect) is Save:
                self.record = json.dumps(core.record())
            elif type(effect) is Reexecute:
                self._reexecute(core, effect)
            else:
                self.kernel.handlers[type(effect)](effect)

    def _owner_of(self, number: int) -> str:
        resource = self.core.context.resources.get(number) if self.core is not None else None
        return "" if resource is None else resource.component

    # Upgrades.

    def _check_snapshot(self, process: Process) -> None:
        Guard("").resume(json.loads(process.input), self.kernel.clock.now)
        process.finish(START_TIME)

    def _reexecute(self, old: Guard, effect: Reexecute) -> None:
        if effect.argv[0] != GUARD_PROGRAM or self.kernel.fault_time("fail exec", ""):
            self.post(ReexecuteFailed("No such file or directory"))
            return
        snapshot, self.is_starting = json.dumps(old.snapshot()), True
        self.kernel.on_guard_executed()
        self.rules.on_asleep()

        def resume() -> None:
            if self.core is old and self._is_paused:
                self.kernel.later(START_TIME, resume)
            elif self.core is old:
                self.core = core = self.rules.core = Guard("", *effect.argv[1:2])
                self.is_starting, self.upgrades = False, self.upgrades + 1
                self.rules.on_awake()
                self.is_resuming = True
                self._carry_out(core, core.resume(json.loads(snapshot), self.kernel.clock.now))
                self.is_resuming = False
                self.run()

        self.kernel.later(START_TIME, resume)
