"""Upgrades a running cluster from the previous release, and checks that older releases are refused."""

from __future__ import annotations

import itertools
import shlex
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import cast

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.services.ledger.storage import LEDGER_FILE
from libais import ckpt, cmap, cpg, errors, kv, lck, msg
from tests.conftest import NewCluster, variant
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, TIMEOUT, AisexecNode, Node, python_of
from tests.harness.power import lose_power
from tests.harness.released import BUILD_TIMEOUT, OLDEST_LIBRARY, PREVIOUS, REFUSED, released
from tests.harness.shared.cluster.upgrade import upgrade_node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

ACTIVE = Path(__file__).parents[1] / "harness" / "active.py"
MESSAGES = 10
"""The number of CPG messages that each node sends."""

OLD_PROGRAM = """
from libais import ckpt, cpg, lck, msg
from libais.errors import VersionError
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
    for _ in range(2):  # a library without `deleted` must skip the notice of the first deletion
        handle.group_create("old group")
        handle.group_track("old group", msg.Track.CHANGES)
        handle.group_insert("old group", "old")
        handle.group_delete("old group")
        events = (event for event in handle.events(20) if not getattr(event, "deleted", False))
        changes = [next(events).notifications for _ in range(2)]
        assert changes == [((b"old", msg.Change.ADDED),), ((b"old", msg.Change.REMOVED),)]
"""


class Jobs:
    """The record of a workload in which every node sends jobs to a durable queue under one lock."""

    def __init__(self) -> None:
        self.turn = threading.Lock()
        self.sent: set[bytes] = set()
        self.read: list[bytes] = []
        self.wrong: list[object] = []


class Worker(threading.Thread):
    """Sends jobs from one node. It is stopped before its daemon, as systemd would do."""

    def __init__(self, node: Node, jobs: Jobs, incarnation: int) -> None:
        super().__init__(daemon=True)
        self._node, self._jobs, self._incarnation = node, jobs, incarnation
        self._ending = threading.Event()
        self.start()

    def run(self) -> None:
        try:
            with (
                inside(self._node),
                lck.Handle(retry_for=TIMEOUT) as locks,
                msg.Handle(retry_for=TIMEOUT) as messages,
            ):
                self._work(locks, messages)
        except Exception as error:
            self._jobs.wrong.append((self._node, self._incarnation, error))

    def _work(self, locks: lck.Handle, messages: msg.Handle) -> None:
        for number in itertools.count():
            if self._ending.wait(0.05):
                return
            with locks.exclusive("turn", TIMEOUT):
                if not self._jobs.turn.acquire(blocking=False):
                    self._jobs.wrong.append(f"{self._node} was granted a lock that another node holds")
                    return
                job = b"%d %d %d" % (self._node.nodeid, self._incarnation, number)
                messages.send("jobs", job)
                self._jobs.sent.add(job)
                self._jobs.turn.release()

    def end(self) -> None:
        self._ending.set()
        self.join(2 * TIMEOUT)
        assert not self.is_alive(), f"a program of {self._node} hangs"


