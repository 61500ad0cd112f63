"""Helpers for PostgreSQL failover tests: a shared disk and a client that writes continuously."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from aisexec_tools.lab import Host, command
from tests.harness.cluster import Cluster
from tests.harness.node import Node
from tests.harness.shared.cluster.web_cluster import VIRTUAL

PROGRAMS = next(iter(sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), Path("/nowhere"))
PSQL = str(PROGRAMS / "psql")
"""Debian's /usr/bin/psql is a Perl wrapper, which takes more CPU time than the query."""

AS_POSTGRES = ("setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups")

SERVICE = """
service db {{
    mount = {device} {directory}
    address = {address}/24
    run = {programs}/postgres -D {directory}/data
    user = postgres
    check = {programs}/pg_isready -q -h {address}
    every = 1s
}}
"""

SETTINGS = """
listen_addresses = '*'
unix_socket_directories = ''
"""


@contextmanager
def shared_disk(place: Path) -> Iterator[tuple[str, Path]]:
    """Yield a block device that holds a new database, and its mount point."""
    image, directory = place / "image", Path("/mnt") / f"aisexec-{os.getpid()}"
    with ExitStack() as undo:
        directory.mkdir(parents=True)
        undo.callback(directory.rmdir)
        with image.open("wb") as file:
            file.truncate(256 * 2**20)
        device = command("losetup", "--find", "--show", str(image)).strip()
        undo.callback(command, "losetup", "--detach", device)
        command("mkfs.ext4", "-q", device)
        command("mount", device, str(directory))
        try:
            shutil.chown(directory, "postgres")
            data = directory / "data"
            command(*AS_POSTGRES, str(PROGRAMS / "initdb"), "-D", str(data), "--auth=trust", "-E", "UTF8")
            with (data / "postgresql.conf").open("a") as file:
                file.write(SETTINGS)
            with (data / "pg_hba.conf").open("a") as file:
                file.write("host all all 10.77.0.0/16 trust\n")
        finally:
            command("umount", str(directory))
        yield device, directory


class Writer:
    """Inserts increasing numbers, and remembers those whose commit was acknowledged."""

    def __init__(self, host: Host, timeout: float = 3.0) -> None:
        """The second argument is the timeout of one statement, in seconds."""
        self._host = host
        self._timeout = timeout
        self._number = 0
        self.acknowledged: list[int] = []
        self.outage = 0.0
        """The longest time between two acknowledged commits, in seconds."""
        self._last = time.monotonic()

    def ask(self, statement: str) -> str | None:
        words = [PSQL, "-qAt", "-h", VIRTUAL, "-U", "postgres", "-c", statement]
        environment = {**os.environ, "PGCONNECT_TIMEOUT": "2"}
        entered = self._host.enter(words)
        try:
            done = subprocess.run(
                entered, env=environment, stdout=subprocess.PIPE, text=True, timeout=self._timeout
            )
        except subprocess.TimeoutExpired:
            return None
        return done.stdout if done.returncode == 0 else None

    def write(self) -> bool:
        """Insert the next number. Return false if the outcome is unknown."""
        self._number += 1
        if self.ask(f"insert into numbers values ({self._number})") is None:
            return False
        now = time.monotonic()
        self.outage = max(self.outage, now - self._last)
        self._last = now
        self.acknowledged.append(self._number)
        return True

    def lost(self) -> set[int]:
        """Return the acknowledged numbers that are missing, which is all of them if the query fails."""
        acknowledged = set(self.acknowledged)
        return acknowledged - set(map(int, (self.ask("select n from numbers") or "").split()))


def switch_on(cluster: Cluster, node: Node) -> None:
    """Start a node after a power failure. As after a real boot, it no longer has the virtual IP."""
    node.host.ip("address", "flush", "dev", "eth0", "to", VIRTUAL)
    cluster.network.plug_in(node.nodeid)
    node.start()
