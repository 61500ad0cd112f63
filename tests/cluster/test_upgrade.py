"""A cluster of version 0.1.0 is upgraded, one node after the other, and works all the time."""

from __future__ import annotations

import itertools
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import cast

import pytest

from libais import ckpt, cpg, errors, lck, msg
from tests.conftest import NewCluster, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import PATIENCE, AisexecNode, Node, python_of
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

ACTIVE = Path(__file__).parents[1] / "harness" / "active.py"
MESSAGES = 10
"""That each node sends to a process group."""

OLD_PROGRAM = """
from libais import ckpt, cpg, lck, msg
with ckpt.Handle(retry_for=20) as handle:
    assert handle.mapping("state")["kept"] == b"from the beginning"
with cpg.Handle(retry_for=20) as handle:
    handle.join("old")
    handle.mcast_joined(b"hello")
    assert any(isinstance(event, cpg.Deliver) and event.message == b"hello" for event in handle.events(20))
with lck.Handle() as handle, handle.exclusive("old", 20):
    pass
with msg.Handle(retry_for=20) as handle, handle.open("old", create=True) as queue:
    handle.send("old", b"hello")
    assert queue.get(timeout=20).data == b"hello"
"""


class Jobs:
    """All nodes put jobs into a queue, each under a lock; one reads them."""

    def __init__(self) -> None:
        self.turn = threading.Lock()
        self.sent: set[bytes] = set()
        self.read: list[bytes] = []
        self.wrong: list[object] = []


class Worker(threading.Thread):
    """Of one node; ends before its executive, as systemd has it."""

    def __init__(self, node: Node, jobs: Jobs, life: int) -> None:
        super().__init__(daemon=True)
        self._node, self._jobs, self._life = node, jobs, life
        self._ending = threading.Event()
        self.start()

    def run(self) -> None:
        try:
            with (
                inside(self._node),
                lck.Handle(retry_for=PATIENCE) as locks,
                msg.Handle(retry_for=PATIENCE) as messages,
            ):
                self._work(locks, messages)
        except Exception as error:
            self._jobs.wrong.append((self._node, self._life, error))

    def _work(self, locks: lck.Handle, messages: msg.Handle) -> None:
        for number in itertools.count():
            if self._ending.wait(0.05):
                return
            with locks.exclusive("turn", PATIENCE):
                if not self._jobs.turn.acquire(blocking=False):
                    self._jobs.wrong.append(f"{self._node} gets a lock that another has")
                    return
                job = b"%d %d %d" % (self._node.nodeid, self._life, number)
                messages.send("jobs", job)
                self._jobs.sent.add(job)
                self._jobs.turn.release()

    def end(self) -> None:
        self._ending.set()
        self.join(2 * PATIENCE)
        assert not self.is_alive(), f"a program of {self._node} hangs"


class Reader(threading.Thread):
    """Of all jobs, on one node."""

    def __init__(self, node: Node, jobs: Jobs) -> None:
        super().__init__(daemon=True)
        self._node, self._jobs = node, jobs
        self._ending = self._drains = False
        self.start()

    def run(self) -> None:
        try:
            with (
                inside(self._node),
                msg.Handle(retry_for=PATIENCE) as messages,
                messages.open("jobs") as queue,
            ):
                while not self._ending:
                    self._take(queue)
                while self._drains and self._take(queue):
                    pass
        except Exception as error:
            self._jobs.wrong.append((self._node, "reads", error))

    def _take(self, queue: msg.Queue) -> bool:
        try:
            self._jobs.read.append(queue.get(timeout=0.2).data)
        except errors.TimedOutError:
            return False
        return True

    def end(self, *, drain: bool = False) -> None:
        self._drains, self._ending = drain, True
        self.join(2 * PATIENCE)
        assert not self.is_alive(), f"the reader on {self._node} hangs"


def hear_the_same(cluster: Cluster) -> None:
    """Process groups: what all nodes send comes in one order everywhere."""
    with ExitStack() as stack:
        handles = []
        for node in cluster.nodes.values():
            with inside(node):
                handles.append(stack.enter_context(cpg.Handle(retry_for=PATIENCE)))
            handles[-1].join("order")
        for number, handle in itertools.product(range(MESSAGES), handles):
            handle.mcast_joined(b"%d" % number)
        heard = [list(itertools.islice(messages(handle), MESSAGES * 3)) for handle in handles]
    assert heard[0] == heard[1] == heard[2]


