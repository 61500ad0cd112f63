"""A program keeps locking new names while a node of the previous release leaves and joins."""

from __future__ import annotations

import itertools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import cast

import pytest

from libais import lck
from libais.limits import IDLE_LOCK_NAMES_MAX
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.node import TIMEOUT, AisexecNode
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.shared.cluster.lck import PROVIDER, connect, wait_for

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed]


@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_new_names_are_locked_while_an_older_node_leaves_and_joins(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(quorum=PROVIDER, checkout=released()))
    for nodeid in (1, 2):
        cast(AisexecNode, cluster[nodeid]).install(None)
    cluster.start()
    numbers: list[int] = []
    ending = threading.Event()

    def work(locks: lck.Handle) -> None:
        for name in itertools.takewhile(lambda _: not ending.is_set(), itertools.count()):
            with locks.exclusive(str(name), TIMEOUT) as lock:
                numbers.append(lock.number)

    def wait_for_closed_names() -> None:
        enough = len(numbers) + 2 * IDLE_LOCK_NAMES_MAX
        wait_for(lambda: len(numbers) > enough or worker.done())

    with connect(cluster[1]) as locks, ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work, locks)
        try:
            wait_for_closed_names()
            cluster[3].signal(signal.SIGTERM)
            cluster[3].wait()
            cluster.wait_formed((1, 2))
            wait_for_closed_names()
            cluster.start()
            wait_for_closed_names()
        finally:
            ending.set()
        worker.result()
        assert numbers == sorted(set(numbers))
        with locks.exclusive("last", TIMEOUT) as last, connect(cluster[3]) as older:
            wait_for(lambda: [(one.name, one.number) for one in older.taken()] == [(b"last", last.number)])
