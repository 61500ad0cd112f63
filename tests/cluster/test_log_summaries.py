"""Checks that the log gives the cause and duration of membership changes, and summarises retransmits."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import Node
from tests.harness.programs import HistoryProgram
from tests.harness.stalls import bound

pytestmark = pytest.mark.tier("ci")

FAST = Settings(totem={"token": 1000, "token_coefficient": 0})


def wait_summary(node: Node, pattern: str, since: int) -> str:
    """Wait for the summary line of a membership change that matches the pattern, and return it."""
    match = node.log.wait_for(rf"Membership change complete: .*{pattern}.*", 20, since)
    return match[0]


def restart(node: Node, witness: Node) -> None:
    """Restart the node and wait until the witness has logged that it joined."""
    mark = witness.log.mark()
    node.start()
    wait_summary(witness, f"joined: {node.nodeid}", mark)


def seconds(line: str) -> float:
    match = re.search(r"([\d.]+) s without service", line)
    assert match is not None
    return float(match[1])


@pytest.mark.alone
def test_every_membership_change_is_explained_in_one_line(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aas", FAST)
    cluster.start()
    one, two, three = cluster[1], cluster[2], cluster[3]

    mark = one.log.mark()
    three.kill()
    line = wait_summary(one, "left: 3", mark)
    assert re.search(r"ring \S+ of nodes 1 2; left: 3 \(no response", line)
    # The outage is the token timeout plus consensus, with an allowance for a loaded machine.
    assert 2 < seconds(line) < bound(6)
    cluster.wait_formed([1, 2])

    mark = one.log.mark()
    three.start()
    assert re.search(r"joined: 3 \(back after [\d.]+ s\)", wait_summary(one, "joined: 3", mark))
    cluster.wait_formed()

    mark = one.log.mark()
    two.stop()
    line = wait_summary(one, "left: 2", mark)
    assert "left: 2 (left cleanly); " in line
    assert "without service since node 2 announced that it is leaving" in line
    assert seconds(line) < bound(0.8)
    cluster.wait_formed([1, 3])
    restart(two, one)

    mark = one.log.mark()
    three.run(["corosync-cfgtool", "-k", "2"])
    assert "left: 2 (killed by order of node 3); " in wait_summary(one, "left: 2", mark)
    two.wait()
    cluster.wait_formed([1, 3])
    restart(two, one)

    mark = one.log.mark()
    cluster.partition([1], [2, 3])  # Node 1 comes first, so that it loses both others in one step.
    line = wait_summary(one, "left: 2 3", mark)
    assert "all at once: this node may be isolated" in line


def test_a_storm_of_retransmits_is_one_line(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("aaa", Settings())
    cluster.start()
    one = cluster[1]
    program = HistoryProgram(one, "storm", tmp_path)
    program.wait_ready()
    mark = one.log.mark()
    cluster.faults[3].drop_percent = 5
    cluster.faults[3].apply()
    program.send(1_000_000, 64, 1000, seed=1)
    line = one.log.wait_for(r"Retransmits for .*", 40, mark)[0]
    program.stop_sending()
    assert re.search(r"node(s [\d ]*)? 3 requested \d+\+? messages \([0-9a-f]", line)
    assert re.search(r"(Delivery (is stalled|was delayed)|Throughput is reduced|No action is needed):", line)
    assert one.log.text(mark).count("Retransmits for") == 1
