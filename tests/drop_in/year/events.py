"""The acts that happen to a machine: crashes, reboots, power losses and upgrades."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from random import Random

from tests.drop_in import debian
from tests.drop_in.year.cluster import Cluster, other
from tests.drop_in.year.servers import PAIR
from tests.harness.pages import ROOT, blocks


def draw_node(cluster: Cluster, random: Random) -> tuple[str, str]:
    """Return a role and its node. A seed draws roles, because it does not decide which node is promoted."""
    return random.choice([("primary", cluster.primary), ("replica", cluster.replica)])


@contextmanager
def undisturbed(cluster: Cluster) -> Iterator[None]:
    """Assert that the block restarts PostgreSQL on neither node."""
    before = [cluster.postmaster(name) for name in PAIR]
    yield
    cluster.wait_until_healthy()
    assert [cluster.postmaster(name) for name in PAIR] == before, "PostgreSQL has restarted"


def crash_and_clear(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    before = cluster.postmaster(name)
    cluster.run(name, f"kill -KILL {before.split()[0]}")
    cluster.wait(lambda: cluster.postmaster(name) not in (before, ""), "PostgreSQL starts again")
    cluster.wait_for_write()
    cluster.aisctl(random.choice(PAIR), "service clear db")
    cluster.aisctl(random.choice(PAIR), f"node clear {name}")
    return role


def reboot(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    cluster.servers.shut_down(name)
    if is_slow := random.random() < 0.5:
        cluster.wait_until_degraded()
    cluster.servers.switch_on(name)
    return f"{role}, {'slowly' if is_slow else 'at once'}"


def lose_power(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    cluster.servers.cut_power(name)
    cluster.wait(lambda: cluster.servers.is_outlet_off(name), f"{name} is fenced", poll=0.1)
    cluster.wait_until_degraded()
    cluster.servers.switch_on(name)
    return role


def lose_all_power(cluster: Cluster, random: Random) -> str:
    role, first = draw_node(cluster, random)
    with cluster.deliberate_stop():
        cluster.servers.cut_power(*cluster.recipe.nodes)
        cluster.servers.switch_on(first)
    for name in (other(first), *cluster.recipe.voters):
        cluster.servers.switch_on(name)
    return f"{role} boots first"


def start_alone(cluster: Cluster, random: Random) -> None:
    """Follow fencing.md: the replica loses power, then the primary, and only the primary returns."""
    primary, replica = cluster.primary, cluster.replica
    cluster.servers.cut_power(replica)
    cluster.wait(lambda: cluster.servers.is_outlet_off(replica), f"{replica} is fenced", poll=0.1)
    cluster.wait_until_degraded()
    with cluster.deliberate_stop():
        cluster.servers.cut_power(primary)
        cluster.servers.switch_on(primary)
        cluster.wait(lambda: cluster.status(primary), "the daemon answers")
    assert replica not in cluster.servers.running()
    cluster.aisctl(primary, f"node confirm-off --yes {replica}")
    cluster.wait_until_degraded()
    cluster.servers.switch_on(replica)


def restart_the_daemon(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    with undisturbed(cluster):
        cluster.run(name, "systemctl restart corosync")
    return role


def update_a_library(cluster: Cluster, random: Random) -> str:
    """Reinstall a library of the daemon and of PostgreSQL, and run needrestart as in maintenance.md."""
    role, name = draw_node(cluster, random)
    machine = cluster.servers[name]
    packages = debian.downloaded("12", cluster.recipe.name, "needrestart")
    shutil.copytree(packages, machine.path("/root/needrestart"), dirs_exist_ok=True)
    cluster.run(name, "dpkg --install --skip-same-version /root/needrestart/*.deb")
    page = blocks([ROOT / "docs/operating/maintenance.md"])
    (setting,) = (one.text for one in page if "$nrconf" in one.text)
    machine.path("/etc/needrestart/conf.d/cluster.conf").write_text(setting)
    show_daemon = "systemctl show --property=MainPID corosync"
    before = machine.run(show_daemon)
    with undisturbed(cluster):
        cluster.run(name, "dpkg --install /var/cache/apt/archives/zlib1g_*.deb")
        cluster.run(name, "needrestart -r a")
    assert machine.run(show_daemon) != before, "needrestart has not restarted the daemon"
    return role


def upgrade(cluster: Cluster, random: Random) -> str:
    """Follow upgrading.md, which advises maintenance mode for the node of a primary."""
    role, first = draw_node(cluster, random)
    primary = cluster.primary
    with undisturbed(cluster):
        for name in (*cluster.recipe.voters, first, other(first)):
            if name == primary:
                cluster.aisctl(name, "maintenance on")
            cluster.servers.install(name)
            cluster.aisctl(name, "config check --local")
            cluster.wait(partial(cluster.sees_all_nodes, name), f"{name} joins")
            if name == primary:
                cluster.aisctl(name, "maintenance off")
            cluster.wait_until_healthy()
    return f"{role} first"