class Reader(threading.Thread):
    """Reads all jobs on one node."""

    def __init__(self, node: Node, jobs: Jobs) -> None:
        super().__init__(daemon=True)
        self._node, self._jobs = node, jobs
        self._ending = self._drains = False
        self.start()

    def run(self) -> None:
        try:
            with (
                inside(self._node),
                msg.Handle(retry_for=TIMEOUT) as messages,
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
        self.join(2 * TIMEOUT)
        assert not self.is_alive(), f"the reader on {self._node} hangs"


def check_total_order(cluster: Cluster) -> None:
    """Check that the CPG messages of all nodes arrive in the same order everywhere."""
    with ExitStack() as stack:
        handles, group = [], uuid.uuid4().hex
        for node in cluster.nodes.values():
            with inside(node):
                handles.append(stack.enter_context(cpg.Handle(retry_for=TIMEOUT)))
            handles[-1].join(group)
        for handle in handles:  # a process gets no message that is ordered before its join
            changes = (event for event in handle.events(TIMEOUT) if isinstance(event, cpg.ConfigChange))
            assert any(len(change.members) == len(handles) for change in changes)
        for number, handle in itertools.product(range(MESSAGES), handles):
            handle.mcast_joined(b"%d" % number)
        heard = [list(itertools.islice(messages(handle), MESSAGES * 3)) for handle in handles]
    assert heard[0] == heard[1] == heard[2]


def messages(handle: cpg.Handle) -> Iterator[tuple[int, bytes]]:
    for event in handle.events(TIMEOUT):
        if isinstance(event, cpg.Deliver):
            yield event.nodeid, event.message


def check_checkpoint(cluster: Cluster, step: bytes) -> None:
    """Check that every node reads what any node writes to a durable checkpoint, and the older contents."""
    with ExitStack() as stack:
        mappings = []
        for node in cluster.nodes.values():
            with inside(node):
                mappings.append(stack.enter_context(ckpt.Handle(retry_for=TIMEOUT)).mapping("state"))
        for number, writer in enumerate(mappings):
            writer["step"] = b"%s %d" % (step, number)
            expected = {"kept": b"from the beginning", "step": b"%s %d" % (step, number)}
            wait_until(partial(all_are, mappings, expected), TIMEOUT, f"{expected} on all nodes")


def all_are(mappings: Sequence[ckpt.Mapping], expected: Mapping[str, bytes]) -> bool:
    return all(dict(mapping) == expected for mapping in mappings)


def serves_work_queue(node: Node) -> bool:
    """Return True if a job passes through a work queue on the node."""
    with inside(node), msg.Handle(retry_for=TIMEOUT) as service:
        queue = service.work_queue("work")
        queue.put(b"job")
        return queue.get(TIMEOUT).data == b"job"


def check_cron_job(cluster: Cluster, done: Path) -> None:
    """Check that a cron job which is started on all nodes runs exactly once."""
    job = ["run", "--no-wait", done.name, "--", "sh", "-c", f"echo done >>{done}"]
    command = [sys.executable, "-m", "aisexec_tools.aisctl", "lock", *job]
    nodes = [node.popen(command) for node in cluster.nodes.values()]
    assert sorted(node.wait(TIMEOUT) for node in nodes) == [0, 75, 75]
    assert done.read_text() == "done\n"


def start_with_service(cluster: Cluster, notes: Path) -> None:
    """Start all nodes with one service, which records its starts and stops in `notes`."""
    notes.touch()
    for node in cluster.nodes.values():
        run = shlex.join([sys.executable, "-I", "-S", str(ACTIVE), str(notes)])
        (node.directory / "amf.conf").write_text(f"service job {{\n    run = {run}\n}}\n")
    cluster.start()
    wait_until(notes.read_text, TIMEOUT, "the service starts")


def check_old_program(node: Node, checkout: Path) -> None:
    """Check that a program works with the client library of an earlier release."""
    done = node.popen([python_of(checkout), "-P", "-c", OLD_PROGRAM], stderr=subprocess.STDOUT)
    assert (done.communicate(timeout=TIMEOUT)[0], done.returncode) == ("", 0)


def protocol_level(node: Node) -> object:
    with inside(node), cmap.Handle() as keys:
        return keys.get("runtime.aisexec.protocol_level").plain


@pytest.mark.previous_release
@pytest.mark.alone
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
@pytest.mark.parametrize(("transport", "restart"), [("knet", True), variant("udpu", False)])
def test_rolling_upgrade_keeps_services_locks_and_durable_state(
    new_cluster: NewCluster, tmp_path: Path, transport: str, restart: bool
) -> None:
    """With `restart`, each daemon is restarted as the package does it, and the service never stops."""
    old = released()
    totem = {"token": RESTART_TOKEN, "token_coefficient": 0}
    settings = Settings(transport, totem, quorum={"provider": "corosync_votequorum"}, checkout=old)
    cluster, notes = new_cluster("aaa", settings), tmp_path / "notes"
    start_with_service(cluster, notes)
    assert all(str(old) in Path(f"/proc/{node.pid}/maps").read_text() for node in cluster.nodes.values())
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        handle.mapping("state", durable=True)["kept"] = b"from the beginning"

    jobs = Jobs()
    with inside(cluster[2]), msg.Handle(retry_for=TIMEOUT) as service:
        service.open("jobs", create=True, persistent=True, durable=True).close()
    reader = Reader(cluster[3], jobs)
    workers = {nodeid: Worker(node, jobs, 0) for nodeid, node in cluster.nodes.items()}
    for incarnation, nodeid in enumerate(cluster.nodes, 1):
        check_total_order(cluster)
        check_checkpoint(cluster, b"%d" % nodeid)
        check_cron_job(cluster, tmp_path / f"job-{nodeid}")
        workers[nodeid].end()
        if nodeid == 3:
            reader.end()
            reader = Reader(cluster[1], jobs)
        cluster[nodeid].signal(signal.SIGRTMIN if restart else signal.SIGTERM)
        cluster[nodeid].wait()
        cast(AisexecNode, cluster[nodeid]).install(None)
        cluster.start()
        workers[nodeid] = Worker(cluster[nodeid], jobs, incarnation)
        assert not jobs.wrong
        assert serves_work_queue(cluster[nodeid])
        assert protocol_level(cluster[nodeid]) == (13 if nodeid == 3 else 12)
    check_total_order(cluster)
    check_checkpoint(cluster, b"end")
    for worker in workers.values():
        worker.end()
    reader.end(drain=True)
    assert not jobs.wrong
    assert sorted(jobs.read) == sorted(jobs.sent)
    for node in cluster.nodes.values():
        check_old_program(node, old)
    wait_until(lambda: not notes.read_text().splitlines()[-1].startswith("ends"), TIMEOUT, notes.read_text)
    assert "twice" not in notes.read_text()
    if restart:
        assert len(notes.read_text().splitlines()) == 1

    for node in cluster.nodes.values():
        node.kill()
    cluster.start()
    check_checkpoint(cluster, b"after a crash of all nodes")


def old_pair(new_cluster: NewCluster, notes: Path, fence: Fence) -> Cluster:
    """Start two servers of the previous release, with a fence device and one service."""
    totem, quorum = {"token": RESTART_TOKEN}, {"provider": "corosync_votequorum", "two_node": 1}
    cluster = new_cluster("aa", Settings("knet", totem, quorum, extra=fence.section, checkout=released()))
    start_with_service(cluster, notes)
    return cluster


def starts(notes: Path) -> list[str]:
    return [line.split()[0] for line in notes.read_text().splitlines()]


@pytest.mark.previous_release
@pytest.mark.alone
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
@pytest.mark.parametrize("order", [(1, 2), variant((2, 1))])
def test_two_servers_upgrade_without_a_fence(
    new_cluster: NewCluster, tmp_path: Path, order: tuple[int, int]
) -> None:
    notes, fence = tmp_path / "notes", Fence(tmp_path)
    cluster = old_pair(new_cluster, notes, fence)
    for nodeid in order:
        upgrade_node(cluster, nodeid)
        wait_until(lambda: starts(notes)[-1] == "begins", TIMEOUT, notes.read_text)
    assert (fence.off, "twice" in starts(notes)) == ([], False)
    before = starts(notes)
    lose_power(cluster, cluster[order[0]])  # the service has moved to the node that was upgraded first
    # The token timeout, consensus and fence_delay alone take 16 s.
    wait_until(lambda: starts(notes).count("begins") > before.count("begins"), 2 * TIMEOUT, notes.read_text)
    assert (fence.off, "twice" in starts(notes)) == ([f"node{order[0]}"], False)


@pytest.mark.previous_release
@pytest.mark.alone
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_maintenance_survives_the_upgrade(new_cluster: NewCluster, tmp_path: Path) -> None:
    notes, fence = tmp_path / "notes", Fence(tmp_path)
    cluster = old_pair(new_cluster, notes, fence)
    aisctl = [sys.executable, "-m", "aisexec_tools.aisctl"]
    cluster[1].run([*aisctl, "maintenance", "on"])
    for nodeid in (1, 2):
        upgrade_node(cluster, nodeid)
    assert "maintenance" in cluster[2].popen([*aisctl, "status"]).communicate(timeout=TIMEOUT)[0]
    cluster[2].run([*aisctl, "maintenance", "off"])
    assert (starts(notes), fence.off) == (["begins"], [])


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_free_locks_are_granted_while_an_old_node_is_stopped(new_cluster: NewCluster) -> None:
    settings = Settings(quorum={"provider": "corosync_votequorum"}, checkout=released())
    cluster = new_cluster("aaa", settings)
    cast(AisexecNode, cluster[1]).install(None)
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text("service job {\n    run = /bin/sleep 1000\n}\n")
    cluster.start()
    cluster[2].log.wait_for("job on node2: standby", TIMEOUT)
    cluster[2].signal(signal.SIGTERM)
    cluster[2].wait()
    cluster.wait_formed((1, 3))
    for nodeid in (1, 3):
        with inside(cluster[nodeid]), lck.Handle() as locks, locks.exclusive("free", TIMEOUT) as lock:
            assert lock.number > 0


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_delays_of_jobs_work_beside_the_previous_release(new_cluster: NewCluster) -> None:
    totem, quorum = {"token": RESTART_TOKEN}, {"provider": "corosync_votequorum"}
    cluster = new_cluster("aaa", Settings("knet", totem, quorum, checkout=released()))
    cast(AisexecNode, cluster[2]).install(None)
    cluster.start()
    for nodeid in (1, 2):
        with inside(cluster[nodeid]), msg.Handle(retry_for=TIMEOUT) as service:
            service.work_queue("jobs").put(b"plain", delay=0.1)
    with inside(cluster[2]), msg.Handle(retry_for=TIMEOUT) as service:
        jobs = service.work_queue("jobs", prefetch=2, ack_timeout=None)
        held = [jobs.get(TIMEOUT), jobs.get(TIMEOUT)]
        held[0].nack(delay=3600)
        assert jobs.counts() == msg.JobCounts(waiting=0, delayed=1, unacknowledged=1)
        cluster[1].signal(signal.SIGTERM)
        cluster[1].wait()
        cluster.wait_formed((2, 3))
        held[1].nack(delay=2)
        cluster.start()
        with inside(cluster[1]), msg.Handle(retry_for=TIMEOUT) as old:
            old.work_queue("jobs").put(b"from the old node")
            assert [area.messages for area in old.status("jobs").areas] in ([0, 0, 1, 2], [0, 0, 2, 1])
        upgrade_node(cluster, 1)
        again = [jobs.get(TIMEOUT) for _ in held]
        assert sorted(job.data for job in again) == [b"from the old node", b"plain"]
        assert service.status("jobs").areas[3].messages == 1


def mixed_cluster(new_cluster: NewCluster, old: Path, old_nodes: Sequence[int]) -> Cluster:
    totem = {"token": 1000, "token_coefficient": 0}
    cluster = new_cluster("aaa", Settings("knet", totem, quorum={"provider": "corosync_votequorum"}))
    for nodeid in old_nodes:
        cast(AisexecNode, cluster[nodeid]).install(old)
    for nodeid in (1, 2):
        cluster[nodeid].start()
    cluster.wait_formed((1, 2))
    return cluster


@pytest.mark.tier("all")
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_outdated_node_that_joins_is_told_to_exit(new_cluster: NewCluster) -> None:
    old = released(REFUSED)
    cluster = mixed_cluster(new_cluster, old, [3])
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        handle.mapping("state")["kept"] = b"from the beginning"
    cluster[3].launch()
    assert cluster[3].wait() != 0
    assert "this node is too old to join aisexec" in cluster[3].log.text()
    cluster[1].log.wait_for(r"Node 3 runs an aisexec older than 2\.1\.0", TIMEOUT)
    cluster.wait_formed((1, 2))
    check_old_program(cluster[1], old)


@pytest.mark.tier("all")
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_new_node_exits_and_leaves_an_outdated_cluster_running(new_cluster: NewCluster) -> None:
    cluster = mixed_cluster(new_cluster, released(REFUSED), [1, 2])
    cluster[3].launch()
    assert cluster[3].wait() == ExitCode.INIT_SERVICES
    assert "upgrade through 2.1.0, or with all nodes stopped" in cluster[3].log.text()
    cluster.wait_formed((1, 2))
    with inside(cluster[1]), lck.Handle(retry_for=TIMEOUT) as locks, locks.exclusive("l", TIMEOUT) as lock:
        assert lock.number > 0


@pytest.mark.tier("all")
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_oldest_library_works_with_todays_daemon(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a", Settings(quorum={"provider": "corosync_votequorum"}))
    cluster.start()
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        handle.mapping("state", durable=True)["kept"] = b"from the beginning"
    check_old_program(cluster[1], released(OLDEST_LIBRARY))


def outdated_cluster(new_cluster: NewCluster, notes: Path) -> Cluster:
    """Start three nodes of the newest refused release, with a service, a durable checkpoint and a key."""
    totem, quorum = {"token": RESTART_TOKEN, "token_coefficient": 0}, {"provider": "corosync_votequorum"}
    cluster = new_cluster("aaa", Settings("knet", totem, quorum, checkout=released(REFUSED)))
    start_with_service(cluster, notes)
    with inside(cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle, kv.Handle(retry_for=TIMEOUT) as store:
        handle.mapping("state", durable=True)["kept"] = b"from the beginning"
        store.put("kept", b"too")
    return cluster


def check_state_and_failover(cluster: Cluster, notes: Path) -> None:
    """Check the state of `outdated_cluster`, the programs of its release, and a takeover without a fence."""
    check_checkpoint(cluster, b"upgraded")
    with inside(cluster[2]), kv.Handle(retry_for=TIMEOUT) as store:
        entry = store.get("kept")
    assert entry is not None
    assert entry.value == b"too"
    check_old_program(cluster[3], released(REFUSED))
    files = [node.state_dir / LEDGER_FILE for node in cluster.nodes.values()]
    wait_until(lambda: all('"is_doubted": false' in one.read_text() for one in files), TIMEOUT, "no doubt")
    wait_until(lambda: starts(notes)[-1] == "begins", TIMEOUT, notes.read_text)
    before = starts(notes).count("begins")
    lose_power(cluster, cluster[1])
    wait_until(lambda: starts(notes).count("begins") > before, 2 * TIMEOUT, notes.read_text)
    assert "twice" not in starts(notes)


@pytest.mark.tier("all")
@pytest.mark.alone
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_outdated_cluster_upgrades_with_all_nodes_stopped(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = outdated_cluster(new_cluster, notes := tmp_path / "notes")
    for node in cluster.nodes.values():
        node.signal(signal.SIGTERM)
    for node in cluster.nodes.values():
        node.wait()
        cast(AisexecNode, node).install(None)
    cluster.start()
    check_state_and_failover(cluster, notes)


@pytest.mark.tier("all")
@pytest.mark.alone
@pytest.mark.timeout(2 * BUILD_TIMEOUT + 120)
def test_outdated_cluster_upgrades_through_the_previous_release(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    """The service keeps running through both upgrades."""
    checkouts = released(PREVIOUS), None
    cluster = outdated_cluster(new_cluster, notes := tmp_path / "notes")
    for checkout, node in itertools.product(checkouts, cluster.nodes.values()):
        node.signal(signal.SIGRTMIN)
        node.wait()
        cast(AisexecNode, node).install(checkout)
        cluster.start()
        check_checkpoint(cluster, b"%d" % node.nodeid)
    assert starts(notes) == ["begins"]
    check_state_and_failover(cluster, notes)
