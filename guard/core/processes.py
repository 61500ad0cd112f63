"""A started program with all its descendants. It is released when none of them is left.

The guard also finds the processes that `su`, `runuser`, `setsid` or a login have moved to another session,
user or cgroup, and needs no cgroups for that. <!-- promise: guard-finds-descendants -->

If the guard is killed, each program's shim kills that program and its descendants, and the next guard stops
everything else. <!-- promise: guard-killed --> If the shim is killed too, the next guard can find the
descendants only by their cgroup. They then survive on a system without cgroups, or if a login has moved them
to another cgroup.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import ClassVar, Final

from aisexec_guard.core.effects import (
    AS_GUARD,
    USER_LOOKUP_TIMEOUT,
    Freeze,
    Identity,
    Kill,
    LookAtProcesses,
    Spawn,
    Terminate,
    Thaw,
    UserLookup,
)
from aisexec_guard.core.events import Emptied, Executed, Exited, ProcessesSeen, Queued
from aisexec_guard.core.resource import (
    ABSENT,
    ACQUIRING,
    FROZEN,
    HELD,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Finished,
    Hung,
    Rank,
    Release,
    Resource,
    Resume,
    Row,
    Suspend,
    Table,
    Timeout,
    Upgraded,
    ignore,
)
from aisexec_guard.protocol import (
    HUNG_BEFORE_EXEC,
    NODE_CHECK_PREFIX,
    TEXT_MAX,
    Ended,
    Ran,
    Started,
)

NOT_EXECUTED: Final = 127
"""The exit status of a command that could not be executed, as in a shell."""
KILLED: Final = -9
HUNG_TIMEOUT: Final = 5.0
"""Seconds after SIGKILL at which the surviving processes count as hung on a file system."""
STUCK_TIMEOUT: Final = 10.0
"""Seconds after SIGKILL at which the surviving processes are reported as stuck."""
RELOAD_TIMEOUT: Final = 5.0
"""The seconds for which a systemctl command may wait for systemd to read the drop-ins."""
USER_LOOKUP_SHARE: Final = 0.25
"""The part of a short timeout that a command may spend waiting for the name service."""
LEFTOVERS: Final = "what an earlier guard has started"
"""Stands for a component, because the processes of a crashed guard cannot be told apart."""


class Role(StrEnum):
    SERVICE = "service"
    """The process of a Start request."""
    ACTION = "action"
    """A command that starts or promotes something. What it leaves running joins the component."""
    CHECK = "check"
    """Any other command of a Run request."""
    MOUNTER = "mounter"
    """mount(8), and then the server that it may leave running."""
    TOOL = "tool"
    """A command that stops or examines another resource. It is no part of the component's stop."""


@dataclass(slots=True, eq=False)
class Processes(Resource):
    role: str = Role.CHECK
    program: str = ""
    number: int = 0
    """The request that the reports answer, or 0 if nothing more is reported."""
    owner: int = 0
    """The resource that gets Finished, or 0."""
    is_leased: bool = True
    keeps: bool = False
    """True if what a successful command leaves running is not killed."""
    timeout: float = inf
    is_resident: bool = False
    """True for a check that repeats its test. `timeout` and `began_at` then apply to the latest test."""
    began_at: float = 0.0
    is_executed: bool = False
    is_running: bool = True
    """True until the main process has exited."""
    is_inherited: bool = False
    """True if an earlier executive has requested the command."""
    exec_problem: str = ""
    killed_at: float = inf

    @property
    def is_changing(self) -> bool:
        """True while the command may still start something."""
        return self.role in (Role.ACTION, Role.MOUNTER) and self.is_running

    @property
    def is_start(self) -> bool:
        return self.role in (Role.SERVICE, Role.ACTION)

    @property
    def is_awaited(self) -> bool:
        is_command = self.role != Role.SERVICE and not self.is_resident
        return self.state is RELEASING or (is_command and self.is_running)

    @property
    def is_harmless(self) -> bool:
        """True for a command that starts nothing and needs no lease, such as a probe or a node check."""
        return self.role == Role.CHECK and not (self.is_leased or self.keeps)

    @property
    def rank(self) -> Rank:
        if self.is_changing:
            return Rank.FIRST
        return Rank.LAST if self.role == Role.MOUNTER else Rank.PROCESSES

    @property
    def ends_at_once(self) -> bool:
        return self.rank is not Rank.LAST

    def mute(self) -> None:
        """Report nothing more about the processes."""
        self.number = self.owner = 0

    def set_timeout(self, context: Context, seconds: float) -> None:
        """Replace the timeout of a running command. The time that it has had so far still counts."""
        if self.is_running and self.state in (ACQUIRING, HELD) and seconds != self.timeout:
            context.set_deadline(self, self.deadline + seconds - self.timeout)
            self.timeout = seconds

    def _spawn(self, context: Context, event: Acquire) -> None:
        self.state = ACQUIRING
        self.began_at = context.now
        context.emit(event.request)
        delay = RELOAD_TIMEOUT if self.program == "systemctl" else 0.0
        context.set_deadline(self, context.now + self.timeout + delay)

    def _on_queued(self, context: Context, event: Queued) -> None:
        """Do not count the time in a queue that moves."""
        if self.state is ACQUIRING:
            context.set_deadline(self, context.now + self.timeout + RELOAD_TIMEOUT)
            if (owner := context.resources.get(self.owner)) is not None:
                owner.on_command_queued(context)

    def _on_executed(self, context: Context, event: Executed) -> None:
        self.is_executed = True
        self.exec_problem = event.problem[:TEXT_MAX]
        if self.state in (ACQUIRING, FROZEN):
            context.set_deadline(self, inf if self.role == Role.SERVICE else context.now + self.timeout)
        if self.state is ACQUIRING:
            self.state = HELD
        if self.role == Role.SERVICE and self.number:
            context.send(Started(self.number, self.exec_problem))
            if event.problem:
                self.mute()

    def _on_exited(self, context: Context, event: Exited) -> None:
        assert self.is_running
        self.is_running = False
        if self.state not in (RELEASING, STUCK):
            context.set_deadline(self, inf)
        if self.role == Role.SERVICE:
            if self.number:
                context.report_end(self.component, Ended(self.number, event.status, event.output))
            return
        output = self.exec_problem or event.output
        survivors = event.survivors if self.component.startswith(NODE_CHECK_PREFIX) else ""
        self._answer(context, event.status, output, timed_out=False, survivors=survivors)
        if event.status or not self.keeps:
            self._kill(context)

    def _answer(
        self, context: Context, status: int, output: str, *, timed_out: bool, survivors: str = ""
    ) -> None:
        context.answer(Ran(self.number, status, timed_out, output, survivors))
        if self.owner:
            context.events.append(Finished(self.owner, self.id, status, timed_out, output))
        self.mute()

    def _on_emptied(self, context: Context, event: Emptied) -> None:
        self.state = ABSENT

    def _on_timeout(self, context: Context, event: Timeout) -> None:
        was_paused = self.state is FROZEN or context.resumed_at > self.began_at
        if was_paused and (self.is_leased or self.is_resident):
            self.began_at = context.now  # the command has not had its time
            context.set_deadline(self, context.now + self.timeout)
        else:
            context.emit(LookAtProcesses(self.id))  # it may have finished while the guard did not run

    def _on_seen_at_timeout(self, context: Context, event: ProcessesSeen) -> None:
        has_new_deadline = self.deadline < inf
        is_started_service = self.role == Role.SERVICE and self.is_executed
        if not self.is_running or has_new_deadline or is_started_service:
            return
        if self.is_resident and context.now < event.next_test_at + self.timeout:
            self.began_at = event.next_test_at
            context.set_deadline(self, self.began_at + self.timeout)
            return
        if self.role != Role.SERVICE:
            output = event.output if self.is_executed else HUNG_BEFORE_EXEC
            self._answer(context, KILLED, output, timed_out=True)
        elif self.number:
            problem = f"{self.program} timed out: {HUNG_BEFORE_EXEC}"
            context.send(Started(self.number, problem, timed_out=True))
        self.mute()
        self._kill(context)

    def _freeze(self, context: Context, event: Suspend) -> None:
        self.state = FROZEN
        context.emit(Freeze(self.id))

    def _thaw(self, context: Context, event: Resume) -> None:
        self.state = HELD if self.is_executed else ACQUIRING
        context.emit(Thaw(self.id))
        if self.is_resident and self.is_running:
            self.began_at = context.now
            context.set_deadline(self, context.now + self.timeout)

    def _release(self, context: Context, event: Release) -> None:
        self.mute()
        if event.is_urgent or event.timeout <= 0 or self.rank is Rank.FIRST:
            self._kill(context)
        elif self.state is not RELEASING:
            self.state = RELEASING
            context.set_deadline(self, context.now + event.timeout)
            # The unmount has told a FUSE server to exit, and a signal could cut its last writes short.
            if not event.is_asked and self.rank is not Rank.LAST:
                context.emit(Terminate(self.id))
        elif self.killed_at == inf:
            context.set_deadline(self, min(self.deadline, context.now + event.timeout))

    def _kill(self, context: Context, event: object = None) -> None:
        if self.state is not RELEASING or self.killed_at == inf:
            self.state = RELEASING
            self.killed_at = context.now
            context.set_deadline(self, context.now + HUNG_TIMEOUT)
            context.emit(Kill(self.id))

    def _on_release_timeout(self, context: Context, event: Timeout) -> None:
        if self.killed_at == inf:
            self._kill(context)
        elif context.now < self.killed_at + STUCK_TIMEOUT:
            context.events.append(Hung(self.component))
            context.set_deadline(self, self.killed_at + STUCK_TIMEOUT)
        else:
            context.emit(LookAtProcesses(self.id))

    def _on_seen_after_kill(self, context: Context, event: ProcessesSeen) -> None:
        if context.now >= self.killed_at + STUCK_TIMEOUT:
            self.fail(context, f"processes are stuck in the kernel after SIGKILL: {event.names}")

    _ALWAYS: ClassVar[Row] = {
        Queued: _on_queued, Executed: _on_executed, Exited: _on_exited, Emptied: _on_emptied,
    }  # fmt: skip
    _ALIVE: ClassVar[Row] = {**_ALWAYS, Timeout: _on_timeout, ProcessesSeen: _on_seen_at_timeout}
    # SIGTERM comes with SIGCONT, so processes that must not act are killed instead.
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _spawn},
        ACQUIRING: {**_ALIVE, Release: _release, Suspend: _freeze,},
        HELD: {**_ALIVE, Release: _release, Suspend: _freeze, Upgraded: ignore},
        FROZEN: {**_ALIVE, Release: _kill, Resume: _thaw},
        RELEASING: {
            **_ALWAYS, Timeout: _on_release_timeout, ProcessesSeen: _on_seen_after_kill, Release: _release,
            Suspend: _kill,
        },
        STUCK: {**_ALWAYS, ProcessesSeen: ignore, Release: _kill, Suspend: ignore,},
    }  # fmt: skip


