"""Checks the prerequisites of services on a machine, for `config check` and for the start checks.

The guard runs `main` for the start checks.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final

from aisexec.config.block_devices import drbd_beneath, identify
from aisexec.config.containers import read_claims, restart_policy
from aisexec.config.drbd import lost_commits_risk
from aisexec.config.file_systems import probe_file_system
from aisexec.config.fstab import FSTAB, Fstab
from aisexec.config.hazards import find_hazards
from aisexec.config.machine import Machine, this_machine, unit_problem
from aisexec.config.required_disks import RequiredDisks
from aisexec.config.types.container_claims import claims_of
from aisexec.config.types.disks import Source
from aisexec.config.types.prerequisites import Need, Prerequisite, Unmet, key_of_finding
from aisexec.config.unit_inspection import UnitInspection, is_systemd_running
from aisexec_guard.core.unit_names import full_name

SYSTEM_DIRECTORIES: Final = ("/usr", "/bin", "/sbin", "/lib")
"""The directories whose content comes from an installation, and not from an earlier step's program."""

ANSWER_MAX: Final = 4000
"""The most bytes of an answer, because the guard keeps only the end of a longer output."""
PROBLEM_MAX: Final = 160
REMEDY_MAX: Final = 200

ASKED_MAX: Final = 50
"""The most units of a request that systemd is asked about. Each costs it about 8 ms, in every round."""

_ON_ANY_NODE: Final = "at boot, even if the service runs on another node"


