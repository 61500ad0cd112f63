"""The manual's commands for the example programs work, in order, on a development node."""

from __future__ import annotations

import subprocess

import pytest

from aisexec_tools.testing.fixtures import aisexec_node  # noqa: F401
from tests.harness.pages import ROOT, blocks

pytestmark = [pytest.mark.tier("ci"), pytest.mark.executed]

TIMEOUT = 240.0
"""Timeout in seconds for all the commands."""


@pytest.mark.timeout(TIMEOUT + 30)
@pytest.mark.usefixtures("aisexec_node")
def test_every_example_program_succeeds() -> None:
    (script,) = (one.text for one in blocks([ROOT / "docs/programming/c.md"]) if "make examples" in one.text)
    steps = script.splitlines()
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
    shell = subprocess.run(
        ["timeout", str(TIMEOUT), "bash", "-eux", "-c", script],
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert shell.returncode == 0, shell.stdout
