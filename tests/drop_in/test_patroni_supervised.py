"""The setup of docs/operating/patroni.md on Debian 12, from the package.

The tests share one cluster, and each leaves it healthy. With -rP, they print the times without writes.
"""

import shutil
import time
from pathlib import Path

import pytest

from tests.drop_in.patroni import page_timeouts
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.patroni_recipe import PatroniRecipe
from tests.drop_in.year.recipe import AS_POSTGRES, PROGRAMS, ask
from tests.drop_in.year.servers import OUTLETS, PAIR
from tests.harness.shared.drop_in.patroni_checks import (
    DETECTION,
    PLANNED_OUTAGE_MAX,
    no_hang,
    outage,
    patroni_pid,
    patronictl,
    primaries,
    wait_for_primary,
    wait_for_text,
)

pytestmark = pytest.mark.timeout(1200)

TTL = page_timeouts()["ttl"]

ADDITIONS = """
service app {
    run = sleep 1000000
    with = db
    after = db
}
alert = /bin/sh -c 'echo "$AISEXEC_EVENT $AISEXEC_TEXT" >>/root/alerts'
"""


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory = tmp_path_factory.mktemp("patroni")
    with running_cluster(directory, PatroniRecipe(directory)) as cluster:
        cluster.start_database()
        cluster.apply("alpha", "amf.conf", cluster.installed("alpha", "amf.conf") + ADDITIONS)
        cluster.wait_until_healthy()
        yield cluster


@pytest.fixture
def cluster(shared, tmp_path):
    for name in PAIR:
        shared.run(name, ": >/root/alerts")
    try:
        yield shared
        shared.wait_until_healthy()
        assert [name for name in PAIR if runs_application(shared, name)] == [shared.primary]
    finally:
        for name in shared.servers.running():
            (tmp_path / f"{name}.txt").write_text(shared.servers[name].run("journalctl -o short-precise"))


def runs_application(cluster, name):
    return cluster.servers[name].call("pgrep -fx 'sleep 1000000'")[0] == 0


def wait_for_alert(cluster, event):
    files = [cluster.servers[name].path("/root/alerts") for name in PAIR]
    cluster.wait(lambda: any(event in file.read_text() for file in files), f"the alert {event}")


def test_planned_switchover(cluster):
    old, new = cluster.primary, cluster.replica
    assert new in cluster.aisctl(old, f"node what-if {old}")
    status, output = cluster.servers[old].call(f"aisctl service move db {new}")
    assert status
    assert "patronictl switchover" in output
    with no_hang(cluster, *PAIR), outage(cluster, "switchover", PLANNED_OUTAGE_MAX):
        patronictl(cluster, f"switchover --candidate {new} --force")
        wait_for_primary(cluster, new)


@pytest.mark.parametrize("role", ["primary", "replica"])
def test_planned_standby(cluster, role):
    name = getattr(cluster, role)
    with outage(cluster, f"standby of the {role}", PLANNED_OUTAGE_MAX):
        cluster.aisctl(name, f"node standby {name}")
        cluster.wait(lambda: not patroni_pid(cluster, name), "Patroni stops")
        cluster.wait_for_write()
        cluster.aisctl(name, f"node unstandby {name}")


@pytest.mark.parametrize("role", ["primary", "replica"])
def test_planned_shutdown(cluster, role):
    name = getattr(cluster, role)
    with outage(cluster, f"shutdown of the {role}", PLANNED_OUTAGE_MAX):
        cluster.servers.shut_down(name)
        cluster.wait_for_write()
        assert not cluster.servers.is_outlet_off(name)
        cluster.servers.switch_on(name)
    assert "ordering cycle" not in cluster.servers[name].run("journalctl")


@pytest.mark.parametrize("fault", ["SIGSTOP", "all threads", "main loop", "SIGKILL"])
def test_failed_patroni_ends_with_its_postgresql(cluster, fault):
    name = cluster.primary
    pid, postmaster = patroni_pid(cluster, name), cluster.postmaster(name).split()[0]
    shutil.copy(Path(__file__).with_name("freeze.py"), cluster.servers[name].path("/root"))

    def has_ended():
        assert len(primaries(cluster)) <= 1
        return not any(cluster.servers[name].path(f"/proc/{number}").exists() for number in (pid, postmaster))

    # A hung main loop shows only as a 503, which must outlast a loop because a clock step causes one too.
    tolerance = page_timeouts()["loop_wait"] if fault == "main loop" else 0
    with outage(cluster, fault, 35 + tolerance):
        if fault.startswith("SIG"):
            cluster.run(name, f"kill -{fault[3:]} {pid}")
        else:
            threads = pid if fault == "main loop" else f"$(ls /proc/{pid}/task)"
            cluster.run(name, f"systemd-run python3 /root/freeze.py {threads}")
        cluster.wait(has_ended, "Patroni and PostgreSQL end", poll=0.5)
    cluster.wait_until_healthy()
    assert list(cluster.replication().values()) == ["sync"]
    cluster.aisctl(name, "service clear patroni")


