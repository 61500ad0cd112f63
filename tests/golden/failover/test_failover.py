"""Runs the failover scripts, and compares their output."""

import difflib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.golden.failover.script import HERE, perform, play_into, scripts
from tests.golden.failover.verbs import VERBS
from tests.golden.failover.world import World

pytestmark = pytest.mark.tier("ci")


@pytest.mark.parametrize("path", scripts(), ids=lambda path: path.stem)
def test_script(path):
    parts = []
    play_into(parts, path)
    names = f"{path.name} (reviewed)", f"{path.name} (now)"
    diff = difflib.unified_diff(
        path.read_text().splitlines(), "\n\n".join(parts).splitlines(), *names, lineterm=""
    )
    changes = "\n".join(diff)
    assert not changes, f"{changes}\n\nIf that is right: python -m tests.golden --rewrite {path}"


def test_every_verb_is_used_and_described():
    readme = (HERE / "README.md").read_text()
    used = {line.split()[0] for path in scripts() for line in path.read_text().splitlines() if line.strip()}
    assert VERBS.keys() <= used
    assert [name for name in VERBS if f"`{name}" not in readme] == []


def test_other_threads_do_not_advance_the_simulation():
    """An earlier test may have left a thread that sleeps in a loop."""
    world = World()
    with world.recording():
        perform(world, "service web: run = server")
        perform(world, "nodes 2")
        began = world.site.now
        with world.terminal.clock(), ThreadPoolExecutor(1) as pool:
            pool.submit(time.sleep, 0.001).result()
            assert time.monotonic() == began
            time.sleep(1)
            assert time.monotonic() >= began + 1
