"""The delays of durable jobs continue on real nodes after a stop, a restore and a change of release."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from libais import errors, msg
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, ROOT, TIMEOUT, python_of
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.upgrade import upgrade_node

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed, pytest.mark.timeout(BUILD_TIMEOUT + 120)]

JOBS = [b"%d" % number for number in range(200)]

SLACK = 3.0
"""The seconds that a busy machine may add. A delay that started again would be later."""


def started(new_cluster, nodes, checkout=None):
    quorum = {"provider": "corosync_votequorum", "two_node": int(len(nodes) == 2)}
    totem = {"token": RESTART_TOKEN, "token_coefficient": 0}
    cluster = new_cluster(nodes, Settings("udpu", totem, quorum, checkout=checkout))
    cluster.start()
    return cluster


def put_and_wait(node, delay, age):
    """Put the jobs, and let them reach an age. Return the earliest and the latest end of their delay."""
    with inside(node), msg.Handle(retry_for=TIMEOUT) as service:
        queue = service.work_queue("later")
        began = time.monotonic()
        queue.put_many(JOBS, delay=delay)
        ended = time.monotonic()
        with pytest.raises(errors.TimedOutError):
            queue.get(age)
    return began + delay, ended + delay


def arrival(node):
    """Take all jobs, and return when the first one came."""
    with inside(node), msg.Handle(retry_for=TIMEOUT) as service:
        queue = service.work_queue("later", prefetch=len(JOBS))
        jobs = [queue.get(TIMEOUT)]
        at = time.monotonic()
        jobs += [queue.get(TIMEOUT) for _ in JOBS[1:]]
        assert sorted(job.data for job in jobs) == sorted(JOBS)
    return at


def restart_all(cluster, while_stopped=lambda: None):
    """Return the least and the most seconds for which the cluster was down."""
    stopping = time.monotonic()
    for node in cluster.nodes.values():
        node.stop()
    stopped = time.monotonic()
    while_stopped()
    starting = time.monotonic()
    cluster.start()
    return starting - stopped, time.monotonic() - stopping


def restore(node, backup, writer, reader):
    """Let one release back up a stopped node, and another restore that on its empty disk."""
    assert str(node.state_dir) in node.configuration.read_text()
    environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
    for checkout, verb in (writer, "backup"), (reader, "restore"):
        if verb == "restore":
            shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
        python = str(python_of(checkout)) if checkout else sys.executable
        command = [python, "-m", "aisexec_tools.aisctl", "state", verb, str(backup), "--yes"]
        subprocess.run(node.host.enter(command), cwd=checkout or ROOT, env=environment, check=True)


@pytest.mark.parametrize(("nodes", "delay", "age"), [("a", 20, 14), variant("aaa", 12, 6)])
def test_delay_continues_after_a_clean_stop(new_cluster, nodes, delay, age):
    cluster = started(new_cluster, nodes)
    earliest, latest = put_and_wait(cluster[1], delay, age)
    least, most = restart_all(cluster)
    assert earliest + least <= arrival(cluster[1]) < latest + most + SLACK


@pytest.mark.tier("all")
def test_delay_continues_after_a_crash(new_cluster):
    cluster = started(new_cluster, "a")
    earliest, latest = put_and_wait(cluster[1], 38, 33)
    killed = time.monotonic()
    cluster[1].kill()
    cluster.start()
    outage = time.monotonic() - killed
    assert earliest <= arrival(cluster[1]) < latest + outage + (33 - 30) + SLACK


@pytest.mark.tier("all")
def test_delay_continues_after_a_restore(new_cluster, tmp_path):
    cluster = started(new_cluster, "a")
    earliest, latest = put_and_wait(cluster[1], 10, 6)
    least, most = restart_all(cluster, lambda: restore(cluster[1], tmp_path / "backup", None, None))
    assert earliest + least <= arrival(cluster[1]) < latest + most + SLACK


@pytest.mark.tier("all")
@pytest.mark.parametrize("source", ["journal", "backup"])
@pytest.mark.parametrize("is_upgrade", [True, False], ids=["upgrade", "downgrade"])
def test_other_release_opens_the_jobs_and_continues_their_delay(new_cluster, tmp_path, source, is_upgrade):
    writer, reader = (released(), None) if is_upgrade else (None, released())
    cluster = started(new_cluster, "a", writer)
    earliest, _ = put_and_wait(cluster[1], 4, 0.5)
    cluster[1].stop()
    if source == "backup":
        restore(cluster[1], tmp_path / "backup", writer, reader)
    cluster[1].install(reader)
    cluster.start()
    assert arrival(cluster[1]) >= earliest


@pytest.mark.tier("all")
def test_times_from_the_previous_release_outlast_a_stop_after_the_upgrade(new_cluster):
    cluster = started(new_cluster, "aa", released())
    earliest, latest = put_and_wait(cluster[1], 30, 6)
    for nodeid in cluster.nodes:
        upgrade_node(cluster, nodeid)
    _, most = restart_all(cluster)
    running = time.monotonic()
    assert earliest <= arrival(cluster[1]) < max(latest + most, running) + SLACK
