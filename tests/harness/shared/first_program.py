"""Follows the steps of "Your first Python program" on `aisexec --dev`."""

from __future__ import annotations

import re
import shlex
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

from aisexec_tools.testing.nodes import TIMEOUT
from tests.harness.pages import ROOT, blocks

PAGE = ROOT / "docs/programming/python.md"
TOKEN = re.compile(r"(?<=fencing token )\d+")
AWAIT_DAEMON = f".venv/bin/python -c 'from libais import lck; lck.Handle(retry_for={TIMEOUT}).close()'"

FILES = dict(re.findall(r"Save this as `(.*?)`:\n\n```python\n(?s:(.*?))```", PAGE.read_text()))


def transcript() -> list[tuple[str, str]]:
    """Return the page's shell commands, each with the output that the page shows."""
    text = "".join(block.text for block in blocks([PAGE]) if not block.language)
    return re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", text, re.M)


def follow_page(prefix: Path, directory: Path, environment: Mapping[str, str]) -> None:
    """Run the steps in `directory`, with the Python environment `prefix` as .venv, and check their output."""
    (build, _), (start, announcement), *steps = transcript()
    assert build == "make"
    assert len(steps) >= len(FILES) == 3
    (directory / ".venv").symlink_to(prefix)
    for name, text in FILES.items():
        (directory / name).write_text(text)
    # The socket's path must be short, and the programs print line by line, as in a terminal.
    environment = {**environment, "TMPDIR": "/tmp", "PYTHONUNBUFFERED": "1"}
    options = {"cwd": directory, "env": environment, "stdout": subprocess.PIPE, "text": True}

    with subprocess.Popen(shlex.split(start), **options) as daemon:
        try:
            assert daemon.stdout.readline() == announcement.splitlines(keepends=True)[0]
            export = daemon.stdout.readline()
            assert export.startswith("export AISEXEC_SOCKET_DIR=/tmp/aisexec-dev-")
            # The line appears before the daemon listens, and a reader needs a moment to paste it.
            subprocess.run(["bash", "-c", export + AWAIT_DAEMON], check=True, timeout=TIMEOUT, **options)
            for command, shown in steps:
                shell = ["bash", "-c", export + command]
                done = subprocess.run(shell, stderr=subprocess.STDOUT, timeout=TIMEOUT, **options)
                assert (done.returncode, TOKEN.sub("", done.stdout)) == (0, TOKEN.sub("", shown))
                tokens = [int(token) for token in TOKEN.findall(done.stdout)]
                assert tokens == sorted(set(tokens))
        finally:
            daemon.send_signal(signal.SIGINT)
    assert daemon.returncode == 0
