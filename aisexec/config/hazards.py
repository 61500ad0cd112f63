"""Looks for hazards on a machine, and words their fixes. aisexec.config.types.hazards says what they are."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from aisexec.config.file_systems import DRBD_DEVICES
from aisexec.config.fstab import AUTOMOUNT_OPTIONS
from aisexec.config.machine import Machine
from aisexec.config.required_disks import RequiredDisk
from aisexec.config.types.containers import unit_stop_advice
from aisexec.config.types.disks import HARMLESS_TYPES, Source, device_path
from aisexec.config.types.hazards import is_step
from aisexec.config.types.prerequisites import Need, Prerequisite, Unmet

OWN_DISK_REMEDY: Final = "give each node a disk of its own, or remove that step"

_LOCAL_DISK: Final = "a local disk belongs in /etc/fstab without noauto"

_CLEANUP_IS_LATE: Final = (
    "`cleanup` runs only after all steps have stopped, so the container outlives a restart of its step and"
    " the unmount of its disk"
)

_FOR_BOOT: Final = ("auto", "noauto", "nofail", "defaults")
_FOR_SYSTEMD: Final = ("x-systemd.", "comment=")


def find_hazards(wanted: Prerequisite, machine: Machine, *, is_periodic: bool) -> Iterator[Unmet]:
    """Yield the hazards of one prerequisite. Each text fits into the status, unless its paths are long."""
    match wanted.need:
        case Need.NO_HIDDEN_DISK:
            yield from _hidden_disks(wanted, machine, is_periodic=is_periodic)
        case Need.ONE_DISK_NAME:
            yield from _second_names(wanted.words, machine)
        case Need.OWN_DISKS:
            yield from _identified_disks(wanted.words, machine)
        case Need.NO_COPIED_DISK:
            unit, *written = wanted.words
            yield from _copied_disk(machine.source_of_mount(unit) if unit else Source(*written), machine)
        case Need.PROTECTED_DRBD:
            yield from _unprotected_drbd(wanted, machine)
        case Need.STOP_COMMAND:
            advice, has_cleanup = wanted.words
            problem = "without a stop command, the container keeps running after a failover"
            yield Unmet(_CLEANUP_IS_LATE if has_cleanup else problem, advice)
        case Need.STOPPED_CONTAINER:
            unit = wanted.words[0]
            if start := machine.unstopped_container(unit):
                problem = f"{unit} has no ExecStop=, so its container keeps running after a failover"
                yield Unmet(problem, unit_stop_advice(start, unit))
        case Need.QUORUM_PROVIDER:
            problem = "without a quorum provider, a network partition runs the service twice"
            remedy = "write 'provider: corosync_votequorum' in section quorum of corosync.conf, and restart"
            yield Unmet(problem, f"{remedy} the daemons")


def _without_step(unit: str, mounted: Sequence[str], machine: Machine) -> Iterator[RequiredDisk]:
    for disk in machine.required_disks(unit):
        if not (is_step(disk.source, mounted) or is_step(disk.source, list(map(machine.real_path, mounted)))):
            yield disk


def _automount_option(source: Source) -> str:
    """Return the option that delays a mount until its first use, or "". A shared disk's line has noauto."""
    options = source.options.split(",")
    return "" if "noauto" in options else next((one for one in options if one in AUTOMOUNT_OPTIONS), "")


def automounted_disks(unit: str, mounted: Sequence[str], machine: Machine) -> Iterator[tuple[Source, str]]:
    """Yield the required disks that are probably local, each with the remedy in case that it is shared."""
    for disk in _without_step(unit, mounted, machine):
        if option := _automount_option(disk.source):
            step = _step_for(disk, machine)
            yield disk.source, f"add `{step}` above the unit, and replace {option} with noauto in /etc/fstab"


def _hidden_disks(wanted: Prerequisite, machine: Machine, *, is_periodic: bool) -> Iterator[Unmet]:
    unit, has_copies = wanted.words
    for disk in _without_step(unit, wanted.disks, machine):
        source = disk.source
        option = _automount_option(source)
        if option and not is_periodic:  # the check compares the nodes' `automounted_disks`
            continue
        found = machine.probe_file_system(source.device)
        if found.kind in HARMLESS_TYPES:
            continue
        local = f"if the disk is local, remove {option} from /etc/fstab" if option else _LOCAL_DISK
        if has_copies:
            problem = f"{unit} requires {source.directory}, so each copy mounts {_single_node(source)}"
            yield Unmet(problem, _remedy_for_copies(source, local), uuid=found.uuid)
        else:
            problem = f"{unit} requires the disk on {source.directory}, which a move would mount on two nodes"
            yield Unmet(problem, f"add `{_step_for(disk, machine)}` above the unit; {local}", uuid=found.uuid)


