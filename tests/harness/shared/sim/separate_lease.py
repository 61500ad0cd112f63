"""What tests/sim/test_separate_lease.py shares with other tests."""

from __future__ import annotations

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text, u32
from aisexec.totem.settings import Settings
from aisexec_tools.sim.plans.leases import TIMEOUTS
from tests.harness.failover import Failover

SETTINGS = Settings(**{**TIMEOUTS, "seqno_unchanged_const": 3, "early_consensus": True})
LEASE = SETTINGS.lease
WEB = "service web {\n run = /usr/sbin/nginx\n%s}\n"
FENCE = {
    "amf.fence": text("fence_ipmilan username=admin"),
    **{f"nodelist.node.{place}.nodeid": u32(place + 1) for place in range(3)},
    **{f"nodelist.node.{place}.fence": text(f"ip=192.0.2.10{place}") for place in range(3)},
}


def started(keys=(), conf=WEB % "", nodes=3, settings=SETTINGS, quorum=QuorumOptions()):  # noqa: B008
    cluster = Failover(conf, nodes, keys, settings, quorum).start()
    assert cluster.wait(lambda: cluster.running("web"), 20)
    cluster.pass_time(3)
    return cluster
