"""A client's node dies under load, and the standby finds every acknowledged write."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

from tests.conftest import NewCluster, variant
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

STEPS = 50
"""Minimum number of acknowledged steps before the node is killed."""
TOTEM = {"token": 1000, "token_coefficient": 0}


def last_step(output: Path) -> int:
    """Return the step number on the last complete line of the output."""
    complete = output.read_text().rpartition("\n")[0]
    return int(complete.rpartition("\n")[2] or 0)


@pytest.mark.parametrize(("guarantee", "loss"), [("agreed", 0), variant("safe", 2)])
def test_standby_finds_every_acknowledged_write(
    guarantee: str, loss: int, new_cluster: NewCluster, tmp_path: Path
) -> None:
    """`loss` is the percentage of dropped datagrams. With loss, only `safe` guarantees a second copy."""
    settings = Settings(totem=dict(TOTEM), extra=f"ckpt {{\n    guarantee: {guarantee}\n}}\n")
    cluster = new_cluster("aaa", settings)
    cluster.start()
    program = compiled("ckpt_failover")
    stand_by = cluster[2].popen([program, "stand-by"], stdin=subprocess.PIPE)
    assert stand_by.stdin is not None
    assert stand_by.stdout is not None
    assert stand_by.stdout.readline() == "ready\n"
    for node in (cluster[2], cluster[3]):
        node.popen([program, "load"])
    for faults in cluster.faults.values():
        faults.drop_percent = loss
        faults.apply()
    output = tmp_path / "steps"
    with output.open("w") as file:
        worker = cluster[1].popen([program, "work"], stdout=file)
    wait_until(lambda: last_step(output) >= STEPS, 3 * TIMEOUT, lambda: output.read_text()[-100:])

    cluster[1].kill()
    worker.kill()
    worker.wait(TIMEOUT)
    began = time.monotonic()
    acknowledged = last_step(output)
    stand_by.stdin.close()
    found = int(stand_by.stdout.readline())
    assert stand_by.wait(TIMEOUT) == 0
    print(f"\n{guarantee}: step {found} found, {acknowledged} acknowledged, {time.monotonic() - began:.1f} s")
    assert acknowledged <= found <= acknowledged + 1
