"""How components are started and ended, each kind in its way.

Everything here is a generator that waits where it says `yield` and is resumed with what came of the last
request.  What it returns is why it did not work, or nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from typing import Any, Protocol

from aisexec.services.amf import agents
from aisexec.services.amf.agents import Action
from aisexec.services.amf.model import Check, Component, Kind, Times, Unit
from aisexec.services.amf.notifying import Notice, Notifying
from aisexec.services.amf.participants import Participants
from aisexec.services.amf.recovery import could_not_ask, outcome
from aisexec.services.amf.replicas import names, of_clone, surroundings
from aisexec.services.amf.table import Table
from aisexec.services.programs import Command, Mount, Programs, Ran
from aisexec_ipc.layouts.amf import HaState

Steps = Generator[None, Any, Any]

CHECK_AGAIN = 0.2
"""Seconds until the check of a component is tried again that has just been started."""


REGISTERED_YET = 0.05
"""Seconds until it is looked whether a component that was started has registered."""


NOTICE_ON_ITS_WAY = 1.0
"""Seconds more than an agent may take to be told, before nobody waits for it any more."""


class Node(Protocol):
    """What is needed of the node."""

    programs: Programs
    participants: Participants
    table: Table
    for_agents: Mapping[str, str]
    """See aisexec.services.machine."""
    notifying: Notifying

    @property
    def acts(self) -> bool:
        """Other nodes are heard."""

    @property
    def now(self) -> float: ...
    def forget(self, number: int) -> None:
        """Nothing more comes of this request."""

    def expire(self, number: int, seconds: float) -> None:
        """Whoever waits for what has this number gets `Passed` then."""


class Starter:
    """For one unit."""

    def __init__(
        self,
        unit: Unit,
        node: Node,
        expect: Callable[[], int],
        pause: Callable[[float], Steps],
        fault_of: Callable[[Component], str],
    ) -> None:
        """expect: a number for the request whose outcome is waited for next.  fault_of: what has happened to
        a component meanwhile."""
        self.unit = unit
        self.node = node
        self._programs = node.programs
        self._participants = node.participants
        self._forget = node.forget
        self._expect = expect
        self._pause = pause
        self._fault_of = fault_of
        self.started: dict[str, int] = {}
        """Numbers of the requests for programs and addresses that may end by themselves, by component."""
        self._described: dict[str, str] = {}
        """What agents say of themselves, by component."""
        self._timed: dict[str, tuple[Component, str, bool, Component]] = {}
        """Components, what their times were made from, and how they are with them."""
        self.promoted = ""
        """The component whose agent is, or may be."""

    def here(self, component: Component) -> Component:
        """With the times that it has on this node."""
        if component.kind is not Kind.AGENT:
            return component
        described, promoted = self._described.get(component.name, ""), component.name == self.promoted
        known = self._timed.get(component.name)
        if known is None or known[0] is not component or known[1:3] != (described, promoted):
            timed = agents.timed(component, described, promoted=promoted)
            self._timed[component.name] = known = component, described, promoted, timed
        return known[3]

    def start(self, component: Component) -> Steps:
        """Until it works."""
        if component.kind is Kind.AGENT:
            return (yield from self._agent(component))
        why = (yield from self._prepare(component)) or (yield from self._begin(component))
        if not why and component.aware:
            why = yield from self._registration(component)
        return why or (yield from self._first_check(component))

    def _prepare(self, component: Component) -> Steps:
        if not component.prepare:
            return ""
        command = self.command(component, component.prepare)
        if component.kind is Kind.AGENT:
            active = " ".join(names(self.node.table, self.unit, HaState.ACTIVE, confirmed=False))
            env = {**agents.environment(component, self.unit.node), **self.node.for_agents, **command.env}
            command = Command(component.prepare, {**env, "SA_AMF_ACTIVE_NODE": active}, keeps=False)
        self._programs.run(self._expect(), component.name, command, self.here(component).times.instantiate)
        event = yield
        return f"{component.prepare[0]} {outcome(event)}" if event.status or event.timed_out else ""

    def _begin(self, component: Component) -> Steps:
        timeout = component.times.instantiate
        if component.kind is Kind.ADDRESS:
            number = self._expect()
            self._programs.add_address(number, component.name, component.address, component.device)
            if not (problem := (yield).problem):
                self.started[component.name] = number
            return problem
        if component.kind is Kind.MOUNT:
            self._programs.mount(self._expect(), component.name, Mount(*component.mount), timeout)
            return (yield).problem
        if component.kind is Kind.CLEANUP:  # the guard has to know of it
            command = self.command(component, ("true",))._replace(last=True)
            self._programs.run(self._expect(), component.name, command, timeout)
            return "" if (yield).status == 0 else "it cannot be prepared"
        if component.kind is Kind.PROGRAM or component.aware:  # its command may stay, or leave it behind
            return (yield from self._program(component))
        return (yield from self._run(component, component.instantiate, timeout, keeps=True))

    def describe(self, component: Component) -> Steps:
        """An agent says what it can do, and how long that takes."""
        described = yield from self._ask(component, Action("meta-data", agents.DESCRIBE_TIME))
        self._described[component.name] = described.output

    def look_again(self, component: Component) -> Steps:
        """An executive before this one has started it, and may have been about to change its role."""
        if component.kind is Kind.AGENT:
            yield from self.describe(component)
        if component.promotes:
            found = yield from self._ask(component, Action("monitor", self._times_of(component)[1].duration))
            if found.status in agents.PROMOTED:
                self.promoted = component.name
            elif found.status in (*agents.RUNS, agents.DOES_NOT_RUN):  # else nothing new is known
                self.promoted = ""

    def _agent(self, component: Component) -> Steps:
        """It says what it needs, then whether it runs already, and is started."""
        yield from self.describe(component)
        times, check = self._times_of(component)
        found = yield from self._ask(component, Action("monitor", check.duration))
        if found.status in agents.HOPELESS:
            return agents.answer(found)
        may_stay = () if component.promotes else agents.RUNS
        if found.status not in (*may_stay, agents.DOES_NOT_RUN):  # something is left of it
            stopped = yield from self._ask(component, Action("stop", times.terminate), keeps=True)
            if stopped.status:
                return f"it is there and cannot be stopped: {agents.answer(stopped)}"
        if why := (yield from self._prepare(component)):
            return why
        yield from self.notify(component, "start")
        started = yield from self._ask(component, Action("start", times.instantiate), keeps=True)
        if started.status:
            return agents.answer(started)
        self.told_after(component, "start")
        why = yield from self.wrong_with(component)
        return why and f"it was started, but {why}"

    def _times_of(self, component: Component) -> tuple[Times, Check]:
        here = self.here(component)
        assert here.check is not None
        return here.times, here.check

    def wrong_with(self, component: Component) -> Steps:
        """What an agent says of it now."""
        check = self._times_of(component)[1]
        monitor = Action("monitor", check.duration, check.period)
        return self.complaint(component, (yield from self._ask(component, monitor)))

    def change_role(self, component: Component, operation: str) -> Steps:
        """Promote it, or demote it: why it is not so then.  It counts as promoted until it was demoted."""
        described = self._described.get(component.name, "")
        timeout = agents.seconds(agents.actions_of(described).get(operation, {}), "timeout")
        action = Action(operation, timeout or agents.START_TIME)
        self.promoted = component.name
        yield from self.notify(component, operation)
        changed = yield from self._ask(component, action, keeps=True)
        if changed.status:
            return agents.answer(changed)
        self.told_after(component, operation)
        if operation == "promote":
            return ""
        self.promoted = ""
        if why := (yield from self.wrong_with(component)):
            self.promoted = component.name
        return why

    def notify(self, component: Component, operation: str) -> Steps:
        """Tell the agents of all replicas what this one is about to do."""
        timeout = self._time_to_notify(component)
        if timeout and component.promotes and self.node.acts:
            number = self._expect()
            self.node.expire(number, timeout + NOTICE_ON_ITS_WAY)
            self.node.notifying.begin(Notice(operation, False, self.unit), number)
            yield

    def told_after(self, component: Component, operation: str) -> None:
        """And what it has done: nobody waits for that."""
        if self._time_to_notify(component) and component.promotes and self.node.acts:
            self.node.notifying.begin(Notice(operation, True, self.unit), 0)

    def _time_to_notify(self, component: Component) -> float:
        """0: its agent does not want to be told."""
        action = agents.actions_of(self._described.get(component.name, "")).get("notify")
        return 0.0 if action is None else agents.seconds(action, "timeout") or agents.NOTIFY_TIME

    def notice(self, component: Component, notice: Notice) -> tuple[Command, float] | None:
        """Its agent is told that, if it wants to be; with the time that this may take."""
        timeout = self._time_to_notify(component)
        if not timeout:
            return None
        told = {"type": "post" if notice.behind else "pre", "operation": notice.operation}
        more = surroundings(self.node.table, self.unit, notice.operation, notice.actor)
        more |= {f"OCF_RESKEY_CRM_meta_notify_{name}": value for name, value in told.items()}
        here = self._with_commands(component)
        return agents.command(here, self.unit.node, Action("notify", timeout), more, keeps=False), timeout

    def _with_commands(self, component: Component) -> Component:
        here, clone = self.here(component), of_clone(self.node.table, self.unit)
        return replace(here, env=(*self.node.for_agents.items(), *clone.items(), *here.env))

    def _ask(self, component: Component, action: Action, *, keeps: bool = False) -> Steps:
        command = self._agents_command(component, action, keeps=keeps)
        self._programs.run(self._expect(), component.name, command, action.timeout)
        return (yield)

    def _agents_command(self, component: Component, action: Action, *, keeps: bool = False) -> Command:
        here = self._with_commands(component)
        more = surroundings(self.node.table, self.unit, action.name, self.unit)
        return agents.command(here, self.unit.node, action, more, keeps=keeps)

    def action(self, component: Component, name: str) -> Command:
        """Of an agent that has not described itself."""
        return self._agents_command(component, Action(name, agents.STOP_TIME))

    def check(self, component: Component) -> Command:
        """Is it well?"""
        here = self.here(component).check
        assert here is not None
        if component.kind is Kind.AGENT:
            return self._agents_command(component, Action("monitor", here.duration, here.period))
        return self.command(component, here.argv)

    def complaint(self, component: Component, event: Ran) -> str:
        """What a check has found wrong."""
        if component.kind is Kind.AGENT:
            wanted = agents.PROMOTED if component.name == self.promoted else agents.RUNS
            return "" if event.status in wanted else f"is not well: {agents.answer(event)}"
        if not (event.status or event.timed_out):
            return ""
        if component.check is not None and could_not_ask(component.check.argv, event):
            return ""
        return f"is not well: its check {outcome(event)}"

    def listen(self, component: Component, number: int) -> None:
        """To systemd, for what it has started."""
        self.started[component.name] = number
        self._programs.watch_unit(number, component.name, component.systemd_unit)

    def _stop_listening(self, component: Component) -> None:
        """It does not end by itself any more."""
        number = self.started.pop(component.name, 0)
        self._forget(number)
        if component.systemd_unit and number:
            self._programs.unwatch(number)

    def still_wrong_with(self, component: Component) -> Steps:
        """What its check says now; it has one."""
        if component.kind is Kind.AGENT:
            return (yield from self.wrong_with(component))
        check = component.check
        return "has none" if check is None else (yield from self._run(component, check.argv, check.duration))

    def end(self, component: Component) -> Steps:
        """Until nothing is left of it."""
        self._stop_listening(component)
        times = self.here(component).times
        if component.kind is Kind.ADDRESS:
            number = self._expect()
            self._programs.remove_address(number, component.name, component.address)
            problem = (yield).problem
            self._forget(number)
            return problem
        if component.kind is Kind.MOUNT:
            directory = Mount(*component.mount).directory
            self._programs.unmount(self._expect(), component.name, directory, times.terminate)
            return (yield).problem
        yield from self.notify(component, "stop")
        asked = False
        if component.kind not in (Kind.CLEANUP, Kind.AGENT):  # theirs is the ending command
            asked = (yield from self._ask_to_end(component)) and component.kind is Kind.PROGRAM
        self._programs.stop(self._expect(), component.name, times.terminate, asked=asked)
        if not (problem := (yield).problem):
            self.told_after(component, "stop")
        return problem

    def end_strange(self, component: Component) -> Steps:
        """It was started in another way than it would be today: the guard knows how it ends."""
        self._stop_listening(component)
        self._programs.stop(self._expect(), component.name, component.times.terminate)
        return (yield).problem

    def _ask_to_end(self, component: Component) -> Steps:
        """By its commands.  Has one succeeded?"""
        times = component.times
        for argv, timeout in ((component.terminate, times.terminate), (component.cleanup, times.cleanup)):
            if argv and not (yield from self._run(component, argv, timeout)):
                return True
        return False

    def command(self, component: Component, argv: tuple[str, ...], *, keeps: bool = False) -> Command:
        """With its environment.  keeps: what it leaves running is the component."""
        env = {
            "SA_AMF_COMPONENT_NAME": component.name,
            "SA_AMF_NODE": self.unit.node,
            **({} if component.standby else {"SA_AMF_HA_STATE": "ACTIVE"}),
            **dict(component.env),
        }
        ending = component.cleanup or (() if component.kind is Kind.PROGRAM else component.terminate)
        identity = component.user, component.directory, component.limits
        return Command(argv, env, ending, keeps, True, *identity, last=keeps and component.carries)

    def _program(self, component: Component) -> Steps:
        number = self._expect()
        self._programs.start(number, component.name, self.command(component, component.instantiate))
        event = yield
        if not event.problem:
            self.started[component.name] = number
        return event.problem

    def _run(
        self, component: Component, argv: tuple[str, ...], timeout: float, *, keeps: bool = False
    ) -> Steps:
        command = self.command(component, argv, keeps=keeps)
        self._programs.run(self._expect(), component.name, command, timeout)
        event = yield
        return f"{argv[0]} {outcome(event)}" if event.status or event.timed_out else ""

    def _registration(self, component: Component) -> Steps:
        """It counts as started when it has registered."""
        waited = 0.0
        while component.name not in self._participants.registered:
            if fault := self._fault_of(component):
                return f"it {fault}"
            if waited >= component.times.instantiate:
                return f"it has not registered in {waited:.0f} s"
            yield from self._pause(REGISTERED_YET)
            waited += REGISTERED_YET
        return ""

    def _first_check(self, component: Component) -> Steps:
        """It counts as started when its check succeeds."""
        check = component.check
        if check is None:
            return ""
        until = self.node.now + component.times.instantiate
        while not (fault := self._fault_of(component)):
            why = yield from self._run(component, check.argv, check.duration)
            if not why or self.node.now >= until:
                return why and f"its check fails: {why}"
            yield from self._pause(CHECK_AGAIN)
        return f"it {fault}"
