"""`aisexec --dev` runs without root beside another daemon, and the manual's pytest examples pass."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.testing import dev_node
from libais import msg
from tests.conftest import NewCluster, need
from tests.harness.node import ROOT, START_TIMEOUT
from tests.harness.pages import blocks
from tests.harness.shared.cluster.users import AS_NOBODY

pytestmark = pytest.mark.executed

DEV = (sys.executable, "-m", "aisexec.main", "--dev")

CLUSTER_NAME = "from libais import cmap; print(cmap.Handle(retry_for=60).get_string('totem.cluster_name'))"
DURABLE = """
from libais import lck, msg
with lck.Handle(retry_for=60) as locks, locks.exclusive("lock", timeout=60):
    with msg.Handle(retry_for=60) as messages, messages.open("queue", create=True, durable=True) as queue:
        messages.send("queue", b"stored")
        print(queue.get(60).data)
"""


def test_dev_node_runs_without_root_beside_another_daemon(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a")
    cluster.start()
    machine = cluster[1]
    # Without root, the daemon's threads cannot raise their priority above this nice value.
    dev = machine.popen([*AS_NOBODY, "nice", "-n1", "env", "TMPDIR=/tmp", *DEV], stderr=subprocess.PIPE)
    assert dev.stdout is not None
    assert dev.stdout.readline().startswith("# "), dev.communicate()
    export, assignment = shlex.split(dev.stdout.readline())
    name, _, directory = assignment.partition("=")
    assert (export, name) == ("export", DIRECTORY_VARIABLE)

    client = [*AS_NOBODY, "env", assignment, sys.executable, "-c"]
    assert machine.run([*client, f"{CLUSTER_NAME}\n{DURABLE}"], 100).split() == ["dev", "b'stored'"]
    assert machine.run([sys.executable, "-c", CLUSTER_NAME], START_TIMEOUT).split() == ["lab"]
    assert Path(f"/proc/{dev.pid}/comm").read_text() != "corosync\n"

    dev.send_signal(signal.SIGINT)
    _, log = dev.communicate(timeout=START_TIMEOUT)
    assert dev.returncode == 0, log
    assert "Could not" not in log
    assert not Path(directory).exists()
    assert machine.running


@pytest.mark.tier("ci")
def test_a_directory_has_one_daemon_and_keeps_its_state() -> None:
    with dev_node() as node, node.selected():
        before = (node.directory / "aisexec-dev.conf").read_text()
        second = subprocess.run([*DEV, node.directory], capture_output=True, text=True, timeout=START_TIMEOUT)
        assert second.returncode == ExitCode.ALREADY_RUNNING, second.stderr
        assert (node.directory / "aisexec-dev.conf").read_text() == before
        with msg.Handle(retry_for=60) as messages, messages.open("queue", create=True, durable=True):
            messages.send("queue", b"stored")
        node.kill()
        node.start()
        with msg.Handle(retry_for=60) as messages, messages.open("queue") as queue:
            assert queue.get(60).data == b"stored"
    assert not node.directory.parent.exists()


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_the_manuals_pytest_examples_pass(tmp_path: Path) -> None:
    need("aaa")
    page = ROOT / "docs/programming/testing.md"
    conftest, *tests = (block.text for block in blocks([page]) if block.language == "python")
    (tmp_path / "conftest.py").write_text(conftest)
    (tmp_path / "test_manual.py").write_text("\n\n".join(tests))
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    command = [sys.executable, "-m", "pytest", "-q", "--basetemp", tmp_path / "temporary"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=280)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(tests)} passed" in done.stdout
