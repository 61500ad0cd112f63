"""Finds why systemd could not start a unit, and whether it starts the unit at boot.

Where systemd does not run or does not answer, the unit files show only a masked unit and a missing program.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Final

from aisexec.config import machine
from aisexec.config.machine import is_absent
from aisexec.config.types.prerequisites import Prerequisite, Unmet
from aisexec.config.types.unit_definition import UnitDefinition
from aisexec.config.unit_directories import UnitDirectories
from aisexec.config.unit_files import BOOT_TARGETS, DAEMON_UNITS, UNITS_MAX, UnitFiles
from aisexec.config.unit_queries import UnitQueries
from aisexec_guard.core.unit_names import full_name, mount_point

ASKING_TIME_MAX: Final = 5.0
"""Seconds that systemd's answers may take in total before it is asked no more. An inspection has 30."""

_AT_BOOT: Final = (
    *BOOT_TARGETS, *DAEMON_UNITS, "sysinit.target", "basic.target", "sockets.target", "timers.target",
    "paths.target", "local-fs.target", "remote-fs.target", "network.target", "network-online.target",
)  # fmt: skip
"""The units that count as started at boot without a question to systemd."""

INIT_SCRIPTS: Final = "/etc/init.d"
GENERATORS: Final = tuple(
    f"{prefix}/systemd/system-generators" for prefix in ("/run", "/etc", "/usr/local/lib", "/usr/lib", "/lib")
)
"""The directories of systemd.generator(7)."""

AppearsLater = Callable[[str, Prerequisite], bool]
"""Returns True if what comes before a prerequisite may provide a path."""


class UnitInspection:
    """One look at the machine's units. It remembers the files and systemd's answers."""

    def __init__(self, directories: Sequence[str] = (), *, asked_max: int = UNITS_MAX) -> None:
        """`directories` replaces systemd and its directories."""
        self._asked_max = asked_max
        self._unasked: set[str] = set()
        self.directories = UnitDirectories(directories or machine.UNIT_FILES)
        self._links = UnitDirectories(directories or machine.UNIT_DIRECTORIES)
        self._files = UnitFiles(directories or machine.UNIT_FILES)
        self._has_systemd = not directories and is_systemd_running()
        seconds = ASKING_TIME_MAX if asked_max and self._has_systemd else 0.0
        self._definitions = UnitQueries(self._files.may_be_group, seconds).definitions
        self._is_boot_target = cache(self._is_reached_at_boot)

    def prefetch(self, units: Sequence[str]) -> None:
        """Ask about many units and their dependencies at once. Beyond `asked_max`, only the files count."""
        names = list(dict.fromkeys(map(full_name, units)))
        self._unasked = set(names[self._asked_max :])
        shown = self._definitions(names[: self._asked_max])
        self._definitions(name for definition in shown.values() for name in _dependencies(definition))

    def definition(self, unit: str) -> UnitDefinition:
        """Return what systemd says about the unit with this full name. It is empty without an answer."""
        return UnitDefinition("") if unit in self._unasked else self._definitions([unit])[unit]

    def dependencies(self, unit: str) -> tuple[list[str], list[str]]:
        """Return the units that start with a unit, and the paths whose mounts do."""
        definition = self.definition(unit)
        units, paths = definition.wanted, definition.mounts_for
        if definition.is_outdated or definition.load_state != "loaded":
            in_files = self._files.dependencies(unit)
            units, paths = units + in_files[0], paths + in_files[1]
        return list(filter(_is_own_dependency, units)), paths

    # The boot.

    def started_at_boot(self, unit: str) -> str:
        """Return the unit to disable so that the unit with this full name does not start at boot, or ""."""
        return machine.started_at_boot(unit, self._links, self._is_boot_target)

    def own_unit(self, command: Sequence[str]) -> machine.OwnUnit | None:
        """Return the service unit that starts the program of a command at boot, or None."""
        return self._files.own_unit(command, self._is_boot_target)

    def _is_reached_at_boot(self, target: str) -> bool:
        if not self._has_systemd:
            return True  # Only systemd knows all that starts a target.
        units = [target]
        for name in units:  # the list grows by the units that start this one
            if name in _AT_BOOT or name.endswith(".device"):
                return True
            definition = self._definitions([name])[name]
            for other in (*definition.names, *definition.started_by, *self._links.wanted_by.get(name, ())):
                if other not in units and len(units) < UNITS_MAX:
                    units.append(other)
        return False

    # The start.

    def findings(self, unit: str, wanted: Prerequisite, appears_later: AppearsLater) -> Iterator[Unmet]:
        """Yield each reason why the installed unit with this full name could not start."""
        definition = self.definition(unit)
        yield from _check_load_state(unit, "masked" if self._files.is_masked(unit) else definition.load_state)
        if definition.is_outdated or not definition.load_state:
            yield from self._check_files(unit, wanted, appears_later)
        if definition.load_state == "not-found" and not self.directories.has_file(unit):
            yield from _check_init_script(unit)
        if definition.load_state != "loaded":
            return
        for name, other in self._definitions(_dependencies(definition)).items():
            # systemd has a unit for each mounted file system, even without a file.
            if name.endswith(".mount") and appears_later(mount_point(name), wanted):
                continue
            if name in definition.required:
                yield from self._check_required(unit, name, other.load_state)
            wanted = _after_dependency(wanted, name, other)
        if not definition.has_own_files:
            yield from _check_settings(unit, definition, wanted, appears_later)
            yield from _check_programs(unit, definition, wanted, appears_later)

    def _check_required(self, unit: str, required: str, load_state: str) -> Iterator[Unmet]:
        yield from _check_load_state(required, load_state)
        # The unit's file may be a link to the service's disk.
        if load_state == "not-found" and machine.unit_problem(required, self.directories):
            yield _missing(f"unit {required}", unit, "install it")

    def _check_files(self, unit: str, wanted: Prerequisite, appears_later: AppearsLater) -> Iterator[Unmet]:
        if self._files.starts_others_first(unit):
            wanted = wanted._replace(follows_program=True)
        program = self._files.required_program(unit)
        if program and not appears_later(program, wanted) and is_absent(program):
            yield _missing(f"program {program}", unit, "install it")


