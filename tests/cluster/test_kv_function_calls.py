"""Bounds the Python functions that a small write calls. With cold caches, they decide its CPU time."""

import pytest

import libais
from aisexec_ipc import kv
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.testing import dev_node
from tests.harness.function_calls import function_calls
from tests.harness.shared.sim.kv_servers import Servers, StoreClient

pytestmark = pytest.mark.tier("ci")

WRITES = 20
PUT = kv.Put(b"first", bytes(100))
UPDATE = kv.Txn((kv.Compare(b"first", kv.Target.MOD, kv.Relation.GREATER),), (PUT,), (kv.Range(b"first"),))
"""Kubernetes writes with such a transaction."""


@pytest.mark.parametrize(("request_", "most"), [(PUT, 175), (UPDATE, 225)], ids=["put", "transaction"])
def test_function_calls_of_the_store_on_three_nodes(request_, most, monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    client = Servers(3, quorum="", rest="").clients[1]
    with function_calls("aisexec.services.data.kv", "aisexec_ipc.kv") as counted:
        results = [client.ask(request_) for _ in range(WRITES)]
    assert kv.Failure not in map(type, results)
    assert counted.total() / WRITES <= most, counted


def test_function_calls_of_a_put_in_the_library():
    with dev_node() as node, node.selected(), libais.connect() as cluster:
        store, totals = cluster.kv, []
        for _ in range(WRITES):
            with function_calls("libais", "aisexec_ipc") as counted:
                store.put(PUT.key, PUT.value)
            totals.append(counted.total())
    assert min(totals) <= 30, counted  # a slow answer adds rounds of waiting
