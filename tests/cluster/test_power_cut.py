"""All nodes are killed at once while clients write, and no acknowledged write is lost."""

from __future__ import annotations

import signal
from functools import partial
from pathlib import Path

import pytest

from libais.errors import TryAgainError
from tests.conftest import NewCluster
from tests.harness.config_file import TOTEM, Settings
from tests.harness.node import TIMEOUT
from tests.harness.outage import CONFIGURATION, NAME, Writer, check, connect
from tests.harness.shared.cluster.state_command import run, state
from tests.harness.wait import wait_until

WRITTEN = 20
"""Minimum number of writes of each client before the nodes are killed."""


def all_have_written(writers: list[Writer]) -> bool:
    return all(writer.written >= WRITTEN for writer in writers)


def test_acknowledged_writes_survive_killing_all_nodes(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem=dict(TOTEM), extra=CONFIGURATION))
    cluster.start()
    numbers: dict[str, int] = {}
    for order in ((3, 1, 2), (2, 3, 1)):
        writers = [Writer(node, str(n), numbers.get(str(n), 0)) for n, node in cluster.nodes.items()]
        for writer in writers:
            writer.start()
        wait_until(partial(all_have_written, writers), TIMEOUT, "the clients have written")
        for node in cluster.nodes.values():
            node.signal(signal.SIGKILL)
        for node in cluster.nodes.values():
            node.wait()
        for writer in writers:
            writer.join(TIMEOUT)
        for nodeid in order:
            cluster[nodeid].start()
        for nodeid in order:
            numbers = check({writer.section: writer.acknowledged for writer in writers}, cluster[nodeid])


@pytest.mark.tier("all")
def test_durable_state_waits_for_the_node_that_ran_alone(new_cluster: NewCluster, tmp_path: Path) -> None:
    """The wait ends when that node returns, or when an operator runs `go-on`."""
    quorum = {"two_node": 1, "wait_for_all": 0}
    cluster = new_cluster("aa", Settings(totem=dict(TOTEM), quorum=quorum, extra=CONFIGURATION))
    cluster.start()
    alone, partner = cluster.nodes.values()
    writer = Writer(alone, "total")
    partner.stop()
    writer.start()
    wait_until(partial(all_have_written, [writer]), TIMEOUT, "the clients have written")
    alone.kill()
    writer.join(TIMEOUT)

    partner.start()
    text = "Durable state is waiting for node 1, which may have newer data"
    wait_until(lambda: text in partner.log.text(partner.started_at), TIMEOUT, "durable state is waiting")
    with connect(partner, retry_for=0) as handle, pytest.raises(TryAgainError):
        handle.mapping(NAME)
    advice = (
        "Bring node1 back into the cluster, or make sure that node1 is powered off and run: aisctl node"
        " confirm-off node1 (if node1 is in fact running, services run twice and data can be lost)"
    )
    assert state(partner) == (1, f"{text}.\nNext step (can lose data): {advice}\n")
    alone.start()
    assert check({"total": writer.acknowledged}, partner)
    assert state(partner) == (0, "Durable state is available.\n")

    alone.stop()
    check({"total": writer.acknowledged}, partner)
    partner.kill()
    alone.start()
    wait_until(lambda: "is waiting" in state(alone)[1], TIMEOUT, "durable state is waiting")
    assert "may be stale: this node is waiting for node 2" in run(alone, "backup", tmp_path / "backup")
    assert state(alone, "go-on", "--yes") == (0, "Durable state resumed without node 2.\n")
    assert check({"total": writer.acknowledged}, alone)
