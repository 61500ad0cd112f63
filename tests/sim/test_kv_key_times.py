"""A key with a ttl keeps its remaining time through changes of the ring, and never expires early."""

from dataclasses import replace

import pytest

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.clients import PROGRAMS
from tests.harness.shared.sim.kv_plans import THREE, TWO, checked, client, each, simulate
from tests.harness.shared.sim.kv_servers import SETUPS, Servers, StoreClient

TTL = 20
WRITTEN_AT = 2
POLL = 0.25
LATE = 1.5
"""The seconds that some planned restarts and the polling may add."""


def expired_at(head, faults, *, reader, end=WRITTEN_AT + TTL + 3, first_read=WRITTEN_AT + TTL - 1):
    """Write a key, and return the time of the first read that finds it missing. Reads keep the ring idle."""
    plan = head + client(WRITTEN_AT, reader, f"ttl a {TTL} 1 0.1") + faults
    polls = range(round((end - first_read) / POLL))
    plan += "".join(client(first_read + number * POLL, reader, "read") for number in polls)
    calls = checked(simulate(plan + f"heal {end}\n"))
    reads = [call for call in calls if isinstance(call.request, kv.Range) and call.is_done]
    missing = [call.ended for call in reads if all(entry.key != b"a" for entry in call.result.entries)]
    assert 0 < len(missing) < len(reads)
    return missing[0]


def restarts(*nodes):
    return "".join(f"{8 + 4 * place} restart {node} 1\n" for place, node in enumerate(nodes))


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("head", "faults", "reader"),
    [
        pytest.param(THREE, restarts(1, 2, 3), 1, id="rolling"),
        pytest.param(THREE, restarts(3, 2, 1), 2, id="rolling-down"),
        pytest.param(THREE, restarts(3, 3), 1, id="highest"),
        pytest.param(THREE, restarts(1, 1), 3, id="lowest"),
        pytest.param(TWO, restarts(1, 2, 1), 2, id="pair"),
        pytest.param(THREE, "5 partition 1/2,3 8\n17 restart 2 1\n", 3, id="lowest-cut-off"),
        pytest.param(THREE, "0 slow-data 1 0.05\n1 kv.put 1 100 y 20000\n" + restarts(1, 2), 3, id="copy"),
    ],
)
def test_key_keeps_its_time(head, faults, reader):
    pause = 3 if "partition" in faults else 0  # the token's timeout and the consensus
    plan = head + client(1, 1)
    end = WRITTEN_AT + TTL + LATE + pause
    found = expired_at(plan, faults, reader=reader, end=end + 1)
    assert WRITTEN_AT + TTL <= found <= end


def test_time_without_quorum_does_not_count():
    outage = 10
    due = WRITTEN_AT + TTL + outage
    found = expired_at(THREE, f"5 partition 1/2/3 {outage}\n", reader=2, first_read=due - 1, end=due + 4)
    assert due <= found <= due + 3


def test_restart_of_all_nodes_gives_the_full_time():
    faults = each(10, "crash") + each(11, "start")
    assert 11 + TTL <= expired_at(THREE, faults, reader=2, first_read=30, end=34) <= 11 + TTL + 2


@pytest.fixture
def servers(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    return Servers(*SETUPS["three"])


def put_with_ttl(ask, ttl):
    lease = kv.own_lease(b"k", 1)
    assert isinstance(ask(kv.PutWithTtl(kv.Put(b"k", lease=lease), ttl)), kv.Found)
    return lease


def test_lease_that_a_client_renews_gets_its_full_time_in_a_new_ring(servers):
    ask = servers.clients[1].ask
    of_key, of_client = put_with_ttl(ask, 60), ask(kv.Grant(60)).lease
    servers.pass_time(30)
    servers.nodes[3].power_off()
    servers.write(1, b"after", b"1")
    assert ask(kv.TimeToLive(of_client)).ttl >= 58
    assert 29 <= ask(kv.TimeToLive(of_key)).ttl <= 31


def test_node_that_has_missed_a_renewal_does_not_end_the_key_early(servers):
    """A renewal changes nothing that the nodes compare."""
    ask = servers.clients[2].ask
    lease = put_with_ttl(ask, 30)
    servers.pass_time(25)
    servers.split_link([1], 15)
    servers.pass_time(5)
    assert ask(kv.Renew(lease)).ttl == 30
    servers.pass_time(28)
    assert servers.clients[1].ask(kv.Range(b"k")).total == 1
    servers.pass_time(5)
    assert ask(kv.Range(b"k")).total == 0


def lifetime(servers, *, interval=None, meanwhile=lambda: None):
    """Return the seconds until a new key is deleted. Another key is written at each `interval`."""
    watcher = servers.clients[max(servers.clients)]
    began = servers.now
    put_with_ttl(servers.clients[min(2, len(servers.clients))].ask, TTL)
    watcher.ask(kv.Watch(b"k"))
    meanwhile()

    def is_deleted():
        results = (answer.result for answer in watcher.answers if isinstance(answer.result, kv.Changes))
        return any(event.is_deletion for result in results for event in result.events)

    while not servers.wait(is_deleted, interval or 2 * TTL):
        assert servers.now < began + 2 * TTL
        servers.write(1, b"other", b"")
    return servers.now - began


@pytest.mark.parametrize("interval", [None, 1.2, 2.0])
def test_key_expires_on_time_in_a_ring_that_holds_its_token(monkeypatch, interval):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    assert TTL <= lifetime(Servers(*SETUPS["three"], token=3000), interval=interval) <= TTL + 0.5


@pytest.mark.parametrize("idle", [0.0, 1.0, 4.25])
def test_key_expires_on_time_on_a_single_node(monkeypatch, idle):
    """Its messages do not move the token."""
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    servers = Servers(1, "", "", token=10_000)
    servers.pass_time(idle)
    assert TTL <= lifetime(servers) <= TTL + 0.5


@pytest.mark.parametrize(("old", "new"), [(1000, 10_000), (10_000, 1000)])
def test_key_expires_on_time_after_a_reload_has_changed_the_token_timeout(monkeypatch, old, new):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    model = Servers(*SETUPS["three"], token=new).nodes[1]
    times = {key: value for key, value in model.options.keys.items() if "totem." in key}
    servers = Servers(*SETUPS["three"], token=old)

    def reload():
        servers.pass_time(1.8)
        for node in servers.nodes.values():
            node.config_files.settings = model.config_files.settings
            node.options = replace(node.options, keys={**node.options.keys, **times})
        servers.nodes[1].reload()

    assert TTL <= lifetime(servers, meanwhile=reload) <= TTL + 0.5
    assert servers.nodes[1].executive.totem.core.configured.hold == model.config_files.settings.hold
