"""Joined operations behave like single ones, also under faults."""

from unittest.mock import patch

import pytest

from aisexec.node.connections import Connections
from aisexec.services.data.kv import engine
from aisexec.services.data.kv.catch_up import CatchUp, Copy
from aisexec.services.data.kv.replica import Replica
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.programs.program import Pending
from aisexec_tools.sim.services.kv.workload import Workload
from tests.conftest import variant
from tests.harness.shared.sim.kv_plans import THREE, TWO, checked, client, each, simulate
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.harness.shared.sim.nodes import store_of
from tests.sim.mutation_plans import SHRUNKEN

UNKNOWN_LEASE = 99


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    return Servers(3, "", "")


@pytest.fixture
def write_each():
    with patch.object(Replica, "write_each", autospec=True, side_effect=Replica.write_each) as spy:
        yield spy


def send_together(caller, requests):
    for number, request in enumerate(requests):
        caller.want(Pending("", pack_call(number, request), answered=False))
    caller.node.carry_out()


def answers_of(cluster, caller, count):
    assert cluster.wait(lambda: len(caller.answers) >= count, 10)
    return [caller.answers.popleft() for _ in range(count)]


def restart(cluster, nodeid):
    node = cluster.nodes[nodeid]
    node.leave()
    assert cluster.wait(lambda: not node.up, 30)
    node.start()


def test_each_call_has_its_own_revision_event_and_error(cluster, write_each):
    caller, watcher = cluster.clients[1], cluster.clients[2]
    before = caller.ask(kv.Range(b"a")).revision
    assert watcher.ask(kv.Watch(b"a", b"c")) == kv.Done()
    puts = [kv.Put(b"a", b"1"), kv.Put(b"b", b"x", UNKNOWN_LEASE), kv.Put(b"a", b"2"), kv.Put(b"b", b"3")]
    send_together(caller, [kv.Range(b"a"), kv.Range(b"b"), *puts, kv.Range(b"a"), kv.Range(b"b")])
    answers = answers_of(cluster, caller, 8)
    assert [answer.call for answer in answers] == list(range(8))
    assert [answer.header.revision - before for answer in answers] == [0, 0, 1, 1, 2, 3, 3, 3]
    assert answers[3].result == kv.Failure(kv.Error.LEASE_NOT_FOUND)
    read = [[entry.value for entry in answers[index].result.entries] for index in (0, 1, 6, 7)]
    assert read == [[], [], [b"2"], [b"3"]]
    (changes,) = answers_of(cluster, watcher, 1)
    events = [(event.entry.mod_revision - before, event.entry.value) for event in changes.result.events]
    assert (changes.header.revision - before, events) == (3, [(1, b"1"), (2, b"2"), (3, b"3")])
    assert write_each.call_count == 3
    assert len({store_of(cluster, nodeid).replica.store.stamp for nodeid in cluster.nodes}) == 1


