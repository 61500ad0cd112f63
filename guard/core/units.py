"""A systemd unit. It is released when its members are inactive without a job, and have no processes left.

systemd may not answer for a long time, and may then still start a member. The guard therefore learns their
cgroups before the start, and keeps killing those cgroups until the unit is released.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import ClassVar, Final

from aisexec_guard.core.effects import KeepAtShutdown, KillCgroup, LookAtCgroup
from aisexec_guard.core.events import CgroupSeen
from aisexec_guard.core.processes import STUCK_TIMEOUT, describe_failure, is_changing, run_tool
from aisexec_guard.core.resource import (
    ABSENT,
    ACQUIRING,
    HELD,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Finished,
    Release,
    Resource,
    Row,
    Table,
    Timeout,
    Upgraded,
    ignore,
)
from aisexec_guard.core.unit_members import (
    SHOW,
    Member,
    Query,
    find_members,
    has_other_members,
    parse_properties,
)
from aisexec_guard.core.unit_names import full_name
from aisexec_guard.protocol import KILL_UNIT, Run

NO_ANSWER: Final = "systemd does not answer"
KILL_INTERVAL: Final = 0.1
"""Seconds between two kills of the cgroup."""
RETRY_DELAY: Final = 1.0
"""Seconds before systemd is asked again after an attempt that has not released the unit."""
LOGIN_DELAY: Final = 1.0
"""Seconds after a start at which the guard looks for login sessions, which would outlive a crashed `su`."""


@dataclass(slots=True, eq=False)
class Unit(Resource):
    name: str = ""
    members: list[str] = field(default_factory=list)
    """The units that belong to this one, including itself, in their stop order."""
    cgroup: str = ""
    triggered_cgroups: list[str] = field(default_factory=list)
    is_unanswered: bool = False
    """True if the last lookup before a start has timed out. systemd could then use an unknown cgroup."""
    has_processes: bool = True
    """False if a member's work can outlast its processes, so that systemd has to stop it."""
    has_container: bool = False
    """True if a member has a container, which would outlive a kill and so make the unit seem stopped."""
    was_populated: bool = True
    """False if the running unit had no processes. SIGKILL could then only hit its stop command."""
    has_escaped: bool = False
    """True once a process has been seen outside the cgroups."""
    is_overdue: bool = False
    """True if systemd has not stopped a populated unit within the stop timeout."""
    outputs: list[str] = field(default_factory=list)
    """The outputs of the queries of the current lookup."""
    spared: list[str] = field(default_factory=list)
    """The units that the current lookup leaves out."""
    query_timeout: float = 0.0
    command: int = 0
    """The systemctl command whose result counts, or 0."""
    start: int = 0
    """The latest command that may have started the unit, or 0."""
    is_stopping: bool = False
    """True if `command` is a stop, and False if it is a query."""
    is_inactive: bool = False
    """True if systemd has shown all members inactive during this release, so only processes are left."""
    is_urgent: bool = False
    """True if the guard stops everything, so that other nodes rely on its kills."""
    ask_at: float = 0.0
    give_up_at: float = inf
    reason: str = ""

    @property
    def ends_at_once(self) -> bool:
        return self.has_processes

    @property
    def is_plain(self) -> bool:
        """True if the unit is only its cgroup, so that a planned stop needs no new lookup."""
        return len(self.members) <= 1 and not self.has_escaped

    @property
    def is_awaiting_commands(self) -> bool:
        is_ended_by_kill = self.has_processes and self.cgroup and self.is_plain
        return self.state is RELEASING and not is_ended_by_kill

    @property
    def stop_command(self) -> list[str]:
        """The command that stops all members. A trigger starts nothing once its stop is queued."""
        return ["systemctl", "stop", *(self.members or [self.name])]

    @property
    def _cgroups(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.cgroup, *self.triggered_cgroups)))

    def look_at_processes(self, context: Context, event: object = None) -> None:
        """Have the descendants noted that have left the cgroups, while their parents still live."""
        context.emit(LookAtCgroup(self.id, self._cgroups))

    # Lookups.

    def look_up_again(self, context: Context, event: object = None) -> None:
        self._show(context, STUCK_TIMEOUT)

    def _show(self, context: Context, timeout: float) -> None:
        """Begin a lookup."""
        self.outputs = []
        self.spared = []
        self.query_timeout = timeout
        self.is_stopping = False
        self._ask(context)

    def _find_spared(self, context: Context) -> None:
        """Spare what another service names, and what another step still runs. This visits all units."""
        service = context.named_units.get(full_name(self.name))
        held = (unit for unit in context.resources.values() if isinstance(unit, Unit) and unit.state is HELD)
        self.spared = [name for name, other in context.named_units.items() if other != service]
        self.spared += [full_name(unit.name) for unit in held]

    def _ask(self, context: Context) -> list[Member] | None:
        found = find_members(self.name, self.spared, self.outputs)
        if not isinstance(found, Query):
            return found
        self.command = run_tool(context, self, list(found.argv), {}, self.query_timeout)
        return None

    def _learn(self, context: Context, event: Finished) -> list[Member] | None:
        """Continue a lookup. Return the members, [] after a failure, or None while it lasts."""
        shown = [] if self.outputs else parse_properties(event.output)
        if shown and has_other_members(self.name, shown[0]):
            self._find_spared(context)
        self.outputs.append(event.output)
        members = [] if event.status else self._ask(context)
        if members is not None:
            self.command = 0
            self.outputs = []
            self.spared = []
        if members:
            self._adopt(context, members)
        return members

    def _adopt(self, context: Context, members: list[Member]) -> None:
        recorded = self._cgroups, self.has_processes
        cgroups = {member.name: member.cgroup for member in members}
        self.members = list(cgroups)
        self.cgroup = cgroups.pop(self.name)
        # systemd forgets what a stopped trigger has started if the trigger's file is gone.
        earlier = self.triggered_cgroups if self.state is RELEASING else []
        self.triggered_cgroups = sorted({*earlier, *cgroups.values()} - {""})
        self.has_processes = not any(member.needs_stop for member in members)
        self.has_container = any(member.has_container for member in members)
        if needs := sorted({need for member in members for need in member.needs}):
            context.emit(KeepAtShutdown(self.component, needs))
        context.is_dirty |= recorded != (self._cgroups, self.has_processes)
        if not all(member.is_stopped for member in members):
            main_pids = tuple(pid for member in members for pid in member.main_pids)
            context.emit(LookAtCgroup(self.id, self._cgroups, main_pids))

    # A unit that is held.

    def _acquire(self, context: Context, event: Acquire) -> None:
        self.state = ACQUIRING
        self.was_populated = True  # the unit counts as having processes until its cgroup has been seen
        self.is_overdue = False  # the next stop gets its full time, even if the last one was late
        context.is_dirty = True  # the record must list the unit before anything starts it
        self._show(context, event.request.timeout if isinstance(event.request, Run) else STUCK_TIMEOUT)

    def _on_shown_while_held(self, context: Context, event: Finished) -> None:
        if event.command == self.start and not event.status and self.state is HELD:
            self.look_up_again(context)
            context.set_deadline(self, context.now + LOGIN_DELAY)
        if event.command == self.command and self._learn(context, event) is not None:
            self.is_unanswered = self.state is ACQUIRING and event.timed_out
            self.state = HELD

    def _on_cgroup_seen_while_held(self, context: Context, event: CgroupSeen) -> None:
        context.is_dirty |= self.was_populated != event.is_populated
        self.was_populated = event.is_populated
        self.has_escaped |= event.has_escaped

    # The release.

    @property
    def _is_killed(self) -> bool:
        return self.has_processes or self.is_overdue or self.is_inactive

    def _release(self, context: Context, event: Release) -> None:
        self.is_urgent = event.is_urgent or (self.is_urgent and self.state is RELEASING)
        if self.state is not RELEASING:
            self.state = RELEASING
            self.command = 0  # the answer to an earlier query no longer counts
            self.ask_at = context.now
            self.is_inactive = False
            self.give_up_at = context.now + max(event.timeout, STUCK_TIMEOUT if self.has_processes else 0.0)
            self.reason = NO_ANSWER
        self._continue(context)

    def on_command_queued(self, context: Context) -> None:
        """Wait for the release's first answer, unless that would postpone the kill of an overdue unit."""
        may_wait = self._is_killed or not self.was_populated
        if self.state is RELEASING and self.reason == NO_ANSWER and may_wait:
            self.give_up_at = max(self.give_up_at, context.now + STUCK_TIMEOUT)

    def _continue(self, context: Context, event: Timeout | None = None) -> None:
        # In maintenance, the guard can outlive systemd at a shutdown. It then only empties the cgroups.
        self.is_inactive |= context.has_systemd_exited
        is_starting = is_changing(context, self.component)  # systemd may not know of that start yet
        # A kill would end ExecStop but not the container, and the unit would then count as stopped. So a unit
        # with a container is killed only when the guard stops everything.
        may_kill = self.was_populated and (self.is_urgent or not self.has_container)
        if context.now >= self.give_up_at and may_kill and not self._is_killed:
            # Other nodes now take over, so the guard stops waiting for systemd and kills the processes.
            self.is_overdue = True
            self.give_up_at = context.now + STUCK_TIMEOUT
        if self._is_killed and self._cgroups:
            context.emit(KillCgroup(self.id, self._cgroups))
        if self.state is RELEASING and context.now >= self.give_up_at:
            self.fail(context, f"{self.name} has not stopped: {self.reason}", timed_out=True)
        elif self.is_inactive:
            self.look_at_processes(context)
        elif self.state is RELEASING and not self.command and context.now >= self.ask_at and not is_starting:
            self._show(context, self.give_up_at - context.now)
        # In a planned stop of hundreds of units, frequent kills would take the CPU from systemd.
        # Stuck units are polled less too, because hundreds of them would keep systemd from recovering.
        left = inf if self.state is STUCK else self.give_up_at - context.now
        delay = min(RETRY_DELAY, left) if self.command and not self.is_urgent else 0.0
        context.set_deadline(self, context.now + max(delay, KILL_INTERVAL))

    def _on_finished_while_releasing(self, context: Context, event: Finished) -> None:
        if event.command != self.command:
            return
        self.command = 0
        if self.is_stopping:
            if event.status:
                self.reason = describe_failure(["systemctl", "stop"], event)
            self._show(context, max(self.give_up_at - context.now, RETRY_DELAY))
        elif (members := self._learn(context, event)) is None:
            return
        elif not members:
            self.reason = describe_failure(SHOW[:2], event)
            self.ask_at = context.now + RETRY_DELAY
        elif (left := next((member for member in members if not member.is_stopped), None)) is None:
            self.is_inactive = True
            self.reason = "processes are left in its cgroup"
            self._continue(context)
        elif context.now >= self.ask_at:
            is_alone = self.cgroup and len(members) == 1
            stop = [*KILL_UNIT, self.name] if self._is_killed and is_alone else self.stop_command
            self.reason = f"{'it' if left.name == self.name else left.name} is {left.state}"
            self.ask_at = context.now + RETRY_DELAY
            timeout = max(self.give_up_at - context.now, RETRY_DELAY)
            self.command = run_tool(context, self, stop, {}, timeout)
            self.is_stopping = True

    def _on_cgroup_seen_while_releasing(self, context: Context, event: CgroupSeen) -> None:
        if self.is_inactive and not event.is_populated:
            self.state = ABSENT
            context.is_dirty = True

    _ENDING: ClassVar[Row] = {
        Release: _release, Timeout: _continue, CgroupSeen: _on_cgroup_seen_while_releasing,
    }  # fmt: skip
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _acquire},
        ACQUIRING: {Finished: _on_shown_while_held, Release: _release, CgroupSeen: ignore, Timeout: ignore},
        HELD: {
            Acquire: _acquire, Finished: _on_shown_while_held,
            CgroupSeen: _on_cgroup_seen_while_held, Release: _release, Timeout: look_at_processes,
            Upgraded: look_up_again,
        },
        RELEASING: {**_ENDING, Finished: _on_finished_while_releasing},
        STUCK: {**_ENDING, Finished: ignore, Acquire: _acquire},
    }  # fmt: skip
