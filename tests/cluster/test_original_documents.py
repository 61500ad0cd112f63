"""QUICKSTART of OpenAIS and INSTALL of corosync 1 work with this checkout."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from libais import linking
from tests.conftest import need
from tests.harness.cluster import prefix
from tests.harness.machine import Machine
from tests.harness.shared.original_documents import EXAMPLES, follow_install, follow_quickstart, sources_of

pytestmark = pytest.mark.tier("ci")

USERS = {"ais": 501, "alice": 502, "bob": 503}


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    """Return three machines in 192.168.1.0/24, on which nothing is configured or running."""
    need("aaa")
    with Network(prefix(), "192.168.1") as network, ExitStack() as stack:
        started = []
        for number in (1, 2, 3):
            started.append(Machine(network.add_host(number), tmp_path / f"machine{number}", USERS))
            stack.callback(started[-1].close)
        yield started


def build(machines: Sequence[Machine], programs: Mapping[str, str]) -> None:
    directory = machines[0].path("/tmp/test")
    directory.mkdir()
    # Other users than root may have no access to the checkout.
    shutil.copy(Path(linking.get_library_dir()) / "libais.so.1", directory)
    flags = ["-Wall", "-Wextra", "-Werror", "-pthread", *linking.cflags()]
    places = [f"-L{linking.get_library_dir()}", "-Wl,-rpath,/tmp/test"]
    for name, library in programs.items():
        command = ["gcc", *flags, "-o", str(directory / name), *sources_of(name), *places, f"-l{library}"]
        subprocess.run(command, cwd=EXAMPLES, check=True)
    for machine in machines[1:]:
        shutil.copytree(directory, machine.path("/tmp/test"))


@pytest.mark.alone  # The document's components must answer a heartbeat within 2 s.
def test_quickstart(machines: list[Machine]) -> None:
    follow_quickstart(machines, build)


def test_install(machines: list[Machine]) -> None:
    follow_install(machines, build)
