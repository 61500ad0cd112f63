"""The commands of users with limited rights, on a real node."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec_ipc import cron_record
from libais import ckpt
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl
from tests.harness.shared.cluster.lck import PROVIDER
from tests.harness.shared.cluster.users import AS_NOBODY
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

LOOK, ORDER = "65534", "65533"
RIGHTS = f"rights {{\n    look: {LOOK}\n    lock: {LOOK}\n    order: {ORDER}\n}}\n"
HOLDER = """
import os, sys, libais
with libais.connect().lock("job"):
    print(os.getpid(), flush=True)
    sys.stdin.read()
"""


def test_missing_right_is_named_and_a_forced_release_is_logged(tmp_path: Path) -> None:
    need("a")
    if os.getuid():
        pytest.skip("only root can run commands as other users")
    with Cluster("a", tmp_path, Settings(extra=RIGHTS)) as cluster:
        node = cluster[1]
        (node.directory / "amf.conf").write_text("service web {\n    run = /bin/sleep 600\n}\n")
        cluster.start()
        wait_until(lambda: "healthy  node1" in aisctl(node, "status", None), TIMEOUT, node.log.text)

        def run(uid: str, words: str) -> tuple[int, str]:
            name, *arguments = words.split()
            prefix = [word.replace("65534", uid) for word in AS_NOBODY]
            command = [*prefix, str(Path(sys.executable).with_name(name)), *arguments]
            program = node.popen(command, stderr=subprocess.STDOUT)
            printed = program.communicate(timeout=TIMEOUT)[0]
            return program.returncode, printed

        holder = node.popen([sys.executable, "-c", HOLDER], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
        release = f"aisctl lock release job node1 {int(holder.stdout.readline())} --yes"
        for words in ("aisctl service stop web", release):
            status, printed = run(LOOK, words)
            assert (status, "needs the right 'order'" in printed) == (77, True), printed
        assert run(ORDER, release) == (0, "The lock 'job' is released.\n")
        wait_until(lambda: f"Command accepted from uid {ORDER}," in node.log.text(), TIMEOUT, node.log.text)
        holder.communicate(timeout=TIMEOUT)


def run_cron_line(cluster: Cluster, nodeid: int, uid: str, lock: str) -> tuple[int, str]:
    prefix = [word.replace("65534", uid) for word in AS_NOBODY]
    line = [Path(sys.executable).with_name("aisctl"), "lock", "run", "--no-wait", lock, "--", "echo", "ran"]
    program = cluster[nodeid].popen([*prefix, *line], stderr=subprocess.STDOUT)
    printed = program.communicate(timeout=TIMEOUT)[0]
    return program.returncode, printed


@pytest.mark.needs("other users")
def test_cron_line_runs_once_for_every_user_who_may_take_the_lock(tmp_path: Path) -> None:
    need("aa")
    users = {"lock": "65534", "data": "65533"}
    rights = "".join(f"    {right}: {uid}\n" for right, uid in users.items())
    with Cluster("aa", tmp_path, Settings(quorum=PROVIDER, extra=f"rights {{\n{rights}}}\n")) as cluster:
        cluster.start()
        for right, uid in users.items():
            results = [run_cron_line(cluster, nodeid, uid, right) for nodeid in (1, 2)]
            assert results == [(0, "ran\n"), (75, "")]
        with inside(cluster[1]), ckpt.Handle() as handle:
            handle.unlink(cron_record.NAME)
            handle.open(cron_record.NAME, ckpt.Attributes())
            status, printed = run_cron_line(cluster, 1, "0", "unreadable")
        assert status == 1
        assert "echo was not run: cannot read the record of its runs" in printed
