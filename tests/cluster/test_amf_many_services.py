"""Runs as many services and virtual IPs on real nodes as `aisctl config check` accepts without a warning."""

import os
import subprocess
import time

import pytest

from aisexec.config.limits import ADDRESSES_TESTED, SERVICES_TESTED, TOKEN_US_PER_SERVICE
from aisexec_tools.aisctl.init import TIMING
from libais import cmap
from tests.bench.store_capacity import longest, map_of
from tests.bench.systems import initialise
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.forking import AISCTL
from tests.harness.many_services import addresses, services
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

TIMEOUT = 240.0
CHANGES = 10
INIT_TOKEN = TIMING["early_token"]
SLEEPER = ("run = /bin/sleep 1000.{number}",)


def statistic(node, name):
    with map_of(node, cmap.Map.STATS) as stats:
        return stats.get(f"stats.{name}").plain


def start(cluster, text):
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(text)
        node.launch()
    cluster.wait_formed(timeout=TIMEOUT)


def apply(node, text):
    draft = node.directory / "draft" / "amf.conf"
    draft.parent.mkdir(exist_ok=True)
    draft.write_text(text)
    node.run([AISCTL, "config", "apply", str(draft), "--yes"], TIMEOUT)


def assert_undisturbed(cluster, step, tokens_lost=0):
    if not tokens_lost:
        hold = longest(cluster, "stats.srp.token_hold_us_longest.")
        print(f"{step}: longest token hold {hold}, load {os.getloadavg()[0]:.1f}")
    for node in (node for node in cluster.nodes.values() if node.running):
        assert statistic(node, "srp.operational_token_lost") <= tokens_lost, step
        assert statistic(node, "amf.restarts") == 0, step
        assert "The guard has stopped all services" not in node.log.text(), step
        assert "lease expired" not in node.log.text(), step


def wait_running(node, count):
    def counts():
        return statistic(node, "amf.components"), statistic(node, "amf.services_without_active")

    wait_until(lambda: counts() == (count, 0), TIMEOUT, lambda: f"{counts()}\n{node.log.text()[-3000:]}", 0.5)


def status_time(node, size):
    """Return the shortest of three runs of `aisctl status`, because other tests may stall one."""
    times = []
    for _ in range(3):
        began = time.monotonic()
        output, _ = node.popen([AISCTL, "status"], stderr=subprocess.STDOUT).communicate(timeout=TIMEOUT)
        times.append(time.monotonic() - began)
        assert f"s{size - 1} " in output
    return min(times)


@pytest.mark.tier("all")
@pytest.mark.timeout(900)
def test_many_addresses_cost_no_token_and_no_lease(tmp_path):
    need("aaa")
    with Cluster("aaa", tmp_path) as cluster:

        def check(step, host, count):
            wait_running(host, count)
            wait_until(lambda: host.host.ip("address").count("/32 ") == count, TIMEOUT, step, 0.5)
            assert_undisturbed(cluster, step)

        for node in cluster.nodes.values():
            node.host.ip("address", "add", f"10.9.255.{node.nodeid}/16", "dev", "eth0")
        initialise(cluster, tmp_path)
        start(cluster, addresses(ADDRESSES_TESTED))
        check("started", cluster[1], ADDRESSES_TESTED)
        cluster[1].run([AISCTL, "node", "standby", "node1", "--timeout", str(TIMEOUT)], TIMEOUT)
        check("moved", cluster[2], ADDRESSES_TESTED)
        apply(cluster[2], addresses(1))
        check("removed", cluster[2], 1)


@pytest.mark.tier("all")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("early_token", [INIT_TOKEN, SERVICES_TESTED * TOKEN_US_PER_SERVICE // 1000])
def test_many_services_cost_no_token_and_no_lease(tmp_path, early_token):
    size = 1000 * early_token // TOKEN_US_PER_SERVICE
    token = max(TIMING["token"], early_token)
    timing = {"early_token": early_token, "token": token, "lease": TIMING["lease"] * token // TIMING["token"]}
    need("aaa")
    with Cluster("aaa", tmp_path) as cluster:
        first, second, third = cluster.nodes.values()
        began = time.monotonic()

        def check(step, host, count=size, tokens_lost=0):
            wait_running(host, count)
            print(f"{step} after {time.monotonic() - began:.1f} s")
            assert_undisturbed(cluster, step, tokens_lost)

        initialise(cluster, tmp_path)
        for path in (node.configuration for node in cluster.nodes.values()):
            text = path.read_text()
            for key, value in timing.items():
                text = text.replace(f" {key}: {TIMING[key]}", f" {key}: {value}")
            path.write_text(text)
        start(cluster, services(size - CHANGES, SLEEPER))
        check("started", first, size - CHANGES)
        for count in range(size - CHANGES + 1, size + 1):
            apply(first, services(count, SLEEPER))
            check(f"applied {count}", first, count)
        seconds = [status_time(first, size)]
        first.run([AISCTL, "node", "standby", "node1", "--timeout", str(TIMEOUT)], TIMEOUT)
        check("moved", second)
        lose_power(cluster, second)
        check("failed over", third, tokens_lost=1)
        seconds.append(status_time(third, size))
        print("aisctl status:", seconds)
        assert max(seconds) < 1.0
