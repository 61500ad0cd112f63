"""Derives from the definitions what must be true of a node before a service can start there.

`config check` and the start checks share this list. It says what an earlier step or another service may
provide, because a standby rightly lacks that.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from itertools import chain
from typing import Final

from aisexec.config.types.cluster import SHIPPED_SCRIPTS, Cluster, Component, Kind, Unit, is_service_block
from aisexec.config.types.disk_identity import disk_of
from aisexec.config.types.disks import may_be_disk, mount_unit_of, pool_of, source_of
from aisexec.config.types.wrappers import url_of
from aisexec_ipc.structure import NamedTuple

VALIDATE: Final = "validate-all"
_REJECTIONS: Final = (4, 5, 6)
"""The OCF exit statuses for "insufficient permissions", "not installed" and "not configured".

The general errors 1 and 2 prove nothing: the stock nginx agent exits with 2 for a configuration that starts.
"""


class Need(StrEnum):
    """The kinds of prerequisite."""

    PROGRAM = "program"
    USER = "user"
    DIRECTORY = "directory"
    DEVICE = "device"
    MOUNT_POINT = "mount point"
    UNIT = "unit"
    USABLE_UNIT = "usable unit"
    """systemd can load the unit, and what its definition names exists."""
    VALID_AGENT = "valid agent"
    DISABLED_UNIT = "disabled unit"
    NO_OWN_UNIT = "no own unit"
    NO_FSTAB_LINE = "no fstab line"
    NO_RESTART_POLICY = "no restart policy"
    """The engine does not start a step's container at boot. The words are its unit, or "" and its command."""
    # The absence of hazards; see hazards.py.
    NO_HIDDEN_DISK = "no hidden disk"
    """A unit requires no exclusive disk besides `disks`. The second word is set if it has several copies."""
    NO_COPIED_DISK = "no copied disk"
    """A step of several copies mounts no exclusive disk. The words are its mount unit and its source."""
    ONE_DISK_NAME = "one disk name"
    """No other service mounts a step's disk. `moving_disks` yields the words."""
    OWN_DISKS = "own disks"
    """The disks of a replica are its own. The words are the mount unit and the device of each.

    One node cannot tell, so the answer always identifies the disks, and the status compares them.
    """
    STOP_COMMAND = "stop command"
    """A container has a stop command. It is listed only if that is missing.

    The first word is the advice, and the second is set if the service has a `cleanup` command.
    """
    STOPPED_CONTAINER = "stopped container"
    """A systemd unit stops the container that it starts."""
    QUORUM_PROVIDER = "quorum provider"
    """It is listed only if the provider is missing."""
    PROTECTED_DRBD = "protected drbd"
    """The words are DRBD's file, and a resource, a mount unit or a device."""


BOOT_NEEDS: Final = (Need.DISABLED_UNIT, Need.NO_OWN_UNIT, Need.NO_FSTAB_LINE)
"""Without these a service can start, but the next boot starts a second copy."""


class Prerequisite(NamedTuple):
    """One thing to check."""

    need: Need
    words: Sequence[str]
    """What is needed: a name or a path, a command, or the fields of a mount."""
    disks: Sequence[str] = ()
    """The mount points and links whose content appears only after an earlier step."""
    follows_program: bool = False
    """True if an earlier step may create or mount any path outside the system's directories."""
    possible: Sequence[str] = ()
    """The further paths that an earlier step may create."""
    is_guess: bool = False
    """True if the service may work without it, so that the start checks leave it out."""
    accepted: Sequence[str] = ()
    """In a request to the inspector, the keys of the findings that it is to pass over."""


class Unmet(NamedTuple):
    """Why a prerequisite is not met, and what the operator does about it."""

    problem: str
    remedy: str
    refuses: bool = False
    """True if `config check` refuses the file. Otherwise it warns."""
    is_guess: bool = False
    """True without evidence that the start would fail or a second copy run. Only `config check` shows it."""
    uuid: str = ""
    """The UUID of the file system of a hazard, if it is known. For OWN_DISKS, a hash of each identity."""


class Origin(NamedTuple):
    """The line of amf.conf that has a prerequisite."""

    step: Component
    key: str = ""
    """The line's key, or "" for the line that defines the step."""


