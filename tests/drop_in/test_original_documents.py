"""QUICKSTART of OpenAIS and INSTALL of corosync 1 work with the package, on three fresh Debian machines."""

from __future__ import annotations

import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.debian import DebianMachine
from tests.drop_in.package_root import clean_environment
from tests.drop_in.readers import Site
from tests.harness.machine import Machine, Terminal
from tests.harness.reader import TIMEOUT, Page
from tests.harness.shared.original_documents import (
    COMPILE_OVERVIEWS,
    follow_install,
    follow_quickstart,
    sources_of,
)

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

NAMES = ["alpha", "beta", "gamma"]

# The quick start has Red Hat's `adduser`, which is `useradd` on Debian.
ADD_USERS = "for name in ais alice bob; do groupadd $name; useradd $name -g $name; done"

EXAMPLES = "/usr/lib/python3/dist-packages/libais/examples"


class PackageMachine(Machine):
    """A Debian machine with the package, behind the interface that the documents' steps use."""

    def __init__(self, machine: DebianMachine) -> None:
        self.debian = machine
        self.address = machine.host.address
        self._terminals = []

    def path(self, name: str) -> Path:
        return self.debian.path(name)

    def enter(self) -> list[str]:
        return ["nsenter", f"--target={self.debian.init}", "--all", "--root", "--wd"]

    def start(self, command: str, user: str = "root") -> Terminal:
        """Start a command in /tmp. The daemon is started over SSH, which waits for the end of its output."""
        if command == "aisexec":
            command = f"ssh root@{self.address} aisexec"
        # The test signals the command itself, whereas `su` would stay as its parent.
        become = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups"]
        path = self.debian.directory / f"terminal{len(self._terminals)}"
        with path.open("a") as output:
            process = subprocess.Popen(
                [*self.enter(), *become, "env", "--chdir=/tmp", "--default-signal", *shlex.split(command)],
                env=clean_environment(),
                text=True,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self._terminals.append(Terminal(process, path))
        return self._terminals[-1]

    def close(self) -> None:
        # nsenter stops itself when its command is stopped, and must continue to collect the command.
        for terminal in self._terminals:
            terminal.process.send_signal(signal.SIGCONT)
        self.debian.cut_power()
        for terminal in self._terminals:
            terminal.wait()


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[PackageMachine]]:
    if reason := debian.missing():
        pytest.skip(reason)
    site = Site("12", tmp_path, NAMES, package_for("12"))
    machines = [PackageMachine(machine) for machine in site.machines.values()]
    try:
        Page("installation", site).type_at_once("apt-get install ./aisexec", " ".join(NAMES), keys="y\n")
        for machine in site.machines.values():
            machine.run(ADD_USERS)
        site.machines["alpha"].run("apt-get install --yes --no-install-recommends gcc libc6-dev", TIMEOUT)
        yield machines
    finally:
        for machine in machines:
            machine.close()
        site.close()


def build(machines: Sequence[PackageMachine], programs: Mapping[str, str]) -> None:
    """Compile the package's examples. Only those for CPG need -I, because libcpg-dev is not installed."""
    first, *others = machines
    first.path("/tmp/test").mkdir()
    for name, library in programs.items():
        headers = ["-I/usr/include/ais"] if "cpg" in name else []
        command = ["cc", *headers, "-o", f"/tmp/test/{name}", *sources_of(name), f"-l{library}"]
        first.debian.run(f"cd {EXAMPLES}; {shlex.join(command)}")
    for machine in others:
        shutil.copytree(first.path("/tmp/test"), machine.path("/tmp/test"))


@pytest.mark.alone  # The document's token timeout is 200 ms.
def test_quickstart(machines: list[PackageMachine]) -> None:
    machines[0].debian.run(f"cd /tmp\n{COMPILE_OVERVIEWS}")
    follow_quickstart(machines, build)
    assert "NOT as expected" not in machines[1].run("su ais -c test/testckpt")


def test_install(machines: list[PackageMachine]) -> None:
    follow_install(machines, build)
