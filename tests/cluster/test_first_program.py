"""The programs of "Your first Python program" and of the README run as printed, on `aisexec --dev`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import libais
from aisexec_tools.testing import dev_node
from aisexec_tools.testing.nodes import TIMEOUT, Node
from tests.harness.pages import ROOT, Block, blocks
from tests.harness.shared.first_program import FILES, PAGE, follow_page

pytestmark = pytest.mark.executed

OTHER_PROGRAMS = [
    block
    for block in blocks([ROOT / "README.md", PAGE])
    if block.language == "python" and block.text not in FILES.values()
]


def test_the_steps_print_what_the_page_shows(tmp_path: Path) -> None:
    follow_page(Path(sys.prefix), tmp_path, os.environ)


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with dev_node() as started:
        yield started


@pytest.mark.tier("ci")
@pytest.mark.parametrize("block", OTHER_PROGRAMS, ids=str)
def test_each_other_block_is_a_whole_program(node: Node, block: Block) -> None:
    is_worker = "job.data" in block.text
    handles_sigterm = "SIGTERM" in block.text
    if handles_sigterm:
        with node.selected(), libais.connect() as cluster:
            cluster.queue("invoices").put(b"invoice 17")
    command = [sys.executable, "-u", "-c", block.text]
    program = node.popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if is_worker:
        assert program.stdout.readline(), program.communicate()
        program.terminate()
    _, errors = program.communicate(timeout=TIMEOUT)
    status = -signal.SIGTERM if is_worker and not handles_sigterm else 0
    assert (program.returncode, errors) == (status, "")
