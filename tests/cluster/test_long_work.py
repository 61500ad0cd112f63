"""What a daemon has deleted stays deleted if its slices are interrupted, also for the previous release."""

import os
import signal

import pytest

from libais import ckpt, cmap, msg
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.timeout(BUILD_TIMEOUT + 120)]

TIMEOUT = 60.0
QUORUM = {"provider": "corosync_votequorum"}
ATTRIBUTES = ckpt.Attributes(100_000, 20_000_000, checkpoint_size=50_000_000, retention_duration=None)
COUNT = 30_000


def connect(module, node):
    with inside(node):
        return module.Handle(retry_for=TIMEOUT)


def statistic(node, name):
    with inside(node), cmap.Handle(cmap.Map.STATS) as stats:
        return stats.get(f"stats.{name}").plain


@pytest.fixture
def node(new_cluster):
    cluster = new_cluster("a", Settings(quorum=QUORUM))
    cluster.start()
    return cluster[1]


def crash_and_downgrade(node):
    node.signal(signal.SIGKILL)
    node.wait()
    node.install(released())
    node.start()


@pytest.mark.previous_release
def test_purged_jobs_stay_away_after_a_crash_and_a_downgrade(node):
    released()
    with connect(msg, node) as handle, inside(node), handle.work_queue("jobs", timeout=TIMEOUT) as queue:
        for _ in range(COUNT // 1000):
            queue.put_many([b"old"] * 1000, timeout=TIMEOUT)
        assert handle.purge("jobs") == COUNT
        queue.put(b"new", timeout=TIMEOUT)
        crash_and_downgrade(node)
    with connect(msg, node) as handle:
        wait_until(lambda: statistic(node, "msg.messages"), TIMEOUT, "the journal is loaded")
        assert [job.data for job in handle.browse("jobs")] == [b"new"]


@pytest.mark.previous_release
def test_long_value_replaces_a_deleted_checkpoint_after_a_crash_and_a_downgrade(node):
    released()
    value = os.urandom(17_000_000)
    with connect(ckpt, node) as handle:
        mapping = handle.mapping("state", ATTRIBUTES, durable=True)
        mapping.update(dict.fromkeys(map(str, range(COUNT)), b"old"))
    with connect(ckpt, node) as handle:
        handle.unlink("state")
        handle.mapping("state", ATTRIBUTES, durable=True)["1"] = value
        crash_and_downgrade(node)
    with connect(ckpt, node) as handle:
        assert dict(handle.mapping("state", ATTRIBUTES, durable=True)) == {"1": value}