Listed = Iterator[tuple[Origin, Prerequisite]]


class _Earlier(NamedTuple):
    """What the steps before a given one may provide."""

    provided: frozenset[str] = frozenset()
    possible: frozenset[str] = frozenset()
    has_step: bool = False
    has_agent: bool = False
    has_program: bool = False

    def joined(self, other: _Earlier) -> _Earlier:
        return _Earlier(
            self.provided | other.provided,
            self.possible | other.possible,
            self.has_step or other.has_step,
            self.has_agent or other.has_agent,
            self.has_program or other.has_program,
        )

    def path(self, need: Need, name: str) -> Prerequisite:
        provided, possible = tuple(sorted(self.provided)), tuple(sorted(self.possible))
        return Prerequisite(need, (name,), provided, self.has_program, possible)


_PROGRAM: Final = _Earlier(has_step=True, has_program=True)


def list_prerequisites(cluster: Cluster, nodeid: int) -> Iterator[tuple[Unit, Listed]]:
    """Yield each unit of a node with its prerequisites."""
    provided = _provided_by_others(cluster)
    for unit in cluster.units:
        if unit.nodeid == nodeid:
            group = cluster.groups[unit.group]
            moves = group.is_single_copy and len(group.units) > 1
            yield unit, chain(_for_start(unit, provided[unit.group]), _for_boot(unit, moves=moves))


def prerequisites(cluster: Cluster, nodeid: int) -> dict[int, list[Prerequisite]]:
    """Return what the start checks ask for each enabled `service` block, by the number of its unit."""
    found = {}
    for unit, listed in list_prerequisites(cluster, nodeid):
        group = cluster.groups[unit.group]
        if group.enabled and (is_service_block(group, unit) or unit.is_aware_service):
            found[unit.number] = [wanted for _, wanted in listed if not wanted.is_guess]
            of_replica = (disk_of(step) or () for step in unit.components if step.standby)
            if len(group.units) > 1 and (words := tuple(chain.from_iterable(of_replica))):
                found[unit.number].append(Prerequisite(Need.OWN_DISKS, words))  # last, to hide no finding
    return found


def key_of(wanted: Prerequisite) -> str:
    """Return the stored key of a prerequisite. It is a hash, because a command can be secret."""
    return _hash([wanted.need.value, *wanted.words])


def key_of_finding(wanted: Prerequisite, unmet: Unmet) -> str:
    """Return the key that accepts a finding. A unit can have several, which are accepted one by one."""
    detail = f":{_hash([unmet.problem])}" if wanted.need is Need.USABLE_UNIT else ""
    return key_of(wanted) + detail


def _hash(words: list[str]) -> str:
    import zlib  # imported late, because loading a configuration does not need it

    return f"{zlib.crc32(ascii(words).encode()):08x}"


def _provided_by_others(cluster: Cluster) -> list[_Earlier]:
    """Return for each group what the services provide that it comes `after` or runs `with`, at any depth."""
    followers: dict[int, list[int]] = {}
    for group in cluster.groups:
        for other in (*group.needs, *group.beside):
            followers.setdefault(other, []).append(group.number)
    provided = [_Earlier()] * len(cluster.groups)
    changed = sorted(followers, reverse=True)
    while changed:
        group = cluster.groups[changed.pop()]
        total = provided[group.number]
        for step in cluster.units[group.units[0]].components if group.units else ():
            total = total.joined(_provided_by(step))
        for follower in followers.get(group.number, ()):
            if (more := provided[follower].joined(total)) != provided[follower]:
                provided[follower] = more
                changed.append(follower)
    return provided


def _provided_by(step: Component) -> _Earlier:
    if step.kind in (Kind.CLEANUP, Kind.ADDRESS):
        return _Earlier(has_step=step.kind is Kind.ADDRESS)
    directory = source_of(step).directory
    name, _, kind = step.systemd_unit.rpartition(".")
    if kind in ("mount", "automount"):
        escaped = "/" + name.replace("-", "/")
        directory = re.sub(r"\\x([0-7][0-9a-f])", lambda found: chr(int(found[1], 16)), escaped)
    is_agent = step.kind is Kind.AGENT
    if not (directory or is_agent):
        return _PROGRAM
    if step.known_agent.creates_link:
        directory = dict(step.env).get("OCF_RESKEY_link", "")
    # An agent may create its runtime directory, and any path that a parameter names.
    possible = [] if source_of(step).directory or not is_agent else ["/run", *dict(step.env).values()]
    if pool := pool_of(step):
        directory = f"/{pool}"  # its default mount point
    return _Earlier(_paths([directory]), _paths(possible), True, is_agent, bool(step.prepare or pool))


