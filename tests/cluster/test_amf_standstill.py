"""Programs whose calls wait for a new ring keep running, on real nodes with corosync's default timeouts."""

from __future__ import annotations

import shutil
import sys

import pytest

from tests.harness.config_file import Settings
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

TIMEOUT = 60.0

SERVICE = """
safAmfCluster = demo {{
    safApp = writer {{
        safSg = writer {{
            saAmfCompInstantiateCmd = {program}
            saAmfCompInstantiateCmdArgv = {notes}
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


@pytest.mark.parametrize(
    "losses",
    [
        pytest.param(1, marks=pytest.mark.tier("ci")),
        pytest.param(10, marks=[pytest.mark.tier("all"), pytest.mark.timeout(600)]),
    ],
)
def test_component_and_sam_program_survive_the_loss_of_an_idle_node(new_cluster, tmp_path, losses):
    notes = {name: tmp_path / name for name in ("component", "supervised")}
    for path in notes.values():
        path.touch()
    program = shutil.copy(compiled("amf_writer", ours=True), tmp_path)  # The path must have no space.
    cluster = new_cluster("aaa", Settings(totem={}))
    for node in cluster.nodes.values():
        (node.directory / "amf.conf").write_text(SERVICE.format(program=program, notes=notes["component"]))
    cluster.start()
    cluster[1].popen([sys.executable, "-c", SUPERVISED, notes["supervised"]])

    def lines():
        return {name: path.read_text().splitlines() for name, path in notes.items()}

    def wait_for_writes():
        before = lines()
        wait_until(
            lambda: all(len(now) > max(len(before[name]), 1) for name, now in lines().items()),
            TIMEOUT,
            lambda: f"further writes: {lines()}\n{cluster[1].log.text(0)[-3000:]}",
        )

    for _ in range(losses):
        wait_for_writes()
        cluster[3].kill()
        cluster.wait_formed([1, 2])
        wait_for_writes()
        assert [found.count("started") for found in lines().values()] == [1, 1], cluster[1].log.text(0)
        cluster[3].start()
        cluster.wait_formed()
    assert "has not answered" not in cluster[1].log.text(0)
