"""Runs aisctl on a real node."""

from __future__ import annotations

import json
import shlex
import subprocess
from typing import Any

from tests.harness.forking import AISCTL
from tests.harness.node import Node

TIMEOUT = 60.0


def aisctl(node: Node, words: str, status: int | None = 0) -> str:
    """Run aisctl, check its exit status unless that is None, and return its standard output."""
    program = node.popen([AISCTL, *shlex.split(words)], stderr=subprocess.PIPE)
    shown, errors = program.communicate(timeout=2 * TIMEOUT)
    assert status in (None, program.returncode), f"{words}: {program.returncode}\n{shown}{errors}"
    return shown


def ask(node: Node, words: str, status: int | None = 0) -> Any:
    return json.loads(aisctl(node, f"--json {words}", status))
