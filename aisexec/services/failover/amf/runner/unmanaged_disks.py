"""Finds the disks that this node's services mount without the protection of an exclusive disk.

`config check` refuses both kinds, but an installed amf.conf may have them:

    required    a disk that a systemd unit requires, and that is no step; systemd would never unmount it
    copied      the disk of a step whose service has several copies

This file knows what is mounted here, and unmounts the required disks. cluster/unmanaged_mounts.py tells the
members, and decides which starts wait.

A stop unmounts the required disks before the members learn of it.

A starting daemon unmounts the required disks on a standby too. A busy or local disk stays mounted, and no
process is killed. Two file systems count as the same if their UUIDs are equal, or if one is unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

from aisexec.config.types.cluster import START_UNIT, Component, Kind
from aisexec.config.types.disk_questions import FoundDisk, Question, Topic, pack_questions, unpack_answers
from aisexec.config.types.disk_users import leaders_of
from aisexec.config.types.disks import Source, device_of, mount_unit_of, source_of
from aisexec.config.types.hazards import copied_steps, is_step, mounted_by_steps
from aisexec.services.base.machine import MountEntry
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.limits import LOOKUP_INTERVAL, PROBE_INTERVAL
from aisexec.services.failover.amf.names import service_label, service_of
from aisexec.services.failover.amf.runner.inventory import Inventory
from aisexec.services.failover.amf.runner.lookups import mounts_of_disks, mounts_of_running_steps
from aisexec.services.failover.amf.runner.mount_watch import RECHECK_INTERVAL
from aisexec.services.failover.amf.runner.prober import Prober
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

QUESTIONS_MAX: Final = 50
"""The most questions in one request to the inspector."""

ATTEMPTS_IN_STOP: Final = 3
"""The failed unmounts after which a stop ends. The unmount is then retried, and other nodes wait for it."""

POLL_INTERVAL: Final = 0.05
"""Seconds between tests of whether a stop's unmounts have ended."""


@dataclass(slots=True, eq=False)
class DiskUser:
    """A local step that may mount such disks."""

    unit: LocalUnit
    step: Component
    hosts: frozenset[int]
    """The other nodes of the service."""
    leaders: set[int]
    """The groups with which the service moves, including its own."""
    questions: list[Question]
    covered: tuple[str, ...]
    """What the steps of the service and of its leaders mount."""
    required: list[FoundDisk] = field(default_factory=list)
    copied: list[FoundDisk] = field(default_factory=list)
    handed_over: list[FoundDisk] = field(default_factory=list)
    """The disks that a reload has given a step. They count as required until systemd's mount has ended."""
    of_steps: list[Source] = field(default_factory=list)
    """The file systems that the step requires, and that are among those in `covered`."""
    was_running: bool = False
    """The value of `is_running` at the last update."""
    is_releasing: bool = False
    """True while the step has stopped, and its stop waits for the unmounts."""
    is_retired: bool = False
    """True if a reload has removed the step. It stays a user until its disks are unmounted."""

    @property
    def service(self) -> str:
        """The result of `names.service_of`."""
        return service_of(self.step.name)

    @property
    def is_single(self) -> bool:
        """True if the step runs on one node at a time."""
        return self.unit.group.is_single_copy and not self.step.standby

    @property
    def disks(self) -> list[FoundDisk]:
        """All disks that the step's start mounts."""
        return self.required + self.copied

    @property
    def is_running(self) -> bool:
        """True from the beginning of the step's start to the end of its stop."""
        running = (record.component for record in self.unit.records.running.values())
        return not self.is_releasing and _key_of(self.step) in map(_key_of, running)


@dataclass(slots=True)
class _Disk:
    """The state of one device on this node."""

    mounts: list[MountEntry] = field(default_factory=list)
    is_inherited: bool = True
    """True if the disk has been mounted ever since it was first looked for."""
    was_used: bool = False
    """True if a step has run on the present mount."""
    is_stale: bool = False
    """True if another node has had the disk during the present mount, so that no step may use that."""
    failures: int = 0
    retry_at: float = 0.0


def _key_of(step: Component) -> tuple[str, str]:
    """Return what identifies a step in any amf.conf."""
    return service_of(step.name), step.systemd_unit or device_of(step)


def _source(disk: FoundDisk) -> Source:
    return Source(disk.device, disk.directory, disk.kind, "")


def _is_step(user: DiskUser, disk: FoundDisk) -> bool:
    return is_step(_source(disk), user.covered)


