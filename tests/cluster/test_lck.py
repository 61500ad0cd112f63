"""The lock service on real nodes, through the Python client and `aisctl lock`."""

from __future__ import annotations

import asyncio
import dataclasses
import os
import signal
import subprocess
import sys
import threading
import time
import uuid
from pathlib import Path

import pytest

from aisexec.config.types.lease_length import STOPPING
from aisexec_tools.common.lck_job import JobRecord
from libais import lck, linking
from libais.errors import NoSpaceError
from libais.lck import _leaders
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import TOTEM, Settings
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.shared.cluster.lck import LEASE, PROVIDER, connect, run, wait_for, waits
from tests.harness.stalls import lower_bound
from tests.harness.wait import POLL
from tests.unit.guard.client import processes_with


class Waiter(threading.Thread):
    """A thread that waits for a lock."""

    def __init__(self, node: Node, handle: lck.Handle, name: str, timeout: float = TIMEOUT) -> None:
        super().__init__(daemon=True)
        self.node, self.handle, self.name_, self.timeout = node, handle, name, timeout
        self.lock: lck.Lock | None = None
        self.error: Exception | None = None
        self.start()

    def run(self) -> None:
        with inside(self.node):
            try:
                self.lock = self.handle.exclusive(self.name_, self.timeout)
            except Exception as error:
                self.error = error

    def wait(self) -> lck.Lock:
        self.join(2 * TIMEOUT)
        assert self.lock is not None, self.error
        return self.lock


def test_exclusive_lock_has_one_holder_in_the_cluster(ring: Cluster) -> None:
    with connect(ring[1]) as one, connect(ring[2]) as two:
        first = one.exclusive("report")
        with pytest.raises(lck.LockedError):
            two.exclusive("report", timeout=0)
        with inside(ring[2]), pytest.raises(lck.LockedError):
            two.shared("report", timeout=0.2)
        waiter = Waiter(ring[2], two, "report")
        listed = [(b"report", 1, lck.Mode.EXCLUSIVE, False), (b"report", 2, lck.Mode.EXCLUSIVE, True)]
        # The shared request stays in the list until its withdrawal is delivered.
        wait_for(lambda: [(t.name, t.node, t.mode, t.waits) for t in one.taken()] == listed)
        wait_for(lambda: [(t.name, t.node, t.mode, t.waits) for t in two.taken()] == listed)
        first.release()
        second = waiter.wait()
        assert second.number > first.number
        second.release()
        wait_for(lambda: not list(one.taken()))


def frames_sent(node: Node) -> int:
    command = [
        sys.executable, "-m", "aisexec_tools.corosync.cmapctl", "-m", "stats", "-g", "stats.srp.mcast_tx",
    ]
    return int(node.run(command).split()[-1])


def test_relocking_causes_little_ring_traffic(ring: Cluster) -> None:
    node = ring[1]
    with connect(node) as handle:
        before = frames_sent(node)
        for _ in range(1000):
            with handle.exclusive("again", TIMEOUT):
                pass
        assert frames_sent(node) - before < 2 * 1000, "it would be two for each"


def test_relocking_client_does_not_starve_waiters(ring: Cluster) -> None:
    with connect(ring[1]) as one, connect(ring[2]) as two:
        done = threading.Event()

        def go_on() -> None:
            with inside(ring[1]):
                while not done.is_set():
                    with one.exclusive("wanted", TIMEOUT):
                        pass

        thread = threading.Thread(target=go_on, daemon=True)
        thread.start()
        try:
            with inside(ring[2]):
                for _ in range(50):
                    with two.exclusive("wanted", timeout=2):
                        pass
        finally:
            done.set()
            thread.join(TIMEOUT)
        assert not thread.is_alive()


def test_waiting_thread_does_not_block_other_threads(ring: Cluster) -> None:
    with connect(ring[1]) as one:
        lock = one.exclusive("a")
        waiter = Waiter(ring[1], one, "a")
        wait_for(lambda: waits(one))
        with one.exclusive("b"):
            pass
        lock.release()
        waiter.wait().release()


