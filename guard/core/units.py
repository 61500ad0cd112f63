"""A systemd unit. It is released when systemd shows it inactive without a job, and its cgroup is empty.

systemd may not answer for a long time, and may then still start the unit. The guard therefore learns the
unit's cgroup before the start, and keeps killing that cgroup until the unit is released.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import ClassVar, Final, NamedTuple

from aisexec_guard.core.effects import KillCgroup, LookAtCgroup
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
from aisexec_guard.core.unit_names import cgroup_of
from aisexec_guard.protocol import KILL_UNIT, Run

SHOW: Final = ("systemctl", "show", "--property=Id,ActiveState,Job,MainPID,Slice,ControlGroup", "--")
ROOT_SLICE: Final = "-.slice"
"""`SHOW` is followed by the unit's name and by this one."""
STOPPED_STATES: Final = ("inactive", "failed")

KILL_INTERVAL: Final = 0.1
"""Seconds between two kills of the cgroup."""
RETRY_DELAY: Final = 1.0
"""Seconds before systemd is asked again after an attempt that has not released the unit."""


class Shown(NamedTuple):
    """What `systemctl show` says about a unit."""

    state: str
    has_job: bool
    has_main_process: bool
    """True also if that process has left the cgroup, as with PAMName=."""
    cgroup: str
    """The cgroup that the unit has or will get. It is empty for a unit that has none, such as a target."""

    @property
    def is_idle(self) -> bool:
        """True if the unit is active without a main process, as after a oneshot command."""
        return self.state == "active" and not (self.has_job or self.has_main_process)


