"""With the timeouts of `aisctl init`, real nodes outlast an outage of 4 s and the reboot of a switch."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.conftest import need
from tests.harness.fence import Fence
from tests.harness.shared.cluster.lck import run
from tests.harness.shared.cluster.web_cluster import TIMEOUT, WebCluster

OUTAGE = 4.0
SWITCH_REBOOT = 20.0
LAST_PORT_DELAY = 2.0
LEASE = TIMING["lease"] / 1000


def start_with_timeouts_of_init(env: WebCluster) -> None:
    keys = "".join(f"\n    {key}: {TIMING[key]}" for key in ("early_token", "lease"))
    for node in env.nodes.values():
        node.configuration.write_text(node.configuration.read_text().replace("totem {", "totem {" + keys))
    env.cluster.start()


@pytest.mark.tier("all")
@pytest.mark.alone
@pytest.mark.parametrize("is_fenced", [False, True], ids=["lease", "fence"])
@pytest.mark.parametrize("how", ["cut", "pause"])
def test_service_and_lock_outlast_a_short_outage_and_fail_over_after_a_long_one(
    tmp_path: Path, how: str, is_fenced: bool
) -> None:
    need("aaa")
    fence = Fence(tmp_path)
    with closing(WebCluster(tmp_path, fence.section * is_fenced, token=TIMING["token"])) as env:
        cluster, holder = env.cluster, env.nodes[1]
        start_with_timeouts_of_init(env)
        first = env.wait_for()
        job = run(holder, "run", "k", "--", "sh", "-c", "echo; exec sleep 600")
        job.stdout.readline()

        def interrupt() -> float:
            holder.pause() if how == "pause" else cluster.network.unplug(1)
            return time.monotonic()

        began = interrupt()
        cluster.wait_formed([2, 3])
        time.sleep(max(0.0, began + OUTAGE - time.monotonic()))
        holder.resume() if how == "pause" else cluster.network.plug_in(1)
        cluster.wait_formed()
        back = time.monotonic() - began
        assert env.wait_for(lambda answer: answer.asked > began + LEASE + 2).pid == first.pid, env.logs()
        assert (job.poll(), fence.off) == (None, []), env.logs()
        longest = env.outage()

        began = interrupt()
        failover = env.wait_for(lambda answer: answer.node == "node2").asked - began
        assert failover > LEASE - 0.5
        assert fence.off == ["node1"] * is_fenced
        assert job.wait(TIMEOUT) == 1
        job.communicate()
        print(f"{how}: back after {back:.2f} s, longest gap {longest:.2f} s; failover after {failover:.2f} s")
        if how == "pause":
            holder.resume()


@pytest.mark.tier("all")
@pytest.mark.alone
def test_node_whose_port_returns_last_after_a_reboot_of_the_switch_is_not_fenced(tmp_path: Path) -> None:
    need("aaa")
    fence = Fence(tmp_path)
    with closing(WebCluster(tmp_path, fence.section, token=TIMING["token"])) as env:
        cluster = env.cluster
        start_with_timeouts_of_init(env)
        first = env.wait_for()
        for nodeid in env.nodes:
            cluster.network.unplug(nodeid)
        time.sleep(SWITCH_REBOOT)
        cluster.network.plug_in(1)
        cluster.network.plug_in(2)
        cluster.wait_formed([1, 2])
        time.sleep(LAST_PORT_DELAY)
        cluster.network.plug_in(3)
        cluster.wait_formed()
        returned = time.monotonic()
        assert env.wait_for(lambda answer: answer.asked > returned + LEASE).pid != first.pid
        assert fence.off == [], env.logs()
