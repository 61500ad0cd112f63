"""What each setup of docs/operating/patroni.md survives.

The tests of a class share one cluster, and each leaves it healthy. With -rP, they print the page's figures.
"""

import itertools
import re
import time
from contextlib import ExitStack, closing, contextmanager
from random import Random

import pytest

from aisexec_tools.lab import command
from tests.drop_in.patroni import page_timeouts
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year import checks
from tests.drop_in.year.acts import NO_PAUSE
from tests.drop_in.year.client import Client
from tests.drop_in.year.cluster import EVIDENCE, other, running_cluster
from tests.drop_in.year.database_administration import switch_over
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.fence_devices import repair_board, silence_board
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.network_faults import dead_port, pulled_cable
from tests.drop_in.year.patroni_setups import QuorumDevice, ThirdNode, TwoServers
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import PAIR, ROUTER, SPARE
from tests.harness.shared.drop_in.patroni_checks import no_hang, outage
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1200)

TTL = page_timeouts()["ttl"]
BEFORE_EXPIRY = TTL - page_timeouts()["loop_wait"]
"""A shorter pause of writes has not waited for the leader key to expire."""
AFTER_EXPIRY = TTL + 25
"""This adds the new membership, the election and the promotion."""
AFTER_FENCE = 15
"""The longest pause of writes after a crash, with a third node and a board that needs 3 s."""
AFTER_DEAD_PORT = 20
"""The longest pause of writes after the primary's public port has stopped forwarding."""

ROUTER_ADDRESS = f"192.0.2.{ROUTER}"
PING_FAULT = 10
"""The seconds of a fault of the router. The check `public` would react within half of that."""

FIRST_NUMBERS = itertools.count(10**6, 10**6)
WAITING_COMMITS = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'"


