"""Provides a test disk: an ext4 image behind a loop device."""

import os
import subprocess
from contextlib import contextmanager

from tests.harness.wait import wait_until

SIZE = 16 << 20
TIMEOUT = 20


def is_free(device):
    """Return true if the device is unused. The kernel releases a dead process's mounts with a delay."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError:
        return False
    return True


@contextmanager
def made_disk(directory, size=SIZE):
    """Yield the device of a new disk, and check its file system afterwards."""
    image = directory / "image"
    with image.open("wb") as file:
        file.truncate(size)
    subprocess.run(["mkfs.ext4", "-q", image], check=True)
    made = subprocess.run(["losetup", "-f", "--show", image], check=True, capture_output=True, text=True)
    device = made.stdout.strip()
    try:
        yield device
        wait_until(lambda: is_free(device), TIMEOUT, "the device is released")
        checked = subprocess.run(["e2fsck", "-fp", device], check=False, capture_output=True, text=True)
        assert checked.returncode in (0, 1), checked.stdout
    finally:
        subprocess.run(["losetup", "-d", device], check=True)
