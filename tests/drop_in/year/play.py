"""Plays one year, and checks the cluster after each act."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from random import Random

from tests.drop_in.year import checks
from tests.drop_in.year.acts import Act
from tests.drop_in.year.cluster import Cluster, running_cluster
from tests.drop_in.year.recipe import Recipe
from tests.drop_in.year.servers import PAIR

CRASHES = "Traceback|cannot handle|has failed to carry out"


def play(seed: int, acts: Sequence[Act], directory: Path, recipe: Recipe) -> None:
    """Print a line for each act. After a failure, `directory` has each machine's state and log."""
    begun = time.time()
    with running_cluster(directory, recipe) as cluster:
        cluster.start_database()
        print(f"seed {seed}: set up in {time.time() - begun:.0f} s", flush=True)
        checked = cluster.client.last_write()
        for number, act in enumerate(acts, 1):
            head = f"seed {seed} act {number:2} {time.strftime('%T')} {act.name}"
            try:
                checked, result = _play_act(cluster, act, Random(f"{seed} {number}"), checked)
            except BaseException:
                print(f"{head}: FAILED", flush=True)
                raise
            print(f"{head}{result}", flush=True)
        for name in recipe.nodes:
            log = "journalctl -u corosync -u aisexec-gateway"
            crashes = cluster.servers[name].call(f"{log} | grep -E '{CRASHES}'")[1]
            assert not crashes, f"{name} has logged:\n{crashes}"


def _play_act(cluster: Cluster, act: Act, random: Random, since: float) -> tuple[float, str]:
    """Check all pauses after `since`. Return the time up to which they are checked, and the act's figures."""
    begun = time.time()
    cluster.typed.clear()
    drawn = act.play(cluster, random)
    cluster.wait_until_healthy()
    missing = [one for one in act.commands if not any(line.startswith(one) for line in cluster.typed)]
    assert not missing, f"{act.name} has not run {missing}"
    pauses = cluster.client.pauses(since)
    longest = checks.check_pauses(pauses, cluster.stops, act.limit)
    if any(one.seconds > checks.EXPLAINED_FROM for one in pauses):
        for history in [cluster.log("patroni")] if act.is_left_to_patroni else map(cluster.history, PAIR):
            checks.check_history(pauses, [event for event in history if event["time"] >= begun], act.cause)
    figures = f"pause {longest:.1f} s of {act.limit:g}, took {time.time() - begun:.0f} s"
    return pauses[-1].end, f" ({drawn}): {figures}" if drawn else f": {figures}"
