"""The manual's Python and C examples run on a real node without errors."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from libais import linking
from tests.conftest import NewCluster
from tests.harness.node import TIMEOUT, Node
from tests.harness.pages import PAGES, Block, blocks
from tests.harness.shared.cluster.manual_examples import python
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

RUN_TIME = 2.0
"""Seconds for which a program that never exits must run without an error, not counting its imports."""


def compiled(block: Block, directory: Path) -> list[str | Path]:
    program = directory / f"{block.page.stem}{block.line}"
    flags = [*linking.cflags(), *linking.libs(), "-pthread", "-Wall", "-Werror"]
    subprocess.run(["gcc", "-x", "c", "-", "-o", program, *flags], input=block.text, text=True, check=True)
    return [program]


def failure(node: Node, command: list[str | Path]) -> str:
    """Run the program, and return its output if it fails or an empty string if it succeeds.

    A program that is still running after RUN_TIME is killed.
    """
    loaded = Path(f"{command[-1]}.loaded")
    words = node.host.enter([str(word) for word in command])
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True
    ) as program:
        if command[0] == sys.executable:
            wait_until(lambda: loaded.exists() or program.poll() is not None, TIMEOUT, f"{loaded}")
        try:
            output, _ = program.communicate(timeout=RUN_TIME)
        except subprocess.TimeoutExpired:
            os.killpg(program.pid, signal.SIGKILL)
            output, _ = program.communicate(timeout=TIMEOUT)
            return output if "Traceback" in output else ""
    return "" if program.returncode == 0 else f"{output}\nexit status {program.returncode}"


@pytest.mark.tier("all")
def test_examples_run_without_errors(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("a")
    cluster.start()
    node = cluster[1]
    make = {"python": python, "c": compiled}

    def page_failures(page: Path) -> list[str]:
        """Run the page's examples in order, because later ones use the state that earlier ones leave."""
        found = []
        for block in blocks([page]):
            if block.language in make:
                output = failure(node, make[block.language](block, tmp_path))
                found += [f"{block}\n{output}"] if output else []
        return found

    with ThreadPoolExecutor(len(PAGES)) as pool:
        failures = [text for found in pool.map(page_failures, PAGES) for text in found]
    assert not failures, "\n".join(failures)
