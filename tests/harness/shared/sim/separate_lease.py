"""A simulated cluster whose lease is set separately from its token timeout."""

from __future__ import annotations

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec.totem.settings import Settings
from aisexec_tools.sim.plans.leases import TIMEOUTS
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.fencing import ADDRESSES

SETTINGS = Settings(**{**TIMEOUTS, "seqno_unchanged_const": 3, "early_consensus": True})
LEASE = SETTINGS.lease
FENCE = {"amf.fence": text("fence_ipmilan username=admin"), **ADDRESSES}


def started(keys=(), conf=WEB, nodes=3, settings=SETTINGS, quorum=QuorumOptions()):  # noqa: B008
    cluster = Failover(conf, nodes, keys, settings, quorum).start()
    assert cluster.wait(lambda: cluster.running("web"), 20)
    cluster.pass_time(3)
    return cluster
