"""Follows the recipe for replicated Redis in docs/operating/redis.md, with Debian's redis.conf."""

import time
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.redis_replicas import configuration
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import Page, init_cluster, with_fencing
from tests.harness.wait import wait_until

ADDRESS = "192.0.2.12"
CLIENT = f"redis-cli -e --no-auth-warning -a secret -h {ADDRESS}"
REPLICATED_WRITE = f"printf 'set currency EUR\\nwait 1 1000\\n' | {CLIENT} | grep -qx 1"
WRITER = f"""
for row in $(seq 100000); do
    [ "$(timeout 1 {CLIENT} sadd rows $row 2>&1)" = 1 ] && echo $row >>/root/acknowledged
    sleep 0.02
done
"""
ROUNDS = 10
CRASHES = 3
FAILOVER_MAX = 10.0

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def release():
    return "12"


@pytest.fixture
def servers(tmp_path, release):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for(release), "redis", undo, release=release)
        page = Page("redis", servers)
        for name in PAIR:
            servers.install(name)
            servers[name].run(configuration(page) + page.block("dpkg-statoverride"))
        pair = {name: servers[name] for name in PAIR}
        init_cluster(pair, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in pair.values():
            machine.run("systemctl enable --now corosync")
        alpha = servers["alpha"]
        wait_for(alpha, "aisctl status")
        apply(alpha, "amf.conf", page.block("service db {"))
        # The agent notices the replica's link up to three seconds late. Until then, the replica is stale.
        wait_for(alpha, f"{REPLICATED_WRITE} && aisctl status")
        yield servers


def wait_for(machine, script):
    def evidence():
        return machine.call("aisctl status || :; journalctl -n 60 -u corosync")[1]

    wait_until(lambda: machine.call(script)[0] == 0, TIMEOUT, evidence, poll=1.0)


def primary_of(servers):
    (primary,) = (name for name in PAIR if ADDRESS in servers[name].host.ip("address"))
    return primary


def test_data_follows_a_move(servers):
    alpha, beta = (servers[name] for name in PAIR)
    assert_stays_healthy(alpha, beta)
    primary, client = primary_of(servers), servers[SPARE]
    client.run(f"{CLIENT} rpush words before")
    alpha.run(f"aisctl service move db {other(primary)}", TIMEOUT)
    assert primary_of(servers) == other(primary)
    client.run(f"{CLIENT} rpush words after")
    assert client.run(f"{CLIENT} lrange words 0 -1") == "before\nafter\n"
    assert_stays_healthy(alpha, beta)
    servers.shut_down(primary)
    servers.switch_on(primary)
    assert_stays_healthy(alpha, beta)


def test_stop_standby_and_start_lose_no_write(servers):
    alpha = servers["alpha"]
    alpha.path("/root/writer").write_text(WRITER)
    alpha.run("touch /root/acknowledged; systemd-run --property RuntimeMaxSec=1200 sh /root/writer")
    acknowledged = set()
    for number in range(ROUNDS):
        written = int(alpha.run("wc -l </root/acknowledged"))
        wait_for(alpha, f"test $(wc -l </root/acknowledged) -gt {written + 10}")
        primary = primary_of(servers)
        alpha.run("aisctl service stop db", TIMEOUT)
        alpha.run(f"aisctl node standby {primary}", TIMEOUT)
        alpha.run("aisctl service start db", TIMEOUT)
        assert primary_of(servers) == other(primary)
        acknowledged = set(alpha.run("cat /root/acknowledged").split())
        lost = acknowledged - set(alpha.run(f"{CLIENT} smembers rows").split())
        assert not lost, f"round {number} lost {len(lost)} of {len(acknowledged)} writes"
        alpha.run(f"aisctl node unstandby {primary}", TIMEOUT)
        wait_for(alpha, f"{REPLICATED_WRITE} && aisctl status")
    print(f"{len(acknowledged)} writes were acknowledged")
    assert not servers.fenced


@pytest.mark.alone
def test_crashed_primary_fails_over_quickly(servers):
    alpha = servers["alpha"]
    for number in range(CRASHES):
        primary = primary_of(servers)
        began = time.monotonic()
        servers[primary].run("kill -KILL $(cat /run/redis/redis-server.pid)")
        write = f"timeout 1 {CLIENT} set crash {number}"
        wait_until(lambda: alpha.call(write)[0] == 0, TIMEOUT, "a write succeeds", poll=0.2)  # noqa: B023
        seconds = time.monotonic() - began
        print(f"Redis on {primary_of(servers)} accepted a write {seconds:.1f} s after the crash on {primary}")
        assert seconds < FAILOVER_MAX, alpha.run("aisctl service history db")
        assert alpha.run(f"{CLIENT} get currency") == "EUR\n"
        wait_for(alpha, f"{REPLICATED_WRITE} && aisctl service clear db && aisctl status")
    assert not servers.fenced


@pytest.mark.parametrize("release", debian.RELEASES)
def test_reboot_of_the_primary_waits_for_the_first_copy_of_its_replica(servers):
    """The agent starts Redis with su, and so in a login session."""
    primary = primary_of(servers)
    survivor = servers[other(primary)]
    survivor.run(f"aisctl node standby {survivor.name}", TIMEOUT)
    survivor.run("rm -f /var/lib/redis/dump.rdb")
    survivor.run(f"{CLIENT} config set repl-diskless-sync-delay 20; {CLIENT} set latest row")
    survivor.run(f"aisctl node unstandby {survivor.name} --no-wait")
    wait_for(survivor, f"{CLIENT} info replication | grep -q wait_bgsave")
    servers.shut_down(primary)
    wait_for(survivor, f"timeout 1 {CLIENT} get latest | grep -qx row")
    servers.switch_on(primary)
    wait_for(survivor, f"{REPLICATED_WRITE} && aisctl status")
    assert not servers.fenced
