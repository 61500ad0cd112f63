"""HANDOFF: the old name of snapshot.py."""

from aisexec.sim.cluster.snapshot import take_snapshot

holdings = take_snapshot  # HANDOFF
