"""The gateway tells its clients when the daemon is gone, and serves again when it is back."""

import json
import signal
from contextlib import closing

import pytest

from tests.gateway.clients import GrpcClient, JsonClient
from tests.gateway.servers import TIMEOUT
from tests.harness.wait import wait_until

KEY = {"key": "YQ=="}
WATCH = {"create_request": KEY}


def wait_healthy(client):
    wait_until(lambda: client.request("GET", "/health")[0] == 200, TIMEOUT, "the gateway to reconnect")


def test_restart_of_the_daemon_ends_watches_and_keeps_keys(node, url):
    with closing(JsonClient(url)) as client, closing(GrpcClient(url)) as grpc:
        written = client.call("kv/put", {**KEY, "value": "Yg=="})["header"]
        watches = [client.watch(WATCH), grpc.watch(WATCH), grpc.watch(WATCH, headers=[("hasleader", "true")])]
        assert all(next(watch)["created"] for watch in watches)
        node.stop()
        errors = [error for watch in watches for error in watch]
        assert [error["code"] for error in errors] == [14, 14, 14]
        assert [error["message"] == "etcdserver: no leader" for error in errors] == [False, False, True]
        assert client.request("GET", "/health")[0] == 503
        assert client.call("kv/put", KEY) == {"code": 14, "message": "etcdserver: no leader", "http": 503}
        node.start()
        wait_healthy(client)
        answer = grpc.call("kv/range", KEY)
        assert answer["kvs"][0]["value"] == "Yg=="
        assert answer["header"]["cluster_id"] == written["cluster_id"]
        assert int(answer["header"]["raft_term"]) >= int(written["raft_term"])


def test_watch_leaves_its_connection_open_like_etcd(node, url):
    """Patroni interrupts a watch by its connection's socket, which http.client drops on Connection: close."""
    with closing(JsonClient(url)) as client:
        wait_healthy(client)
        connection = client._connection
        connection.request("POST", "/v3/watch", json.dumps(WATCH))
        response, sock = connection.getresponse(), connection.sock
        assert sock is not None
        assert json.loads(response.readline())["result"]["created"]
        node.stop()
        assert json.loads(response.read())["error"]["code"] == 14
        node.start()
        wait_healthy(client)
        assert connection.sock is sock


@pytest.mark.tier("all")
def test_hung_daemon_ends_watches(node, url):
    with closing(JsonClient(url)) as client:
        watch = client.watch(WATCH)
        assert next(watch)["created"]
        node._daemon.send_signal(signal.SIGSTOP)
        try:
            assert [error["code"] for error in watch] == [14]
        finally:
            node._daemon.send_signal(signal.SIGCONT)
        wait_healthy(client)


@pytest.mark.tier("all")
def test_idle_watch_is_told_of_progress(url):
    with closing(JsonClient(url)) as client:
        wait_healthy(client)
        with closing(client.watch({"create_request": {**KEY, "progress_notify": True}})) as watch:
            assert next(watch)["created"]
            header = client.call("kv/put", {"key": "Yg=="})["header"]
            assert {"header": header} in watch
