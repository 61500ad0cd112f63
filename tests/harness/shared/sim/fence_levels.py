"""What tests/sim/test_fence_levels.py shares with other tests."""

from __future__ import annotations

from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.services.amf.fenced import device_keys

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


def ledger(cluster, name):
    return cluster.node(name).executive.services[Ledger.id]