def test_values_of_dead_leaders_make_room_for_new_names(ring: Cluster, monkeypatch) -> None:
    monkeypatch.setattr(_leaders, "NAME", "three leaders")
    monkeypatch.setattr(_leaders, "_ATTRIBUTES", dataclasses.replace(_leaders._ATTRIBUTES, max_sections=3))
    with connect(ring[1]) as handle, inside(ring[1]):
        living = [handle.leader("oldest", "alive")]
        for number in range(5):
            with connect(ring[1]) as dying:
                dying.leader(f"dead {number}", "value", TIMEOUT)
            wait_for(lambda number=number: handle.who_leads(f"dead {number}") is None)
        living += [handle.leader(name, "alive") for name in ("second", "third")]
        with pytest.raises(NoSpaceError):
            handle.leader("fourth")
        assert [handle.who_leads(one.name).value for one in living] == [b"alive"] * 3


def test_leader_election(ring: Cluster) -> None:
    with connect(ring[1]) as one, connect(ring[2]) as two:
        assert one.who_leads("scheduler") is None
        with inside(ring[1]):
            first = one.leader("scheduler", "10.0.0.1:8080")
        with inside(ring[2]):
            wait_for(lambda: getattr(two.who_leads("scheduler"), "value", None))
            leader = two.who_leads("scheduler")
            assert leader is not None
            assert (leader.node, leader.pid, leader.value) == (1, os.getpid(), b"10.0.0.1:8080")
            with pytest.raises(lck.LockedError):
                two.leader("scheduler", "10.0.0.2:8080", timeout=0)
            first.say("moved")
            wait_for(lambda: two.who_leads("scheduler")[2] == b"moved")
            first.release()
            second = two.leader("scheduler", "10.0.0.2:8080", TIMEOUT)
            wait_for(lambda: two.who_leads("scheduler")[2] == b"10.0.0.2:8080")
            second.release()
            wait_for(lambda: two.who_leads("scheduler") is None)


def test_asyncio_locks(ring: Cluster) -> None:
    order = []

    async def use(locks: lck.Handle, name: str) -> None:
        async with locks.aexclusive("shelf", TIMEOUT):
            order.append(name)
            await asyncio.sleep(0)
            order.append(name)

    async def run(locks: lck.Handle) -> None:
        async with locks.aexclusive("shelf") as lock:
            with pytest.raises(lck.DeadlockError):
                await locks.aexclusive("shelf", TIMEOUT)
            tasks = [asyncio.create_task(use(locks, name)) for name in "ab"]
            late = asyncio.create_task(use(locks, "cancelled"))
            while sum(taken.waits for taken in locks.taken()) < 3:
                await asyncio.sleep(POLL)
            late.cancel()
            assert not order
            assert not lock.lost
        await asyncio.gather(*tasks)
        async with locks.aleader("shelf", "x", TIMEOUT) as lead:
            assert lead.mode == lck.Mode.EXCLUSIVE
        while list(locks.taken()):
            await asyncio.sleep(POLL)

    with inside(ring[1]), lck.Handle(retry_for=TIMEOUT) as locks:
        asyncio.run(asyncio.wait_for(run(locks), 3 * TIMEOUT))
    assert order in (list("aabb"), list("bbaa"))


def test_shared_locks_and_self_deadlock_detection(ring: Cluster) -> None:
    with connect(ring[1]) as one, connect(ring[3]) as three:
        with one.shared("data"), three.shared("data"), pytest.raises(lck.DeadlockError):
            one.exclusive("data", timeout=TIMEOUT)
        with three.exclusive("data", timeout=TIMEOUT):
            pass


def test_closing_a_handle_releases_its_locks(ring: Cluster) -> None:
    with connect(ring[2]) as two:
        one = connect(ring[1])
        one.exclusive("x")
        waiter = Waiter(ring[2], two, "x")
        wait_for(lambda: waits(two))
        one.close()
        waiter.wait()
        closed = Waiter(ring[2], two, "x")
        wait_for(lambda: waits(two))
    closed.join(TIMEOUT)
    assert closed.error is not None


