"""Checks checkpoints for leaks and divergence while fifty clients and their nodes die at random.

Set AISEXEC_CHAOS_SECONDS=600 for a long run.
"""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
import time

import pytest

from libais import ckpt
from libais.errors import NotExistError
from tests.conftest import NewCluster
from tests.harness.checkpoint_churn import RETAINED, TEMPORARY, is_intact
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.alone]

SECONDS = float(os.environ.get("AISEXEC_CHAOS_SECONDS", "5"))
SEED = int(os.environ.get("AISEXEC_CHAOS_SEED", "1"))
MIX = "aaa"
PROGRAMS = 50

Contents = dict[str, dict[bytes, bytes]]


def start_programs(node: Node, count: int, seed: int) -> subprocess.Popen[str]:
    return node.popen(
        [sys.executable, "-m", "tests.harness.checkpoint_churn", str(count), str(seed)],
        stderr=subprocess.STDOUT,
    )


def contents(node: Node) -> Contents:
    """Return the sections of all checkpoints that this node knows."""
    found: Contents = {}
    with inside(node):
        handle = ckpt.Handle(retry_for=TIMEOUT)
    with handle:
        for name in RETAINED + TEMPORARY:
            try:
                checkpoint = handle.open(name, flags=ckpt.OpenFlag.READ)
            except NotExistError:
                continue
            with checkpoint:
                ids = [section.section_id for section in checkpoint.sections() if section.size]
                found[name] = {section: checkpoint.read(section) for section in ids}
    return found


@pytest.mark.timeout(SECONDS + 180)
def test_no_checkpoint_leaks_and_all_replicas_agree(new_cluster: NewCluster) -> None:
    rng = random.Random(SEED)
    cluster = new_cluster(MIX, Settings(totem={"token": 1000, "token_coefficient": 0}))
    cluster.start()
    groups = [
        start_programs(node, PROGRAMS // len(MIX) + (nodeid <= PROGRAMS % len(MIX)), SEED * 10 + nodeid)
        for nodeid, node in cluster.nodes.items()
    ]
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        time.sleep(rng.uniform(0.3, 0.6) * min(SECONDS, 10))
        victim = rng.choice(sorted(cluster.nodes))
        cluster[victim].kill()
        cluster.wait_formed(set(cluster.nodes) - {victim})
        cluster[victim].start()
        cluster.wait_formed()
    outputs = []
    for group in groups:
        os.kill(group.pid, signal.SIGTERM)
        outputs.append(group.communicate(timeout=TIMEOUT)[0].splitlines())
    assert [output[:-1] for output in outputs] == [[]] * len(groups)
    assert sum(int(output[-1].split()[1]) for output in outputs) > PROGRAMS

    def settled() -> bool:
        """Return true once all checkpoints without retention are gone."""
        return not any(set(contents(node)) & set(TEMPORARY) for node in cluster.nodes.values())

    wait_until(settled, TIMEOUT, lambda: f"temporary checkpoints left: {contents(cluster[1]).keys()}")
    found = [contents(node) for node in cluster.nodes.values()]
    assert found[0], "no retained checkpoint exists"
    assert found[1] == found[0]
    assert found[2] == found[0]
    assert all(is_intact(data) for sections in found[0].values() for data in sections.values())