def _paths(words: Sequence[str]) -> frozenset[str]:
    return frozenset(posixpath.normpath(word) for word in words if word.startswith("/"))


def _for_start(unit: Unit, earlier: _Earlier) -> Listed:
    for step in unit.components:
        if step.prepare:
            if not (step.kind is Kind.AGENT and step.prepare[0] in SHIPPED_SCRIPTS):
                yield from _program(Origin(step, "prepare"), step.prepare, earlier)
            earlier = earlier.joined(_PROGRAM)
        yield from _for_step(step, earlier)
        earlier = earlier.joined(_provided_by(step))
        if step.check is not None and step.check.key == "check" and not url_of(step.check.argv):
            yield from _program(Origin(step, "check"), step.check.argv, earlier)


def _for_step(step: Component, earlier: _Earlier) -> Listed:
    own = Origin(step)
    if step.systemd_unit:
        yield Origin(step, "unit"), Prerequisite(Need.UNIT, (step.systemd_unit,))
        yield Origin(step, "unit"), earlier.path(Need.USABLE_UNIT, step.systemd_unit)
    if step.kind is Kind.PROGRAM or not step.systemd_unit:
        yield from _program(own, ("dlm_controld",) if step.is_dlm else step.instantiate, earlier)
    if step.user:
        yield Origin(step, "user"), Prerequisite(Need.USER, (step.user,))
    if step.directory != "/":
        yield Origin(step, "directory"), earlier.path(Need.DIRECTORY, step.directory)
    source = source_of(step)
    if source.device.startswith("/dev/") and not (earlier.has_agent or earlier.has_program):
        yield own, Prerequisite(Need.DEVICE, (source.device,))
    if step.kind is Kind.MOUNT and "x-mount.mkdir" not in source.options.lower():
        yield own, earlier.path(Need.MOUNT_POINT, source.directory)
    # A replica already runs on a standby, and its validation can change its score or its settings.
    if step.kind is Kind.AGENT and not (earlier.has_step or step.is_dlm or step.promotes):
        yield own, Prerequisite(Need.VALID_AGENT, (step.name,))


def _program(origin: Origin, command: Sequence[str], earlier: _Earlier) -> Listed:
    if command:
        has_own_path = not command[0].startswith("/") and "PATH" in dict(origin.step.env)
        yield origin, earlier.path(Need.PROGRAM, command[0])._replace(is_guess=has_own_path)


def _for_boot(unit: Unit, *, moves: bool) -> Listed:
    for step in unit.components:
        if step.systemd_unit:
            yield Origin(step, "unit"), Prerequisite(Need.DISABLED_UNIT, (step.systemd_unit,))
        elif step.kind is Kind.PROGRAM:
            # Only an installed program has a unit, so a start check need not look at the service's disks.
            yield Origin(step), Prerequisite(Need.NO_OWN_UNIT, step.instantiate, follows_program=True)
        if moves and not step.standby and (step.systemd_unit or step.kind is Kind.PROGRAM):
            words = (step.systemd_unit,) if step.systemd_unit else ("", step.directory, *step.instantiate)
            yield Origin(step), Prerequisite(Need.NO_RESTART_POLICY, words, is_guess=True)
        mount = (mount_unit_of(replace(step, standby=False) if step.standby else step), *source_of(step))
        if any(mount):
            is_harmful = moves and may_be_disk(step)
            yield Origin(step), Prerequisite(Need.NO_FSTAB_LINE, mount, is_guess=not is_harmful)


def first_agent(steps: Sequence[Component]) -> Component | None:
    """Return the step that a unit's `Need.VALID_AGENT` stands for."""
    return next((step for step in steps if step.kind is Kind.AGENT), None)


def fails_validation(status: int) -> bool:
    """Return True if this exit status of the optional action validate-all shows a problem."""
    return status in _REJECTIONS