def spawn(
    context: Context,
    processes: Processes,
    argv: Sequence[str],
    env: Mapping[str, str],
    identity: Identity = AS_GUARD,
    *,
    is_urgent: bool = False,
) -> int:
    """Start a program as the resource `processes`, and return the resource's id."""
    context.add(processes).program = "".join(argv[:1])
    # A component's name ends in that of its service. The output of a command goes in the reply instead.
    log = processes.component.rpartition("=")[2] if processes.role == Role.SERVICE else ""
    lookup = _user_lookup(context, processes)
    effect = Spawn(
        processes.id, processes.component, argv, env, identity, log, is_urgent, processes.is_harmless, lookup
    )
    context.deliver(processes, Acquire(effect))
    return processes.id


def _user_lookup(context: Context, command: Processes) -> UserLookup:
    if command.is_start:
        return UserLookup(is_start=True)
    resources = context.components.get(command.component, ())
    has_started = any(isinstance(resource, Processes) and resource.is_start for resource in resources)
    timeout = min(USER_LOOKUP_TIMEOUT, USER_LOOKUP_SHARE * command.timeout)
    return UserLookup(reuses_start=has_started, timeout=timeout)


def run_tool(
    context: Context, owner: Resource, argv: Sequence[str], env: Mapping[str, str], timeout: float
) -> int:
    """Run a command for a resource, which gets Finished. Return the command's id."""
    tool = Processes(
        component=owner.component,
        role=Role.TOOL,
        owner=owner.id,
        is_leased=False,
        keeps=True,
        timeout=timeout,
    )
    return spawn(context, tool, argv, env, is_urgent=owner.is_awaiting_commands)


def end_resident_checks(context: Context, number: int) -> None:
    """Kill the resident check of a request. The number 0 selects those whose executive has exited."""
    for check in list(context.resources.values()):
        if isinstance(check, Processes) and check.is_resident and check.number == number:
            context.deliver(check, Release(timeout=0.0, is_urgent=True))


def is_changing(context: Context, component: str) -> bool:
    """Return True while a command may still start something for a component."""
    return any(
        isinstance(resource, Processes) and resource.is_changing
        for resource in context.components.get(component, ())
    )


def describe_failure(argv: Sequence[str], event: Finished) -> str:
    how = "timed out" if event.timed_out else f"failed with status {event.status}"
    return f"{' '.join(argv)} {how}: {event.output}"