def test_isolated_node_loses_its_lock_before_others_get_it(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem=dict(TOTEM), quorum=dict(PROVIDER)))
    cluster.start()
    with connect(cluster[1]) as one, connect(cluster[3]) as three:
        lock = three.exclusive("disk")
        waiter = Waiter(cluster[1], one, "disk")
        wait_for(lambda: waits(three))
        held = time.monotonic()

        def is_lost() -> bool:
            """Note when the lock was last seen held, which a stall cannot move past its loss."""
            nonlocal held
            now = time.monotonic()
            if lock.lost:
                return True
            held = now
            return False

        cluster.partition((1, 2), (3,))
        wait_for(lambda: waiter.lock is not None or is_lost())
        waiter.wait()
        assert time.monotonic() - held > lower_bound(STOPPING - 5 * POLL)
        assert lock.lost
        cluster.heal()
        cluster.wait_formed((1, 2, 3))
        with pytest.raises(lck.LockedError):
            three.exclusive("disk", timeout=0)


@pytest.mark.tier("all")
def test_others_wait_for_the_lease_of_a_holder_with_a_longer_token_timeout(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem=dict(TOTEM), quorum=dict(PROVIDER)))
    slow = cluster[3].configuration
    slow.write_text(slow.read_text().replace("token: 1000", "token: 3000"))
    assert "token: 3000" in slow.read_text()
    cluster.start()
    with connect(cluster[1]) as one, connect(cluster[3]) as three:
        lock = three.exclusive("disk", TIMEOUT)
        wait_for(lambda: three.lease_left() > LEASE + STOPPING + 2)
        waiter = Waiter(cluster[1], one, "disk", 2 * TIMEOUT)
        wait_for(lambda: waits(three))
        cluster.partition((1, 2), (3,))
        waiter.wait()
        assert lock.lost