@pytest.fixture(scope="class")
def shared(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("patroni")
    with running_cluster(directory, request.cls.recipe(directory)) as cluster:
        cluster.start_database()
        assert "Warning" not in cluster.aisctl(PAIR[0], "config check")
        yield cluster


@pytest.fixture
def cluster(shared, tmp_path):
    try:
        yield shared
        repair(shared)
    finally:
        for name in shared.servers.running():
            evidence = shared.servers[name].call(f"{EVIDENCE}; journalctl -o short-precise")[1]
            (tmp_path / f"{name}.txt").write_text(evidence)


def repair(cluster):
    """Bring everything back, and check the rows of the virtual IP's client."""
    servers = cluster.servers
    for name in servers.machines if cluster.recipe.has_third_vote else PAIR:
        servers.connect(name)
        if name not in servers.running():
            servers.switch_on(name)
    # A board that returned before its node has joined would be used to fence that node.
    cluster.wait(lambda: cluster.sees_all_nodes(PAIR[0]), "all nodes join")
    for name in PAIR:
        repair_board(servers, name)
    cluster.wait_until_healthy()


@contextmanager
def survived(cluster, victim, limit):
    """Assert that writes resume within `limit` after the block's fault, as the cluster has promised."""
    primary = cluster.primary
    postmaster = cluster.postmaster(primary)
    with single_fault(cluster, victim) as forecast:
        assert forecast.state == "healthy"
        began = time.time()
        yield
    write_for(cluster, 2)
    print(f"{forecast}\nno writes for {max(one.seconds for one in cluster.client.pauses(began)):.1f} s")
    checks.check_pauses(cluster.client.pauses(began), [], limit)
    if victim != primary:
        assert cluster.postmaster(primary) == postmaster, "the primary has restarted"


def write_for(cluster, seconds):
    end = time.time() + seconds
    cluster.wait(lambda: cluster.client.last_write() > end, "the client writes")


def pull_power_cord(cluster, name, limit):
    with survived(cluster, name, limit):
        silence_board(cluster.servers, name)
        cluster.servers.cut_power(name)
    cluster.wait_until_degraded()


def lose_third_vote(cluster):
    """Wait for longer than Patroni would bear a paused store."""
    cluster.servers.cut_power(SPARE)
    write_for(cluster, TTL)


def is_primary(cluster, name):
    return ask(cluster.servers[name], "select pg_is_in_recovery()") == "f"


def is_patroni_active(cluster, name):
    return cluster.servers[name].call("systemctl is-active patroni")[0] == 0


def stored_rows(cluster):
    return map(int, ask(cluster.servers[cluster.primary], "select n from numbers").split())


@contextmanager
def local_client(cluster, name):
    """Yield a client that no partition separates from this server, and that does not freeze with it."""
    host, first = cluster.servers[name].host, next(FIRST_NUMBERS)
    with closing(Client(host, [host.address], cluster.directory / f"rows-{first}", first)) as client:
        yield client


@contextmanager
def no_row_lost(cluster):
    """Write to both servers during the block and the repair, and then look for each acknowledged row."""
    with local_client(cluster, cluster.primary) as old, local_client(cluster, cluster.replica) as new:
        cluster.wait(old.rows, "the primary's local client writes", poll=0.2)
        yield
        repair(cluster)
        acknowledged = old.rows() | new.rows()
        checks.check_rows(acknowledged, stored_rows(cluster))
        print(f"rows of local clients: {len(old.rows())} on the primary, {len(new.rows())} on the standby")


def drop(cluster, name, match, undo):
    """Drop the packets that match, in both directions."""
    host = cluster.servers[name].host
    chains = "".join(
        f"chain {hook} {{\ntype filter hook {hook} priority 0;\n{match} drop\n}}\n"
        for hook in ("input", "output")
    )
    command(*host.enter(["nft", "-f", "-"]), stdin=f"table ip partition {{\n{chains}}}\n")
    undo.callback(command, *host.enter(["nft", "delete", "table", "ip", "partition"]))


def ignore_pings(cluster, name, undo):
    """Let the router answer none of a node's pings."""
    ping = f"ping -c1 -W1 {ROUTER_ADDRESS}"
    cluster.run(name, ping)
    drop(cluster, name, f"ip saddr {ROUTER_ADDRESS} icmp type echo-reply", undo)
    assert cluster.servers[name].call(ping)[0] == 1


@contextmanager
def nothing_stops(cluster, event):
    with undisturbed(cluster), no_hang(cluster, *PAIR), outage(cluster, event, NO_PAUSE):
        yield


def freeze(cluster, name, undo):
    """Pause a server like a virtual machine whose hypervisor does not answer."""
    silence_board(cluster.servers, name)
    cluster.servers.disconnect(name)
    cluster.servers[name].set_frozen(True)
    undo.callback(cluster.servers[name].set_frozen, False)


def stop_supervisors(cluster, name, undo):
    """Stop the daemon, the guard and Patroni, so that nothing ends or demotes this node's PostgreSQL."""
    machine = cluster.servers[name]
    daemon, patroni = machine.run("systemctl show --property=MainPID --value corosync patroni").split()
    guards = " ".join(machine.run("pgrep -f 'aisexec[-_]guar[d]'").split())
    machine.run(f"kill -STOP {daemon} {guards} {patroni}")
    undo.callback(machine.call, f"kill -CONT {daemon} {guards} {patroni}")
    return patroni


def stay_healthy_after_a_switchover_and_a_reboot(cluster):
    members = [cluster.servers[name] for name in cluster.recipe.nodes]
    assert_stays_healthy(*members)
    switch_over(cluster, Random(0))
    assert_stays_healthy(*members)
    name = cluster.primary
    cluster.servers.shut_down(name)
    cluster.servers.switch_on(name)
    cluster.wait_until_healthy()
    assert_stays_healthy(*members)


class TestThirdNodeWithoutFence:
    """No board answers, so `fence_required: no` takes over from a server that is still running."""

    recipe = ThirdNode

    @pytest.mark.parametrize(("role", "limit"), [("primary", AFTER_EXPIRY), ("replica", BEFORE_EXPIRY)])
    def test_isolated_server(self, cluster, role, limit):
        name = getattr(cluster, role)
        with no_row_lost(cluster), survived(cluster, name, limit):
            silence_board(cluster.servers, name)
            cluster.servers.disconnect(name)

    def test_frozen_primary_wakes_up(self, cluster):
        name = cluster.primary
        with no_row_lost(cluster), ExitStack() as undo:
            with survived(cluster, name, AFTER_EXPIRY):
                freeze(cluster, name, undo)
            cluster.servers.connect(name)

    def test_old_primary_commits_nothing_beside_the_new_one(self, cluster):
        """This is the worst order of waking up: PostgreSQL first, then Patroni, and the cluster last."""
        name = cluster.primary
        machine = cluster.servers[name]
        with no_row_lost(cluster), ExitStack() as undo:
            with survived(cluster, name, AFTER_EXPIRY):
                patroni = stop_supervisors(cluster, name, undo)
                freeze(cluster, name, undo)
            cluster.servers.connect(name)
            machine.set_frozen(False)
            waiting = f"{WAITING_COMMITS} and backend_start > to_timestamp({time.time()})"
            with local_client(cluster, name) as late:
                cluster.wait(lambda: int(ask(machine, waiting)), "a new commit waits on the old primary")
                assert all(is_primary(cluster, one) for one in PAIR)
                machine.run(f"kill -CONT {patroni}")
                cluster.wait(lambda: not is_primary(cluster, name), "the old primary ends")
                assert not late.rows()

    def test_primary_loses_only_the_cluster_traffic(self, cluster):
        """Clients, replication and Patroni's REST API still reach it."""
        name = cluster.primary
        with no_row_lost(cluster), ExitStack() as undo, survived(cluster, name, AFTER_EXPIRY):
            silence_board(cluster.servers, name)
            drop(cluster, name, "udp dport 5405", undo)

    def test_servers_reach_only_the_third_node(self, cluster):
        """The ring excludes beta, and each attempt to take it back restarts the timer of the leader key.

        The intervals double, so those that are shorter than `ttl` add up to less than twice that.
        """
        if cluster.primary != "beta":
            switch_over(cluster, Random(0))
        alpha, beta = (cluster.servers[name].host.address for name in PAIR)
        with no_row_lost(cluster), ExitStack() as undo:
            began = time.time()
            for name in PAIR:
                silence_board(cluster.servers, name)
            drop(cluster, "beta", f"ip saddr . ip daddr {{ {alpha} . {beta}, {beta} . {alpha} }}", undo)
            write_for(cluster, TTL)
        seconds = checks.check_pauses(cluster.client.pauses(began), [], 2 * TTL + AFTER_EXPIRY)
        print(f"no writes for {seconds:.1f} s")

    def test_outdated_standby_does_not_replace_a_frozen_primary(self, cluster):
        name = cluster.primary
        with no_row_lost(cluster), ExitStack() as undo:
            drop(cluster, other(name), f"ip daddr {cluster.servers[name].host.address} tcp dport 5432", undo)
            write_for(cluster, 2)
            freeze(cluster, name, undo)
            began = int(time.time())
            refusal = f"journalctl -u patroni --since @{began} | grep -q 'not the healthiest node'"
            cluster.wait(lambda: cluster.servers[other(name)].call(refusal)[0] == 0, "the standby refuses")
            assert not is_primary(cluster, other(name))

    def test_asynchronous_commits_are_lost(self, cluster):
        """The page warns of this. It also shows that the other tests would notice a lost row."""
        name = cluster.primary
        machine = cluster.servers[name]
        ask(machine, "alter user shop set synchronous_commit = local")
        with pytest.raises(AssertionError, match="rows are lost") as loss, no_row_lost(cluster):  # noqa: PT012
            ask(machine, "alter user shop reset synchronous_commit")  # Only the local client has it now.
            with survived(cluster, name, AFTER_EXPIRY):
                silence_board(cluster.servers, name)
                cluster.servers.disconnect(name)
        print(loss.value)


class TestThirdNodeLosses:
    recipe = ThirdNode

    def test_start_checks_raise_no_false_alarm(self, cluster):
        stay_healthy_after_a_switchover_and_a_reboot(cluster)

    def test_primary_dies_and_its_board_answers(self, cluster):
        name = cluster.primary
        with survived(cluster, name, AFTER_FENCE):
            cluster.servers.cut_power(name)
        assert cluster.servers.is_outlet_off(name)

    @pytest.mark.parametrize("fault", [dead_port, pulled_cable])
    def test_primary_loses_its_only_link(self, cluster, fault):
        name = cluster.primary
        assert "ping" not in cluster.installed(name, "amf.conf")
        with ExitStack() as undo, survived(cluster, name, AFTER_DEAD_PORT):
            undo.enter_context(fault(cluster, name))
            wait_until(lambda: cluster.servers.is_outlet_off(name), BEFORE_EXPIRY, f"{name} is fenced")
            cluster.servers.fenced.remove(name)

    @pytest.mark.parametrize(("role", "limit"), [("replica", BEFORE_EXPIRY), ("primary", AFTER_EXPIRY)])
    def test_server_dies_with_its_board(self, cluster, role, limit):
        pull_power_cord(cluster, getattr(cluster, role), limit)

    def test_third_node_dies(self, cluster):
        with survived(cluster, SPARE, NO_PAUSE):
            lose_third_vote(cluster)


class TestTwoServers:
    recipe = TwoServers

    def test_start_checks_raise_no_false_alarm(self, cluster):
        stay_healthy_after_a_switchover_and_a_reboot(cluster)

    def test_router_ignores_the_standby_and_then_the_primary(self, cluster):
        with nothing_stops(cluster, "ignored pings"):
            for name in (cluster.replica, cluster.primary):
                with ExitStack() as undo:
                    ignore_pings(cluster, name, undo)
                    write_for(cluster, PING_FAULT)
                    assert cluster.status(name)["state"] == "healthy"

    def test_router_reboots_and_pings_are_lost(self, cluster):
        """Each node loses 5% of all answers, including those of its peer."""
        network = cluster.servers.network
        with nothing_stops(cluster, "reboot of the router"), ExitStack() as undo:
            for name in PAIR:
                answers = f"ip daddr {cluster.servers[name].host.address} icmp type echo-reply"
                drop(cluster, name, f"{answers} numgen random mod 100 < 5", undo)
            network.unplug(ROUTER)
            try:
                write_for(cluster, PING_FAULT)
            finally:
                network.plug_in(ROUTER)
            write_for(cluster, 3 * PING_FAULT)

    def test_router_as_the_only_host_stops_patroni(self, cluster):
        """This shows that the other tests would notice a stop, and that a new line restarts nothing."""
        name = cluster.replica
        text = cluster.installed(name, "amf.conf")
        with ExitStack() as undo:
            undo.callback(cluster.apply, name, "amf.conf", text)
            with nothing_stops(cluster, "other hosts"):
                cluster.apply(name, "amf.conf", re.sub(r"ping = .*", f"ping = {ROUTER_ADDRESS}", text))
            ignore_pings(cluster, name, undo)
            wait_until(lambda: not is_patroni_active(cluster, name), PING_FAULT, "the stop begins", poll=0.5)

    @pytest.mark.parametrize("direction", ["away", "back"])
    def test_port_of_the_primary_forwards_nothing(self, cluster, direction):
        """The check must give up all its hosts before `wal_sender_timeout`. Each server has its turn."""
        name = cluster.primary
        with ExitStack() as undo, survived(cluster, name, AFTER_DEAD_PORT):
            undo.enter_context(dead_port(cluster, name))

    @pytest.mark.parametrize("role", ["replica", "primary"])
    def test_server_dies_with_its_board(self, cluster, role):
        name = getattr(cluster, role)
        pull_power_cord(cluster, name, BEFORE_EXPIRY)
        fences = [one["text"] for one in cluster.history(other(name)) if "powered off with" in one["text"]]
        assert "outlet" in fences[-1]

    @pytest.mark.parametrize("role", ["replica", "primary"])
    def test_server_dies_and_its_board_answers(self, cluster, role):
        name = getattr(cluster, role)
        with survived(cluster, name, BEFORE_EXPIRY):
            cluster.servers.cut_power(name)

    def test_primary_loses_power_and_its_board_reports_that(self, cluster):
        name = cluster.primary
        with survived(cluster, name, BEFORE_EXPIRY):
            cluster.servers.cut_power(name)
            cluster.servers.outlets.report_off(name)


class TestQuorumDevice:
    recipe = QuorumDevice

    def test_start_checks_raise_no_false_alarm(self, cluster):
        stay_healthy_after_a_switchover_and_a_reboot(cluster)

    @pytest.mark.parametrize(("role", "limit"), [("replica", BEFORE_EXPIRY), ("primary", AFTER_EXPIRY)])
    def test_server_dies(self, cluster, role, limit):
        pull_power_cord(cluster, getattr(cluster, role), limit)

    def test_device_dies(self, cluster):
        """The device is no node, so `what-if` cannot be asked about it."""
        began = time.time()
        lose_third_vote(cluster)
        print(f"no writes for {checks.check_pauses(cluster.client.pauses(began), [], NO_PAUSE):.1f} s")
