"""Disks that several Debian machines share. Each machine has its own loop device on the disk's image."""

from __future__ import annotations

import os
from contextlib import ExitStack
from pathlib import Path

from aisexec_tools.lab import command
from tests.drop_in.debian import DebianMachine

SIZE = 512 << 20

# On a real machine, udev creates the device at each boot, and systemd makes the mounts shared.
UNIT = """\
[Unit]
Before=corosync.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mkdir -p /dev/disk/by-id
ExecStart=mknod {device} b {major} {minor}
ExecStart=mount --make-rshared /
[Install]
WantedBy=multi-user.target
"""


def attach_disk(directory: Path, undo: ExitStack, machine: DebianMachine, device: str) -> str:
    """Give a machine the disk `device`, whose image is in `directory`, and return its loop device."""
    name = os.path.basename(device)
    image = directory / f"{name}.img"
    with image.open("ab") as file:
        file.truncate(SIZE)
    loop = command("losetup", "--find", "--show", str(image)).strip()
    undo.callback(command, "losetup", "--detach", loop)
    number = os.stat(loop).st_rdev
    unit = UNIT.format(device=device, major=os.major(number), minor=os.minor(number))
    machine.path(f"/etc/systemd/system/attach-{name}.service").write_text(unit)
    machine.run(f"systemctl enable --now attach-{name}")
    return loop
