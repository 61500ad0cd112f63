"""What tests/cluster/test_power_cut.py shares with other tests."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.harness.node import TIMEOUT, Node

COMMAND = Path(sys.executable).with_name("aisexec-state")
TOTEM = {"token": 1000, "token_coefficient": 0}


def state(node: Node, *words: str) -> tuple[int, str]:
    program = node.popen([COMMAND, *words])
    output, _ = program.communicate(timeout=TIMEOUT)
    return program.returncode, output
