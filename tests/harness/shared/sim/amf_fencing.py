"""What tests/sim/test_amf_fencing.py shares with other tests."""

from __future__ import annotations

from aisexec.icmap import text, u32
from tests.harness.failover import Failover
from tests.harness.shared.sim.common import TWO, WEB

AGENT = {
    "amf.fence": text("fence_ipmilan username=admin -P"),
    **{f"nodelist.node.{place}.nodeid": u32(place + 1) for place in range(3)},
    **{f"nodelist.node.{place}.fence": text(f"ip=192.0.2.10{place}") for place in range(3)},
}


def two(keys, **more):
    cluster = Failover(WEB, 2, {**keys, **more}, quorum=TWO).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def three(keys, **more):
    cluster = Failover(WEB, 3, {**keys, **more}).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def events(cluster, since):
    """Return the records of components that have started or stopped since `since`."""
    records = [one for one in cluster.history.records if getattr(one, "event", "") in ("runs", "ended")]
    return [one for one in records if one.at > since]
