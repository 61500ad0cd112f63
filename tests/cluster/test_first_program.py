"""The programs of "Your first Python program" and of the README run as printed, on `aisexec --dev`."""

from __future__ import annotations

import os
import re
import shlex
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

pytestmark = pytest.mark.executed

PAGE = ROOT / "docs/programming/python.md"
TOKEN = re.compile(r"(?<=fencing token )\d+")

FILES = dict(re.findall(r"Save this as `(.*?)`:\n\n```python\n(?s:(.*?))```", PAGE.read_text()))
OTHER_PROGRAMS = [
    block
    for block in blocks([ROOT / "README.md", PAGE])
    if block.language == "python" and block.text not in FILES.values()
]


def transcript() -> list[tuple[str, str]]:
    """Return the page's shell commands, each with the output that the page shows."""
    text = "".join(block.text for block in blocks([PAGE]) if not block.language)
    return re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", text, re.M)


def test_the_steps_print_what_the_page_shows(tmp_path: Path) -> None:
    (build, _), (start, announcement), *steps = transcript()
    assert build == "make"
    assert len(steps) >= len(FILES) == 3
    (tmp_path / ".venv").symlink_to(sys.prefix)
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    # The socket's path must be short, and the programs print line by line, as in a terminal.
    environment = {**os.environ, "TMPDIR": "/tmp", "PYTHONUNBUFFERED": "1"}
    options = {"cwd": tmp_path, "env": environment, "stdout": subprocess.PIPE, "text": True}

    with subprocess.Popen(shlex.split(start), **options) as daemon:
        try:
            assert daemon.stdout.readline() == announcement.splitlines(keepends=True)[0]
            export = daemon.stdout.readline()
            assert export.startswith("export AISEXEC_SOCKET_DIR=/tmp/aisexec-dev-")
            for command, shown in steps:
                shell = ["bash", "-c", export + command]
                done = subprocess.run(shell, stderr=subprocess.STDOUT, timeout=TIMEOUT, **options)
                assert (done.returncode, TOKEN.sub("", done.stdout)) == (0, TOKEN.sub("", shown))
                tokens = [int(token) for token in TOKEN.findall(done.stdout)]
                assert tokens == sorted(set(tokens))
        finally:
            daemon.send_signal(signal.SIGINT)
    assert daemon.returncode == 0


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
