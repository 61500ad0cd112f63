"""Followers, separation, failback and disabled services, on simulated clusters."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.table.assignments import confirm, issue
from aisexec.services.failover.amf.table.preferences import note_failure
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, HaState, Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import NAMES, Failover, described
from tests.harness.shared.sim.configurations import conf
from tests.harness.shared.sim.providers import has_provider as has_provider
from tests.harness.shared.sim.providers import needs_provider


def changes(cluster, *services):
    """Return the starts and stops of these services so far, such as "alpha+db"."""
    found = []
    for one in cluster.history.records:
        if isinstance(one, Notified) and one.event in ("runs", "ended"):
            service = one.content[0].rpartition("=")[2]
            if service in services:
                found.append(f"{NAMES[one.incarnation[0] - 1]}{'+' if one.event == 'runs' else '-'}{service}")
    return found


def starts(cluster, service):
    return [one.partition("+")[0] for one in changes(cluster, service) if "+" in one]


def break_on(cluster, service, *names, seconds=1e6):
    for name in names:
        cluster.node(name).guard.inject("fail", service, seconds)
        cluster.node(name).guard.kill(service)


def assert_never_together(cluster, *services):
    running = set()
    for change in changes(cluster, *services):
        node, sign, service = change.partition("+") if "+" in change else change.partition("-")
        (running.add if sign == "+" else running.discard)((node, service))
        assert len({node for node, _ in running}) == len(running), changes(cluster, *services)


def move(cluster, service, node):
    cluster.pass_time(0.3)
    return cluster.order(Operation.SI_SWAP, service, node)


# Followers.


@needs_provider
def test_broken_follower_takes_the_whole_chain_along():
    cluster = Failover(conf(db="", app="with = db;after = db", shop="with = app")).start()
    assert cluster.runs("shop", "alpha")
    break_on(cluster, "shop", "alpha")
    assert all(cluster.runs(service, "beta", within=60) for service in ("db", "app", "shop"))
    assert "active (was alpha: shop cannot run there)" in [one.text for one in cluster.read_events()]
    assert any("It avoids alpha" in line for line in cluster.why("db"))
    assert [(row.label, row.note) for row in cluster.what_if("beta")] == [
        ("db", "gamma"), ("app", "gamma"), ("shop", "gamma"),
    ]  # fmt: skip


@pytest.mark.tier("all")
@needs_provider
def test_follower_that_is_broken_everywhere_tries_each_node_once():
    cluster = Failover(conf(db="", app="with = db")).start()
    assert cluster.runs("app", "alpha")
    break_on(cluster, "app", *NAMES[:3])
    cluster.pass_time(90)
    assert starts(cluster, "db") == ["alpha", "beta", "gamma"]
    assert cluster.running("db") == ["gamma"]
    assert any("aisctl service clear app/alpha" in line for line in cluster.why("app"))
    cluster.node("alpha").guard.inject("fail", "app", 0)
    assert cluster.order(Operation.REPAIRED, "app/alpha") == "OK"
    assert cluster.runs("db", "alpha", within=90)
    assert cluster.runs("app", "alpha")


@pytest.mark.parametrize(
    "services",
    [{"app": "with = db;optional = yes"}, {"app": "with = db", "other": "with = db;nodes = alpha"}],
)
def test_leader_stays_for_an_optional_follower_and_for_one_that_it_would_lose(services):
    cluster = Failover(conf(db="", **services)).start()
    assert cluster.runs("app", "alpha")
    break_on(cluster, "app", "alpha")
    assert cluster.wait(lambda: cluster.engine().counters()["units_failed"], 60)
    cluster.pass_time(2)
    assert changes(cluster, "db") == ["alpha+db"]


@needs_provider
def test_replicated_leader_is_promoted_where_its_follower_can_run():
    db = "service db {\nagent = ocf:pacemaker:Stateful\nstandby = all\n}\n"
    cluster = Failover(db + conf(app="with = db")).start()
    assert cluster.wait(lambda: cluster.running("app"), 20)
    (first,) = cluster.running("app")
    cluster.pass_time(0.5)
    assert cluster.order(Operation.LOCK, f"app/{first}") == "OK"
    assert cluster.wait(lambda: cluster.running("app") not in ([], [first]), 20)
    assert len(cluster.running("db", "Stateful")) == 3


@pytest.mark.parametrize(("minutes", "remembered"), [(19, True), (21, False)])
def test_failure_after_a_long_run_gives_the_other_nodes_another_try(minutes, remembered):
    table = Table(described(conf(db="", app="with = db"), 2))
    alpha, beta = table.cluster.units[2:]
    note_failure(table, alpha, 0)
    issue(table, 1, beta.number, HaState.ACTIVE)
    confirm(table, beta.number, 1, table.last_serial, beta.nodeid, 0)
    note_failure(table, beta, minutes * 60 * 10**9)
    assert [one.has_failed for one in table.units[2:]] == [remembered, True]


@needs_provider
def test_leaders_start_where_their_follower_can_run():
    cluster = Failover(conf(db="", cache="", app="with = db cache;nodes = gamma beta")).start()
    assert cluster.runs("app", "beta")
    assert starts(cluster, "db") == starts(cluster, "cache") == ["beta"]
    assert move(cluster, "db", "alpha").endswith("anyway, run: aisctl service stop app")
    assert cluster.order(Operation.LOCK, "app/beta") == "OK"
    assert cluster.runs("app", "gamma")


# Separation.


def test_services_that_must_stay_apart_never_share_a_node():
    cluster = Failover(conf(dns2="apart = dns1", dns1="")).start()
    assert cluster.runs("dns2", "beta")
    assert changes(cluster, "dns1", "dns2") == ["alpha+dns1", "beta+dns2"]
    assert move(cluster, "dns2", "alpha") == "it must stay apart from dns1"
    cluster.node("beta").guard.inject("stuck", "dns2", 2)
    assert move(cluster, "dns1", "beta") == "OK"
    assert cluster.runs("dns1", "beta")
    cluster.pass_time(0.5)
    (second,) = cluster.running("dns2")
    (free,) = {"alpha", "gamma"} - {second}
    assert [(row.label, row.note) for row in cluster.what_if("beta")] == [("dns1", free)]
    cluster.node("beta").end("lost")
    assert cluster.runs("dns1", free)
    assert cluster.order(Operation.LOCK, free) == "OK"
    assert cluster.runs("dns1", second)
    assert cluster.running("dns2") == []
    assert any("it must stay apart from dns1" in line for line in cluster.why("dns2"))
    assert_never_together(cluster, "dns1", "dns2")


@pytest.mark.parametrize("key", ["apart", "prefer_apart"])
def test_service_makes_room_for_one_that_has_no_other_node(key):
    cluster = Failover(conf(one="", two=f"{key} = one;nodes = alpha")).start()
    assert cluster.runs("two", "alpha")
    assert cluster.runs("one", "beta")
    assert starts(cluster, "one") == ["beta"]


def test_preferred_separation_shares_a_node_only_while_it_must():
    cluster = Failover(conf(one="nodes = alpha beta", two="prefer_apart = one;nodes = alpha beta")).start()
    assert cluster.runs("two", "beta")
    assert cluster.order(Operation.LOCK, "beta") == "OK"
    assert cluster.runs("two", "alpha")
    assert cluster.order(Operation.UNLOCK, "beta") == "OK"
    assert cluster.runs("two", "beta")
    assert move(cluster, "two", "alpha") == "OK"
    cluster.pass_time(2)
    assert (cluster.running("two"), starts(cluster, "one")) == (["alpha"], ["alpha"])


def test_reload_separates_services_that_share_a_node():
    cluster = Failover(conf(one="", two="")).start()
    assert cluster.runs("two", "alpha")
    cluster.reload(conf(one="apart = two", two="apart = one"))
    assert cluster.runs("two", "beta")
    assert changes(cluster, "one") == ["alpha+one"]


# Failback.


def test_failback_waits_for_an_uninterrupted_delay_and_yields_to_an_operator():
    cluster = Failover(conf(web="failback = 6s", now="failback = yes")).start()
    assert cluster.runs("web", "alpha")
    for seconds in (4, 5.5):
        assert cluster.order(Operation.LOCK, "alpha") == "OK"
        assert cluster.runs("now", "beta")
        assert cluster.order(Operation.UNLOCK, "alpha") == "OK"
        cluster.pass_time(seconds)
        assert (cluster.running("web"), cluster.running("now")) == (["beta"], ["alpha"])
    assert "It fails back to alpha once that node has been usable for 6 s." in cluster.why("web")
    assert cluster.runs("web", "alpha", within=1)
    assert move(cluster, "now", "gamma") == "OK"
    cluster.node("beta").guard.restart("kill")  # the choice is part of the table that beta gets
    cluster.pass_time(5)
    assert cluster.running("now") == ["gamma"]
    assert any("An operator has moved it to gamma" in line for line in cluster.why("now", at="beta"))
    assert cluster.order(Operation.LOCK, "now/gamma") == "OK"
    assert cluster.runs("now", "alpha")


def test_failback_returns_to_a_restarted_node_but_not_to_one_on_which_the_service_has_failed():
    cluster = Failover(conf(web="failback = yes")).start()
    assert cluster.runs("web", "alpha")
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta")
    cluster.node("alpha").start()
    assert cluster.runs("web", "alpha")
    break_on(cluster, "web", "alpha")
    assert cluster.runs("web", "beta", within=60)
    cluster.node("alpha").guard.inject("fail", "web", 0)
    cluster.pass_time(10)
    assert cluster.running("web") == ["beta"]
    assert cluster.order(Operation.REPAIRED, "alpha") == "OK"
    assert cluster.runs("web", "alpha")


@pytest.mark.tier("all")
@pytest.mark.parametrize("delay", ["yes", "2s"])
def test_failback_waits_for_the_link_even_across_a_merge_and_a_reload(delay):
    web = f"address = 192.0.2.10/24 eth1;failback = {delay}"
    cluster = Failover(conf(web=web)).start()
    assert cluster.runs("web", "alpha")
    kernel = cluster.node("alpha").guard.kernel
    kernel.set_carrier("eth1", is_up=False)
    assert cluster.runs("web", "beta")
    for name in ("gamma", "alpha"):
        cluster.node(name).guard.restart("kill")
        cluster.pass_time(3)
    cluster.reload(conf(web=web, other=""))
    cluster.pass_time(3)
    assert changes(cluster, "web")[-1] == "beta+web"
    assert changes(cluster, "web").count("beta-web") == 0
    kernel.set_carrier("eth1", is_up=True)
    assert cluster.runs("web", "alpha")


def test_copies_fail_back_too():
    cluster = Failover(conf(web="copies = 2;failback = yes")).start()
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.runs("web", "beta", "gamma")
    assert cluster.order(Operation.UNLOCK, "alpha") == "OK"
    assert cluster.runs("web", "alpha", "beta")


@needs_provider
def test_disabled_service_stays_stopped_and_moves_nothing():
    cluster = Failover(conf(db="", app="with = db;nodes = beta;enabled = no")).start()
    assert cluster.runs("db", "alpha")
    row = next(row for row in cluster.rows() if (row.entity, row.label) == (Entity.INSTANCE, "app"))
    assert (row.admin, row.note) == (Admin.LOCKED, "disabled")
    assert cluster.why("app")[1].startswith("It is disabled.")
    assert changes(cluster, "app") == []
    cluster.reload(conf(db="", app="with = db;nodes = beta"))
    assert cluster.runs("app", "beta")
    cluster.reload(conf(db="enabled = no", app="with = db;nodes = beta"))
    assert cluster.runs("db")
    assert cluster.runs("app")