class Inspection:
    """One look at a machine.

    A periodic one makes no guesses, and so keeps off the services' disks. Its texts fit into the status, and
    its remedies stop nothing, because the service may be running here.
    """

    def __init__(self, machine: Machine, *, is_periodic: bool = False) -> None:
        self._machine = machine
        self._is_periodic = is_periodic

    def unmet(self, wanted: Prerequisite) -> list[Unmet]:
        """Return why a prerequisite is not met, or [] if it is met or that is unknown."""
        found = (unmet for unmet in self._check(wanted) if unmet.problem)
        return [unmet for unmet in found if not (self._is_periodic and unmet.is_guess)]

    def _check(self, wanted: Prerequisite) -> Iterator[Unmet]:
        machine, name = self._machine, wanted.words[0]
        match wanted.need:
            case Need.PROGRAM if not self._is_spared(name, wanted):
                if problem := machine.command_problem(name):
                    is_guess = wanted.is_guess or self._may_appear(name, wanted)
                    yield Unmet(problem, "install it", refuses=True, is_guess=is_guess)
            case Need.USER:
                remedy = "create it" if self._is_periodic else "create it, with the same id on all nodes"
                yield Unmet(machine.account_problem(name), remedy, refuses=True)
            case Need.DIRECTORY if self._lacks(f"{name}/", wanted):
                yield Unmet(f"there is no directory {name} on this node", "create it")
            case Need.MOUNT_POINT if machine.is_searched and self._lacks(name, wanted):
                yield Unmet(f"there is no mount point {name} on this node", "create it")
            case Need.DEVICE:
                yield Unmet(machine.device_problem(name), "attach it, or correct its name")
            case Need.UNIT:
                yield Unmet(machine.unit_problem(full_name(name)), "install it", refuses=True)
            case Need.USABLE_UNIT:
                yield from machine.unit_findings(full_name(name), wanted, self._may_appear)
            case Need.DISABLED_UNIT:
                yield from self._check_disabled(name)
            case Need.NO_OWN_UNIT if not self._is_spared(name, wanted):
                yield from self._check_own_unit(wanted)
            case Need.NO_FSTAB_LINE if machine.fstab is not None:
                yield from self._check_fstab(machine.fstab, wanted)
            case Need.NO_RESTART_POLICY if machine.is_searched:
                yield from self._check_restart_policy(*wanted.words)
            case _:
                yield from find_hazards(wanted, machine, is_periodic=self._is_periodic)

    # What a boot would start.

    def _check_disabled(self, unit: str) -> Iterator[Unmet]:
        shown = self._machine.unit_members(unit)
        members = shown or [full_name(unit)]
        # Release 1.9.0 accepts a name without its suffix unless systemd answers, and such a file stays valid.
        refuses = bool(shown) or unit == full_name(unit)
        for enabled in filter(None, dict.fromkeys(map(self._machine.started_at_boot, members))):
            is_other = enabled in members and enabled != full_name(unit)
            subject = f"{enabled} belongs to {unit} and" if is_other else enabled
            unmet = self._describe_enabled(enabled, f"{subject} starts {_ON_ANY_NODE}")
            yield unmet._replace(refuses=refuses)

    def _check_own_unit(self, wanted: Prerequisite) -> Iterator[Unmet]:
        if (own := self._machine.own_unit(wanted.words)) is None:
            return
        problem = f"{own.name} is enabled, so systemd also starts this program, outside the cluster's control"
        unmet = self._describe_enabled(own.name, problem)
        if own.has_same_files:
            yield unmet
        else:
            remedy = f"{unmet.remedy}, unless this is a second instance with its own ports and files"
            yield Unmet(problem, remedy, is_guess=True)

    def _check_restart_policy(self, unit: str, directory: str = "/", *command: str) -> Iterator[Unmet]:
        if unit:
            policy = self._machine.restart_policy(full_name(unit))
        else:
            policy = restart_policy(claims_of(command, directory, {}))
        if policy:
            problem = f"with {policy}, the engine starts the container {_ON_ANY_NODE}"
            remedy = 'set the policy to "no" and give the step a `check`, so that it never runs twice'
            yield Unmet(f"{problem}, until the daemon stops it", remedy, is_guess=True)

    def _describe_enabled(self, unit: str, in_full: str) -> Unmet:
        # `systemctl disable` does not remove the links that systemd generates from fstab.
        fstab = self._machine.fstab
        entry = None if fstab is None else fstab.entry_of_unit(unit)
        if entry is not None and entry.remedy:
            problem = f"line {entry.number} of {FSTAB} starts {unit}"
            remedy = f"{entry.remedy}, and run `systemctl daemon-reload`"
        elif f"SourcePath={FSTAB}" in self._machine.unit_text(unit).split():
            problem = f"{unit} is still enabled by an earlier {FSTAB}"
            remedy = "run `systemctl daemon-reload`"
        elif self._is_periodic:
            problem, remedy = f"{unit} is enabled", f"run `systemctl disable {unit}`"
        else:
            problem, remedy = in_full, f"run `systemctl disable --now {unit}`"
        return Unmet(problem, remedy, refuses=True)

    def _check_fstab(self, fstab: Fstab, wanted: Prerequisite) -> Iterator[Unmet]:
        unit, *written = wanted.words
        source = fstab.source_of_unit(unit) if unit else Source(*written)
        if source is None or not source.device:
            return
        is_harmful = source.is_exclusive and not wanted.is_guess
        for entry in fstab.mounted_at_boot(source):
            mounted = "its disk" if self._is_periodic else f"it {_ON_ANY_NODE}: {entry.text}"
            problem = f"line {entry.number} of {FSTAB} mounts {mounted}"
            yield Unmet(problem, entry.remedy, refuses=is_harmful, is_guess=not is_harmful)

    # What an earlier step provides.

    def _lacks(self, path: str, wanted: Prerequisite) -> bool:
        # A lookup of a mounted directory can block, and can make its unmount fail.
        if os.path.normpath(path) in self._machine.mount_points():
            return False
        return not self._may_appear(path, wanted) and self._machine.is_absent(path)

    def _is_spared(self, program: str, wanted: Prerequisite) -> bool:
        """Return True if a program is not looked for. `config check` spares only what is surely provided."""
        if not self._is_periodic:
            wanted = wanted._replace(follows_program=False, possible=())
        return self._may_appear(program, wanted)

    def _may_appear(self, path: str, wanted: Prerequisite) -> bool:
        """Return True if an earlier step may provide a path. Its text comes first, to keep off the disks."""
        possible = (place for place in wanted.possible if not _is_below(place, SYSTEM_DIRECTORIES))
        machine, earlier = self._machine, (*wanted.disks, *possible)
        if not (earlier or wanted.follows_program):
            return False
        if "/" not in path:
            places = (f"{directory}/{path}" for directory in os.get_exec_path())
            return any(machine.is_link(place) and self._may_appear(place, wanted) for place in places)
        for resolve in (os.path.normpath, machine.real_path):
            place = resolve(path)
            if wanted.follows_program and not _is_below(place, SYSTEM_DIRECTORIES):
                return True
            if _is_below(place, earlier):
                return True
        return machine.is_absent(path) and _is_below(place, list(map(machine.real_path, earlier)))


