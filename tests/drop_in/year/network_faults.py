"""The acts in which the public network fails, or is too slow for replication."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random

from aisexec_tools.lab import command
from tests.drop_in.year.cluster import Cluster
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import TIMEOUT
from tests.harness.wait import wait_until

THROTTLE = """\
qdisc add dev eth0 root handle 1: htb
class add dev eth0 parent 1: classid 1:1 htb rate 30mbit quantum 60000
filter add dev eth0 parent 1: protocol ip u32 match ip sport 5432 0xffff flowid 1:1
"""

LOAD = (
    "begin; lock numbers in share mode;"
    " create table bulk as select repeat('x', 1000) from generate_series(1, 110000); rollback"
)
"""This writes about 110 MB of WAL. A rollback does not wait for the standby, and the lock gives the client
one long pause instead of several."""

LAG_MIN = 30_000_000
"""The bytes by which the standby at least lags behind the position that Patroni has stored."""


@contextmanager
def pulled_cable(cluster: Cluster, name: str) -> Iterator[None]:
    """Take the carrier from a node's public link. The direct cable stays."""
    number = cluster.servers[name].host.address.rpartition(".")[2]
    switch, port = cluster.servers.network.switch, f"port{number}.0"
    switch.ip("link", "set", port, "down")
    try:
        yield
    finally:
        switch.ip("link", "set", port, "up")


@contextmanager
def dead_port(cluster: Cluster, name: str) -> Iterator[None]:
    """Let a node's public port keep its carrier, but forward nothing. The direct cable stays."""
    number = int(cluster.servers[name].host.address.rpartition(".")[2])
    cluster.servers.network.unplug(number)
    try:
        yield
    finally:
        cluster.servers.network.plug_in(number)


@contextmanager
def bulk_load(cluster: Cluster) -> Iterator[None]:
    """Throttle replication and load rows. The block begins once Patroni knows of the standby's lag."""
    primary, replica = cluster.servers[cluster.primary], cluster.servers[cluster.replica]

    def lag() -> int:
        stored: int = json.loads(replica.run("aisctl kv get /service/shop/status"))["optime"]
        return stored - int(ask(replica, "select pg_last_wal_receive_lsn() - '0/0'") or "")

    command("tc", "-n", primary.host.name, "-batch", "-", stdin=THROTTLE)
    try:
        assert ask(primary, LOAD) is not None
        cluster.wait(lambda: lag() > LAG_MIN, "the standby lags", poll=0.5)
        yield
    finally:
        command("tc", "-n", primary.host.name, "qdisc", "del", "dev", "eth0", "root")


def pull_the_cable(cluster: Cluster, random: Random) -> None:
    """Pull the primary's public cable. A node without a second link is then lost, and must be fenced."""
    primary, servers = cluster.primary, cluster.servers
    with ExitStack() as repair:
        with single_fault(cluster, primary) as forecast:
            assert forecast.promises_writes, forecast
            repair.enter_context(pulled_cable(cluster, primary))
        if cluster.recipe.links > 1:
            return
        wait_until(lambda: servers.is_outlet_off(primary), TIMEOUT, f"{primary} is fenced", poll=0.1)
    servers.fenced.remove(primary)
    servers.switch_on(primary)


def lose_power_in_a_bulk_load(cluster: Cluster, random: Random) -> None:
    primary = cluster.primary
    with bulk_load(cluster), single_fault(cluster, primary) as forecast:
        assert forecast.promises_writes, forecast
        cluster.servers.cut_power(primary)
    cluster.wait(lambda: cluster.servers.is_outlet_off(primary), f"{primary} is fenced", poll=0.1)
    cluster.wait_until_degraded()
    cluster.servers.switch_on(primary)
