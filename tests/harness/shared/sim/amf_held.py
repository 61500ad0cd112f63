"""What tests/sim/test_amf_held.py shares with other tests."""

from __future__ import annotations

from aisexec.icmap import text
from aisexec_tools.sim.cluster.history import Notified

FENCE = {"amf.fence": text("/bin/off"), "amf.fence_failed_stop": text("no")}
"""A slow stop is simulated as one that fails for a while, which must not get its node fenced."""


def without_quorum(cluster):
    """Let alpha fence its peer, and forget that in a crash of its daemon."""
    cluster.node("beta").power_off()
    cluster.pass_time(10)
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(10)
    assert not cluster.health().quorate
    return cluster


def events(cluster, since, *kinds):
    """Return what has happened to components, as (event, service, step, node id)."""
    found = (one for one in cluster.history.records[since:] if isinstance(one, Notified))
    names = ((one, one.content[0]) for one in found if one.event in kinds)
    return [
        (one.event, name.rpartition("=")[2], name.partition(",")[0].partition("=")[2], one.incarnation[0])
        for one, name in names
    ]