def _mount_step(user: DiskUser, disk: FoundDisk, directory: str) -> Component:
    return Component(user.step.name, Kind.MOUNT, mount=(disk.device, directory, "", ""))


class UnmanagedDisks:
    """Has the inspector name the disks, and follows their mounts."""

    def __init__(
        self, host: Host, prober: Prober, inventory: Inventory, units: Mapping[int, LocalUnit]
    ) -> None:
        self._host = host
        self._machine = host.context.machine
        self._prober = prober
        self._inventory = inventory
        self._units = units
        self.may_be_shared: Callable[[DiskUser, FoundDisk], bool] = lambda user, disk: True
        """Returns False if all other nodes of the service are known to have other file systems."""
        self._candidates: dict[tuple[str, str], DiskUser] = {}
        self.users: list[DiskUser] = []
        """The candidates that have disks."""
        self._answers: dict[Question, list[FoundDisk]] = {}
        self._due: dict[Question, None] = {}
        self._awaited: set[Question] = set()
        """The questions that have no answer yet, or whose answer is too old for a start."""
        self.is_examined = True
        """True if every question has had an answer."""
        self._disks: dict[str, _Disk] = {}
        self._is_asking = False
        self._unmounting = ""
        self._round = self._lookup_timer = 0

    # The inspector.

    def load(self) -> None:
        """Switch to the current definitions."""
        if not self._machine.disk_inspector:
            return
        earlier = self._candidates
        units = self._units.values()
        self._candidates = {_key_of(user.step): user for unit in units for user in self._candidates_in(unit)}
        for key, user in earlier.items():
            if key in self._candidates:
                new = self._candidates[key]
                new.is_releasing = user.is_releasing
                new.handed_over = [disk for disk in filter(self.has, user.required) if _is_step(new, disk)]
            elif user.required:
                user.is_retired = True
                self._candidates[key] = user
        self._due = {}
        self._on_round()
        self._answers = {asked: found for asked, found in self._answers.items() if asked in self._due}
        self._awaited = self._due.keys() - self._answers.keys()
        self._apply_answers()

    def _candidates_in(self, unit: LocalUnit) -> Iterator[DiskUser]:
        table = self._host.table
        config = unit.config
        copied = copied_steps(table.cluster, config)
        steps = [step for step in config.components if step.systemd_unit or step in copied]
        if not (steps and config.nodeid and (len(unit.group.units) > 1 or unit.group.beside)):
            return
        hosts = frozenset(table.nodes_of(unit.group) - {config.nodeid})
        leaders = leaders_of(table.cluster, unit.group)
        covered = mounted_by_steps(table.cluster, config)
        for step in steps if hosts or covered else ():
            questions = [Question(Topic.REQUIRED, step.systemd_unit)] if step.systemd_unit else []
            if step in copied and mount_unit_of(step):
                questions.append(Question(Topic.MOUNT_UNIT, mount_unit_of(step)))
            elif step in copied:
                questions.append(Question(Topic.DEVICE, source_of(step).device))
            yield DiskUser(unit, step, hosts, leaders, questions, covered)

    def _on_round(self, timer: object = None) -> None:
        """Ask all questions again, because units and file systems change without a reload."""
        for user in self._candidates.values():
            self._due |= dict.fromkeys(user.questions)
        dispatcher = self._host.dispatcher
        dispatcher.cancel(self._round)
        self._round = dispatcher.call_later(self._on_round, PROBE_INTERVAL) if self._due else 0

    def _ask(self) -> None:
        awaited = (question for question in self._due if question in self._awaited)
        batch = list(islice(awaited, QUESTIONS_MAX)) or list(islice(self._due, QUESTIONS_MAX))
        for question in batch:
            del self._due[question]
        self._is_asking = True
        machine = self._machine
        command = Command(machine.disk_inspector, machine.agent_environment, input=pack_questions(batch))
        self._prober.inspect(command, partial(self._on_answers, batch))

    def _on_answers(self, batch: list[Question], result: Ran) -> None:
        self._is_asking = False
        answers = unpack_answers(result.output)
        if not answers:  # as for the other probes, a start goes ahead with what is known
            text = f"Cannot find out which disks {batch[0].name} needs: the check {describe_failure(result)}"
            self._host.context.log(LOG_WARNING, text)
            answers = [self._answers.get(question, []) for question in batch]
        self._answers |= zip(batch, answers, strict=False)
        self._due |= dict.fromkeys(batch[len(answers) :])
        self._awaited -= set(batch) - self._due.keys()
        self._apply_answers()

    def _apply_answers(self) -> None:
        self.is_examined = self._awaited <= self._answers.keys()
        for user in self._candidates.values():
            user.required = list(user.handed_over)
            user.copied = []
            user.of_steps = []
            for question in user.questions:
                for disk in self._answers.get(question, ()):
                    if question.topic is not Topic.REQUIRED:
                        user.copied.append(disk)
                    elif _is_step(user, disk):
                        user.of_steps.append(_source(disk))
                    elif user.hosts:
                        user.required.append(disk)
        self.users = [user for user in self._candidates.values() if user.disks]
        devices = (disk.device for user in self.users for disk in user.disks)
        self._disks = {device: self._disks.get(device) or _Disk() for device in devices}
        self.look_up()

    def user_of(self, step: Component) -> DiskUser | None:
        """Return what is known of a step, unless it cannot mount such a disk."""
        return self._candidates.get(_key_of(step)) if self._candidates else None

    def examine(self, user: DiskUser) -> None:
        """Ask about a step again, because an earlier step may have attached its device."""
        self._due |= dict.fromkeys(user.questions)
        self._awaited.update(user.questions)

    def is_pending(self, user: DiskUser) -> bool:
        """Return True until the inspector has answered for a step."""
        return not self._awaited.isdisjoint(user.questions)

    # The mount table.

    def look_up(self, timer: object = None) -> None:
        """Read the mount table, now and periodically."""
        dispatcher = self._host.dispatcher
        dispatcher.cancel(self._lookup_timer)
        if not self.users:
            return
        try:
            self._read_mounts()
        except OSError as error:  # a known mount still counts
            self._host.context.log(LOG_WARNING, f"Cannot look for the disks of services: {error}")
        is_idle = any(disk.mounts and not self._is_used(device) for device, disk in self._disks.items())
        delay = RECHECK_INTERVAL if is_idle else LOOKUP_INTERVAL
        self._lookup_timer = dispatcher.call_later(self.look_up, delay)

    def _read_mounts(self) -> None:
        steps: dict[str, Component] = {}
        devices = {}
        for user in self.users:
            for disk in user.disks:
                start = *START_UNIT, disk.mount_unit
                of_unit = Component(user.step.name, Kind.COMMANDS, instantiate=start)
                steps[disk.device] = of_unit if disk.mount_unit else user.step
                devices[disk.mount_unit] = disk.device
        devices.pop("", None)
        found = mounts_of_disks(self._machine, list(steps.values()), devices)
        for device, mounts in zip(steps, found, strict=True):
            if mounts:
                self._disks[device].mounts = mounts
            else:
                self._disks[device] = _Disk(is_inherited=False)

    def _users_of(self, device: str) -> Iterator[DiskUser]:
        return (user for user in self.users if any(disk.device == device for disk in user.disks))

    def _is_used(self, device: str) -> bool:
        return any(user.is_running for user in self._users_of(device))

    def has(self, disk: FoundDisk) -> bool:
        """Return True if a disk is mounted here, or a step may have mounted it since the last lookup."""
        state = self._disks[disk.device]
        return bool(state.mounts) or state.was_used or self._is_used(disk.device)

    def stays(self, user: DiskUser, disk: FoundDisk) -> bool:
        """Return True if a disk would still be mounted after the service has moved away."""
        running = [other for other in self._users_of(disk.device) if other.is_running]
        if not running:
            return bool(self._disks[disk.device].mounts) and not user.is_releasing
        return any(other.leaders.isdisjoint(user.leaders) for other in running)

    def mounts_nothing(self, user: DiskUser) -> bool:
        """Return True if a step's start would only use the mounts that are there."""
        return not user.copied and all(self._disks[disk.device].mounts for disk in user.required)

    def note_other_mount(self, disk: FoundDisk) -> None:
        """Note that another node has a required disk mounted."""
        state = self._disks[disk.device]
        state.is_stale |= bool(state.mounts) and not self._is_used(disk.device)

    def stale_disk(self, user: DiskUser) -> FoundDisk | None:
        """Return a required disk that has to be unmounted here before the step may start."""
        return next((disk for disk in user.required if self._disks[disk.device].is_stale), None)

    # Unmounts.

    def update(self) -> None:
        """Send the next request to the inspector, and begin the next unmount."""
        if not self._host.has_guard_report:
            return
        if self._due and not self._is_asking:
            self._ask()
        for user in list(self.users):
            if user in self.users:  # an earlier one may have changed the list
                self._follow(user)

    def _follow(self, user: DiskUser) -> None:
        was_running, user.was_running = user.was_running, user.is_running
        if user.was_running:
            for disk in user.required:
                self._disks[disk.device].was_used = True
            return
        if was_running:
            self.look_up()
        for disk in reversed(user.required):
            is_ready = not self._unmounting and self._disks[disk.device].retry_at <= self._host.context.now
            if is_ready and self._must_unmount(user, disk):
                self._unmount(user, disk)
        if user.handed_over and not any(map(self.has, user.handed_over)):
            self._end_handover(user)
        if user.is_retired and not (user.is_releasing or any(map(self.has, user.required))):
            del self._candidates[_key_of(user.step)]
            self._apply_answers()

    def _end_handover(self, user: DiskUser) -> None:
        user.handed_over = []
        self._apply_answers()

    def _must_unmount(self, user: DiskUser, disk: FoundDisk) -> bool:
        """Return False for a mount that an operator has made, unless a start would use it."""
        state = self._disks[disk.device]
        if not state.mounts or self._is_used(disk.device) or not self.may_be_shared(user, disk):
            return False
        if user.is_releasing:
            return True
        users = list(self._users_of(disk.device))
        mode = self._host.mode
        if mode is Mode.HOLD or any(other.unit.may_be_run_by_hand for other in users):
            return False
        if any(not other.is_retired and other.unit.should_run(other.step) for other in users):
            return state.is_stale or disk in user.handed_over
        # Only in mode RUN is the table known to show every maintenance.
        return state.was_used or (state.is_inherited and mode is Mode.RUN)

    def _unmount(self, user: DiskUser, disk: FoundDisk) -> None:
        """Remove one mount of the disk. As for a `mount` step, a stop also removes its bind mounts."""
        state = self._disks[disk.device]
        try:
            of_steps = mounts_of_running_steps(self._machine, self._inventory, state.mounts)
        except OSError:
            of_steps = set(state.mounts)
        mounts = [entry for entry in state.mounts if entry not in of_steps]
        others = [entry.directory for entry in mounts if entry.directory != disk.directory and state.was_used]
        if not mounts and disk in user.handed_over:
            self._host.dispatcher.call_later(lambda timer: self._end_handover(user), 0.0)
            return
        if not mounts:
            self._note_failure(disk, "a step has mounted it")
            return
        self._unmounting = disk.device
        step = _mount_step(user, disk, max(others, default=disk.directory))
        self._prober.unmount(step, mounts, partial(self._on_unmount, user, disk))

    def _on_unmount(self, user: DiskUser, disk: FoundDisk, result: Ran) -> None:
        self._unmounting = ""
        if result.status or result.timed_out:
            self._note_failure(disk, result.output or "it is also mounted elsewhere, or is covered")
        else:
            text = f"Unmounted {disk.device}, which {service_label(user.service)} requires without a step"
            self._host.context.log(LOG_NOTICE, text)
        self.look_up()

    def _note_failure(self, disk: FoundDisk, problem: str) -> None:
        if (state := self._disks.get(disk.device)) is None:
            return
        if not state.failures:
            text = f"Cannot unmount {disk.directory}: {problem}; starts on other nodes wait for that"
            self._host.context.log(LOG_WARNING, text)
        state.failures += 1
        state.retry_at = self._host.context.now + RECHECK_INTERVAL

    def release(self, unit: LocalUnit, step: Component) -> Task:
        """Unmount the required disks of a step that has stopped, before the members learn of that stop."""
        user = self.user_of(step)
        if user is None or (unit.should_run(step) and not (unit.stopping_for or user.handed_over)):
            return
        user.is_releasing = True
        try:
            self.look_up()
            # A reload replaces the user.
            while (user := self.user_of(step)) and (self.is_pending(user) or self._is_unmounting(user)):
                self.update()
                yield from unit.env.waiter.sleep(POLL_INTERVAL)
        finally:
            if user := self.user_of(step):
                user.is_releasing = False

    def _is_unmounting(self, user: DiskUser) -> bool:
        disks = (disk for disk in user.required if self._disks[disk.device].failures < ATTEMPTS_IN_STOP)
        return any(self._must_unmount(user, disk) for disk in disks)
