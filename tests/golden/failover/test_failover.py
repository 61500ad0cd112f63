"""Runs the failover scripts, and compares their output."""

import difflib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.conftest import variant
from tests.golden.failover.script import HERE, perform, play_into, scripts
from tests.golden.failover.verbs import VERBS
from tests.golden.failover.world import World

pytestmark = pytest.mark.tier("ci")

IN_TIER_TEST = {
    "chain_restarts": "a node stops a chain of its own services from the end",
    "chain_stops": "a chain across nodes stops from its end",
    "changed_during_promotion": "a changed step stops the replica after the demotion",
    "daemon_killed_in_promote": "the guard knows of a promotion before it begins",
    "daemons_restart_before_change": "a restarted daemon knows that an outdated step is the primary",
    "demote_fails": "post-demote waits for the stop of a primary that was not demoted",
    "dependency_lost": "a failed dependency makes a stop urgent",
    "dependency_of_replicas": "a dependency stops after the replica on its node",
    "mariadb_replica_fails_first": "a failed MariaDB replica is not restarted before post-demote",
    "post_promote_fails": "a failed post-promote is repeated",
    "second_primary": "no post-demote detaches a replica from another primary",
    "with_primary": "a primary is demoted after its dependents have stopped",
}
"""The scripts of `make test`, each with the rule whose removal changes its output."""


def cases():
    return [variant(path, tier="test") if path.stem in IN_TIER_TEST else path for path in scripts()]


@pytest.mark.parametrize("path", cases(), ids=lambda path: path.stem)
def test_script(path):
    parts = []
    play_into(parts, path)
    names = f"{path.name} (reviewed)", f"{path.name} (now)"
    diff = difflib.unified_diff(
        path.read_text().splitlines(), "\n\n".join(parts).splitlines(), *names, lineterm=""
    )
    changes = "\n".join(diff)
    assert not changes, f"{changes}\n\nIf that is right: python -m tests.golden --rewrite {path}"


def test_scripts_of_tier_test_exist():
    assert IN_TIER_TEST.keys() <= {path.stem for path in scripts()}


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
