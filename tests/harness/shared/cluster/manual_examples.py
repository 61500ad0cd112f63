"""Turns a Python example of the manual into a program that can be run."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from tests.harness.pages import Block

STAND_IN = re.compile(r"^(async )?def (work\(data\)|publish\(data\)|schedule\(\)):\n(    .*\n)+", re.M)


def without_stand_ins(text: str) -> str:
    """Remove an example's stand-ins for real work, so that a test can define work that it controls."""
    return STAND_IN.sub("", text)


def python(block: Block, directory: Path, prelude: str = "") -> list[str | Path]:
    program = directory / f"{block.page.stem}{block.line}.py"
    program.write_text(f"{prelude}\nopen(__file__ + '.loaded', 'w').close()\n{block.text}")
    return [sys.executable, program]
