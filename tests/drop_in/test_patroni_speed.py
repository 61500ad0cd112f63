"""Compares the outage after the primary's power loss with that of Patroni's defaults on three etcd servers.

Both run on the same machines, with the same Patroni and the same client. With -rP, the test prints the times.
"""

import re
import shutil
import subprocess
import time
from contextlib import ExitStack
from statistics import mean

import pytest

from tests.drop_in.year.client import Client
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.patroni_recipe import CONFIG, PatroniRecipe, create_table, members
from tests.drop_in.year.servers import OUTLETS, PAIR

pytestmark = [
    pytest.mark.skipif(not shutil.which("etcd"), reason="needs the package etcd-server"),
    pytest.mark.timeout(1800),
]

PHASES = (1.25, 3.75, 6.25, 8.75)
"""The seconds between a turn of the leader's loop and the power loss, spread over the default `loop_wait`."""


def power_losses(cluster, client, label):
    """Return the mean time without writes."""

    def roles():
        return {row["Role"]: name for name, row in members(cluster.servers[survivor]).items()}

    outages, survivor = [], PAIR[0]
    for phase in PHASES:
        cluster.wait(lambda: "Sync Standby" in roles(), "a synchronous standby", poll=3.0)
        primary, survivor = map(roles().get, ("Leader", "Sync Standby"))
        cluster.run(primary, "journalctl -fn0 -u patroni | grep -qm1 'the leader with the lock'")
        time.sleep(phase)
        began = time.time()
        cluster.servers.cut_power(primary)
        cluster.run(survivor, f"touch {OUTLETS}/{primary}.off")  # The fence device reports the power loss.
        now = time.time()
        cluster.wait(lambda now=now: client.last_write() > now, "writes resume")
        outages.append(max(pause.seconds for pause in client.pauses(began)))
        cluster.servers.switch_on(primary)
    print(f"{label}: no writes for", *(f"{seconds:.1f}" for seconds in outages), "s")
    return mean(outages)


def start_etcd(cluster, undo):
    """Start three servers on hosts of their own, which never fail. Return their addresses for Patroni."""
    hosts = [cluster.servers.network.add_host(number) for number in (61, 62, 63)]
    peers = ",".join(f"{host.address}=http://{host.address}:2380" for host in hosts)
    log = undo.enter_context((cluster.directory / "etcd.log").open("w"))
    for host in hosts:
        url = f"http://{host.address}"
        words = [
            "etcd", f"--name={host.address}", f"--data-dir={cluster.directory / host.address}",
            f"--listen-client-urls={url}:2379", f"--advertise-client-urls={url}:2379",
            f"--listen-peer-urls={url}:2380", f"--initial-advertise-peer-urls={url}:2380",
            f"--initial-cluster={peers}",
        ]  # fmt: skip
        undo.callback(undo.enter_context(subprocess.Popen(host.enter(words), stderr=log)).kill)
    return ",".join(f"{host.address}:2379" for host in hosts)


def test_failover_is_faster_than_on_etcd(tmp_path):
    with running_cluster(tmp_path, PatroniRecipe(tmp_path)) as cluster, ExitStack() as undo:
        cluster.start_database()
        ours = power_losses(cluster, cluster.client, "aisexec")
        cluster.wait_until_healthy()

        machines, hosts = [cluster.servers[name] for name in PAIR], start_etcd(cluster, undo)
        for machine in machines:
            cluster.run(machine.name, "systemctl disable --now corosync aisexec-gateway; rm -r /srv/pg/data")
        for machine in machines:
            text = machine.path(CONFIG).read_text().replace("host: 127.0.0.1:2379", f"hosts: {hosts}")
            machine.path(CONFIG).write_text(re.sub(r" +(ttl|loop_wait|retry_timeout): .*\n", "", text))
            machine.run("systemctl enable --now patroni")
        create_table(*machines)
        addresses = [machine.host.address for machine in machines]
        client = Client(cluster.servers.network.add_host(60), addresses, tmp_path / "rows-on-etcd")
        undo.callback(client.close)
        theirs = power_losses(cluster, client, "etcd")
    print(f"The ratio of the means is {ours / theirs:.2f}")
    assert ours <= theirs / 2
