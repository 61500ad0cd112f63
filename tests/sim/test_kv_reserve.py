"""The store's reserve, with small limits: who may use it, and that all replicas decide alike."""

import itertools
from unittest.mock import patch

import pytest

from aisexec.node.connections import Connections
from aisexec.services.data.kv.catch_up import CatchUp
from aisexec.services.data.kv.engine import WRITE_LIMITS
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.cluster.settling import is_synchronised
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.harness.shared.sim.nodes import store_of

NO_SPACE = kv.Failure(kv.Error.NO_SPACE, 0)
NUMBERS = itertools.count(5000)
GROWTH = {
    "keys": lambda: kv.Put(b"k%d" % next(NUMBERS), b"v"),
    "bytes": lambda: kv.Txn((), (kv.Put(b"k%d" % next(NUMBERS), bytes(2000)),), ()),
    "leases": lambda: kv.Grant(1000),
}


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    for function, limits in WRITE_LIMITS.items():
        factor = 2 if function.name.startswith("RESERVE") else 1
        small = limits._replace(keys=6 * factor, size=5000 * factor, leases=3 * factor)
        monkeypatch.setitem(WRITE_LIMITS, function, small)
    return Servers(3, "", "")


def connect(cluster, nodeid, is_application=False):
    with patch.object(Connections, "is_application", return_value=is_application):
        return cluster.admit(cluster.nodes[nodeid], next(NUMBERS), kv.SERVICE_NAME, StoreClient)


def fill(client, unit):
    """Return the number of calls that succeed before the store refuses one."""
    results = [client.ask(GROWTH[unit]()) for _ in range(14)]
    assert {result for result in results if isinstance(result, kv.Failure)} == {NO_SPACE}
    return results.index(NO_SPACE)


def succeeds(client, request):
    return not isinstance(client.ask(request), kv.Failure)


def common_contents(cluster):
    def serves(nodeid):
        return is_synchronised(cluster.nodes[nodeid], (1, 2, 3)) and store_of(cluster, nodeid).is_complete

    assert cluster.wait(lambda: all(map(serves, cluster.nodes)), 30)
    stores = [store_of(cluster, nodeid).replica.store for nodeid in cluster.nodes]
    first, *others = [(store.read(b"\0", kv.TO_THE_END), sorted(store.leases)) for store in stores]
    assert others == [first, first]
    return first


def restart(cluster, *nodeids):
    nodes = [cluster.nodes[nodeid] for nodeid in nodeids]
    for node in nodes:
        node.leave()
    assert cluster.wait(lambda: not any(node.up for node in nodes), 30)
    for node in nodes:
        node.start()


@pytest.mark.parametrize(("unit", "share", "reserve"), [("keys", 5, 6), ("bytes", 2, 2), ("leases", 3, 3)])
def test_application_fills_its_share_and_the_reserve_outlasts_a_restart(cluster, unit, share, reserve):
    assert fill(connect(cluster, 1, is_application=True), unit) == share
    assert fill(cluster.clients[2], unit) == reserve
    before = common_contents(cluster)
    restart(cluster, 1, 2, 3)
    assert common_contents(cluster) == before
    application = connect(cluster, 3, is_application=True)
    assert fill(application, unit) == 0
    for request in kv.Put(b"first", b"2"), kv.Range(b"k", b"l"), kv.Delete(b"k", b"l"):
        assert succeeds(application, request)
    assert [entry.value for entry in common_contents(cluster)[0]] == [b"2"]


def test_replicas_agree_on_calls_during_a_join_and_a_copy(cluster):
    root, application, late = cluster.clients[1], connect(cluster, 2, is_application=True), cluster.nodes[3]
    late.leave()
    assert cluster.wait(lambda: not late.up, 30)
    for _ in range(60):  # with this history, the copy has several parts
        cluster.write(1, b"first", bytes(4000))
    fill(application, "keys")
    with patch.object(CatchUp, "keep", autospec=True, side_effect=CatchUp.keep) as keep:
        for step in range(2000):
            if step == 5:
                late.start()
            root.send(pack_call(1, kv.Put(b"leader", b"alpha")))
            application.send(pack_call(1, GROWTH["keys"]()))
            cluster.pass_time(0.002)
            if late.up and store_of(cluster, 3).is_complete:
                break
    assert any(call.args[1] == kv.Put(b"leader", b"alpha") for call in keep.call_args_list)
    cluster.pass_time(1)
    leader = common_contents(cluster)[0][-1]
    results = [answer.result for answer in root.answers]
    assert leader.version == len(results) > 0
    assert NO_SPACE not in results
    assert {answer.result for answer in application.answers} == {NO_SPACE}
