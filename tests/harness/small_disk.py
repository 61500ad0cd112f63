"""Gives a daemon a state directory of its own size: a tmpfs that exists only in its mount namespace."""

import os
import subprocess
from pathlib import Path

from tests.harness.node import TIMEOUT
from tests.harness.wait import wait_until


class SmallDisk:
    """The state directory of a node that has not been started yet. It is lost when the daemon exits."""

    def __init__(self, node, size):
        self._node = node
        script = f'mount -t tmpfs -o size={size},mode=700 none "$0" && exec "$@"'
        node.wrap = lambda command: ["unshare", "--mount", "sh", "-c", script, str(node.state_dir), *command]

    def _statistics(self):
        inner = Path(f"/proc/{self._node.pid}/root{self._node.state_dir}")
        assert inner.stat().st_dev != self._node.state_dir.stat().st_dev, "the tmpfs is not mounted"
        return os.statvfs(inner)

    def leave_room(self, room):
        """Resize the disk, so that this many bytes are free."""

        def resize():  # it fails if the daemon has written more meanwhile
            found = self._statistics()
            size = (found.f_blocks - found.f_bfree) * found.f_frsize + room
            enter = ["nsenter", f"--target={self._node.pid}", "--mount"]
            command = [*enter, "mount", "-o", f"remount,size={size}", self._node.state_dir]
            return subprocess.run(command, check=False).returncode == 0

        wait_until(resize, TIMEOUT, "the disk has its new size")
