"""Runs the failover scripts."""

from functools import partial
from pathlib import Path

from tests.golden.environment import ScriptError
from tests.golden.failover.transcript import lines_of
from tests.golden.failover.verbs import VERBS
from tests.golden.failover.world import World
from tests.golden.script import play_blocks

HERE = Path(__file__).resolve().parent


def scripts():
    return sorted(HERE.glob("*.txt"))


def play_into(parts, path):
    """Run a script, and append its blocks with their current output to `parts`."""
    world = World()
    with world.recording():
        play_blocks(parts, path.read_text(), partial(_run, world, path))


def perform(world, command):
    name, *words = command.split()
    if name not in VERBS:
        raise ScriptError(f"there is no verb {name!r}")
    VERBS[name](world, *words)


def _run(world, path, block):
    world.entries.clear()
    for number, command in block.commands:
        try:
            perform(world, command)
        except (ScriptError, TypeError, ValueError) as error:
            output = "".join(f"\n  | {line}" for line in lines_of(world.entries)[-12:])
            raise ScriptError(f"{path.name}:{number}: {command}: {error}{output}") from error
    return lines_of(world.entries)
