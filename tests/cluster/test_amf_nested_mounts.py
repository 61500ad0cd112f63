"""Two real nodes move a disk that has a bind mount, or other mounts inside it."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from aisexec_guard.kernel.mount_copies import mount_table
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.node import RESTART_TOKEN
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.sandboxed, pytest.mark.needs("loop devices"), pytest.mark.tier("all")]

TIMEOUT = 20.0
SERVICE = """
service db {{
    mount = {disk} {place}
    stop = 5s
    run = /bin/sleep 1000
    nodes = node1 node2
}}
"""


class Site:
    def __init__(self, directory, cleanup):
        self.directory = directory
        (directory / "place").mkdir()
        disk = cleanup.enter_context(made_disk(directory))
        settings = Settings(totem={"token": RESTART_TOKEN}, quorum={"provider": "corosync_votequorum"})
        cluster = Cluster("aa", directory, settings)
        cleanup.callback(cluster.close)
        self.active, self.standby = cluster.nodes.values()
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.format(disk=disk, place=directory / "place"))
        cluster.start()
        self.active.log.wait_for("db on node1: active", TIMEOUT)
        # The node's mounts are shared as under systemd, but with nothing outside the node.
        self.shell("mount --make-rprivate /; mount --make-rshared /")

    def shell(self, script):
        enter = "nsenter", f"--target={self.active.pid}", "--mount"
        subprocess.run([*enter, "sh", "-ec", f'cd "$0"; {script}', self.directory], check=True)

    def aisctl(self, *arguments):
        return " ".join(self.standby.run([sys.executable, "-m", "aisexec_tools.aisctl", *arguments]).split())

    def mounts(self):
        return {entry.directory for entry in mount_table(self.active.pid)}

    def move(self):
        self.aisctl("service", "move", "db", "node2")
        self.standby.log.wait_for("db on node2: active", TIMEOUT)
        log = self.active.log.text(0) + self.standby.log.text(0)
        assert not [text for text in ("Killed", "Fencing", "cannot be stopped") if text in log]


@pytest.fixture
def site(tmp_path):
    need("aa")
    with ExitStack() as cleanup:
        yield Site(tmp_path, cleanup)


def test_disk_moves_with_a_bind_mount_and_a_tmpfs(site, tmp_path):
    site.shell("mkdir place/www place/tmp www; mount --bind place/www www; mount -t tmpfs none place/tmp")
    site.move()
    for name in ("www", "place/tmp"):
        assert f"unmounted to release its disk: {tmp_path / name}" in site.active.log.text(0)


def test_hand_made_bind_mount_is_named_before_and_after_a_restart(site, tmp_path):
    site.shell("mkdir place/mysql mysql; mount --bind place/mysql mysql")
    wait_until(lambda: "make it a mount step" in site.aisctl("service", "why", "db"), TIMEOUT, "a warning")
    restart = 'exec "$0" -m aisexec_tools.aisctl service restart db 2>&1'
    printed = site.standby.run(["sh", "-c", restart, sys.executable])
    assert f"on node1 has unmounted {tmp_path}/mysql," in printed
    assert f"no step holds: {tmp_path}/mysql" in site.aisctl("service", "history", "db")


def test_status_warns_of_an_rbind_and_its_remedy_lets_the_disk_move(site, tmp_path):
    site.shell("mkdir -p /dev/pts place/dev; mount -t tmpfs none /dev/pts")
    before = site.mounts()
    site.shell("mount --rbind /dev place/dev")
    remedy = f"mount --make-rslave {tmp_path}/place/dev"
    wait_until(lambda: remedy in site.aisctl("service", "why", "db"), TIMEOUT, "the status warns")
    site.shell(remedy)
    wait_until(lambda: remedy not in site.aisctl("service", "why", "db"), TIMEOUT, "the warning ends")
    site.move()
    assert site.mounts() == before - {f"{tmp_path}/place"}
