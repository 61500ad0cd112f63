"""Debian's etcdctl works with the gateway."""

import json
import select

import pytest

from aisexec_tools.testing import dev_node
from tests.gateway.servers import TIMEOUT, gateway, need_program
from tests.harness.shared.gateway.etcdctl import Etcdctl
from tests.harness.wait import wait_until


@pytest.fixture
def etcdctl(url):
    need_program("etcdctl", "etcd-client")
    return Etcdctl(url)


def lines(process, count):
    return [process.stdout.readline().strip() for _ in range(count)]


def test_put_get_and_del(etcdctl):
    assert etcdctl("put", "k/1", "one") == etcdctl("put", "k/2", "two") == ["OK"]
    assert etcdctl("get", "--prefix", "k/", "--order=DESCEND") == ["k/2", "two", "k/1", "one"]
    assert etcdctl("del", "--prefix", "k/") == ["2"]
    assert etcdctl("get", "k/1") == []


def test_txn(etcdctl):
    script = 'create("t") = "0"\n\nput t first\n\nget t\n\n'
    assert etcdctl("txn", stdin=script) == ["SUCCESS", "OK"]
    assert etcdctl("txn", stdin=script) == ["FAILURE", "t", "first"]


def test_watch_shows_old_and_new_changes(etcdctl):
    begin = etcdctl.revision() + 1
    etcdctl("put", "w/1", "old")
    with etcdctl.running("watch", "--prefix", "w/", f"--rev={begin}") as watch:
        assert lines(watch, 3) == ["PUT", "w/1", "old"]
        etcdctl("del", "w/1")
        assert lines(watch, 2) == ["DELETE", "w/1"]


def test_lease(etcdctl):
    lease = etcdctl("lease", "grant", "600")[1]
    etcdctl("put", "leased", "x", f"--lease={lease}")
    assert etcdctl("lease", "keep-alive", "--once", lease)[-1] == "TTL(600)"
    assert etcdctl("lease", "timetolive", "--keys", lease)[-1] == "keys([leased])"
    assert lease in etcdctl("lease", "list")
    etcdctl("lease", "revoke", lease)
    assert etcdctl("get", "leased") == []


@pytest.mark.parametrize("command", [["lock", "--ttl=600", "mutex"], ["elect", "election", "me"]], ids=str)
def test_second_candidate_waits_for_the_first(etcdctl, command):
    prefix = "mutex/" if command[0] == "lock" else "election/"

    def keys():
        return etcdctl("get", "--prefix", "--keys-only", "--sort-by=CREATE", prefix)

    with etcdctl.running(*command) as first:
        held = lines(first, 1)
        with etcdctl.running(*command) as second:
            wait_until(lambda: len(keys()) == 2, TIMEOUT, "the second candidate's key")
            both = keys()
            assert both[:1] == held
            assert select.select([second.stdout], [], [], 0)[0] == []
            etcdctl("del", both[0])
            assert lines(second, 1) == both[1:]


def test_endpoint_health_status_and_members(etcdctl, url):
    assert etcdctl("endpoint", "health")[:3] == [url, "is", "healthy:"]
    assert "true," in etcdctl("endpoint", "status")
    assert etcdctl("member", "list").count(f"{url},") == 2  # as its peer URL and its client URL


def test_size_of_an_empty_store_can_be_divided_by(tmp_path):
    need_program("etcdctl", "etcd-client")
    with dev_node() as node, gateway(node, tmp_path) as url:
        (endpoint,) = json.loads("".join(Etcdctl(url)("endpoint", "status", "--write-out=json")))
    assert endpoint["Status"]["dbSizeInUse"] / endpoint["Status"]["dbSize"] == 1


def test_unserved_call_is_unimplemented(etcdctl):
    assert "Unimplemented" in etcdctl("user", "list", status=1)


def test_snapshot_names_the_backup_command(etcdctl, tmp_path):
    assert "aisctl state backup" in " ".join(etcdctl("snapshot", "save", str(tmp_path / "db"), status=5))
