"""Find the lines of fstab(5) that mount a service's file system at boot. No device is opened for that.

systemd also ignores noauto if another line needs a path on the disk.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Final

from aisexec.config.types.disks import Source, device_path
from aisexec_ipc.structure import NamedTuple

FSTAB: Final = "/etc/fstab"

AUTOMOUNT_OPTIONS: Final = ("x-systemd.automount", "comment=systemd.automount")
_STARTING_OPTIONS: Final = (*AUTOMOUNT_OPTIONS, "x-systemd.wanted-by=", "x-systemd.required-by=")
"""The options with which systemd mounts a file system in spite of noauto."""

_REQUIRING_OPTIONS: Final = (
    "x-systemd.requires=", "x-systemd.requires-mounts-for=", "x-systemd.wants-mounts-for=",
)  # fmt: skip
"""The options that name a path which systemd mounts first."""


class Entry(NamedTuple):
    """One line of the file."""

    number: int
    text: str
    source: Source

    @property
    def remedy(self) -> str:
        """The edit that keeps the line from being mounted at boot, or "" if it needs none."""
        options = self.source.options.split(",")
        unwanted = [option for option in options if option.startswith(_STARTING_OPTIONS)]
        switches = [option for option in options if option in ("auto", "noauto")]
        if switches[-1:] == ["auto"]:
            unwanted.append("auto")
        edits = [f"remove {' and '.join(unwanted)} from that line"] if unwanted else []
        if options[-1] == "noauto\r":  # systemd 252 takes the carriage return as part of the option
            edits.append("remove the carriage return after noauto")
        elif "noauto" not in options:
            edits.append("add noauto to the options in the line's fourth field")
        return ", and ".join(edits)

    @property
    def has_own_start(self) -> bool:
        """True if an access or another unit mounts the file system, whatever auto or noauto says."""
        return any(option.startswith(_STARTING_OPTIONS) for option in self.source.options.split(","))

    def requires(self, other: Entry) -> bool:
        """Return True if systemd mounts the other line first, which it does even if that has noauto."""
        options = self.source.options.split(",")
        paths = [option.partition("=")[2] for option in options if option.startswith(_REQUIRING_OPTIONS)]
        paths += [self.source.device, self.source.directory]
        return any(PurePosixPath(path).is_relative_to(other.source.directory) for path in paths)


class Fstab:
    """The file, read at its first use. A missing or unreadable file has no entries.

    `resolve` gives a path its one spelling. The default follows no links, because a lookup can block.
    """

    def __init__(self, path: str = FSTAB, resolve: Callable[[str], str] = os.path.normpath) -> None:
        self._path = path
        self._resolve = resolve

    def mounted_at_boot(self, source: Source) -> list[Entry]:
        """Return the lines that get the source's device or its directory mounted at boot."""
        own = [entry for entry in self._entries if self._overlaps(entry.source, source)]
        at_boot = [entry for entry in self._entries if entry.remedy]
        direct = [entry for entry in own if entry.remedy]
        return direct or [entry for entry in at_boot if any(map(entry.requires, own))]

    def directories(self) -> list[str]:
        """Return the mount points of all lines."""
        return [self._directory(entry.source) for entry in self._entries]

    def source_of_unit(self, unit: str) -> Source | None:
        """Return what a mount unit mounts, if systemd generates that unit from the file."""
        entry = self.entry_of_unit(unit)
        return None if entry is None else entry.source

    def entry_of_unit(self, unit: str) -> Entry | None:
        """Return the line from which systemd generates a mount or automount unit."""
        name, _, kind = unit.rpartition(".")
        if kind not in ("mount", "automount"):
            return None
        directory = _without_hex_escapes("/" + name.replace("-", "/"))
        return next((entry for entry in self._entries if self._directory(entry.source) == directory), None)

    @cached_property
    def _entries(self) -> list[Entry]:
        try:
            text = Path(self._path).read_bytes().decode("utf-8-sig", "replace")
        except OSError:
            return []
        entries = []
        for number, line in enumerate(text.split("\n"), 1):
            fields = re.findall(r"[^ \t\0]+", line)
            source = Source(*map(_without_octal_escapes, [*fields, "", "", "", ""][:4]))
            if source.directory.startswith("/") and not source.device.startswith("#"):
                entries.append(Entry(number, " ".join(line.split()), source))
        return entries

    def _overlaps(self, line: Source, step: Source) -> bool:
        if step.directory and self._directory(line) == self._directory(step):
            return True
        if step.kind == "zfs" and not step.directory:  # the step imports a whole pool
            return line.kind == "zfs" and line.device.partition("/")[0] == step.device
        is_placeholder = "/" not in step.device and not _is_local(step)  # such as tmpfs or none
        return not is_placeholder and self.device_name(line) == self.device_name(step)

    def _directory(self, source: Source) -> str:
        # The mount point of a network file system is not looked up, because its server may be down.
        return self._resolve(source.directory) if _is_local(source) else os.path.normpath(source.directory)

    def device_name(self, source: Source) -> str:
        """Return the one name that all spellings of a source's device have on this node."""
        path = device_path(source.device)
        if not (_is_local(source) and path.startswith("/")):
            return path
        if tagged := re.fullmatch(r"(/dev/disk/by-(?:part)?label/)(.*)", path):
            path = tagged[1] + _as_udev_name(_without_hex_escapes(tagged[2]))
        path = self._resolve(path)
        # A logical volume has two names, and no link joins them while it is inactive.
        if volume := re.fullmatch(r"/dev/(?!mapper/)([^/]+)/([^/]+)", path):
            return "/dev/mapper/" + "-".join(name.replace("-", "--") for name in volume.groups())
        return path


def _is_local(source: Source) -> bool:
    """Return True for a disk or an image file. Even a read-only mount of one replays its journal."""
    return source._replace(options=f"{source.options},rw").is_exclusive


def _without_octal_escapes(field: str) -> str:
    raw = re.sub(rb"\\(?!000)([0-3][0-7]{2})", lambda found: bytes([int(found[1], 8)]), field.encode())
    return raw.decode("utf-8", "replace")


def _without_hex_escapes(name: str) -> str:
    raw = re.sub(rb"\\x([0-9a-f]{2})", lambda found: bytes([int(found[1], 16)]), os.fsencode(name))
    return os.fsdecode(raw)


def _as_udev_name(label: str) -> str:
    """Return the name of udev's link for a label."""
    return re.sub(r"(?![\w#+\-.:=@])[\0-\x7f]", lambda found: f"\\x{ord(found[0]):02x}", label)
