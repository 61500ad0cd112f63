"""Three real nodes, each with a TLS gateway, lose and regain quorum."""

import json
import ssl
import sys
from contextlib import ExitStack, closing, suppress
from itertools import islice
from pathlib import Path

import pytest

from aisexec_tools.aisctl.main import main as aisctl
from tests.gateway.clients import GrpcClient, JsonClient
from tests.gateway.random_calls import b64
from tests.gateway.servers import TIMEOUT
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.shared.gateway.tls import TLS_FILES, tls
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

KEY = {"key": b64(b"counter")}
NO_LEADER = "etcdserver: no leader"
TIMED_OUT = "etcdserver: request timed out"


def url_of(node):
    return f"https://{node.host.address}:2379"


def write(client):
    """Put the key until that is acknowledged, and return the key's version."""
    put = {**KEY, "prev_kv": True}
    answer = wait_until(
        lambda: "header" in (one := client.call("kv/put", put)) and one, TIMEOUT, "a write to succeed"
    )
    return int(answer.get("prev_kv", {}).get("version", 0)) + 1


def entries(answers):
    """Yield the key's entry of each event."""
    for answer in answers:
        yield from (event["kv"] for event in answer["events"])


class Gateways:
    """A client runs on the node whose gateway it uses, so that a partition does not cut it off."""

    def __init__(self, cluster, files, cleanup):
        self._cluster, self._files, self._cleanup = cluster, files, cleanup

    def connect(self, kind, nodeid):
        node = self._cluster[nodeid]
        with inside(node):
            client = kind(url_of(node), tls(self._files, self._files / "client-app"))
        return self._cleanup.enter_context(closing(client))

    def watch(self, kind, nodeid, revision=0, **options):
        request = {"create_request": {**KEY, "start_revision": revision}}
        answers = self.connect(kind, nodeid).watch(request, **options)
        self._cleanup.callback(answers.close)
        with inside(self._cluster[nodeid]):
            assert next(answers)["created"]
        return answers


@pytest.fixture
def cluster(new_cluster, tmp_path):
    section = f"kv {{\nlisten: https://0.0.0.0:2379\nleader_key: leader\n{TLS_FILES.format(tmp_path)}}}\n"
    return new_cluster("aaa", Settings(extra=section))


@pytest.fixture
def gateways(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(cluster[1].configuration))
    for words in (["server-cert"], ["client-cert", "app"]):
        assert aisctl(["gateway", *words, "--dir", str(tmp_path)]) == 0
    cluster.start()
    path = tmp_path / "gateways.log"
    with path.open("a") as log, ExitStack() as cleanup:
        for node in cluster.nodes.values():
            process = node.popen([sys.executable, "-m", "aisexec_tools.gateway"], stderr=log)
            assert process.stdout.readline(), path.read_text()
        yield Gateways(cluster, tmp_path, cleanup)
    assert "Traceback" not in path.read_text(), path.read_text()


@pytest.mark.timeout(300)
def test_watch_resumes_on_another_node_after_loss_of_quorum(cluster, gateways):
    expected = {f"node{nodeid}": [url_of(node)] for nodeid, node in cluster.nodes.items()}
    for nodeid in cluster.nodes:
        for kind in (JsonClient, GrpcClient):
            client = gateways.connect(kind, nodeid)
            first = write(client) + 1
            members = client.call("cluster/member/list", {})["members"]
            assert {one["name"]: one["clientURLs"] for one in members} == expected

    writer, minority = gateways.connect(JsonClient, 2), gateways.connect(JsonClient, 1)
    watches = [
        (JsonClient, gateways.watch(JsonClient, 1), TIMED_OUT),
        (GrpcClient, gateways.watch(GrpcClient, 1), TIMED_OUT),
        (GrpcClient, gateways.watch(GrpcClient, 1, headers=[("hasleader", "true")]), NO_LEADER),
    ]
    write(writer)
    seen = [list(entries([next(answers)])) for _, answers, _ in watches]

    connection = minority._connection
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "eg=="}}))
    response, sock = connection.getresponse(), connection.sock
    assert json.loads(response.readline())["result"]["created"]

    cluster.partition([1], [2, 3])
    for _ in range(5):
        last = write(writer)
    assert json.loads(response.read())["error"]["message"] == TIMED_OUT
    wait_until(lambda: minority.call("kv/range", KEY).get("message") == NO_LEADER, TIMEOUT, "no leader")
    assert minority.call("kv/put", KEY) == {"code": 14, "message": NO_LEADER, "http": 503}
    assert minority.request("GET", "/health")[0] == 503
    failed = f"[-]linearizable_read failed: {NO_LEADER}\n"
    assert minority.text("GET", "/readyz/linearizable_read") == (503, f"{failed}\n")
    assert minority.text("GET", "/readyz")[0] == 503
    for path in ("/livez", "/readyz?exclude=linearizable_read"):
        assert minority.text("GET", path) == (200, "ok\n")
    assert connection.sock is sock, "the connection of an ended watch takes further calls"

    for (kind, answers, message), before in zip(watches, seen, strict=True):
        *rest, error = answers
        assert (error["code"], error["message"]) == (14, message)
        before += entries(rest)
        resumed = entries(gateways.watch(kind, 3, int(before[-1]["mod_revision"]) + 1))
        last = write(writer)
        after = islice(resumed, last - int(before[-1]["version"]))
        assert [int(one["version"]) for one in (*before, *after)] == list(range(first, last + 1))

    def write_on_a_new_connection():
        """Node 1 has missed writes. While it copies them, its gateway may close and refuse connections."""
        with suppress(ConnectionError, ssl.SSLEOFError):
            return write(gateways.connect(JsonClient, 1))

    cluster.heal()
    assert wait_until(write_on_a_new_connection, TIMEOUT, "node 1 to serve again") > last


