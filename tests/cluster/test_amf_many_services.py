"""Runs the tested number of services on real nodes, with the timeouts of `aisctl init`."""

import subprocess
import time

import pytest

from aisexec.config.limits import SERVICES_TESTED
from libais import cfg, cmap
from tests.bench.store_capacity import longest, map_of
from tests.bench.systems import initialise
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.many_services import services
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

TIMEOUT = 240.0
SLEEPER = ("run = /bin/sleep 1000.{number}",)


def statistic(node, name):
    with map_of(node, cmap.Map.STATS) as stats:
        return stats.get(f"stats.{name}").plain


def configure(cluster, count):
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(services(count, SLEEPER))


def wait_running(node, count):
    def counts():
        return statistic(node, "amf.components"), statistic(node, "amf.services_without_active")

    wait_until(lambda: counts() == (count, 0), TIMEOUT, lambda: f"{counts()}\n{node.log.text()[-3000:]}", 0.5)


def status_time(node):
    """Return the shortest of three runs of `aisctl status`, because other tests may stall one."""
    times = []
    for _ in range(3):
        began = time.monotonic()
        output, _ = node.popen([AISCTL, "status"], stderr=subprocess.STDOUT).communicate(timeout=TIMEOUT)
        times.append(time.monotonic() - began)
        assert f"s{SERVICES_TESTED - 1} " in output
    return min(times)


@pytest.mark.tier("all")
@pytest.mark.timeout(900)
def test_many_services_cost_no_token_and_no_lease(tmp_path):
    need("aaa")
    with Cluster("aaa", tmp_path) as cluster:
        first, second, third = nodes = list(cluster.nodes.values())
        began = time.monotonic()

        def check(step, host, count=SERVICES_TESTED, tokens_lost=0):
            wait_running(host, count)
            print(f"{step} after {time.monotonic() - began:.1f} s")
            for node in (node for node in nodes if node.running):
                assert statistic(node, "srp.operational_token_lost") <= tokens_lost, step
                assert statistic(node, "amf.restarts") == 0, step
                assert "The guard has stopped all services" not in node.log.text(), step
                assert "lease expired" not in node.log.text(), step

        initialise(cluster, tmp_path)
        configure(cluster, SERVICES_TESTED - 1)
        for node in nodes:
            node.launch()
        cluster.wait_formed(timeout=TIMEOUT)
        check("started", first, SERVICES_TESTED - 1)
        configure(cluster, SERVICES_TESTED)
        with inside(first), cfg.Handle() as handle:
            handle.reload_config()
        check("reloaded", first)
        seconds = [status_time(first)]
        first.run([AISCTL, "node", "standby", "node1", "--timeout", str(TIMEOUT)], TIMEOUT)
        check("moved", second)
        print("longest token hold:", longest(cluster, "stats.srp.token_hold_us_longest."))
        lose_power(cluster, second)
        check("failed over", third, tokens_lost=1)
        seconds.append(status_time(third))
        print("aisctl status:", seconds)
        assert max(seconds) < 1.0