def messages(handle: cpg.Handle) -> Iterator[tuple[int, bytes]]:
    for event in handle.events(PATIENCE):
        if isinstance(event, cpg.Deliver):
            yield event.nodeid, event.message


def read_the_same(cluster: Cluster, step: bytes) -> None:
    """Checkpoints: what one node writes others read, and what was there before."""
    with ExitStack() as stack:
        mappings = []
        for node in cluster.nodes.values():
            with inside(node):
                mappings.append(stack.enter_context(ckpt.Handle(retry_for=PATIENCE)).mapping("state"))
        for number, writer in enumerate(mappings):
            writer["step"] = b"%s %d" % (step, number)
            expected = {"kept": b"from the beginning", "step": b"%s %d" % (step, number)}
            wait_until(partial(all_are, mappings, expected), PATIENCE, f"{expected} on all nodes")


def all_are(mappings: Sequence[ckpt.Mapping], expected: Mapping[str, bytes]) -> bool:
    return all(dict(mapping) == expected for mapping in mappings)


def do_once(cluster: Cluster, done: Path) -> None:
    """A short job that all nodes have in their crontab, one after the other."""
    job = ["run", "--no-wait", done.name, "--", "sh", "-c", f"echo done >>{done}"]
    nodes = [node.popen([sys.executable, "-m", "tools.lck", *job]) for node in cluster.nodes.values()]
    assert sorted(node.wait(PATIENCE) for node in nodes) == [0, 75, 75]
    assert done.read_text() == "done\n"


@pytest.mark.timeout(BUILD_TIMEOUT + 120)
@pytest.mark.parametrize("transport", ["knet", variant("udpu")])
def test_nodes_are_upgraded_one_after_the_other(
    new_cluster: NewCluster, tmp_path: Path, transport: str
) -> None:
    old = released()
    totem = {"token": 1000, "token_coefficient": 0}
    settings = Settings(transport, totem, quorum={"provider": "corosync_votequorum"}, checkout=old)
    cluster = new_cluster("aaa", settings)
    notes = tmp_path / "notes"
    notes.touch()
    for node in cluster.nodes.values():
        run = f"{sys.executable} -I -S {ACTIVE} {notes}"
        (node.directory / "amf.conf").write_text(f"service job {{\n    run = {run}\n}}\n")
    cluster.start()
    assert all(str(old) in Path(f"/proc/{node.pid}/maps").read_text() for node in cluster.nodes.values())
    with inside(cluster[1]), ckpt.Handle(retry_for=PATIENCE) as handle:
        handle.mapping("state")["kept"] = b"from the beginning"

    jobs = Jobs()
    with inside(cluster[2]), msg.Handle(retry_for=PATIENCE) as service:
        service.open("jobs", create=True, persistent=True).close()
    reader = Reader(cluster[3], jobs)
    workers = {nodeid: Worker(node, jobs, 0) for nodeid, node in cluster.nodes.items()}
    for life, nodeid in enumerate(cluster.nodes, 1):
        hear_the_same(cluster)
        read_the_same(cluster, b"%d" % nodeid)
        do_once(cluster, tmp_path / f"job-{nodeid}")
        workers[nodeid].end()
        if nodeid == 3:
            reader.end()
            reader = Reader(cluster[1], jobs)
        cluster[nodeid].stop()
        cast(AisexecNode, cluster[nodeid]).install(None)
        cluster.start()
        workers[nodeid] = Worker(cluster[nodeid], jobs, life)
        assert not jobs.wrong
    hear_the_same(cluster)
    read_the_same(cluster, b"end")
    for worker in workers.values():
        worker.end()
    reader.end(drain=True)
    assert not jobs.wrong
    assert sorted(jobs.read) == sorted(jobs.sent)
    for node in cluster.nodes.values():
        done = node.popen([python_of(old), "-P", "-c", OLD_PROGRAM], stderr=subprocess.STDOUT)
        assert (done.communicate(timeout=PATIENCE)[0], done.returncode) == ("", 0)
    wait_until(lambda: not notes.read_text().splitlines()[-1].startswith("ends"), PATIENCE, notes.read_text)
    assert "twice" not in notes.read_text()
