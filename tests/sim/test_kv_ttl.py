"""A write with a ttl is one call, which all members apply alike."""

import pytest

import libais.kv
from aisexec.services.data.kv import engine
from aisexec.services.data.kv.messages import RELEASED_AT_ONCE
from aisexec_ipc import kv
from aisexec_ipc.state_keys import COPYING
from aisexec_tools.sim.cluster.clients import PROGRAMS
from tests.harness.shared.sim.catching_up import state_of
from tests.harness.shared.sim.kv_plans import THREE, checked, client, reads, simulate
from tests.harness.shared.sim.kv_servers import LEADER, SETUPS, Servers, StoreClient

FIRST, SECOND = kv.own_lease(b"k", 1), kv.own_lease(b"k", 2)
IF_MISSING = (kv.Compare(b"k", kv.Target.VERSION),)


@pytest.fixture
def store_client(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)


def write(lease, compares=(), ttl=300, **options):
    return kv.PutWithTtl(kv.Put(b"k", lease=lease, **options), ttl, compares)


def leases(cluster):
    (found,) = {one.ask(kv.ListLeases()).leases for one in cluster.clients.values()}
    return found


def limit_leases(monkeypatch, count):
    for function, limits in engine.WRITE_LIMITS.items():
        monkeypatch.setitem(engine.WRITE_LIMITS, function, limits._replace(leases=count))


def listed(calls):
    return [call.result.leases for call in calls if isinstance(call.request, kv.ListLeases)]


@pytest.mark.usefixtures("store_client")
def test_only_the_lease_of_the_key_remains():
    cluster = Servers(*SETUPS["three"])
    ask = cluster.clients[1].ask
    assert ask(write(FIRST, keeps_value=True)) == kv.Failure(kv.Error.KEY_NOT_FOUND)
    assert ask(write(FIRST, ttl=kv.TTL_MAX + 1)) == kv.Failure(kv.Error.TTL_TOO_LARGE)
    assert leases(cluster) == ()
    assert ask(write(FIRST, IF_MISSING)).succeeded
    assert not ask(write(SECOND, IF_MISSING)).succeeded
    assert ask(write(FIRST)) == kv.Failure(kv.Error.LEASE_EXISTS)
    assert leases(cluster) == (FIRST,)
    assert ask(write(SECOND)).total == 1
    assert leases(cluster) == (SECOND,)


@pytest.mark.usefixtures("store_client")
def test_new_key_is_written_once_in_a_process_that_has_imported_the_library():
    """The library makes a result without keys false."""
    ask = Servers().clients[1].ask
    assert not libais.kv.Found(1, 0, ())
    assert ask(write(FIRST)).total == 0
    assert [entry.version for entry in ask(kv.Range(b"k")).entries] == [1]


@pytest.mark.usefixtures("store_client")
def test_limit_of_leases_has_its_own_error(monkeypatch):
    limit_leases(monkeypatch, 1)
    ask = Servers().clients[1].ask
    ask(kv.Grant(300))
    assert ask(write(FIRST)) == kv.Failure(kv.Error.TOO_MANY_LEASES)


@pytest.mark.usefixtures("store_client")
@pytest.mark.parametrize("is_local", [True, False])
def test_leader_key_ends_with_the_machine_that_wrote_it(is_local):
    cluster = Servers()
    cluster.clients[1].ask(kv.PutWithTtl(kv.Put(LEADER, b"alpha", kv.own_lease(LEADER, 1)), 300), is_local)
    cluster.pass_time(0.5)
    cluster.nodes[1].power_off()
    cluster.write(2, b"after", b"1")
    cluster.pass_time(3)
    assert cluster.clients[2].ask(kv.Range(LEADER)).total == (0 if is_local else 1)


def test_journals_keep_one_lease_and_the_key_expires_after_a_power_cut():
    plan = THREE + client(2, 1, "ttl a 8 5 0.1")
    plan += "".join(f"4 unplug {node}\n5 start {node}\n" for node in (1, 2, 3))
    calls = checked(simulate(plan + client(9, 2, "read") + client(22, 3, "read") + "heal 23\n"))
    assert reads(calls, 0) == [[b"a"], []]
    assert list(map(len, listed(calls))) == [1, 1, 0]


@pytest.mark.tier("test")
def test_node_that_copies_the_store_repeats_a_write_with_its_ttl():
    plan = THREE + "0 slow-data 1 0.05\n" + client(1, 1, "put y 20000") + "2 lose 3\n2.1 start 3\n"
    simulation = simulate(plan + client(3, 1, "ttl a 60 1 0.1") + client(7, 3, "read") + "heal 8\n")
    during = state_of(simulation, 3, 3.1)
    calls = checked(simulation)
    assert during == [(True, COPYING)]
    assert reads(calls, 7) == [[b"a", b"y"]]


@pytest.mark.usefixtures("store_client")
@pytest.mark.parametrize(
    "change",
    [kv.Delete(b"k"), kv.Delete(b"a", b"z"), kv.Put(b"k"), kv.Txn((), (kv.Delete(b"k"), kv.Put(b"other")))],
    ids=["delete", "range", "put", "transaction"],
)
def test_lease_ends_with_its_key(change):
    cluster = Servers(*SETUPS["three"])
    ask = cluster.clients[2].ask
    ask(write(FIRST))
    ask(kv.Put(b"k", b"keeps its ttl", keeps_lease=True))
    assert leases(cluster) == (FIRST,)
    ask(change)
    assert leases(cluster) == ()


@pytest.mark.usefixtures("store_client")
def test_key_with_a_ttl_is_refreshed_at_the_limit_of_leases(monkeypatch):
    limit_leases(monkeypatch, 1)
    cluster = Servers()
    ask = cluster.clients[1].ask
    ask(write(FIRST))
    assert ask(write(SECOND)).total == 1
    assert leases(cluster) == (SECOND,)
    ask(kv.Put(b"attached", lease=SECOND))
    assert ask(write(FIRST)) == kv.Failure(kv.Error.TOO_MANY_LEASES)


@pytest.mark.usefixtures("store_client")
def test_deletion_of_many_keys_ends_their_leases_but_not_that_of_a_client():
    cluster = Servers(*SETUPS["three"])
    ask = cluster.clients[2].ask
    chosen = ask(kv.Grant(3600, kv.own_lease(b"an id that a client of etcd may choose", 1))).lease
    ask(kv.Put(b"token/of the client", lease=chosen))
    for number in range(RELEASED_AT_ONCE + 10):
        key = b"token/%d" % number
        ask(kv.PutWithTtl(kv.Put(key, lease=kv.own_lease(key, 1)), 3600))
    ask(kv.Delete(b"token/", kv.prefix_end(b"token/")))
    revision = ask(kv.Range(b"token/")).revision
    assert cluster.wait(lambda: ask(kv.ListLeases()).leases == (chosen,), 1)
    assert leases(cluster) == (chosen,)
    assert ask(kv.Range(b"token/")).revision == revision