def test_gateway_restart_is_no_hang(cluster):
    with no_hang(cluster, *PAIR), undisturbed(cluster), outage(cluster, "gateway restart", 3):
        for name in PAIR:
            cluster.run(name, "systemctl restart aisexec-gateway")
        time.sleep(TTL)  # An interrupted lease would have expired by then.


def test_paused_store_is_no_hang(cluster):
    """Fencing fails for longer than Patroni's most generous limit for one turn of its loop."""
    primary, replica = cluster.primary, cluster.replica
    with no_hang(cluster, primary):
        cluster.run(primary, f"touch {OUTLETS}/fails")
        cluster.servers.cut_power(replica)
        time.sleep(2 * TTL + 2 * DETECTION)
        demoted = not primaries(cluster)
        cluster.run(primary, f"aisctl node confirm-off --yes {replica}; rm {OUTLETS}/fails")
        cluster.wait_for_write()
        cluster.servers.switch_on(replica)
    assert demoted


def test_long_crash_recovery_is_no_hang(cluster):
    name = cluster.primary
    ask(cluster.servers[name], "create table ballast as select generate_series(1, 1000000)")
    with no_hang(cluster, *PAIR):
        script = f"""kill -KILL {cluster.postmaster(name).split()[0]}
            until pid=$(pgrep -f '^postgres: .*startup'); do sleep 0.02; done; kill -STOP $pid; echo $pid"""
        startup = cluster.run(name, script)
        time.sleep(TTL + 2 * DETECTION)
        state = cluster.status(name)["state"]
        cluster.run(name, f"kill -CONT {startup}")
    assert state != "healthy"


def test_pause_is_no_hang_and_stopped_databases_send_an_alert(cluster):
    primary, replica = cluster.primary, cluster.replica
    with no_hang(cluster, *PAIR):
        with outage(cluster, "pause", 3):
            patronictl(cluster, "pause --wait")
            wait_for_text(cluster, primary, "aisctl status", "patronictl resume")
        for name in (replica, primary):
            cluster.run(name, f"{AS_POSTGRES} {PROGRAMS}/pg_ctl stop -D /srv/pg/data")
        wait_for_alert(cluster, "service_failed")
        assert cluster.status(primary)["state"] != "healthy"
        time.sleep(TTL)
        patronictl(cluster, "resume")


def test_admin_sees_a_standby_that_does_not_replay(cluster):
    primary, replica = cluster.primary, cluster.replica
    startup = ask(cluster.servers[replica], "select pid from pg_stat_activity where backend_type = 'startup'")
    with undisturbed(cluster), outage(cluster, "stalled replay", 3):
        cluster.run(replica, f"kill -STOP {startup}")  # Patroni would undo pg_wal_replay_pause().
        wait_for_text(cluster, primary, "aisctl status", "makes no progress")
        wait_for_alert(cluster, "service_degraded")
        assert "makes no progress" in cluster.servers[primary].call(f"aisctl node standby {primary}")[1]
        cluster.run(replica, f"kill -CONT {startup}")


def test_admin_restarts_only_patroni(cluster):
    name = cluster.primary
    with undisturbed(cluster), outage(cluster, "restart of Patroni", 3):
        cluster.aisctl(name, "maintenance on")
        patronictl(cluster, "pause --wait")
        cluster.run(name, "systemctl restart patroni")
        wait_for_text(cluster, name, "aisexec-pgcheck leader http://127.0.0.1:8008; echo leads", "leads")
        patronictl(cluster, "resume --wait")
        cluster.aisctl(name, "maintenance off")


def test_admin_is_warned_before_a_stale_replica_goes_on(cluster):
    primary, replica = cluster.primary, cluster.replica
    with outage(cluster, "power loss of the replica", TTL):
        cluster.servers.cut_power(replica)
        cluster.wait(lambda: cluster.servers.is_outlet_off(replica), f"{replica} is fenced")
    cluster.servers.cut_power(primary)
    cluster.servers.switch_on(replica)
    cluster.wait(lambda: cluster.status(replica), "the daemon answers")
    cluster.aisctl(replica, f"node confirm-off --yes {primary}")
    cluster.wait(lambda: patroni_pid(cluster, replica), "Patroni starts")
    with no_hang(cluster, replica):
        wait_for_text(cluster, replica, "aisctl state go-on", "Patroni may promote an outdated database")
        time.sleep(TTL)  # Patroni waits for the store for longer than its start timeout.
        assert not primaries(cluster)
        cluster.servers.switch_on(primary)
