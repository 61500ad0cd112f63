"""PostgreSQL under application failover: a client that writes all the time, and nodes that lose power."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.cluster.test_amf import VIRTUAL
from tests.harness.cluster import Cluster
from tests.harness.node import Node
from tools.lab import Host, command

PROGRAMS = next(iter(sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), Path("/nowhere"))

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
    """A block device with a new database, and where it is mounted."""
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
    """Writes numbers, one after the other, and keeps those that the database has promised to keep."""

    def __init__(self, host: Host, patience: float = 3.0) -> None:
        """patience: seconds for an answer."""
        self._host = host
        self._patience = patience
        self._number = 0
        self.promised: list[int] = []
        self.silence = 0.0
        """The longest time between two promises, in seconds."""
        self._last = time.monotonic()

    def ask(self, statement: str) -> str | None:
        words = ["psql", "-qAt", "-h", VIRTUAL, "-U", "postgres", "-c", statement]
        environment = {**os.environ, "PGCONNECT_TIMEOUT": "2"}
        entered = self._host.enter(words)
        try:
            done = subprocess.run(
                entered, env=environment, stdout=subprocess.PIPE, text=True, timeout=self._patience
            )
        except subprocess.TimeoutExpired:
            return None
        return done.stdout if done.returncode == 0 else None

    def write(self) -> bool:
        """One number; False: nobody knows whether it is there."""
        self._number += 1
        if self.ask(f"insert into numbers values ({self._number})") is None:
            return False
        now = time.monotonic()
        self.silence = max(self.silence, now - self._last)
        self._last = now
        self.promised.append(self._number)
        return True

    def lost(self) -> set[int]:
        """Numbers that were promised and are not there; all of them, if the database does not say."""
        promised = set(self.promised)
        return promised - set(map(int, (self.ask("select n from numbers") or "").split()))


def switch_on(cluster: Cluster, node: Node) -> None:
    """A machine that starts has only its own address."""
    node.host.ip("address", "flush", "dev", "eth0", "to", VIRTUAL)
    cluster.network.plug_in(node.nodeid)
    node.start()
