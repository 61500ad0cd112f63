"""Derives from the definitions what must be true of a node before a service can start there.

Whatever an earlier step or another service may provide is left out, because a standby rightly lacks it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from aisexec.config.types.cluster import Cluster, Component, Kind, Unit, is_service_block
from aisexec.config.types.disks import may_be_disk, mount_unit_of, pool_of, source_of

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
    """The systemd unit is not masked, and its program exists."""
    VALID_AGENT = "valid agent"
    DISABLED_UNIT = "disabled unit"
    NO_OWN_UNIT = "no own unit"
    NO_FSTAB_LINE = "no fstab line"


BOOT_NEEDS: Final = (Need.DISABLED_UNIT, Need.NO_OWN_UNIT, Need.NO_FSTAB_LINE)
"""Without these a service can start, but the next boot starts a second copy."""


class Prerequisite(NamedTuple):
    """One thing to check."""

    need: Need
    words: Sequence[str]
    """What is needed: a name or a path, a command, or the fields of a mount."""
    disks: Sequence[str] = ()
    """The directories whose content appears only after an earlier step."""
    follows_program: bool = False
    """True if an earlier step may create or mount any path outside the system's directories."""


class Unmet(NamedTuple):
    """Why a prerequisite is not met, and what the operator does about it."""

    problem: str
    remedy: str


class _Earlier(NamedTuple):
    """What the steps before a given one may provide."""

    disks: frozenset[str] = frozenset()
    has_step: bool = False
    has_agent: bool = False
    has_program: bool = False

    def joined(self, other: _Earlier) -> _Earlier:
        return _Earlier(
            self.disks | other.disks,
            self.has_step or other.has_step,
            self.has_agent or other.has_agent,
            self.has_program or other.has_program,
        )

    def path(self, need: Need, name: str) -> Prerequisite:
        return Prerequisite(need, (name,), tuple(sorted(self.disks)), self.has_program)


_PROGRAM: Final = _Earlier(has_step=True, has_program=True)


def prerequisites(cluster: Cluster, nodeid: int) -> dict[int, list[Prerequisite]]:
    """Return the prerequisites of each `service` block on a node, by the number of its unit."""
    provided = _provided_by_others(cluster)
    found = {}
    for unit in cluster.units:
        group = cluster.groups[unit.group]
        if unit.nodeid != nodeid or not group.enabled:
            continue
        if is_service_block(group, unit) or unit.is_aware_service:
            moves = group.is_single_copy and len(group.units) > 1
            found[unit.number] = [*_for_start(unit, provided[unit.group]), *_for_boot(unit, moves=moves)]
    return found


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
    disks = frozenset([posixpath.normpath(directory or "/run")])  # agents create their runtime directories
    return _Earlier(disks, True, is_agent, has_program=bool(step.prepare or pool_of(step)))


def _for_start(unit: Unit, earlier: _Earlier) -> Iterator[Prerequisite]:
    for step in unit.components:
        yield from _program(step, step.prepare, earlier)
        if step.prepare:
            earlier = earlier.joined(_PROGRAM)
        yield from _for_step(step, earlier)
        earlier = earlier.joined(_provided_by(step))
        if step.check is not None and step.check.key == "check":
            yield from _program(step, step.check.argv, earlier)


def _for_step(step: Component, earlier: _Earlier) -> Iterator[Prerequisite]:
    if step.systemd_unit:
        yield Prerequisite(Need.UNIT, (step.systemd_unit,))
        yield earlier.path(Need.USABLE_UNIT, step.systemd_unit)
    else:
        yield from _program(step, ("dlm_controld",) if step.is_dlm else step.instantiate, earlier)
    if step.user:
        yield Prerequisite(Need.USER, (step.user,))
    if step.directory != "/":
        yield earlier.path(Need.DIRECTORY, step.directory)
    source = source_of(step)
    if source.device.startswith("/dev/") and not (earlier.has_agent or earlier.has_program):
        yield Prerequisite(Need.DEVICE, (source.device,))
    if step.kind is Kind.MOUNT and "x-mount.mkdir" not in source.options.lower():
        yield earlier.path(Need.MOUNT_POINT, source.directory)
    # A replica already runs on a standby, and its validation can change its score or its settings.
    if step.kind is Kind.AGENT and not (earlier.has_step or step.is_dlm or step.promotes):
        yield Prerequisite(Need.VALID_AGENT, (step.name,))


def _program(step: Component, command: Sequence[str], earlier: _Earlier) -> Iterator[Prerequisite]:
    if command and (command[0].startswith("/") or "PATH" not in dict(step.env)):
        yield earlier.path(Need.PROGRAM, command[0])


def _for_boot(unit: Unit, *, moves: bool) -> Iterator[Prerequisite]:
    for step in unit.components:
        if step.systemd_unit:
            yield Prerequisite(Need.DISABLED_UNIT, (step.systemd_unit,))
        elif step.kind is Kind.PROGRAM:
            # Only an installed program has a unit, so the check need not look at the service's disks.
            yield Prerequisite(Need.NO_OWN_UNIT, step.instantiate, follows_program=True)
        if moves and may_be_disk(step):
            yield Prerequisite(Need.NO_FSTAB_LINE, (mount_unit_of(step), *source_of(step)))


def first_agent(steps: Sequence[Component]) -> Component | None:
    """Return the step that a unit's `Need.VALID_AGENT` stands for."""
    return next((step for step in steps if step.kind is Kind.AGENT), None)


def fails_validation(status: int) -> bool:
    """Return True if this exit status of the optional action validate-all shows a problem."""
    return status in _REJECTIONS