def _second_names(words: Sequence[str], machine: Machine) -> Iterator[Unmet]:
    """Yield the services that mount a step's disk under another name."""

    def source(unit: str, device: str) -> Source:
        return machine.source_of_mount(unit) if unit else Source(device, "", "", "")

    own = source(*words[:2])
    if not own.is_exclusive or machine.fstab is None:
        return
    name = machine.fstab.device_name(own)
    identity = machine.identify_disk(own.device)
    for place in range(2, len(words), 3):
        service, unit, device = words[place : place + 3]
        other = source(unit, device)
        if not other.is_exclusive:
            continue
        if machine.fstab.device_name(other) == name or identity.is_same(machine.identify_disk(other.device)):
            problem = f"{own.device} is the disk that {service} mounts as {unit or device}"
            yield Unmet(problem, "mount it in one service only, and let the other run `with` that one")


def _identified_disks(words: Sequence[str], machine: Machine) -> Iterator[Unmet]:
    """Yield the hazard that a replica has if another node reports one of the same hashes."""
    from hashlib import blake2b  # imported late, because most services have no replicas

    hashes = {}
    for unit, device in zip(words[::2], words[1::2], strict=True):
        source = machine.source_of_mount(unit) if unit else Source(device, "", "", "")
        if not source.is_exclusive:
            continue
        uuid, kind = machine.probe_file_system(source.device)
        identity = machine.identify_disk(source.device)._replace(uuid=uuid)
        if identity.disks and kind not in HARMLESS_TYPES:
            hashes[source.device] = blake2b(ascii(identity).encode(), digest_size=8).hexdigest()
    if hashes:
        problem = f"each replica mounts {' and '.join(hashes)}"
        yield Unmet(problem, OWN_DISK_REMEDY, uuid=" ".join(hashes.values()))


def _step_for(disk: RequiredDisk, machine: Machine) -> str:
    """Return the line of amf.conf that mounts a disk as its unit does."""
    device, directory, kind, options = disk.source
    # The step must take over systemd's mount, which the daemon does not recognise by a link outside /dev.
    if device.startswith("/") and not device.startswith("/dev/"):
        device = machine.real_path(device)
    kept = (one for one in options.split(",") if one not in _FOR_BOOT and not one.startswith(_FOR_SYSTEMD))
    options = ",".join(filter(None, kept))
    fields = [device, directory, kind or "auto", options] if options else [device, directory, kind]
    # A mount line has no quotes, and does not expand systemd's specifiers.
    if any(letter in field for field in fields for letter in " \t\"'%#"):
        return f"unit = {disk.unit}"
    return f"mount = {' '.join(fields).strip()}"


def _copied_disk(source: Source, machine: Machine) -> Iterator[Unmet]:
    if source.is_exclusive and (found := machine.probe_file_system(source.device)).kind not in HARMLESS_TYPES:
        yield Unmet(f"each copy mounts {_single_node(source)}", _remedy_for_copies(source), uuid=found.uuid)


def _single_node(source: Source) -> str:
    return f"{source.device}, which destroys its files if the nodes share that disk"


def _remedy_for_copies(source: Source, local: str = f"{_LOCAL_DISK}, and needs no step") -> str:
    other = "name its type if it is gfs2 or ocfs2" if source.kind in ("", "auto") else "use gfs2"
    return f"run one copy with `copies = 1`, or {other}; {local}"


def _unprotected_drbd(wanted: Prerequisite, machine: Machine) -> Iterator[Unmet]:
    path, resource, unit, device = wanted.words
    subjects = [resource] if resource else _drbd_devices(unit, device, machine)
    if lack := next(filter(None, (machine.drbd_risk(path, subject) for subject in subjects)), ""):
        problem = f"a failover can lose committed writes, because {lack}"
        remedy = "give DRBD protocol C, and a fence handler or quorum (docs/operating/drbd.md)"
        yield Unmet(problem, f"{remedy}, or add `accept_lost_commits = yes` to the service")


def _drbd_devices(unit: str, device: str, machine: Machine) -> Sequence[str]:
    """Return the DRBD device that a mount unit or a device is, or else those beneath it."""
    device = device_path(machine.source_of_mount(unit).device if unit else device)
    if device.startswith("/dev/") and not device.startswith(DRBD_DEVICES):
        device = machine.real_path(device)
    return [device] if device.startswith(DRBD_DEVICES) else machine.drbd_beneath(device)