def _dependencies(definition: UnitDefinition) -> list[str]:
    return list(filter(_is_own_dependency, definition.wanted))


def _is_own_dependency(name: str) -> bool:
    """Return False for the dependencies that nearly every unit has."""
    return name not in _AT_BOOT and not name.endswith(".slice")


def _after_dependency(wanted: Prerequisite, name: str, dependency: UnitDefinition) -> Prerequisite:
    """Add what the start of a dependency may provide. An active target can still start other units."""
    has_started = dependency.is_active and not name.endswith((".target", ".automount"))
    if has_started or dependency.load_state in ("not-found", "masked"):
        return wanted
    if name.endswith((".mount", ".automount")):
        return wanted._replace(disks=(*wanted.disks, mount_point(name)))
    return wanted._replace(follows_program=True)


def _check_load_state(unit: str, load_state: str) -> Iterator[Unmet]:
    if load_state == "masked":
        yield Unmet(f"{unit} is masked", f"run `systemctl unmask {unit}`")
    if load_state == "bad-setting":
        yield Unmet(f"{unit} has a bad setting", f"correct what `systemctl status {unit}` shows")


def _check_init_script(unit: str) -> Iterator[Unmet]:
    """Refuse a script from which no generator can make a unit. systemd 260 has removed its own."""
    from glob import glob  # imported late, because few units get here

    script = f"{INIT_SCRIPTS}/{unit.removesuffix('.service')}"
    if os.path.exists(script) and not any(glob(f"{place}/*sysv*") for place in GENERATORS):
        problem = f"there is no unit {unit} on this node, whose systemd does not run {script}"
        # The start checks leave it out, because the service may still run from before systemd's upgrade.
        yield Unmet(problem, "write a unit file for it", refuses=True, is_guess=True)


def _check_settings(
    unit: str, definition: UnitDefinition, wanted: Prerequisite, appears_later: AppearsLater
) -> Iterator[Unmet]:
    """Check what all commands of a unit need. `ExecStartPre=` needs it too, and so cannot create it."""
    if definition.account and not wanted.follows_program:
        problem = machine.account_problem(definition.account)
        if problem:
            yield Unmet(problem.replace(" on this node", f" for {unit} on this node"), "create it")
    files = [("file", path) for path in definition.environment_files]
    for kind, path in (*files, ("directory", definition.working_directory)):
        if path and not appears_later(path, wanted) and is_absent(path):
            yield _missing(f"{kind} {path}", unit, "create it")


def _check_programs(
    unit: str, definition: UnitDefinition, wanted: Prerequisite, appears_later: AppearsLater
) -> Iterator[Unmet]:
    programs = [(definition.first_program, wanted)]
    # A command that names the program may install it, even in a system directory.
    if definition.preparations and definition.main_program not in definition.preparations:
        programs.append((definition.main_program, wanted._replace(follows_program=True)))
    for program, earlier in programs:
        if not program or appears_later(program, earlier):
            continue
        if is_absent(program):
            yield _missing(f"program {program}", unit, "install it")
        elif not _may_be_executable(program):
            yield Unmet(f"the program {program} of {unit} is not executable", "correct its mode")


def _missing(what: str, unit: str, remedy: str) -> Unmet:
    return Unmet(f"there is no {what} for {unit} on this node", remedy)


def _may_be_executable(path: str) -> bool:
    """Judge by the mode, because the unit's user is not the one that runs the check."""
    with suppress(OSError, ValueError):
        mode = os.stat(path).st_mode
        return stat.S_ISREG(mode) and bool(mode & 0o111)
    return True


def is_systemd_running() -> bool:
    """Return True if the machine was booted with systemd, as sd_booted(3) does."""
    return os.path.isdir("/run/systemd/system")
