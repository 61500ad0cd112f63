"""A node of the previous release rejoins while programs update and clear dictionaries."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from aisexec.services.data.ckpt.limits import CKPT_BATCH_SECTIONS_MIN
from libais import ckpt
from tests.harness.config_file import Settings
from tests.harness.inside import bound_to, inside
from tests.harness.node import TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.previous_release]

KEYS = 600
"""The keys of one update, which needs three batches."""
REJOINS = 2


def connect(node):
    with inside(node):
        return bound_to(node, ckpt.Handle(retry_for=TIMEOUT))


class Writer:
    """Clears and updates one dictionary, and adds keys to another, where a lost batch stays visible."""

    def __init__(self, node, *, durable):
        self.handle = connect(node)
        self.durable = durable
        self.expected = {f"{name} {node.nodeid}": {} for name in ("cleared", "growing")}
        self.rounds = 0

    def run(self, ended):
        cleared, growing = (self.handle.mapping(name, durable=self.durable) for name in self.expected)
        expected_cleared, expected_growing = self.expected.values()
        while not ended.is_set():
            value = b"%d" % self.rounds
            for mapping in cleared, expected_cleared:
                mapping.clear()
                mapping.update({f"{self.rounds}/{key}": value for key in range(KEYS)})
            for mapping in growing, expected_growing:
                mapping.update({f"{self.rounds}/{key}": value for key in range(CKPT_BATCH_SECTIONS_MIN)})
            assert len(cleared) == KEYS
            self.rounds += 1


@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_replicas_are_equal_after_the_previous_release_rejoins_under_load(new_cluster):
    cluster = new_cluster("aaa", Settings(quorum={"provider": "corosync_votequorum"}))
    old = cluster[3]
    old.install(released())
    cluster.start()
    writers = [Writer(cluster[1], durable=True), Writer(cluster[2], durable=False)]
    ended = threading.Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(writer.run, ended) for writer in writers]

        def wait_for_rounds():
            goals = {writer: writer.rounds + 2 for writer in writers}
            wait_until(
                lambda: any(one.done() for one in running) or all(one.rounds >= goals[one] for one in goals),
                TIMEOUT,
                "two more rounds of each writer",
            )

        try:
            wait_for_rounds()
            for _ in range(REJOINS):
                old.stop()
                cluster.wait_formed((1, 2))
                wait_for_rounds()
                old.start()
                cluster.wait_formed()
                wait_for_rounds()
        finally:
            ended.set()
        for one in running:
            one.result()
    for node in cluster.nodes.values():
        with connect(node) as handle:  # an open follows all acknowledged changes in the total order
            for writer in writers:
                for name, expected in writer.expected.items():
                    assert dict(handle.mapping(name, durable=writer.durable).items()) == expected, node
    for writer in writers:
        writer.handle.close()
