"""Checks that a sender's messages arrive in order, whatever their sizes."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from subprocess import PIPE

import pytest

from tests.conftest import NewCluster
from tests.harness.history import disagreements
from tests.harness.programs import HistoryProgram, compiled
from tests.harness.scenarios import TRAFFIC_TIMEOUT, Group, assert_same_sequence, wait_traffic
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

PROGRAMS = 3
MESSAGES = 3000
LARGEST = 65_536
TOGETHER = 40
"""The number of messages that a program sends before it reads events."""


def test_mixed_sizes_on_a_ring_of_one(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("a")
    cluster.start()
    programs = [HistoryProgram(cluster[1], "mixed", tmp_path) for _ in range(PROGRAMS)]
    for program in programs:
        program.wait_ready()
    for program in programs:
        wait_until(partial(_sees, program, PROGRAMS), TRAFFIC_TIMEOUT, f"{PROGRAMS} members")
    # The daemon reads from a single sender by a different path than from several.
    programs[0].send(MESSAGES, 1, LARGEST, 1, together=TOGETHER)
    programs[0].wait_sends_done(TRAFFIC_TIMEOUT)
    for seed, program in enumerate(programs):
        program.send(MESSAGES, 1, LARGEST, seed, together=TOGETHER)
    for program in programs:
        program.wait_sends_done(TRAFFIC_TIMEOUT)
    count = (PROGRAMS + 1) * MESSAGES
    for program in programs:
        wait_until(partial(_got, program, count), TRAFFIC_TIMEOUT, f"{count} messages", poll=0.1)
    histories = [program.history(complete=True) for program in programs]
    assert not disagreements(histories)
    assert_same_sequence(histories, count)


@pytest.mark.tier("all")
def test_mixed_sizes_on_a_ring_that_breaks_and_grows_again(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("aa")
    cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, LARGEST, pause_us=5000, together=TOGETHER)
    for _ in range(2):
        wait_traffic(group.programs.values())
        cluster.partition({1}, {2})
        for nodeid in cluster.nodes:
            cluster.wait_formed({nodeid})
        wait_traffic(group.programs.values(), 10 * TOGETHER)
        cluster.heal()
        cluster.wait_formed()
    group.wait_members()
    wait_traffic(group.programs.values())
    group.stop_sending()
    group.finish()


def test_client_that_reads_after_each_send_is_not_disconnected(new_cluster: NewCluster) -> None:
    """Such a client reads slightly less than it sends, and reads nothing while it retries a send."""
    cluster = new_cluster("a")
    cluster.start()
    for size in (1_025_000, 400_000):
        program = cluster[1].popen([compiled("cpg_bound"), str(size), "400"], stdout=PIPE)
        output, _ = program.communicate(timeout=TRAFFIC_TIMEOUT)
        assert output.split() == ["sent", "400", "got", "400"]
    assert "does not read" not in cluster[1].log.text()


def _got(program: HistoryProgram, count: int) -> bool:
    return program.delivered() == count


def _sees(program: HistoryProgram, members: int) -> bool:
    return len(program.members()) == members
