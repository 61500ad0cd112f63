"""Programs whose calls wait for a new ring, or for a lost node's locks, keep running on real nodes."""

from __future__ import annotations

import shutil
import sys
import time

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

TIMEOUT = 60.0

SERVICE = """
safAmfCluster = demo {{
    safApp = writer {{
        safSg = writer {{
            saAmfCompInstantiateCmd = {program}
            saAmfCompInstantiateCmdArgv = {arguments}
            safHealthcheckKey = alive {{
                saAmfHealthcheckPeriod = 2s
                saAmfHealthcheckMaxDuration = 500ms
            }}
            safSu = one {{
                saAmfSUHostedByNode = node1
                safComp = program {{ }}
            }}
        }}
    }}
}}
"""

SUPERVISED = """
import sys, time
from libais import ckpt, sam

handle = sam.Handle(2.0, sam.RecoveryPolicy.RESTART)
handle.register()
with open(sys.argv[1], "a", buffering=1) as notes, ckpt.Handle(retry_for=60) as checkpoints:
    print("started", file=notes)
    counts = checkpoints.mapping("counts")
    handle.start()
    for count in range(1, 1_000_000):
        counts["count"] = b"%d" % count
        handle.hc_send()
        if count % 100 == 0:
            print(count, file=notes)
        time.sleep(0.02)
"""

LOCK = "counter"

SUPERVISED_LOCKER = """
import ctypes, signal, sys, time
import libais
from libais import sam

handle = sam.Handle(2.0, sam.RecoveryPolicy.RESTART)
handle.register()
PR_SET_PDEATHSIG = 1  # The test ends only the supervisor, and the child would wait for another daemon.
ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL))
with open(sys.argv[1], "a", buffering=1) as notes, libais.connect() as cluster:
    print("started", file=notes)
    handle.start()
    for count in range(1, 1_000_000):
        with cluster.lock(sys.argv[2], timeout=60):
            handle.hc_send()
        if count % 100 == 0:
            print(count, file=notes)
        time.sleep(0.02)
"""

# It kills the daemon itself, because a wait for a live holder would rightly fail the health check.
LAST_HOLDER = """
import os, signal, sys
import libais

with libais.connect() as cluster, cluster.lock(sys.argv[1], timeout=60):
    cluster.lock("other", timeout=60).close()  # By then, the other nodes have seen the first grant.
    os.kill(int(sys.argv[2]), signal.SIGKILL)
    os._exit(0)
"""

FENCE_TIME = 3.0


class Programs:
    """A C component and a SAM program on node 1, each with one thread. Creating them starts the cluster."""

    def __init__(self, cluster, directory, supervised, *arguments):
        self.cluster = cluster
        self._notes = {name: directory / name for name in ("component", "supervised")}
        for path in self._notes.values():
            path.touch()
        program = shutil.copy(compiled("amf_writer", ours=True), directory)  # The path must have no space.
        argv = " ".join([str(self._notes["component"]), *arguments])
        conf = SERVICE.format(program=program, arguments=argv)
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        cluster[1].popen([sys.executable, "-c", supervised, self._notes["supervised"], *arguments])

    def _lines(self):
        return {name: path.read_text().splitlines() for name, path in self._notes.items()}

    def _wait_for_progress(self):
        before = self._lines()
        wait_until(
            lambda: all(len(now) > max(len(before[name]), 1) for name, now in self._lines().items()),
            TIMEOUT,
            lambda: f"further calls: {self._lines()}\n{self.cluster[1].log.text(0)[-3000:]}",
        )

    def survive(self, lose, may_return=lambda: True):
        """Lose node 3 by calling `lose`, check that both programs continue, and start the node again."""
        cluster = self.cluster
        self._wait_for_progress()
        lose()
        lost_at = time.monotonic()
        cluster.wait_formed([1, 2])
        wait_until(may_return, TIMEOUT, "node 3 has been fenced")
        self._wait_for_progress()
        print(f"{lose.__name__}: both programs have reported again after {time.monotonic() - lost_at:.1f} s")
        log = cluster[1].log.text(0)
        assert [found.count("started") for found in self._lines().values()] == [1, 1], log
        assert "has not answered" not in log
        cluster[3].start()
        cluster.wait_formed()


@pytest.mark.parametrize(
    "losses",
    [
        pytest.param(1, marks=pytest.mark.tier("ci")),
        pytest.param(10, marks=[pytest.mark.tier("all"), pytest.mark.timeout(600)]),
    ],
)
def test_component_and_sam_program_survive_the_loss_of_an_idle_node(new_cluster, tmp_path, losses):
    cluster = new_cluster("aaa", Settings(totem={}))
    programs = Programs(cluster, tmp_path, SUPERVISED)
    for _ in range(losses):
        programs.survive(cluster[3].kill)


@pytest.mark.tier("all")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("setup", ["init", "corosync", "fencing"])
def test_programs_that_take_locks_survive_the_loss_of_an_idle_node_or_a_holder(new_cluster, tmp_path, setup):
    fence = Fence(tmp_path, FENCE_TIME)
    totem = {} if setup == "corosync" else dict(TIMING)
    cluster = new_cluster("aaa", Settings(totem=totem, extra=fence.section if setup == "fencing" else ""))
    programs = Programs(cluster, tmp_path, SUPERVISED_LOCKER, LOCK)

    def kill_holder():
        cluster[3].run([sys.executable, "-c", LAST_HOLDER, LOCK, str(cluster[3].pid)])
        cluster[3].wait()

    losses = [kill_holder, *[cluster[3].kill] * 5] * 2
    for count, lose in enumerate(losses, start=1):
        programs.survive(lose, lambda count=count: setup != "fencing" or len(fence.off) == count)
    assert cluster[1].log.text(0).count("Node 3 was lost while holding") == losses.count(kill_holder)
    assert fence.off == (["node3"] * len(losses) if setup == "fencing" else [])
