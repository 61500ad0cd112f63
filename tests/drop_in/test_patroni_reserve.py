"""On the setup of docs/operating/patroni.md, neither an application nor a slow gateway stops the cluster."""

import shutil
from pathlib import Path

import pytest

from aisexec_ipc.limits import CLIENTS_MAX, MESSAGE_SIZE, MESSAGE_SIZE_MIN
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.patroni_recipe import PATRONICTL
from tests.drop_in.year.patroni_setups import TwoServers
from tests.drop_in.year.servers import PAIR
from tests.harness.shared.drop_in.patroni_checks import (
    PLANNED_OUTAGE_MAX,
    outage,
    wait_for_primary,
    wait_for_text,
)

pytestmark = pytest.mark.timeout(1200)

GREEDY = "python3 /opt/greedy.py"
APPLICATION = f"ulimit -n 10000; setpriv --reuid nobody --regid nogroup --clear-groups {GREEDY}"
SLOW_STOP = """
mkdir /run/systemd/system/aisexec-gateway.service.d
cat >/run/systemd/system/aisexec-gateway.service.d/slow.conf <<END
[Service]
ExecStop=/bin/sh -c 'until test -e /run/may-stop; do sleep 0.2; done'
END
systemctl daemon-reload
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("patroni")
    with running_cluster(directory, TwoServers(directory)) as cluster:
        cluster.start_database()
        yield cluster


def test_daemon_restarts_beside_a_slow_gateway_and_stops_before_it(cluster):
    name = cluster.primary

    def daemon():
        return int(cluster.run(name, "systemctl show --property=MainPID --value corosync"))

    before = daemon()
    cluster.run(name, SLOW_STOP + "systemctl restart --no-block aisexec-gateway corosync")
    cluster.wait(lambda: daemon() not in (0, before), "the daemon restarts")
    assert "deactivating" in cluster.run(name, "systemctl show --property=ActiveState aisexec-gateway")
    cluster.run(name, "touch /run/may-stop")
    cluster.wait_until_healthy()
    with outage(cluster, "shutdown of the primary", PLANNED_OUTAGE_MAX):
        cluster.servers.shut_down(name)
    cluster.servers.switch_on(name)
    cluster.wait_until_healthy()
    assert not cluster.servers.fenced
    assert "ordering cycle" not in cluster.servers[name].run("journalctl")


def test_patroni_fails_over_after_an_application_has_filled_its_share(cluster):
    old, new = cluster.primary, cluster.replica
    text = cluster.installed(old, "corosync.conf").replace("rights {", "rights {\n    data: nobody")
    cluster.apply(old, "corosync.conf", text)
    for name in PAIR:
        shutil.copy(Path(__file__).with_name("greedy.py"), cluster.servers[name].path("/opt"))
    cluster.run(old, f"{APPLICATION} leases; {APPLICATION} bytes")
    # Root takes more than the lost primary's keys and lease will free.
    cluster.run(old, "aisctl kv put more $(printf %050000d 0)")
    cluster.run(old, "for n in 1 2; do aisctl kv lease grant 3600; done")
    cluster.run(old, "mount -o remount,size=256m /dev/shm")
    cluster.run(old, f"{APPLICATION} connections {MESSAGE_SIZE}")
    for _ in range(2):  # one process gets only half of the connections
        cluster.run(new, f"{APPLICATION} connections {MESSAGE_SIZE_MIN}")
    wait_for_text(cluster, old, "journalctl -u corosync -g reserved", "the remaining space is reserved")
    wait_for_text(cluster, new, "journalctl -u corosync -g Refused", f"limit {CLIENTS_MAX}")
    for name in PAIR:
        cluster.run(name, "systemctl restart aisexec-gateway")
        wait_for_text(cluster, name, f"{PATRONICTL} list", "Sync Standby")
    wait_for_text(cluster, new, "aisctl status", "can still use the reserve")
    assert "too full" not in cluster.servers[new].call(f"aisctl node what-if {old}")[1]

    with outage(cluster, "power loss with a full store", 45), single_fault(cluster, old):
        cluster.servers.cut_power(old)
        wait_for_primary(cluster, new)
    cluster._check_rows()

    cluster.run(new, f"{GREEDY} leases")
    wait_for_text(cluster, new, "aisctl status", "Patroni cannot fail over")
    wait_for_text(cluster, new, "aisctl status", "too full to elect a leader")