@dataclass(slots=True, eq=False)
class Unit(Resource):
    name: str = ""
    cgroup: str = ""
    is_unanswered: bool = False
    """True if the last lookup before a start has timed out. systemd could then use an unknown cgroup."""
    has_processes: bool = True
    """False once the unit has been seen active with an empty cgroup. Only its ExecStop can stop it then."""
    is_examined: bool = False
    """True once the guard has looked at the cgroup of the active unit, to decide `has_processes`."""
    command: int = 0
    """The systemctl command whose result counts, or 0."""
    start: int = 0
    """The latest command that may have started the unit, or 0."""
    is_stopping: bool = False
    """True if `command` is a stop, and False if it is a query."""
    is_inactive: bool = False
    """True if systemd has shown the unit inactive during this release, so that only the cgroup is left."""
    ask_at: float = 0.0
    give_up_at: float = inf
    reason: str = ""

    @property
    def ends_at_once(self) -> bool:
        return self.has_processes

    def _show(self, context: Context, timeout: float) -> None:
        self.command = run_tool(context, self, [*SHOW, self.name, ROOT_SLICE], {}, timeout)
        self.is_stopping = False

    def _acquire(self, context: Context, event: Acquire) -> None:
        self.state, self.has_processes, self.is_examined, context.is_dirty = ACQUIRING, True, False, True
        self._show(context, event.request.timeout if isinstance(event.request, Run) else STUCK_TIMEOUT)

    def _on_shown_while_held(self, context: Context, event: Finished) -> None:
        if event.command == self.start and not event.status and self.state is HELD:
            self._show(context, STUCK_TIMEOUT)
        if event.command != self.command:
            return
        self.is_unanswered = self.state is ACQUIRING and event.timed_out
        self.state, self.command = HELD, 0
        shown = self._learn(context, event)
        if shown is not None and shown.is_idle:
            context.emit(LookAtCgroup(self.id, self.cgroup))

    def _learn(self, context: Context, event: Finished) -> Shown | None:
        shown = None if event.status else parse_shown(event.output)
        if shown is not None and shown.cgroup != self.cgroup:
            self.cgroup, context.is_dirty = shown.cgroup, True
        return shown

    def _on_cgroup_seen_while_held(self, context: Context, event: CgroupSeen) -> None:
        if (self.has_processes, self.is_examined) != (event.is_populated, True):
            self.has_processes, self.is_examined, context.is_dirty = event.is_populated, True, True

    def _release(self, context: Context, event: Release) -> None:
        if self.state is not RELEASING:
            self.state, self.command, self.ask_at, self.is_inactive = RELEASING, 0, context.now, False
            self.give_up_at = context.now + max(event.timeout, STUCK_TIMEOUT if self.has_processes else 0.0)
            self.reason = "systemd does not answer"
        self._continue(context)

    def _continue(self, context: Context, event: object = None) -> None:
        is_starting = is_changing(context, self.component)  # systemd may not know of that start yet
        if self.has_processes and self.cgroup:
            context.emit(KillCgroup(self.id, self.cgroup))
        if self.state is RELEASING and context.now >= self.give_up_at:
            self.fail(context, f"{self.name} has not stopped: {self.reason}")
        elif self.is_inactive:
            context.emit(LookAtCgroup(self.id, self.cgroup))
        elif self.state is RELEASING and not self.command and context.now >= self.ask_at and not is_starting:
            self._show(context, self.give_up_at - context.now)
        context.set_deadline(self, context.now + KILL_INTERVAL)

    def _on_finished_while_releasing(self, context: Context, event: Finished) -> None:
        if event.command != self.command:
            return
        self.command = 0
        if self.is_stopping:
            if event.status:
                self.reason = describe_failure(["systemctl", "stop"], event)
            self._show(context, max(self.give_up_at - context.now, RETRY_DELAY))
        elif (shown := self._learn(context, event)) is None:
            self.reason, self.ask_at = describe_failure(SHOW[:2], event), context.now + RETRY_DELAY
        elif shown.state in STOPPED_STATES and not shown.has_job:
            self.is_inactive, self.reason = True, "processes are left in its cgroup"
            self.has_processes = True  # ExecStop has finished, so whatever is left may be killed
            self._continue(context)
        elif context.now >= self.ask_at:
            if shown.is_idle and not self.is_examined:  # further kills would end its ExecStop
                self.has_processes, context.is_dirty = False, True
            stop = [*KILL_UNIT, self.name] if self.has_processes else ["systemctl", "stop", self.name]
            self.reason, self.ask_at = f"it is {shown.state}", context.now + RETRY_DELAY
            timeout = max(self.give_up_at - context.now, RETRY_DELAY)
            self.command, self.is_stopping = run_tool(context, self, stop, {}, timeout), True

    def _on_cgroup_seen_while_releasing(self, context: Context, event: CgroupSeen) -> None:
        if self.is_inactive and not event.is_populated:
            self.state, context.is_dirty = ABSENT, True

    _ENDING: ClassVar[Row] = {
        Release: _release, Timeout: _continue, CgroupSeen: _on_cgroup_seen_while_releasing,
    }  # fmt: skip
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _acquire},
        ACQUIRING: {Finished: _on_shown_while_held, Release: _release, CgroupSeen: ignore, Timeout: ignore},
        HELD: {
            Acquire: _acquire, Finished: _on_shown_while_held,
            CgroupSeen: _on_cgroup_seen_while_held, Release: _release, Timeout: ignore, Upgraded: ignore,
        },
        RELEASING: {**_ENDING, Finished: _on_finished_while_releasing},
        STUCK: {**_ENDING, Finished: ignore, Acquire: _acquire},
    }  # fmt: skip


def parse_shown(output: str) -> Shown | None:
    """Parse the output of SHOW. Return None if it is not understood."""
    unit, _, root = (
        dict(line.partition("=")[::2] for line in part.split("\n")) for part in output.partition("\n\n")
    )
    if "ActiveState" not in unit:
        return None
    cgroup = unit.get("ControlGroup", "")
    if not cgroup and unit.get("Slice") and unit.get("Id"):
        cgroup = cgroup_of(unit["Id"], unit["Slice"], root.get("ControlGroup", ""))
    has_job, has_main_process = (unit.get(name, "") not in ("", "0") for name in ("Job", "MainPID"))
    return Shown(unit["ActiveState"], has_job, has_main_process, cgroup)
