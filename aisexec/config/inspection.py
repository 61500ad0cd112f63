"""Checks the prerequisites of services on this machine. The guard runs `main` for the start checks."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final

from aisexec.config import machine
from aisexec.config.fstab import FSTAB, Fstab
from aisexec.config.types.disks import Source
from aisexec.config.types.prerequisites import Need, Prerequisite, Unmet
from aisexec.config.unit_directories import UnitDirectories
from aisexec.config.unit_files import UnitFiles
from aisexec_guard.core.unit_names import full_name

SYSTEM_DIRECTORIES: Final = ("/usr", "/bin", "/sbin", "/lib")
"""The directories whose content comes from an installation, and not from an earlier step's program."""

HARDWARE_LINKS: Final = ("/dev/disk/by-id", "/dev/disk/by-path")
"""Unlike a link for a label or a UUID, these exist even if another node has formatted the disk."""

ANSWER_MAX: Final = 4000
"""The most bytes of an answer, because the guard keeps only the end of a longer output."""
PROBLEM_MAX: Final = 160


class Inspection:
    """One look at the machine. It remembers the files that it has read."""

    def __init__(self, units: Sequence[str] = (), fstab: str = FSTAB) -> None:
        """`units` replaces systemd's directories."""
        self._has_systemd = bool(units) or os.path.isdir("/run/systemd/system")
        self._directories = UnitDirectories(units or machine.UNIT_FILES)
        self._links = UnitDirectories(units or machine.UNIT_DIRECTORIES)
        self._files = UnitFiles(units or machine.UNIT_FILES)
        self._fstab = Fstab(fstab, _resolve_device)

    def unmet(self, wanted: Prerequisite) -> Unmet | None:
        """Return why a prerequisite is not met, or None if it is met or that is unknown."""
        found = self._check(wanted)
        return found if found is not None and found.problem else None

    def _check(self, wanted: Prerequisite) -> Unmet | None:
        name = wanted.words[0]
        match wanted.need:
            case Need.PROGRAM if not _appears_later(name, wanted):
                return Unmet(machine.command_problem(name), "install it")
            case Need.USER:
                return Unmet(machine.account_problem(name), "create it")
            case Need.DIRECTORY | Need.MOUNT_POINT if self._lacks_directory(name, wanted):
                return Unmet(f"there is no {wanted.need} {name} on this node", "create it")
            case Need.DEVICE if os.path.dirname(name) in ("/dev", *HARDWARE_LINKS):
                problem = "" if os.path.exists(name) else f"there is no device {name} on this node"
                return Unmet(problem, "attach it")
            case Need.NO_FSTAB_LINE:
                return self._check_fstab(name, Source(*wanted.words[1:]))
        return self._check_unit(wanted) if self._has_systemd else None

    def _check_unit(self, wanted: Prerequisite) -> Unmet | None:
        unit = full_name(wanted.words[0])
        enabled = ""
        match wanted.need:
            case Need.UNIT:
                return Unmet(machine.unit_problem(unit, self._directories), "install it")
            case Need.USABLE_UNIT:
                return self._check_usable(unit, wanted)
            case Need.DISABLED_UNIT:
                enabled = machine.started_at_boot(unit, self._links)
            case Need.NO_OWN_UNIT:
                own = None if _appears_later(wanted.words[0], wanted) else self._files.own_unit(wanted.words)
                enabled = own.name if own is not None and own.has_same_files else ""
        return self._describe_enabled(enabled) if enabled else None

    def _describe_enabled(self, unit: str) -> Unmet:
        # `systemctl disable` does not remove the links that systemd generates from fstab.
        entry = self._fstab.entry_of_unit(unit)
        if entry is not None and entry.remedy:
            return Unmet(f"line {entry.number} of {FSTAB} starts {unit}", entry.remedy)
        if f"SourcePath={FSTAB}" in self._directories.text(unit).split():
            return Unmet(f"{unit} is still enabled by an earlier {FSTAB}", "run `systemctl daemon-reload`")
        return Unmet(f"{unit} is enabled", f"run `systemctl disable {unit}`")

    def _check_usable(self, unit: str, wanted: Prerequisite) -> Unmet | None:
        if self._files.is_masked(unit):
            return Unmet(f"{unit} is masked", f"run `systemctl unmask {unit}`")
        if self._files.starts_others_first(unit):
            wanted = wanted._replace(follows_program=True)
        program = self._files.required_program(unit)
        if not program or _appears_later(program, wanted) or not _is_absent(program):
            return None
        return Unmet(f"there is no program {program} for {unit} on this node", "install it")

    def _check_fstab(self, unit: str, written: Source) -> Unmet | None:
        source = self._fstab.source_of_unit(unit) if unit else written
        if source is None or not source.is_exclusive:
            return None
        for entry in self._fstab.mounted_at_boot(source):
            return Unmet(f"line {entry.number} of {FSTAB} mounts its disk", entry.remedy)
        return None

    def _lacks_directory(self, path: str, wanted: Prerequisite) -> bool:
        # A lookup of a mounted directory can block, and can make its unmount fail.
        if os.path.normpath(path) in self._mount_points:
            return False
        return not _appears_later(path, wanted) and _is_absent(path)

    @cached_property
    def _mount_points(self) -> set[str]:
        with suppress(OSError), open("/proc/self/mounts", "rb") as file:
            return {os.fsdecode(line.split(b" ")[1]) for line in file}
        return set()


def _appears_later(path: str, wanted: Prerequisite) -> bool:
    """Return True if an earlier step may provide a path. Its text decides first, to keep off the disks."""
    if not (wanted.disks or wanted.follows_program):
        return False
    if "/" not in path:
        places = (f"{directory}/{path}" for directory in os.get_exec_path())
        return any(os.path.islink(place) and _appears_later(place, wanted) for place in places)
    for resolve in (os.path.normpath, os.path.realpath):
        place = resolve(path)
        if wanted.follows_program and not _is_below(place, SYSTEM_DIRECTORIES):
            return True
        if _is_below(place, wanted.disks):
            return True
    return _is_absent(path) and _is_below(place, [os.path.realpath(disk) for disk in wanted.disks])


def _is_below(path: str, directories: Sequence[str]) -> bool:
    return any(f"{path}/".startswith(f"{directory}/") for directory in directories)


def _is_absent(path: str) -> bool:
    try:
        os.stat(path)
    except (OSError, ValueError) as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def _resolve_device(path: str) -> str:
    return os.path.realpath(path) if path.startswith("/dev/") else os.path.normpath(path)


def answer(request: str, inspection: Inspection) -> str:
    """Check a JSON list of prerequisites. Return a list with 0 or an `Unmet` for as many as fit."""
    results = []
    size = 1
    for need, *fields in json.loads(request):
        unmet = inspection.unmet(Prerequisite(Need(need), *fields))
        result = "0" if unmet is None else json.dumps([text[:PROBLEM_MAX] for text in unmet])
        size += len(result) + 1
        if size > ANSWER_MAX:
            break
        results.append(result)
    return f"[{','.join(results)}]"


def main() -> None:
    """Answer the request on standard input."""
    print(answer(sys.stdin.read(), Inspection()))