def test_mixed_series_has_the_answers_of_single_calls(write_each, monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    requests, found = Workload("mixed").mixed_series(60), []
    for together in 1, len(requests):
        cluster, answers = Servers(3, "", ""), []
        for first in range(0, len(requests), together):
            send_together(cluster.clients[1], requests[first : first + together])
            answers += answers_of(cluster, cluster.clients[1], together)
        stores = [store_of(cluster, nodeid).replica.store for nodeid in cluster.nodes]
        copies = [(store.stamp.calls, dict(store.entries), list(store.history)) for store in stores]
        found.append(([(answer.header.revision, answer.result) for answer in answers], copies))
        assert write_each.called == (together > 1)
    assert found[0] == found[1]


@pytest.mark.parametrize("last", [kv.Put(b"first", b"2"), kv.Delete(b"first")])
@pytest.mark.parametrize(("is_application", "stored"), [(True, 2), (False, 4)])
def test_joined_writes_have_their_rights(cluster, write_each, monkeypatch, is_application, stored, last):
    for function, limits in engine.WRITE_LIMITS.items():
        keys = 5 if function.name.startswith("RESERVE") else 3
        monkeypatch.setitem(engine.WRITE_LIMITS, function, limits._replace(keys=keys))
    with patch.object(Connections, "is_application", return_value=is_application):
        caller = cluster.admit(cluster.nodes[1], 5000, kv.SERVICE_NAME, StoreClient)
    send_together(caller, [*(kv.Put(b"%d" % number) for number in range(6)), kv.Range(b"0"), last])
    is_refused = [isinstance(one.result, kv.Failure) for one in answers_of(cluster, caller, 8)]
    assert is_refused == [False] * stored + [True] * (6 - stored) + [False] * 2
    assert write_each.call_count == 3


@pytest.mark.parametrize(("is_older", "is_wrapped", "batches"), [(0, 1, 3), (1, 0, 3), (1, 1, 0)])
def test_writes_that_were_joined_before_a_restart_go_once(cluster, write_each, is_older, is_wrapped, batches):
    """A member that comes back with the previous release gets joined puts, but single transactions."""
    caller, puts = cluster.clients[1], [kv.Put(b"a", b"%d" % number) for number in range(3)]
    with patch.object(engine.KeyValue, "_may_send", False):
        send_together(caller, [kv.Txn((), (put,)) if is_wrapped else put for put in puts])
        cluster.pass_time(0.1)
        (call,) = store_of(cluster, 1)._clients.calls.unsent.values()
        assert call.joined
        cluster.nodes[3].is_previous_release = is_older
        restart(cluster, 3)
        assert cluster.wait(lambda: all(store_of(cluster, one).is_complete for one in (1, 3)), 5)
    store_of(cluster, 1)._send_calls()
    cluster.nodes[1].carry_out()
    assert [answer.call for answer in answers_of(cluster, caller, 3)] == [0, 1, 2]
    entries = [store_of(cluster, one).replica.store.entries[b"a"] for one in cluster.nodes]
    assert ({(one.value, one.version) for one in entries}, write_each.call_count) == ({(b"2", 3)}, batches)


def test_transactions_that_were_sent_before_an_old_node_came_are_split():
    """The plan is that of the planted fault, which shows that the first ring voids the message."""
    calls = checked(simulate((SHRUNKEN / "kv-resent-too-new.plan").read_text()))
    assert all(call.is_served for call in calls)
    assert any(isinstance(call.request, kv.Txn) for call in calls)


def series(nodes, begin, count, interval, verb="mixed"):
    """Return clients that each send a series at every interval."""
    plan = "".join(client(begin - 0.5, node, "watch") for node in nodes)
    for node in nodes:
        program = f"{node} {round((begin - 0.5) * 100)}"
        plan += "".join(f"{begin + step * interval:.4f} kv.{verb} {program} 4\n" for step in range(count))
    return plan


@pytest.mark.parametrize(
    "fault",
    [
        "2.0105 crash 2\n6 start 2\n",
        "2.0105 partition 1/2,3 3\n",
        each(2.0105, "unplug") + each(3, "start"),
        variant("2.0105 pause 1 3\n"),
        variant("2.0105 leave 1\n2.5 start 1\n"),
    ],
    ids=["crash", "partition", "power cut", "pause", "restart"],
)
def test_joined_calls_pass_the_checkers_under_a_fault(fault, write_each):
    plan = THREE + "heal 9\n" + series((1, 2, 3), 2, 6, 0.003) + fault
    checked(simulate(plan + "".join(client(13, node, "read") for node in (1, 2, 3))))
    assert write_each.called


def test_requests_beyond_the_limit_are_refused_without_being_joined(cluster, monkeypatch):
    caller, room = cluster.clients[1], 3
    caller.ask(kv.Put(b"first"))
    monkeypatch.setattr("aisexec.services.data.kv.calls.CALLS_MAX", room)
    with patch.object(engine, "join", side_effect=engine.join) as join:
        send_together(caller, [kv.Put(b"k")] * 10)
        results = [answer.result for answer in answers_of(cluster, caller, 10)]
    assert results.count(kv.Failure(kv.Error.TOO_MANY_REQUESTS)) == 10 - room
    assert not join.called


def test_two_servers_keep_joined_puts_through_a_power_cut(write_each):
    plan = TWO + "heal 6\n" + series((1, 2), 2, 6, 0.003) + each(2.0125, "unplug", (1, 2))
    checked(simulate(plan + each(3, "start", (1, 2)) + client(9, 2, "read")))
    assert write_each.called


@pytest.mark.parametrize(("verb", "kind"), [("series", kv.Put), ("mixed", kv.Txn)])
def test_node_that_copies_the_store_repeats_joined_writes(verb, kind):
    plan = THREE + "heal 9\n0 slow-data 1 0.05\n" + client(1, 1, "put y 20000") + "2 lose 3\n2.1 start 3\n"
    simulation, stamps = simulate(plan + series((1,), 3, 10, 0.1, verb) + client(8, 3, "read")), []
    network = simulation.network
    network.later(8, lambda: stamps.extend(store_of(network, one).replica.store.stamp for one in (1, 3)))
    with (
        patch.object(CatchUp, "keep", autospec=True, side_effect=CatchUp.keep) as keep,
        patch.object(Copy, "on_calls", autospec=True, side_effect=Copy.on_calls) as on_calls,
    ):
        checked(simulation)
    assert stamps[0] == stamps[1]
    assert sum(isinstance(call.args[1], kind) for call in keep.call_args_list) >= 2
    assert max(call.kwargs["count"] for call in on_calls.call_args_list) >= 2, "each write takes memory"