def _is_below(path: str, directories: Sequence[str]) -> bool:
    return any(f"{path}/".startswith(f"{directory}/") for directory in directories)


def resolve_device(path: str) -> str:
    """Resolve the links of a device, but keep off other paths, which may be on a disk that hangs."""
    return os.path.realpath(path) if path.startswith("/dev/") else os.path.normpath(path)


def with_slow_checks(machine: Machine, fstab: Fstab) -> Machine:
    """Return a machine that makes the slow checks which need no systemd."""
    return replace(
        machine,
        is_searched=True,
        fstab=fstab,
        probe_file_system=cache(probe_file_system),
        identify_disk=cache(identify),
        drbd_beneath=cache(drbd_beneath),
        drbd_risk=cache(lost_commits_risk),
    )


def with_units(machine: Machine, units: UnitInspection) -> Machine:
    """Return a machine that has the facts about its systemd units from `units`."""
    disks = RequiredDisks(units, machine.fstab or Fstab(os.devnull))
    return replace(
        machine,
        required_disks=cache(disks.of_unit),
        source_of_mount=cache(disks.source_of),
        unstopped_container=lambda unit: units.definition(unit).unstopped_container,
        restart_policy=lambda unit: restart_policy(read_claims(units.definition(unit).shown)),
        show_units_soon=units.prefetch,
        unit_problem=partial(unit_problem, directories=units.directories),
        unit_text=units.directories.text,
        unit_findings=units.findings,
        started_at_boot=units.started_at_boot,
        own_unit=units.own_unit,
    )


def answer(request: str, machine: Machine) -> str:
    """Check a JSON list of prerequisites. Return 0 or [problem, remedy] for as many as fit."""
    import json  # imported late, because a start does not need it

    all_wanted = [Prerequisite(Need(need), *fields) for need, *fields in json.loads(request)]
    of_units = (wanted for wanted in all_wanted if wanted.need in (Need.USABLE_UNIT, Need.NO_HIDDEN_DISK))
    machine.show_units_soon([wanted.words[0] for wanted in of_units])
    inspection = Inspection(machine, is_periodic=True)
    results = []
    size = 1
    for wanted in all_wanted:
        new = [one for one in inspection.unmet(wanted) if key_of_finding(wanted, one) not in wanted.accepted]
        fields: list[object] = [new[0].problem[:PROBLEM_MAX], new[0].remedy[:REMEDY_MAX]] if new else []
        if new and wanted.need is Need.OWN_DISKS:
            fields += new[0][2:]
        result = json.dumps(fields or 0)
        size += len(result) + 1
        if size > ANSWER_MAX:
            break
        results.append(result)
    return f"[{','.join(results)}]"


def main() -> None:
    """Answer the request on standard input."""
    machine = with_slow_checks(this_machine(()), Fstab(resolve=resolve_device))
    if is_systemd_running():
        machine = with_units(machine, UnitInspection(asked_max=ASKED_MAX))
    else:
        machine = replace(machine, unit_problem=lambda unit: "", started_at_boot=lambda unit: "")
    print(answer(sys.stdin.read(), machine))
