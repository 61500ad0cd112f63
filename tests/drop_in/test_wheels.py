"""Installs the wheel for each Python version in a fresh environment, and runs programs with it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.harness import abilities
from tests.harness.shared.drop_in.wheels import install_wheel, run

pytestmark = pytest.mark.timeout(1200)
"""The timeout includes the build."""

VERSIONS = ("3.11", "3.12", "3.13", "3.14", "3.15")


CONFIGURATION = """\
totem {
    version: 2
    transport: udpu
}
nodelist {
    node {
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
logging {
    to_stderr: yes
}
"""

# Many projects have their own module named `ipc`.
OWN_MODULE = 'ANSWER = "my own ipc"\n'
PROGRAM = """\
import ipc
from libais import cpg
from libais.waiting import GeventWaiter

with cpg.Handle(waiter=GeventWaiter(), retry_for=20.0) as handle:
    handle.join("group")
    handle.mcast_joined(b"hello")
    for event in handle.events(5.0):
        if isinstance(event, cpg.Deliver):
            print(event.message.decode(), ipc.ANSWER)
            break
"""

# $1 is the configuration, $2 the directory of the commands, and $3 that of the program.
RUN = """\
ip link set lo up
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
"$2/aisexec" -f -p -c "$1" &
cd "$3"
"$2/python" program.py
"$2/corosync-cfgtool" -s
kill -TERM $!
wait $!
"""


@pytest.fixture(scope="module", params=VERSIONS)
def environment(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install the wheel in a new environment and return its bin directory."""
    return install_wheel(request.param, tmp_path_factory.mktemp("environment")) / "bin"


def test_program_with_its_own_ipc_module_works(environment: Path, tmp_path: Path) -> None:
    abilities.require("namespaces")
    configuration = tmp_path / "corosync.conf"
    configuration.write_text(f"{CONFIGURATION}system {{\n    state_dir: {tmp_path}\n}}\n")
    (tmp_path / "ipc.py").write_text(OWN_MODULE)
    (tmp_path / "program.py").write_text(PROGRAM)
    namespaces = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child")
    output = run(*namespaces, "sh", "-euc", RUN, "run", configuration, environment, tmp_path)
    assert "hello my own ipc\n" in output
    assert "Local node ID 1" in output


def test_compiled_modules_run_whole_clusters(environment: Path) -> None:
    assert run(environment / "aisexec-sim", "--seed", "1")
