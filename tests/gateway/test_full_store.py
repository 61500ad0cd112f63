"""A full store raises etcd's NOSPACE alarm, which ends as soon as there is room again."""

from contextlib import closing

import pytest

from aisexec_ipc import kv
from tests.gateway.clients import JsonClient
from tests.gateway.servers import gateway, need_program
from tests.harness.shared.gateway.etcdctl import Etcdctl

pytestmark = pytest.mark.tier("ci")

ONE_ITEM_FILLS = {
    "keys": f"kv.KEYS_MAX = {kv.ITEMS_MAX}",
    "bytes": f"kv.STORE_BYTES_MAX = {kv.REQUEST_BYTES_MAX}",
    "leases": "kv.LEASES_MAX = 1",
}


def test_store_is_full_whenever_a_valid_request_may_not_fit():
    keys, size = kv.KEYS_MAX - kv.ITEMS_MAX, kv.STORE_BYTES_MAX - kv.REQUEST_BYTES_MAX
    assert not kv.is_full(keys, size, kv.LEASES_MAX - 1)
    assert all([kv.is_full(keys + 1, 0, 0), kv.is_full(0, size + 1, 0), kv.is_full(0, 0, kv.LEASES_MAX)])


@pytest.mark.parametrize("limit", ONE_ITEM_FILLS)
def test_alarm_lasts_until_space_is_freed_and_maintenance_succeeds(node, tmp_path, limit):
    need_program("etcdctl", "etcd-client")
    prelude = f"from aisexec_ipc import kv; {ONE_ITEM_FILLS[limit]}"
    with gateway(node, tmp_path, prelude=prelude) as url, closing(JsonClient(url)) as client:
        etcdctl = Etcdctl(url)
        lease = etcdctl("lease", "grant", "600")[1]
        etcdctl("put", "a", "b", f"--lease={lease}")
        etcdctl("compact", str(etcdctl.revision()))
        assert "Finished" in etcdctl("defrag")
        assert etcdctl("alarm", "disarm") == []
        assert etcdctl("alarm", "list") == ["memberID:1", "alarm:NOSPACE"]
        assert "alarm:NOSPACE" in etcdctl("endpoint", "status")
        assert client.request("GET", "/health") == (503, {"health": "false", "reason": "ALARM NOSPACE"})
        assert client.request("GET", "/health?serializable=true&exclude=NOSPACE") == (200, {"health": "true"})
        assert client.text("GET", "/readyz") == client.text("GET", "/livez") == (200, "ok\n")
        etcdctl("lease", "revoke", lease)
        assert etcdctl("alarm", "list") == []
        assert "errors" not in client.call("maintenance/status", {})
        assert client.request("GET", "/health") == (200, {"health": "true"})
