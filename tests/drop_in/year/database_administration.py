"""The acts of a database administrator, who follows "Everyday tasks" in docs/operating/patroni.md."""

from __future__ import annotations

from random import Random

from tests.drop_in.year.cluster import Cluster
from tests.drop_in.year.events import draw_node, undisturbed
from tests.drop_in.year.patroni_recipe import PATRONICTL, PatroniRecipe, members
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import PAIR, TIMEOUT

TYPO = "max_conections = 5"


def _patronictl(cluster: Cluster, random: Random, arguments: str) -> None:
    """patronictl exits with status 0 after most failures, so each act checks the effect."""
    cluster.run(random.choice(PAIR), f"{PATRONICTL} {arguments} --force")


def change_a_setting(cluster: Cluster, random: Random) -> str:
    """Raise and lower max_connections, in either order."""
    values = random.choice([(150, 100), (50, 100)])
    for value in values:
        _set_max_connections(cluster, random, value)
    return f"max_connections {values[0]} and back"


def _set_max_connections(cluster: Cluster, random: Random, value: int) -> None:
    primary, replica = cluster.primary, cluster.replica
    machine = cluster.servers[primary]
    is_raised = value > int(ask(machine, "show max_connections") or "")
    _patronictl(cluster, random, f"edit-config --pg max_connections={value}")
    cluster.wait(
        lambda: all(members(machine)[name].get("Pending restart") for name in PAIR), "a restart is pending"
    )
    for name in (replica, primary) if is_raised else (primary, replica):
        _patronictl(cluster, random, f"restart shop {name}")
        cluster.wait_until_healthy()
    assert [ask(cluster.servers[name], "show max_connections") for name in PAIR] == [str(value)] * 2


def make_a_typo(cluster: Cluster, random: Random) -> str:
    """Restart a node with a typo in its own settings, and correct it once the status shows the failure."""
    role, name = draw_node(cluster, random)
    file = "/srv/pg/data/postgresql.base.conf"
    cluster.run(name, f"echo '{TYPO}' >>{file}")
    _patronictl(cluster, random, f"restart shop {name}")
    cluster.wait_until_degraded()
    assert cluster.primary != name
    cluster.run(name, f"sed -i '/{TYPO}/d' {file}")
    return role


def change_a_password(cluster: Cluster, random: Random) -> None:
    recipe, primary = cluster.recipe, cluster.servers[cluster.primary]
    assert isinstance(recipe, PatroniRecipe)
    recipe.password = f"secret{random.randrange(10**6)}"
    with undisturbed(cluster):
        for user in ("postgres", "replicator"):
            assert ask(primary, f"alter user {user} password '{recipe.password}'") is not None
        for name in PAIR:
            recipe.write_config(cluster.servers[name])
        _patronictl(cluster, random, "reload shop")
        passwords = cluster.servers[cluster.replica].path("/var/lib/postgresql/pgpass")
        cluster.wait(lambda: recipe.password in passwords.read_text(), "the replica has the new password")


def reinitialise_the_replica(cluster: Cluster, random: Random) -> None:
    primary, replica = cluster.primary, cluster.replica
    before = cluster.postmaster(primary)
    marker = cluster.servers[replica].path("/srv/pg/data/old-copy")
    marker.touch()
    _patronictl(cluster, random, f"reinit shop {replica}")
    cluster.wait(lambda: not marker.exists(), "the replica's data is removed")
    cluster.wait_until_healthy()
    assert cluster.postmaster(primary) == before, "the primary has restarted"


def switch_over(cluster: Cluster, random: Random) -> None:
    target = cluster.replica
    status, refusal = cluster.servers[random.choice(PAIR)].call("aisctl service move db", TIMEOUT)
    assert status != 0
    assert "patronictl switchover" in refusal
    _patronictl(cluster, random, f"switchover --candidate {target}")
    cluster.wait_until_healthy()
    assert cluster.primary == target