@pytest.mark.tier("all")
def test_gateway_refuses_connections_until_its_new_daemon_serves(cluster, gateways, tmp_path):
    def connect():
        with suppress(ConnectionRefusedError):
            return gateways.connect(JsonClient, 1)

    log = tmp_path / "gateways.log"
    cluster[1].stop()
    cluster.partition([1], [2, 3])
    before = len(log.read_text())
    cluster[1].start()
    wait_until(lambda: "Refusing connections" in log.read_text()[before:], TIMEOUT, log.read_text)
    assert connect() is None
    cluster.heal()
    assert wait_until(connect, TIMEOUT, log.read_text).request("GET", "/health")[0] == 200


@pytest.mark.tier("all")
@pytest.mark.parametrize(("kind", "is_local"), [(JsonClient, True), (GrpcClient, True), (JsonClient, False)])
def test_leader_lease_ends_with_the_machine_of_its_client(cluster, gateways, tmp_path, kind, is_local):
    url = "https://127.0.0.1:2379" if is_local else url_of(cluster[1])
    with inside(cluster[1 if is_local else 3]):
        leader = kind(url, tls(tmp_path, tmp_path / "client-app"))
    key, survivor = {"key": b64(b"leader")}, gateways.connect(JsonClient, 2)
    with closing(leader):
        write(leader)
        lease = leader.call("lease/grant", {"TTL": 600})["ID"]
        assert "header" in leader.call("kv/put", {**key, "value": b64(b"node1"), "lease": lease})
        assert leader.call("lease/keepalive", {"ID": lease})["TTL"]
    cluster[1].kill()
    cluster.wait_formed([2, 3])
    write(survivor)
    assert "kvs" in survivor.call("kv/range", key)
    cluster[2].run([Path(sys.executable).with_name("aisctl"), "node", "confirm-off", "node1", "--yes"])
    for _ in range(3):  # the confirmation and the end of the lease are ordered before the last write
        write(survivor)
    assert ("kvs" in survivor.call("kv/range", key)) != is_local


@pytest.mark.tier("all")
def test_waiter_without_quorum_fails_and_leaves_the_queue_afterwards(cluster, gateways):
    majority, minority = gateways.connect(JsonClient, 2), gateways.connect(GrpcClient, 1)
    write(majority)

    def request():
        return {"name": b64(b"lock"), "lease": majority.call("lease/grant", {"TTL": 600})["ID"]}

    def wait_for_keys(count):
        keys = {"key": b64(b"lock/"), "range_end": b64(b"lock0")}
        wait_until(lambda: majority.call("kv/range", keys).get("count") == str(count), TIMEOUT, "the queue")

    held = majority.call("lock/lock", request())
    lost_answer = minority.begin("lock/lock", request())
    wait_for_keys(2)
    last_answer = gateways.connect(GrpcClient, 3).begin("lock/lock", request())
    wait_for_keys(3)
    cluster.partition([1], [2, 3])
    assert lost_answer() == {"code": 14, "message": NO_LEADER}
    assert minority.call("health", {}) == {"status": 2}
    write(majority)
    majority.call("lock/unlock", {"key": held["key"]})
    cluster.heal()
    assert "key" in last_answer()
    wait_for_keys(1)
