"""Looks up disks in the kernel's mount table, and IP addresses on its network interfaces.

The daemon makes these calls itself, so they touch only /proc, /sys and the names in /dev. Opening a device
could block, and would promote DRBD 9. Any other path could be on a file system that hangs.
"""

from __future__ import annotations

import ipaddress
import os
import re
import stat
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, suppress
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.disks import device_of, mount_unit_of, pool_of, source_of
from aisexec.services.base.unit_disks import disks_of_unit
from aisexec_guard.core.mount_table import Entry, parse
from aisexec_guard.kernel.netlink import IFF_LOOPBACK, Netlink

_ESCAPED_BY_UDEV: Final = re.compile(r"[^\w#+\-.:=@\x80-\U0010ffff]")


def mounts_of(steps: Sequence[Component], proc: str) -> list[list[Entry]]:
    """Return the mounts of each step's device. May raise OSError."""
    with open(f"{proc}/self/mountinfo", "rb") as file:
        table = parse(file.read())
    by_name: dict[str, list[Entry]] = {}
    for entry in table:
        for name in set(_names_of(entry)):
            by_name.setdefault(name, []).append(entry)
    datasets = [entry for entry in table if entry.is_zfs]
    found = []
    for step in steps:
        if unit := mount_unit_of(step):
            found.append(disks_of_unit(unit, table))
            continue
        path = _path_of(step)
        of_zfs = [entry for entry in datasets if entry.is_of_zfs(path, pool_of(step))]
        found.append(of_zfs or by_name.get(_block_number(path) or path, []))
    return found


def _path_of(step: Component) -> str:
    """Return the path of a step's device. For a tag that is udev's link, because libblkid opens devices."""
    path = device_of(step)
    if source_of(step).device.startswith("/") or not path.startswith("/dev/disk/"):
        return path
    *directories, value = path.split("/", 4)
    return "/".join((*directories, _ESCAPED_BY_UDEV.sub(lambda match: f"\\x{ord(match[0]):02x}", value)))


def _names_of(entry: Entry) -> Iterator[str]:
    """Yield the number of a mount's device, and the image file if that is a loop device."""
    # btrfs reports a device number of its own, whose major number is 0.
    number = _block_number(entry.source) if entry.device.startswith("0:") else entry.device
    if number:
        yield number
    if number and entry.source.startswith("/dev/loop"):
        with suppress(FileNotFoundError), open(f"/sys/dev/block/{number}/loop/backing_file", "rb") as file:
            yield os.fsdecode(file.read().removesuffix(b"\n"))


def _block_number(path: str) -> str:
    """Return the major and minor number of a block device, or an empty string."""
    with suppress(OSError):
        if path.startswith("/dev/") and stat.S_ISBLK((status := os.stat(path)).st_mode):
            return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
    return ""


def interfaces_with(addresses: Collection[str]) -> list[tuple[str, tuple[str, ...]]]:
    """Pair the addresses with the names of each interface that has them. May raise OSError."""
    with closing(Netlink()) as netlink:
        of_ip = (one for one in netlink.assigned() if len(one.address) in (4, 16))
        assigned = ((str(ipaddress.ip_address(one.address)), one.device) for one in of_ip)
        found = [(address, index) for address, index in assigned if address in addresses]
        links = netlink.links() if found else []
    names = {link.number: link.names for link in links if not (link.is_dummy or link.flags & IFF_LOOPBACK)}
    return [(address, names[index]) for address, index in found if index in names]
