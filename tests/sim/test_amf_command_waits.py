"""An operator's command that arrives while replicas take their roles, or just after all nodes have booted."""

import json

import pytest

from aisexec.config.types.options import AMF_CONF
from aisexec.services.failover.amf.cluster import replica_keeper
from aisexec.services.failover.amf.limits import MOVE_WAIT_MAX
from aisexec_tools.sim.cluster.boots import boot
from aisexec_tools.sim.edits.resources import STEPS
from tests.conftest import variant
from tests.sim.pairs.planned.checkers import no_write_is_lost
from tests.sim.pairs.planned.cluster import DB, Cluster
from tests.sim.pairs.planned.machines import TIMEOUTS
from tests.sim.pairs.planned.play import Operator
from tests.sim.pairs.planned.table import Pair

AT_ONCE = 0.5
SLOW = 4 * MOVE_WAIT_MAX
OTHER_LOCKS = "node standby {} --rolling", f"service stop {DB}/{{}}"


class TwoServers:
    """Two nodes with a database, and with other services that prefer the first node, too."""

    def __init__(self, **programs):
        pairs = (Pair.named(f"database-move-move-after-{seed}") for seed in range(100))
        self.cluster = cluster = Cluster(next(pair for pair in pairs if len(pair.nodes) == 2))
        self.site = cluster.site
        names = " ".join(node.name for node in cluster.nodes)
        for node in cluster.nodes:
            for name, step in programs.items():
                node.texts[AMF_CONF] += f"service {name} {{\n nodes = {names}\n run = {STEPS[step]}\n}}\n"
        self.operator = Operator(cluster)
        self.operator.wait_for_rest("the start")
        (self.primary,) = cluster.hosts(DB)
        (self.peer,) = (node for node in cluster.nodes if node is not self.primary)

    def run(self, *words):
        """Return a command's result, and the seconds that it took."""
        began = self.site.now
        return self.cluster.aisctl(*words), self.site.now - began

    def do(self, *words):
        result, _ = self.run(*words)
        assert result.status == 0, result.errors
        return result

    def make_peer_stale(self):
        self.do("node", "standby", self.peer.name)
        self.operator.wait_until(self.site.now + 10.0)

    def begin(self, node, action, seconds, *command):
        """Run a command without waiting, and return when it has made the node begin a slow action."""
        kernel = self.cluster.kernels[node]
        kernel.set_times(dict.fromkeys(TIMEOUTS, 0.1) | {action: seconds})
        self.do(*command, "--no-wait")
        assert self.site.wait(60.0, lambda: action in kernel.activity)

    def begin_start_of_peer(self):
        self.make_peer_stale()
        self.begin(self.peer, "start", SLOW, "node", "unstandby", self.peer.name)

    def reboot_all(self):
        for node in self.cluster.nodes:
            self.site.do(node.leave)
        assert self.site.wait(60.0, lambda: not self.site.running)
        for node in self.cluster.nodes:
            self.site.do(node.power_off)
            boot(node, 5.0)
        assert self.site.wait(60.0, lambda: all(node.serving for node in self.cluster.nodes))

    def end(self):
        self.site.end()
        assert not list(no_write_is_lost(self.cluster))


@pytest.mark.parametrize("promotion", [3.0, MOVE_WAIT_MAX - 0.15])
def test_standby_during_a_promotion_moves_the_primary(promotion):
    servers = TwoServers()
    servers.make_peer_stale()
    servers.do("service", "stop", DB)
    servers.do("node", "unstandby", servers.peer.name)
    servers.begin(servers.primary, "promote", promotion, "service", "start", DB)
    servers.do("node", "standby", servers.primary.name)
    assert servers.site.wait(60.0, lambda: servers.cluster.hosts(DB) == [servers.peer])
    servers.end()


def test_standby_waits_for_a_slow_replica_only_once():
    servers = TwoServers()
    servers.make_peer_stale()
    servers.do("service", "stop", DB)
    servers.begin(servers.primary, "promote", SLOW, "service", "start", DB)
    standby = "node", "standby", servers.primary.name, "--no-wait"
    first, first_seconds = servers.run(*standby)
    second, second_seconds = servers.run(*standby)
    assert first.status == second.status == 0
    assert first_seconds == pytest.approx(MOVE_WAIT_MAX, abs=AT_ONCE)
    assert second_seconds < AT_ONCE
    servers.end()


@pytest.mark.parametrize("slow", ["start", variant("promote")])
@pytest.mark.parametrize("command", ["node standby {}", *map(variant, OTHER_LOCKS)])
def test_standby_of_the_only_copy_is_refused_until_its_replica_is_ready(command, slow):
    servers = TwoServers()
    if slow == "start":
        servers.begin_start_of_peer()
    else:
        servers.make_peer_stale()
        servers.do("service", "stop", DB)
        servers.do("node", "unstandby", servers.peer.name)
        servers.begin(servers.primary, "promote", MOVE_WAIT_MAX + 2, "service", "start", DB)
    words = command.format(servers.primary.name).split()
    result, seconds = servers.run(*words)
    assert result.status == 1
    assert f"the replica on {servers.peer.name} is not ready yet" in result.errors
    assert f"aisctl service stop {DB}" in result.errors
    assert seconds == pytest.approx(MOVE_WAIT_MAX, abs=AT_ONCE)
    servers.operator.wait_until(servers.site.now + SLOW)
    assert servers.cluster.hosts(DB) == [servers.primary]
    servers.do(*words)
    assert servers.site.wait(60.0, lambda: servers.cluster.hosts(DB) == [servers.peer])
    servers.end()


def test_standby_of_the_only_copy_is_refused_until_its_replica_is_recorded(monkeypatch):
    servers = TwoServers()
    servers.make_peer_stale()
    monkeypatch.setattr(replica_keeper, "_assigned_followers", lambda table, group: {servers.primary.nodeid})
    servers.do("node", "unstandby", servers.peer.name)
    result, _ = servers.run("node", "standby", servers.primary.name)
    assert "is not ready yet" in result.errors
    servers.end()


def test_standby_of_the_only_copy_is_accepted_after_the_advised_stop():
    servers = TwoServers()
    servers.begin_start_of_peer()
    servers.do("service", "stop", DB)
    servers.do("node", "standby", servers.primary.name)
    servers.end()


@pytest.mark.parametrize("options", [[], ["--rolling"]])
def test_wait_does_not_postpone_another_refusal(options):
    servers = TwoServers(one="program1", two="program2")
    servers.begin_start_of_peer()
    servers.do("maintenance", "on", "--service", "two")
    result, seconds = servers.run("node", "standby", servers.primary.name, *options)
    assert result.status == 1
    assert "two is in maintenance" in result.errors
    assert seconds < AT_ONCE
    assert [servers.primary.name in service.active for service in servers.cluster.health().services] == [
        True
    ] * 3
    servers.end()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (f"service stop {DB}", f"service start {DB}"),
        ("service stop --all", "service start --all"),
        ("maintenance on", "maintenance off"),
    ],
)
def test_command_just_after_a_boot_reports_its_change(before, after):
    servers = TwoServers()
    if before == "maintenance on":
        servers.do("service", "stop", DB)
    servers.do(*before.split())
    servers.reboot_all()
    assert json.loads(servers.do(*after.split(), "--json").output)["changed"]
    servers.operator.wait_until(servers.site.now + 30.0)
    assert not json.loads(servers.do(*after.split(), "--json").output)["changed"]
    servers.end()
