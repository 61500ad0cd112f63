"""Parses and runs golden scripts, which hold commands and their expected output in one file."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from tests.golden.coverage import Coverage, impossible_timers
from tests.golden.environment import ScriptError, World
from tests.golden.verbs import VERBS

HERE = Path(__file__).parent

NOTHING = "ok"
"""The output of a block whose commands print nothing."""


@dataclass
class Block:
    """Some commands, `----`, their output, and an empty line. Comments may stand between commands."""

    lines: list[str] = field(default_factory=list)
    """The commands and comments as written."""
    commands: list[tuple[int, str]] = field(default_factory=list)
    """The commands with their line numbers."""
    output: list[str] = field(default_factory=list)


def scripts() -> list[Path]:
    """Return the paths of all scripts."""
    return sorted(HERE.glob("*.txt"))


def parse(text: str) -> list[Block]:
    """Split a script into blocks. A block's output may still be missing."""
    blocks, block, in_output = [], Block(), False
    for number, line in enumerate([*text.splitlines(), ""], 1):
        if not line.strip():
            if block.lines:
                blocks.append(block)
            block, in_output = Block(), False
        elif in_output:
            block.output.append(line)
        elif line == "----":
            in_output = True
        else:
            block.lines.append(line)
            if not line.startswith("#"):
                block.commands.append((number, line))
    return blocks


def play(path: Path, coverage: Coverage) -> str:
    """Run a script and return its text with the current output. Raise ScriptError with file and line."""
    parts: list[str] = []
    play_into(parts, path, coverage)
    return "\n\n".join(parts) + "\n"


def play_into(parts: list[str], path: Path, coverage: Coverage) -> None:
    """Like play(), but append to `parts`, so that completed blocks are available after an error."""
    with coverage.recording():
        play_blocks(parts, path.read_text(), partial(_run, World(coverage), path))


def play_blocks(parts: list[str], text: str, run: Callable[[Block], list[str]]) -> None:
    """Append each block of a script to `parts`, with the output that `run` returns for it."""
    for block in parse(text):
        output = ["----", *(run(block) or [NOTHING])] if block.commands else []
        parts.append("\n".join([*block.lines, *output]))


def _run(world: World, path: Path, block: Block) -> list[str]:
    world.lines = []
    for number, text in block.commands:
        name, *words = text.split()
        try:
            if name not in VERBS:
                raise ScriptError(f"there is no verb {name!r}")
            VERBS[name](world, words)
            for node in world.nodes.values():
                for complaint in impossible_timers(node.core):
                    raise ScriptError(f"node {node.nodeid}: {complaint}")
        except (ScriptError, ValueError, KeyError, IndexError) as error:
            output = "".join(f"\n  | {line}" for line in world.lines[-12:])
            raise ScriptError(f"{path.name}:{number}: {text}: {error}{output}") from error
    return world.lines