@pytest.mark.tier("all")
def test_two_node_survivor_keeps_its_locks(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aa", Settings(totem=dict(TOTEM), quorum={**PROVIDER, "two_node": 1}))
    cluster.start()
    with connect(cluster[1]) as one, connect(cluster[2]) as two:
        lock = one.exclusive("database")
        two.exclusive("report")
        cluster[2].kill()
        refused = Waiter(cluster[1], one, "report", LEASE + STOPPING + 1)
        refused.join(TIMEOUT)
        assert isinstance(refused.error, lck.LockedError)
        assert not lock.lost
        lock.release()
        Waiter(cluster[1], one, "database").wait()
        cluster[1].run([AISCTL, "node", "confirm-off", "2", "--yes"])
        assert Waiter(cluster[1], one, "report").wait().number > lock.number


def test_command_started_on_all_nodes_runs_on_one(ring: Cluster, tmp_path: Path) -> None:
    done = tmp_path / "done"
    job = f"echo $AISEXEC_LOCK_NUMBER >> {done}; until [ -e {tmp_path}/end ]; do sleep 0.05; done"
    jobs = [run(ring[nodeid], "run", "job", "--no-wait", "--", "sh", "-c", job) for nodeid in (1, 2, 3)]
    wait_for(lambda: sum(job.poll() is not None for job in jobs) == 2)
    listed = run(ring[2], "list").communicate()[0]
    assert "job" in listed
    assert "exclusive" in listed
    (tmp_path / "end").touch()
    assert sorted(job.wait(TIMEOUT) for job in jobs) == [0, 75, 75]
    assert int(done.read_text()) > 0


def run_and_read(node: Node, *arguments: str) -> tuple[int, str]:
    job = run(node, "run", *arguments)
    out, errors = job.communicate(timeout=TIMEOUT)
    return job.returncode, out + errors


@pytest.mark.tier("all")
def test_short_cron_job_runs_once(ring: Cluster, tmp_path: Path) -> None:
    """The nodes' clocks differ by some seconds. Nodes that skip the job print nothing."""
    done = tmp_path / "done"
    line = ["--no-wait", "nightly-report", "--", "sh", "-c", f"echo >> {done}"]
    assert [run_and_read(ring[nodeid], *line) for nodeid in (2, 1, 3)] == [(0, ""), (75, ""), (75, "")]
    assert done.read_text() == "\n"
    assert run_and_read(ring[2], *line) == (0, ""), "the same node comes for the next time"
    assert run_and_read(ring[1], "--timeout", "0", *line[1:]) == (0, ""), "it is free"
    other = ["--no-wait", "nightly-report", "--", "env", "sh", "-c", f"echo >> {done}"]
    assert run_and_read(ring[3], *other) == (0, ""), "that is something else"


@pytest.mark.tier("ci")
def test_job_that_exits_like_a_missing_program_still_runs_once(ring: Cluster) -> None:
    line = ["--no-wait", "typo", "--", "sh", "-c", "exit 127"]
    assert [run_and_read(ring[nodeid], *line)[0] for nodeid in (1, 2)] == [127, 75]


@pytest.mark.tier("ci")
def test_missing_program_is_reported_even_if_the_lock_is_held(ring: Cluster, tmp_path: Path) -> None:
    """The node must not take the lock, or the other nodes would skip the job."""
    (tmp_path / "plain").touch()
    with connect(ring[2]) as two, inside(ring[2]), two.exclusive("lacks"):
        for program, status in (("/does/not/exist", 127), (str(tmp_path / "plain"), 126)):
            assert run_and_read(ring[1], "--no-wait", "lacks", "--", program)[0] == status


@pytest.mark.tier("ci")
def test_first_node_to_arrive_runs_the_next_minutes_job(
    ring: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    records: dict[int, JobRecord] = {}

    def comes(nodeid: int, at: float) -> bool:
        """Start the job at this time on the node's own clock; return True if it ran."""
        monkeypatch.setattr("aisexec_tools.common.lck_job.time.time", lambda: at)
        with inside(ring[nodeid]):
            job = records[nodeid] = JobRecord("each-minute", "/bin/true")
            if job.ran_elsewhere():
                return False
            job.note()
            return True

    minute = 60 * (time.time() // 60)
    assert comes(1, minute + 1)
    assert not comes(2, minute)
    assert not comes(3, minute + 8)
    assert comes(2, minute + 60)
    assert not comes(3, minute + 29), "its clock is more than a minute behind"
    assert not comes(1, minute + 62)
    with inside(ring[2]):
        records[2].forget()
    assert comes(3, minute + 60), "node 2 could not run it"


def test_exit_status_and_signals_pass_through(ring: Cluster) -> None:
    assert run(ring[1], "run", "s", "--", "sh", "-c", "exit 7").wait(TIMEOUT) == 7
    assert run(ring[1], "run", "s", "--", "/does/not/exist").wait(TIMEOUT) == 127
    job = run(ring[1], "run", "s", "--", "sh", "-c", "echo started; exec sleep 60")
    assert job.stdout is not None
    assert job.stdout.readline() == "started\n"
    job.terminate()
    assert job.wait(TIMEOUT) == 128 + 15
    release = run(ring[1], "release", "s", "1", str(os.getpid()), "--yes")
    assert "does not hold the lock" in release.communicate(timeout=TIMEOUT)[1]
    assert release.returncode == 0


def test_killed_wrapper_releases_the_lock_only_after_its_command_stops(ring: Cluster) -> None:
    word = str(uuid.uuid4())
    hangs = f"trap '' TERM; while :; do sleep 1; done # {word}"
    job = run(ring[1], "run", "k", "--", "sh", "-c", 'setsid sh -c "$0" & sh -c "$0"', hangs)
    wait_for(lambda: len(processes_with(hangs)) >= 3)
    with connect(ring[2]) as two:
        job.kill()
        with inside(ring[2]), two.exclusive("k", timeout=TIMEOUT):
            assert not processes_with(hangs)
    job.communicate()


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["pause", "stop"])
def test_command_has_stopped_before_another_node_gets_the_lock(new_cluster: NewCluster, how: str) -> None:
    """The holder's daemon either hangs without reporting the loss, or shuts down cleanly."""
    cluster = new_cluster("aaa", Settings(totem=dict(TOTEM), quorum=PROVIDER))
    cluster.start()
    hangs = f"trap '' TERM; while :; do sleep 1; done # {uuid.uuid4()}"
    job = run(cluster[1], "run", "k", "--", "sh", "-c", 'sh -c "$0"; :', hangs)
    wait_for(lambda: len(processes_with(hangs)) >= 3)
    with connect(cluster[2]) as two:
        getattr(cluster[1], how)()
        with inside(cluster[2]), two.exclusive("k", timeout=TIMEOUT):
            assert set(processes_with(hangs)) <= {job.pid}
    assert job.wait(TIMEOUT) == 1
    job.communicate()
    if how == "pause":
        cluster[1].resume()


@pytest.mark.tier("all")
def test_command_survives_a_pause_of_its_wrapper(ring: Cluster) -> None:
    job = run(ring[1], "run", "z", "--", "sh", "-c", f"echo; sleep {LEASE + 1.5}")
    job.stdout.readline()
    job.send_signal(signal.SIGSTOP)
    time.sleep(LEASE + 0.5)  # the pause must outlast the lease
    job.send_signal(signal.SIGCONT)
    job.communicate(timeout=TIMEOUT)
    assert job.returncode == 0


def compiled(source: str, program: Path) -> Path:
    subprocess.run(
        ["gcc", "-x", "c", "-", "-o", program, *linking.cflags(), *linking.libs(["lck"])],
        input=source,
        text=True,
        check=True,
    )
    return program


def test_resource_open_ignores_its_timeout_as_in_openais(ring: Cluster, tmp_path: Path) -> None:
    source = r"""
#include <saLck.h>
#include <stdio.h>
int main(void)
{
    SaVersionT version = {'B', 1, 1};
    SaLckResourceHandleT resource;
    SaLckHandleT handle;
    SaNameT name;

    if (saLckInitialize(&handle, 0, &version) != SA_AIS_OK)
        return 1;
    for (int i = 0; i < 200; i++) {
        name.length = (SaUint16T)sprintf((char *)name.value, "volume%d", i);
        if (saLckResourceOpen(handle, &name, SA_LCK_RESOURCE_CREATE, 10, &resource) != SA_AIS_OK)
            return 2;
    }
    return saLckFinalize(handle) != SA_AIS_OK;
}
"""
    ring[1].run([compiled(source, tmp_path / "opens")], timeout=TIMEOUT)


def test_orphan_lock_stays_until_purged(ring: Cluster, tmp_path: Path) -> None:
    source = r"""
#include <saLck.h>
int main(void)
{
    SaVersionT version = {'B', 3, 1};
    SaNameT name = {4, "half"};
    SaLckResourceHandleT resource;
    SaLckLockStatusT status;
    SaLckHandleT handle;
    SaLckLockIdT lock;

    if (saLckInitialize(&handle, 0, &version) != SA_AIS_OK)
        return 1;
    if (saLckResourceOpen(handle, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_ONE_MINUTE, &resource) != SA_AIS_OK)
        return 2;
    return saLckResourceLock(resource, &lock, SA_LCK_EX_LOCK_MODE, SA_LCK_LOCK_ORPHAN, 0, SA_TIME_ONE_MINUTE,
                             &status) != SA_AIS_OK;
}
"""
    ring[1].run([compiled(source, tmp_path / "leaves")], timeout=TIMEOUT)
    with connect(ring[2]) as two:
        wait_for(lambda: [taken.left_behind for taken in two.taken()] == [True])
        with pytest.raises(lck.LockedError):
            two.exclusive("half", timeout=0)
        assert run(ring[3], "purge", "half", "--yes").wait(TIMEOUT) == 0
        two.exclusive("half", timeout=TIMEOUT)
