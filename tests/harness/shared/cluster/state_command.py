"""Runs `aisctl state` on a real node."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.harness.forking import AISCTL
from tests.harness.node import TIMEOUT, Node


def state(node: Node, *words: str) -> tuple[int, str]:
    """Run `aisctl state` on a node, and return its exit status and its standard output."""
    program = node.popen([AISCTL, "state", *words])
    output, _ = program.communicate(timeout=TIMEOUT)
    return program.returncode, output


def run(node: Node, *arguments: str | Path, status: int = 0) -> str:
    """Run `aisctl state` on a node, check its exit status, and return its output."""
    command = [*node.host.enter([AISCTL, "state"]), *map(str, arguments)]
    environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, env=environment)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr
