"""What tests/sim/test_durable_edges.py shares with other tests."""

from __future__ import annotations

from aisexec.journal.recovery import recover
from aisexec.services.data.ckpt.records import PREFIX


def checkpoints_on(node):
    return {key: value for key, value in recover(node.disk.read()).entries.items() if key.startswith(PREFIX)}
