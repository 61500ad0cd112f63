"""A rolling upgrade from the previous release keeps all delayed jobs and their times."""

from __future__ import annotations

import time

import pytest

from libais import errors, msg
from tests.conftest import NewCluster, variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

JOBS = [b"%d" % number for number in range(3000)]
"""The times of this many jobs need several messages."""

BATCH = 250

DELAY = 20.0
"""The seconds within which all nodes are upgraded."""

AGE = 5.0
"""The least age of the jobs at the first stop. A delay that started again would end at least this late."""


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
@pytest.mark.parametrize("nodes", ["aa", variant("aaa")])
def test_rolling_upgrade_keeps_delayed_jobs_and_their_times(new_cluster: NewCluster, nodes: str) -> None:
    quorum = {"provider": "corosync_votequorum", "two_node": int(len(nodes) == 2)}
    totem = {"token": RESTART_TOKEN, "token_coefficient": 0}
    cluster = new_cluster(nodes, Settings("udpu", totem, quorum, checkout=released()))
    cluster.start()
    with inside(cluster[1]), msg.Handle(retry_for=TIMEOUT) as service:
        queues = [service.work_queue("durable"), service.work_queue("volatile", durable=False)]
        began = time.monotonic()
        for queue in queues:
            queue.put_many(JOBS, delay=DELAY)
        ended = time.monotonic()
        with pytest.raises(errors.TimedOutError):
            queues[0].get(AGE)

    # In the second round, all nodes run this release.
    for nodeid in 2 * list(cluster.nodes):
        upgrade_node(cluster, nodeid)
    upgraded = time.monotonic()

    with inside(cluster[1]), msg.Handle(retry_for=TIMEOUT) as service:
        for name in ("durable", "volatile"):
            queue = service.work_queue(name, durable=name == "durable", prefetch=BATCH)
            jobs: list[msg.Job] = []
            while len(jobs) < len(JOBS):
                jobs.append(queue.get(DELAY + TIMEOUT))
                assert time.monotonic() >= began + DELAY
                if len(jobs) % BATCH == 0:
                    queue.ack_many(jobs[-BATCH:])
            assert sorted(job.data for job in jobs) == sorted(JOBS)
    assert time.monotonic() < max(ended + DELAY, upgraded) + AGE
