"""What tests/sim/test_power_status.py shares with other tests."""

from __future__ import annotations


def members(cluster, name="beta"):
    return sorted(cluster.node(name).executive.totem.members)
