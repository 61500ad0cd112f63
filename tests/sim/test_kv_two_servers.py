"""The key-value store when a node is lost: the fence race, and the pause that `aisexec -t` predicts."""

from __future__ import annotations

import pytest

from aisexec.config.store_pause import FENCE_TIME
from aisexec.services.data.kv.engine import KeyValue
from aisexec_ipc import kv
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.rehearsal import software
from tests.conftest import variant
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.kv_servers import (
    FENCE,
    KEY,
    LEADER,
    NAMES,
    SETUPS,
    TWO_NODE,
    Servers,
    StoreClient,
)


@pytest.fixture(autouse=True)
def _store_client(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)


@pytest.mark.parametrize("leader", [1, 2])
@pytest.mark.parametrize("amf", ["", WEB], ids=["store-alone", "services"])
def test_fence_race_is_won_by_the_holder_of_the_leader_key(leader, amf):
    cluster = Servers(amf=amf)
    name = NAMES[leader - 1].encode()
    cluster.write(3 - leader, LEADER, name)
    if amf:
        assert cluster.wait(lambda: cluster.timelines["web"].where(cluster.now) == {1}, 20)
    assert cluster.split() == [leader]
    assert cluster.clients[leader].ask(kv.Range(LEADER)).entries[0].value == name
    cluster.write(leader, b"after", b"1")


def test_leader_key_does_not_expire_during_the_race():
    cluster = Servers()
    cluster.write(2, LEADER, b"beta", cluster.clients[2].ask(kv.Grant(2)).lease)
    assert cluster.split() == [2]


@pytest.mark.parametrize(
    ("rest", "key", "value"),
    [(FENCE, LEADER, b"beta"), (FENCE + KEY, b"other", b"beta"), (FENCE + KEY, LEADER, b"beta\xff")],
    ids=["not-configured", "no-such-key", "no-such-node"],
)
def test_lower_id_wins_without_a_leader(rest, key, value):
    cluster = Servers(rest=rest)
    cluster.write(2, key, value)
    assert cluster.split() == [1]


def test_leader_does_not_wait_for_fence_delay(monkeypatch):
    monkeypatch.setattr(software, "FENCE_TIME", FENCE_TIME)
    cluster = Servers()
    cluster.write(2, LEADER, b"beta")
    cluster.pause(1)
    assert cluster.write(2, b"after", b"1") <= cluster.predicted.of_leader == cluster.predicted.seconds - 5.0


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("token", "lost"), [(1000, 1), variant(1000, 2), variant(3000, 1), variant(3000, 2)])
@pytest.mark.parametrize("setup", SETUPS)
def test_pause_is_as_long_as_predicted(setup, token, lost, monkeypatch):
    monkeypatch.setattr(software, "FENCE_TIME", FENCE_TIME)
    cluster = Servers(*SETUPS[setup], token=token)
    cluster.write(lost, LEADER, NAMES[lost - 1].encode())
    cluster.pause(lost)
    pause = cluster.write(3 - lost, b"after", b"1")
    assert cluster.predicted.seconds - 2.5 < pause <= cluster.predicted.seconds


def test_call_times_out_while_synchronisation_waits_for_the_quorum_device():
    cluster = Servers(*SETUPS["slow-quorum-device"])
    cluster.pause(1)
    began = cluster.now
    assert cluster.clients[2].ask(kv.Put(b"k")) == kv.Failure(kv.Error.TIMEOUT)
    assert cluster.nodes[2].executive.sync.running
    assert cluster.now - began == pytest.approx(kv.CALL_TIMEOUT, abs=0.1)


def watch(cluster, nodeid):
    """Start a watch of all keys, and return the list that receives its later answers."""
    client = cluster.admit(cluster.nodes[nodeid], 4001, kv.SERVICE_NAME, StoreClient)
    assert client.ask(kv.Watch(b"\0", kv.TO_THE_END)) == kv.Done()
    client.answers.clear()
    return client.answers


def keys_in(answers):
    assert all(isinstance(one.result, kv.Changes) for one in answers), answers[-1]
    return [event.entry.key for one in answers for event in one.result.events]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("setup", SETUPS)
def test_watch_outlasts_the_loss_of_a_node(setup, monkeypatch):
    monkeypatch.setattr(software, "FENCE_TIME", 40.0)
    cluster = Servers(*SETUPS[setup], token=3000)
    answers = watch(cluster, 2)
    cluster.pause(1)
    cluster.pass_time(1.0)  # with the token still here, an attempt that times out would be applied, too
    cluster.write(2, b"after", b"1")
    cluster.pass_time(0.1)
    assert keys_in(answers) == [b"after"]


def test_watch_continues_in_a_store_that_has_replaced_its_own():
    cluster = Servers(*SETUPS["three"])
    answers, store = watch(cluster, 3), cluster.nodes[3].executive.services[KeyValue.id].replica.store
    cluster.pause(3)
    for key in b"a", b"b":
        cluster.write(1, key, b"1")
    cluster.nodes[3].resume()
    cluster.write(3, b"c", b"1")
    cluster.pass_time(0.1)
    assert cluster.nodes[3].executive.services[KeyValue.id].replica.store is not store
    assert keys_in(answers) == [b"a", b"b", b"c"]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("setup", "error", "seconds"),
    [(SETUPS["three"], kv.Error.NO_QUORUM, 0), ((2, TWO_NODE, KEY), kv.Error.TIMEOUT, kv.WATCH_TIMEOUT)],
    ids=["without-quorum", "without-a-fence"],
)
def test_watch_of_a_node_that_is_cut_off_ends(setup, error, seconds):
    cluster = Servers(*setup)
    answers, began = watch(cluster, 1), cluster.now
    cluster.split_link([1], 0)
    assert cluster.wait(lambda: bool(answers), seconds + 5)
    assert cluster.now - began > seconds
    assert [one.result for one in answers] == [kv.Failure(error)]


def test_two_servers_without_a_fence_wait():
    cluster = Servers(rest=KEY)
    assert "until that node returns" in cluster.report
    assert cluster.split() == [1, 2]
    assert all(isinstance(one.ask(kv.Range(LEADER)), kv.Failure) for one in cluster.clients.values())


def test_check_names_the_pause_only_if_the_store_is_configured():
    report = Servers(token=3000).report
    assert "pauses for up to 17.6 s" in report
    assert "Patroni" not in report
    assert not Servers(rest=FENCE).report
