"""What tests/cluster/test_stored_state.py shares with other tests."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.harness.node import TIMEOUT, Node

COMMAND = Path(sys.executable).with_name("aisexec-state")


def run(node: Node, *arguments: str | Path, status: int = 0) -> str:
    """Run aisexec-state on a node, check its exit status, and return its output."""
    command = [*node.host.enter([str(COMMAND)]), *map(str, arguments)]
    environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, env=environment)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr
