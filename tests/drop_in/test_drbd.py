"""Tests the DRBD service of docs/operating/drbd.md with LINBIT's agent, but without the kernel module.

Shell functions stand in for the commands of DRBD 8.4, and one loop device for the replicated disk.
"""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.conftest import need
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.agents import replace_agent, seen_by
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import made_disk
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.node import ROOT
from tests.harness.power import lose_power
from tests.harness.shared.cluster.web_cluster import TIMEOUT, VIRTUAL

AGENT = Path("/usr/lib/ocf/resource.d/linbit/drbd")

pytestmark = [
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
    pytest.mark.skipif(not AGENT.exists(), reason="needs the package drbd-utils"),
]

STAND_INS = """#!/bin/bash
modprobe() { false; }
drbdsetup() {
    [[ $1 = sh-status && -e /run/role ]] || return 0
    echo "_role=$(</run/role) _cstate=Connected _disk=UpToDate _pdsk=UpToDate _sh_status_process"
}
drbdadm() {
    case " $* " in
    *" --version "*) echo DRBD_KERNEL_VERSION_CODE=0x08040b ;;
    *" sh-dev "*) echo DEVICE ;;
    *" attach "*) echo Secondary >/run/role ;;
    *" primary "*) echo Primary >/run/role; ln -s DEVICE /run/drbd0 ;;
    *" secondary "*) grep -q "^DEVICE " /proc/mounts && touch /run/demoted-in-use
        echo Secondary >/run/role; rm /run/drbd0 ;;
    *" down "*) rm -f /run/role ;;
    esac
}
"""
"""As with DRBD 8.4, the device can be mounted only on a primary."""


@pytest.mark.parametrize("with_program", [True, False])
def test_drbd_is_promoted_before_it_is_mounted(tmp_path: Path, with_program: bool) -> None:
    need("aa")
    page = re.search(r"^    service db \{.*?\}", (ROOT / "docs/operating/drbd.md").read_text(), re.M | re.S)
    assert page is not None
    place = tmp_path / "place"
    place.mkdir()
    service = (
        re.sub("unit = .*", "run = /bin/sleep 1000" if with_program else "", page[0])
        .replace("/dev/drbd0 /var/lib/postgresql", f"/run/drbd0 {place}")
        .replace("192.0.2.11", VIRTUAL)
        .replace("alpha beta", "node1 node2\naccept_lost_commits = yes")  # the stand-ins have no handler
    )
    settings = Settings(totem={"token": 1000}, quorum={"two_node": 1}, extra=Fence(tmp_path).section)
    with made_disk(tmp_path) as device, Cluster("aa", tmp_path / "cluster", settings) as cluster:
        first, second = cluster.nodes.values()
        agent = STAND_INS.replace("DEVICE", device) + AGENT.read_text().replace("/proc/drbd", "/proc/version")
        for node in (first, second):
            (node.directory / "amf.conf").write_text(service)
            replace_agent(node, AGENT, agent)
        cluster.start()
        first.log.wait_for("db on node1: active", TIMEOUT)
        seen_by(first, place / "file").write_text("data")
        assert_stays_healthy(first, second)

        first.run([AISCTL, "service", "move", "db", "node2"])
        first.log.wait_for("db on node2: active", TIMEOUT)
        first.log.wait_for(r"db on node2: active[\s\S]*db on node1: standby", TIMEOUT)
        assert seen_by(second, place / "file").read_text() == "data"
        assert seen_by(first, "/run/role").read_text() == "Secondary\n"
        assert not seen_by(first, "/run/demoted-in-use").exists()
        assert_stays_healthy(first, second)

        lose_power(cluster, second)
        first.log.wait_for(r"db on node1: active \(was node2", TIMEOUT)
        assert seen_by(first, place / "file").read_text() == "data"

        shutil.rmtree(second.run_dir)  # a boot empties /run, which has the guard's record and DRBD's role
        (second.run_dir / "resource-agents").mkdir(parents=True)
        second.host.ip("address", "flush", "dev", "eth0", "to", f"{VIRTUAL}/32")
        cluster.network.plug_in(second.nodeid)
        second.start()
        assert_stays_healthy(first, second)
