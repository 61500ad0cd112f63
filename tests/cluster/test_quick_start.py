"""The tutorial's commands work when they are run in order on a fresh host."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Host, Network
from tests.conftest import need
from tests.harness.cluster import prefix
from tests.harness.node import ROOT
from tests.harness.pages import blocks

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

TUTORIAL = ROOT / "docs" / "programming" / "tutorial.md"

TIMEOUT = 240.0
"""Timeout in seconds for the whole tutorial."""

PRIVATE_DIRECTORIES = ("/etc/corosync", "/var/lib/corosync", "/var/log", "/run", "/dev/shm")
"""The directories that the tutorial writes to. Each is replaced by a private tmpfs.

/dev/shm must be private because the PID namespace is. Otherwise a daemon of another test would mistake this
daemon's shared memory for that of a dead process, and delete it.
"""


def single_node_config(address: str) -> str:
    """Return the example configuration, reduced to one node with this address."""
    example = (ROOT / "etc" / "corosync.conf.example").read_text()
    config = re.sub(r"^\tnode \{\n\t\tnodeid: [23]\n.*?^\t\}\n", "", example, flags=re.M | re.S)
    assert config.count("ring0_addr") == 1
    return config.replace("192.0.2.1", address)


@pytest.fixture
def host() -> Iterator[Host]:
    need("a")
    with Network(prefix()) as network:
        yield network.add_host(1)


def commands() -> list[str]:
    """Return the tutorial's commands in order."""
    return [line for block in blocks([TUTORIAL]) for line in block.text.splitlines()]


def run(host: Host, script: str) -> str:
    """Run the script in private mount and PID namespaces, and return its output. No process survives it."""
    mounts = "".join(f"mkdir -p {place} && mount -t tmpfs none {place} && " for place in PRIVATE_DIRECTORIES)
    unshare = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    shell = subprocess.run(
        host.enter([*unshare, "timeout", str(TIMEOUT), "bash", "-c", f"{mounts} bash -eux -c '{script}'"]),
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT + 10,
    )
    assert shell.returncode == 0, shell.stdout
    return shell.stdout


@pytest.mark.timeout(TIMEOUT + 30)
def test_every_tutorial_step_succeeds(host: Host, tmp_path: Path) -> None:
    steps = commands()
    assert [step.split()[0].rpartition("/")[2] for step in steps if step.startswith("build/")] == [
        "testclm",
        "testckpt",
        "ckptbench",
        "ckptbenchth",
        "testevt",
        "testlck",
        "testmsg",
        "testevs",
    ]
    configuration = tmp_path / "corosync.conf"
    configuration.write_text(single_node_config(host.address))
    editor = f'export EDITOR="cp {configuration}"'
    output = run(host, "\n".join([editor, *steps]))
    print(output)
