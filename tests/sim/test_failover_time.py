"""The times of `what-if` hold in the simulator, and are not much longer than the failovers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.failover_time import MESSAGE_TIME, failover_times
from aisexec.icmap import u32
from aisexec.services.failover.amf.admin import what_if
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.run import DEFAULTS, run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.amf import predicted
from tests.conftest import variant
from tests.harness.failover import Failover
from tests.harness.simulated import FAST

DEVICE = "quorum provider=1 device=1 qnetd=1"
FENCE = "keys amf.fence=/bin/power-off"
EARLY = "timeouts token=2.5 consensus=3 early_consensus=1 early_token=0.7 lease=6.5 seqno_unchanged_const=3"
CLUSTERS = {
    "three": (3, ""),
    "two_node-fence": (2, f"quorum provider=1 two_node=1\n{FENCE}"),
    "device": (2, DEVICE),
    "watchdog": (3, "keys amf.self_fence=yes resources.watchdog_device=/dev/watchdog"),
    "three-fence": (3, FENCE),
    "storage-fence": (3, "keys amf.fence_device.0.name=disk amf.fence_device.0.agent=fence_scsi"),
    "device-fence": (2, f"{DEVICE}\n{FENCE}"),
    "device-not-needed": (4, DEVICE),
    "two_node_takeover": (2, "quorum provider=1 two_node=1 takeover=1"),
    "no-provider": (3, "quorum provider=0"),
    "early": (3, EARLY),
    "early-fence": (3, f"{EARLY}\n{FENCE}"),
    "early-fence-no-lease": (3, f"{EARLY.replace('lease=6.5', '')}\n{FENCE}"),
    "early-device-fence": (2, f"{EARLY}\n{DEVICE}\n{FENCE}"),
    "early-two_node-fence": (2, f"{EARLY}\nquorum provider=1 two_node=1\n{FENCE}"),
}
"""The number of nodes, and the lines of the plan. Service `db` has a stop timeout, for which `one` waits."""


def plan(cluster: str, fault: str, at: float = 5.0) -> str:
    count, lines = CLUSTERS[cluster]
    if "early_token" in lines:
        at += 7  # the checker lets a cluster settle for several token timeouts
    nodes = " ".join(map(str, range(1, count + 1)))
    head = f"seed 1\nnodes {nodes}\nnetwork latency=0.001\ntimeouts seqno_unchanged_const=3\nheal 24\n{lines}"
    starts = "".join(f"0 start {nodeid}\n" for nodeid in nodes.split())
    return f"{head}\n{starts}0.5 use 2 11 amf\n{at} {fault}\n"


def assert_tight(text: str) -> list[predicted.Failover]:
    result = run(parse(text), checkers=[predicted.check])
    assert not result.failed, result.what
    found = list(predicted.failovers(result.history))
    assert found
    for one in found:
        assert one.seconds > one.forecast.seconds - MESSAGE_TIME - 2 * DEFAULTS["hold"], one
    return found


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("cluster", [*list(CLUSTERS)[:4], *map(variant, list(CLUSTERS)[4:])])
def test_takeover_after_a_power_failure_is_as_long_as_predicted(cluster: str) -> None:
    found = assert_tight(plan(cluster, "unplug 1"))
    assert {"one", "five"} <= {one.forecast.service for one in found}


@pytest.mark.tier("all")
@pytest.mark.parametrize("at", [5.0, 5.12])
@pytest.mark.parametrize(
    ("cluster", "fault"),
    [
        ("three", "unplug 3"),
        ("three", "partition 1,2/3 19"),
        ("device", "partition 1/2 19"),
        ("device", "crash 2"),
        ("two_node-fence", "unplug 2"),
    ],
)
def test_time_holds_wherever_the_token_is(cluster: str, fault: str, at: float) -> None:
    assert_tight(plan(cluster, fault, at))


@pytest.mark.tier("all")
def test_survivors_that_hold_nothing_may_have_the_token_after_the_failure() -> None:
    settings = replace(FAST, token=3.65, consensus=4.38, token_retransmit=0.869, hold=0.685)
    settings = replace(settings, seqno_unchanged_const=3)
    keys = {"runtime.config.totem.hold": u32(685)}
    cluster = Failover("service web {\n run = /bin/web\n nodes = gamma alpha\n}\n", 3, keys, settings).start()
    assert cluster.runs("web", "gamma")
    cluster.pass_time(5)
    (row,) = cluster.what_if("gamma")
    cluster.node("alpha").submit(cluster.new_message(20), safe=False)  # the last sender holds the token
    cluster.pass_time(0.02)
    cluster.node("gamma").power_off()
    failed_at = cluster.now
    assert cluster.runs("web", "alpha")
    assert row.after / 1000 - settings.hold < cluster.now - failed_at < row.after / 1000


@pytest.mark.tier("all")
def test_slow_quorum_device_delays_the_takeover(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Arbiter, "SILENCE", 1.2 * 4)
    text = plan("device", "unplug 1").replace("qnetd=1", "qnetd=1 device_timeout=4")
    assert min(one.seconds for one in assert_tight(text)) > 1.2 * 4 + 4


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("cluster", "left_out"),
    [
        ("three", {"stop_time": 0.0}),
        ("watchdog", {"reset_time": 0.0, "stop_time": 2.0}),
        ("three-fence", {"token": 0.0, "consensus": 0.0}),
        ("two_node-fence", {"fence_delay": 0.0}),
        ("storage-fence", {"awaits_lease": False}),
        ("early-fence", {"fence_awaits_lease": False}),
    ],
)
def test_checker_misses_no_part(cluster: str, left_out: dict, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(what_if, "failover_times", lambda loss: failover_times(loss._replace(**left_out)))
    assert run(parse(plan(cluster, "unplug 1")), checkers=[predicted.check]).what.startswith("failover time")
