"""Fence agents and fence levels for simulated clusters, and a loss of quorum after fencing."""

from __future__ import annotations

from aisexec.icmap import text, u32
from aisexec_tools.sim.services.amf.fenced import device_keys

ADDRESSES = {
    **{f"nodelist.node.{place}.nodeid": u32(place + 1) for place in range(3)},
    **{f"nodelist.node.{place}.fence": text(f"ip=192.0.2.10{place}") for place in range(3)},
}
"""The cmap keys that give each of three nodes the address of its fence device."""

AGENT = {"amf.fence": text("fence_ipmilan username=admin -P"), **ADDRESSES}

LENIENT_FENCE = {"amf.fence": text("/bin/off"), "amf.fence_failed_stop": text("no")}
"""A slow stop is simulated as one that fails for a while, which must not get its node fenced."""

AGENTS = {
    "crash": "fence_kdump",
    "board": "fence_ipmilan ip=board",
    "pdu_a": "fence_apc ip=a supply=a action=reboot",
    "pdu_b": "fence_apc ip=b supply=b action=reboot",
    "sbd": "fence_sbd devices=/dev/sdb action=reboot",
    "disk": "fence_scsi ip=disk devices=/dev/sdb",
}


def levels(written):
    return device_keys(AGENTS, written)


def without_quorum(cluster):
    """Let alpha fence its peer, and forget that in a crash of its daemon."""
    cluster.node("beta").power_off()
    cluster.pass_time(10)
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(10)
    assert not cluster.health().quorate
    return cluster
