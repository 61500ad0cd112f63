"""Finds the disks beneath a block device in sysfs. Nothing here reads from a disk."""

from __future__ import annotations

import os
import re
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX
from aisexec.config.types.disk_identity import LOCAL, DiskIdentity
from aisexec.config.types.disks import device_path
from aisexec_guard._linux import LOOP_GET_STATUS64

BY_NUMBER: Final = "/sys/dev/block"
LVM_BACKUPS: Final = "/etc/lvm/backup"

DEVICES_MAX: Final = 256
"""The most devices that are followed beneath one."""

_WWID: Final = re.compile(r"(?:naa|eui|uuid)\.[0-9a-f-]*[1-9a-f][0-9a-f-]*")
"""The other forms consist of a model and a serial number, which all virtual machines may have in common."""

_AMBIGUOUS_WWID: Final = re.compile(r"eui\.5254000000|naa\.500000000000|000c29|naa\.60022480")
"""QEMU and USB adapters give many disks one id. A copied disk of VMware or Hyper-V can keep its id."""

_LOOP_INFO_SIZE: Final = 232


def identify(device: str, by_number: str = BY_NUMBER) -> DiskIdentity:
    """Return the disks and the volume of a device on this node. A missing device has no identity."""
    path = device_path(device)
    if not (number := _number_of(path)):
        return DiskIdentity()
    top = Path(by_number, number).resolve()
    if image := _image_of(path, top):
        return DiskIdentity((_local_id(image),))
    layers, lowest = _devices_beneath(top)
    disks = {_wwid(disk) or _local_id(_read(disk / "dev") or number) for disk in lowest}
    # Two RAID arrays on the same disks differ only in the partitions beneath them.
    parts = sorted(set(filter(None, map(_part_of, layers[1:]))))
    return DiskIdentity(tuple(sorted(disks)), "/".join([_part_of(top), *parts]))


def drbd_beneath(device: str, by_number: str = BY_NUMBER, backups: str = LVM_BACKUPS) -> list[str]:
    """Return the DRBD devices on which a volume lies. For an inactive one, only LVM's backup names them."""
    path = device_path(device)
    if number := _number_of(path):
        _, disks = _devices_beneath(Path(by_number, number).resolve())
        return sorted(f"/dev/{disk.name}" for disk in disks if disk.name.startswith("drbd"))
    mapped = re.fullmatch(r"/dev/mapper/((?:[^-/]|--)+)-[^-/][^/]*", path)
    named = re.fullmatch(r"/dev/([^/]+)/[^/]+", path)
    group = mapped[1].replace("--", "-") if mapped else named[1] if named else ""
    text = _read(Path(backups, group)) if group else ""
    return sorted(set(re.findall(r'^\s*device = "(/dev/drbd[^"]+)"', text, re.MULTILINE)))


def _number_of(path: str) -> str:
    with suppress(OSError, ValueError):
        # Another path may be on a file system that hangs.
        if path.startswith("/dev/") and stat.S_ISBLK((status := os.stat(path)).st_mode):
            return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
    return ""


def _part_of(device: Path) -> str:
    """Return the partition or the mapped volume that a device is, or "" if it spans all that is beneath."""
    mapped = _read(device / "dm/uuid") or _read(device / "dm/name")
    # A multipath device is the same volume as each of its paths, and so are their partitions.
    part = re.match(r"(?:part(\d+)-)?mpath-", mapped)
    return (part[1] or "") if part else mapped or _read(device / "partition")


def _devices_beneath(top: Path) -> tuple[list[Path], list[Path]]:
    """Return all devices from the top down, and the lowest ones.

    The search ends at DRBD, whose nodes share one device on different disks.
    """
    devices = [top]
    disks = []
    for device in devices:  # the list grows by the lower devices
        lower = [] if device.name.startswith("drbd") else [one.resolve() for one in device.glob("slaves/*")]
        if (device / "partition").exists():
            lower = [device.parent]
        if lower and len(devices) < DEVICES_MAX:
            devices += lower
        else:
            disks.append(device)
    return devices, disks


def _wwid(disk: Path) -> str:
    """Return the world-wide id of an NVMe namespace or a SCSI disk, or ""."""
    wwid = (_read(disk / "wwid") or _read(disk / "device/wwid")).lower()
    return wwid if _WWID.fullmatch(wwid) and not _AMBIGUOUS_WWID.search(wwid) else ""


def _image_of(path: str, device: Path) -> str:
    """Return the file and the offset behind a loop device, or "". The file's name may differ by namespace."""
    import fcntl  # imported late, because most checks identify nothing
    import struct

    with suppress(OSError):
        if (device / "loop").exists():
            with open(path, "rb", buffering=0) as file:
                info = fcntl.ioctl(file, LOOP_GET_STATUS64, bytes(_LOOP_INFO_SIZE))
            file_system, inode, _, offset = struct.unpack_from("=4Q", info)
            return f"{file_system}/{inode}+{offset}"
    return ""


def _local_id(name: str) -> str:
    """Return an id that is equal on two nodes only if they share a kernel, as containers do."""
    kernel = _read(Path("/proc/sys/kernel/random/boot_id")) or os.uname().nodename
    return f"{LOCAL}{kernel}:{name}"


def _read(path: Path) -> str:
    with suppress(OSError, ValueError), path.open(encoding="utf-8", errors="replace") as file:
        return file.read(FILE_SIZE_MAX).strip()
    return ""
