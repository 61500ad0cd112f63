"""Durable data has filled the disks of both nodes. Commands fail with the cause, and room ends the fault."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from libais import cmap, msg
from libais.errors import TimedOutError
from tests.bench.store_capacity import map_of
from tests.bench.systems import initialise
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.shared.cluster.aisctl import aisctl, ask
from tests.harness.small_disk import SmallDisk
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.needs("mounts")]

MIB = 1 << 20
JOBS = [bytes(1000)] * 1000
COMMAND_TIMEOUT = 45


def failure(node, words):
    program = node.popen([AISCTL, *words.split()], stderr=subprocess.STDOUT)
    return program.communicate(timeout=COMMAND_TIMEOUT)[0], program.returncode


@pytest.fixture
def full(new_cluster, tmp_path):
    """Yield the first node, the disks, and a handle with which the queue `jobs` has filled them."""
    cluster = new_cluster("aa")
    initialise(cluster, tmp_path)
    disks = [SmallDisk(node, 60 * MIB) for node in cluster.nodes.values()]
    cluster.start()
    with inside(cluster[1]), msg.Handle(retry_for=TIMEOUT) as handle, handle.work_queue("jobs") as queue:
        handle.work_queue("jobs.dead").close()
        with pytest.raises(TimedOutError):  # noqa: PT012
            for _ in range(100):
                queue.put_many(JOBS, timeout=3)
        yield cluster[1], disks, handle


def test_commands_fail_with_the_cause_until_the_room_of_the_manual_is_added(full):
    node, disks, handle = full
    before = handle.status("jobs")
    commands = "queue purge jobs --yes", "queue remove jobs --yes", "queue requeue jobs", "kv put key value"
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda words: failure(node, words), commands))
    for text, status in results:
        assert (status != 0, "No space left on device" in text, "Next step: " in text) == (True,) * 3, text
    assert handle.status("jobs") == before

    with map_of(node, cmap.Map.STATS) as stats:
        size = stats.get("stats.durable.bytes").plain
    for disk in disks:
        disk.leave_room(size + size // 4 + 64 * MIB)
    wait_until(lambda: ask(node, "state", None)["state"] == "healthy", 2 * TIMEOUT, "the disks work", 0.5)
    assert ask(node, "queue purge jobs --yes")["dropped"] == sum(area.messages for area in before.areas)
    assert "key" not in aisctl(node, "kv list")
