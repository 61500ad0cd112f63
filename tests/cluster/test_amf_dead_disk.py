"""Two real nodes reach one disk through two loop devices, and the active node's device fails."""

import fcntl
import signal
import struct
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.conftest import need, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import SIZE, made_disk
from tests.harness.node import RESTART_TOKEN
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.sandboxed, pytest.mark.needs("loop devices"), pytest.mark.tier("ci")]

TIMEOUT = 40.0
LOOP_SET_STATUS64, LOOP_OFFSET = 0x4C04, struct.Struct("24xQ200x")
SERVICE = """
service db {{
    mount = {link} {place}
    every = 1s
    stop = 1s
    run = /bin/sh -c "echo $SA_AMF_NODE >>{place}/log; sync {place}/log; cp {place}/log {copy}; sleep 1000"
    run = /bin/sleep 1000
    nodes = node1 node2
}}
"""


def cut_off(device):
    """Make every access to a loop device fail, by moving it past the end of its image."""
    with open(device, "rb") as file:
        fcntl.ioctl(file, LOOP_SET_STATUS64, LOOP_OFFSET.pack(SIZE))


@pytest.mark.executed  # a restart must not wait for the harness to import this release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
@pytest.mark.parametrize("is_mixed", [False, variant(True)])
def test_dead_disk_fails_over_and_its_killed_user_is_named(tmp_path, is_mixed):
    """With `is_mixed`, the previous release has mounted the disk, and still runs on the standby."""
    need("aa")
    link, place, copy = (tmp_path / name for name in ("disk", "place", "copy"))
    place.mkdir()
    copy.touch()
    with made_disk(tmp_path) as sound, ExitStack() as cleanup:
        failing = subprocess.check_output(["losetup", "-f", "--show", tmp_path / "image"], text=True).strip()
        cleanup.callback(subprocess.run, ["losetup", "-d", failing], check=True)
        link.symlink_to(failing)
        quorum, checkout = {"provider": "corosync_votequorum"}, released() if is_mixed else None
        settings = Settings(totem={"token": RESTART_TOKEN}, quorum=quorum, checkout=checkout)
        cluster = Cluster("aa", tmp_path, settings)
        cleanup.callback(cluster.close)
        active, standby = cluster.nodes.values()
        for node in (active, standby):
            (node.directory / "amf.conf").write_text(SERVICE.format(link=link, place=place, copy=copy))
        cluster.start()
        active.log.wait_for("db on node1: active", TIMEOUT)
        wait_until(lambda: copy.read_text() == "node1\n", TIMEOUT, lambda: active.log.text(0))
        user = subprocess.Popen(["sleep", "1000"], cwd=Path(f"/proc/{active.pid}/root{place}"))
        cleanup.callback(user.kill)
        if is_mixed:
            active.signal(signal.SIGRTMIN)
            active.wait()
            active.install(None)
            cluster.start()
            active.log.wait_for("The guard has upgraded itself", TIMEOUT)
        link.unlink()
        link.symlink_to(sound)

        cut_off(failing)

        wait_until(lambda: copy.read_text() == "node1\nnode2\n", TIMEOUT, lambda: active.log.text(0))
        assert user.wait(TIMEOUT) == -signal.SIGKILL
        history = standby.run([sys.executable, "-m", "aisexec_tools.aisctl", "service", "history"])
        for record in (active.log.text(0), " ".join(history.split())):
            assert f"cannot read {link}" in record
            lines = record.partition("Killed to release the disk")[2] or record.partition("killed users")[2]
            assert f"sleep (process {user.pid})" in lines
