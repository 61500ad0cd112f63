"""What tests/sim/test_kv_long_requests.py shares with other tests."""

from __future__ import annotations

from aisexec_ipc import kv


def store_of(cluster, nodeid):
    return cluster.nodes[nodeid].executive._by_socket[kv.SERVICE_NAME]
