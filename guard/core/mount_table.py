"""The mount table of a process, as in /proc/PID/mountinfo (proc(5))."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

_ESCAPED: Final = re.compile(rb"\\([0-7]{3})")


class MountIdentity(NamedTuple):
    """Identifies a mount. The kernel reuses mount ids, so the id alone would not do."""

    mount_id: int
    device: str
    """The major and minor number of the file system, such as 8:1."""
    root: str
    """The directory of the file system that is mounted."""


class Entry(NamedTuple):
    """A line of mountinfo."""

    mount_id: int
    parent: int
    device: str
    root: str
    directory: str
    source: str
    type: str = ""
    is_read_only: bool = False
    peer_group: int = 0
    """The group with which the mount shares the mounts and unmounts inside it, or 0."""
    masters: tuple[int, ...] = ()
    """The peer groups from which it only receives them."""

    @property
    def is_zfs(self) -> bool:
        return self.type in ("zfs", "fuse.zfs")

    def is_of_zfs(self, dataset: str, pool: str) -> bool:
        """Return True for a mount of this dataset, or of any dataset or snapshot in this pool."""
        own_pool = re.split("[/@]", self.source)[0] if self.is_zfs else ""
        return bool(own_pool) and (self.source == dataset or own_pool == pool)

    @property
    def reference(self) -> str:
        """The word that names this mount on a command line."""
        return f"{self.mount_id}:{self.device}"

    @property
    def identity(self) -> MountIdentity:
        return MountIdentity(self.mount_id, self.device, self.root)


def parse(text: bytes) -> list[Entry]:
    """Parse mountinfo. The kernel escapes only space, tab, newline and backslash, so names have other bytes.
    """
    table = []
    for line in filter(None, text.split(b"\n")):
        fields = line.split(b" ")
        # A dash ends the optional fields, whose number varies.
        dash = fields.index(b"-", 6)
        kind, source = fields[dash + 1 :][:2]
        tags = dict(field.partition(b":")[::2] for field in fields[6:dash])
        peer_group = int(tags.get(b"shared", 0))
        masters = tuple(int(tags[tag]) for tag in (b"master", b"propagate_from") if tag in tags)
        device, root, directory, name, type_name = map(_unescape, (*fields[2:5], source, kind))
        mount_id = int(fields[0])
        parent = int(fields[1])
        is_read_only = fields[5].startswith(b"ro")
        where = mount_id, parent, device, root, directory
        table.append(Entry(*where, name, type_name, is_read_only, peer_group, masters))
    return table


def _unescape(field: bytes) -> str:
    return os.fsdecode(_ESCAPED.sub(lambda match: bytes([int(match[1], 8) & 0xFF]), field))


def find(table: Sequence[Entry], identity: MountIdentity) -> Entry | None:
    """Return the mount with this identity, wherever it is mounted by now."""
    return next(
        (mount for mount in table if mount.mount_id == identity[0] and mount.identity == identity), None
    )


def mounts_on_path(table: Sequence[Entry], directory: str) -> list[Entry]:
    """Return the mounts that a lookup of a directory crosses. The last one holds the directory."""
    known = {mount.mount_id for mount in table}
    inside = f"{directory}/"
    candidates = [mount for mount in table if inside.startswith(f"{mount.directory.rstrip('/')}/")]
    crossed: list[Entry] = []
    children = [mount for mount in candidates if mount.parent not in known or mount.parent == mount.mount_id]
    while children:
        # A mount nearer to the root hides the mounts below its directory that have the same parent.
        last = min(reversed(children), key=lambda child: len(child.directory))
        crossed.append(last)
        children = [mount for mount in candidates if mount.parent == last.mount_id and mount not in crossed]
    return crossed


def covering(table: Sequence[Entry], entry: Entry) -> Entry | None:
    """Return the other mount to which the path of `entry` leads, if there is one."""
    return next((mount for mount in mounts_on_path(table, entry.directory)[-1:] if mount != entry), None)


def inner(table: Sequence[Entry], entry: Entry) -> Entry | None:
    """Return a mount on a directory of `entry`, if there is one."""
    return next((mount for mount in table if mount.parent == entry.mount_id and mount != entry), None)


def is_root_device(table: Sequence[Entry], device: str) -> bool:
    return any(mount.directory == "/" and mount.device == device for mount in table)


def mount_points(table: Sequence[Entry], device: str) -> list[str]:
    return [mount.directory for mount in table if mount.device == device]


def is_remounted(table: Sequence[Entry], device: str, known: Sequence[str]) -> bool:
    """Return True if a file system is mounted, but on none of its known mount points."""
    present = set(mount_points(table, device))
    return bool(present) and present.isdisjoint(known)
