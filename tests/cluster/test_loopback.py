"""Three real daemons on loopback addresses provide every service. They need no privilege."""

import os
import shlex
import subprocess
import sys
from contextlib import ExitStack
from itertools import islice
from pathlib import Path
from unittest import SkipTest

import pytest

import libais
from aisexec.host.guard_files import name_of
from aisexec_tools.lab import why_no_network
from aisexec_tools.testing import Cluster
from libais import cfg, ckpt, cpg, lck, msg
from tests.conftest import need
from tests.harness.wait import wait_until

TIMEOUT = 60.0

SERVER = """
import os, signal, libais
with libais.connect(timeout=60) as cluster:
    cluster.kv.put("server", f"{os.getpid()} {os.environ['AISEXEC_SOCKET_DIR']}")
signal.pause()
"""


@pytest.fixture(scope="module")
def nodes():
    with Cluster(loopback=True) as cluster:
        yield cluster


def connect(node):
    with node.selected():
        return libais.connect(timeout=TIMEOUT)


def handle(service, node):
    with node.selected():
        return service.Handle(retry_for=TIMEOUT)


def test_all_nodes_deliver_messages_in_one_order(nodes):
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(node)) for node in nodes]
        groups = [stack.enter_context(connection.group("order")) for connection in connections]
        for group in groups:
            next(event for event in group if isinstance(event, cpg.ConfigChange) and len(event.members) == 3)
        for number in range(60):
            groups[number % 3].send(b"%d" % number)
        orders = []
        for group in groups:
            numbers = (int(event.message) for event in group if isinstance(event, cpg.Deliver))
            orders.append(list(islice(numbers, 60)))
    assert orders[0] == orders[1] == orders[2]
    assert sorted(orders[0]) == list(range(60))


def test_a_lock_excludes_another_node(nodes):
    with connect(nodes[1]) as first, connect(nodes[2]) as second:
        with first.lock("report", timeout=TIMEOUT) as old:
            old_token = old.number
            with pytest.raises(TimeoutError), second.lock("report", timeout=0):
                pass
        with second.lock("report", timeout=TIMEOUT) as new:
            assert new.number > old_token


def test_another_node_reads_a_checkpoint(nodes):
    with handle(ckpt, nodes[1]) as first, first.mapping("sessions", durable=True) as written:
        written[b"alice"] = b"17"
    with handle(ckpt, nodes[3]) as third, third.mapping("sessions", durable=True) as read:
        assert read[b"alice"] == b"17"


def test_a_queue_receives_from_another_node(nodes):
    with handle(msg, nodes[1]) as first, first.open("orders", create=True, durable=True) as orders:
        with handle(msg, nodes[2]) as second:
            second.send("orders", b"17 apples")
        assert orders.get(TIMEOUT).data == b"17 apples"


def test_another_node_watches_the_store(nodes):
    with connect(nodes[2]) as writer, connect(nodes[3]) as reader:
        watch = reader.kv.watch("colour")
        writer.kv.put("colour", "green")
        assert watch.get(TIMEOUT).entry.value == b"green"


def test_a_partition_skips_the_test(nodes):
    with pytest.raises(SkipTest, match="needs network namespaces"):
        nodes.isolate(3)
    nodes.heal()
    assert sorted(nodes[3].view().members) == [1, 2, 3]


def server_on(candidates, store):
    """Wait until the server has registered through one of these nodes. Return that node and its pid."""

    def registered():
        entry = store.get("server")
        pid, _, directory = (entry.value.decode() if entry else "").partition(" ")
        return [(node, int(pid)) for node in candidates if str(node.directory) == directory]

    return wait_until(registered, TIMEOUT, candidates[0].log, 0.05)[0]


def test_a_second_cluster_fails_over_and_leaves_nothing_behind(nodes, tmp_path):
    program = tmp_path / "the server.py"
    program.write_text(SERVER)
    command = shlex.join([sys.executable, str(program)])
    services = f"service server {{\n    run = {command}\n    nodes = node2 node3\n}}\n"
    with Cluster(loopback=True) as second, connect(second[1]) as client, handle(lck, second[1]) as locks:
        for node in second:
            (node.directory / "amf.conf").write_text(services)
        with handle(cfg, second[1]) as configuration:
            configuration.reload_config()
        lost, old_pid = server_on(second.nodes, client.kv)
        with handle(lck, lost) as lost_locks:
            old_token = lost_locks.exclusive("leader", timeout=TIMEOUT).number
            lost.kill()

        _, new_pid = server_on([node for node in second if node is not lost], client.kv)
        assert not Path(f"/proc/{old_pid}").exists()
        with locks.exclusive("leader", timeout=TIMEOUT) as lock:
            assert lock.number > old_token

        lost.start()
        second.settle()
        with connect(lost) as returned:
            assert returned.kv.get("server").value.startswith(b"%d " % new_pid)
        names = [lost.directory.parent.name, *(f"{name_of(node.directory)}." for node in second)]

    assert not Path(f"/proc/{new_pid}").exists()
    files = [*os.listdir("/run"), *os.listdir("/dev/shm")]
    assert [file for file in files if any(name in file for name in names)] == []
    with connect(nodes[1]) as other:
        assert other.kv.get("server") is None


@pytest.mark.tier("ci")
def test_the_fixture_falls_back_to_loopback(tmp_path):
    (tmp_path / "test_user.py").write_text(
        'pytest_plugins = ["aisexec_tools.testing.fixtures"]\n'
        "def test_partition(aisexec_cluster):\n"
        "    assert aisexec_cluster[3].view().quorate\n"
        "    aisexec_cluster.isolate(3)\n"
    )
    too_long_for_sockets = tmp_path / ("x" * 100)
    too_long_for_sockets.mkdir()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment.update(PATH=tmp_path, TMPDIR=too_long_for_sockets, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    command = [sys.executable, "-m", "pytest", "-rs"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "needs network namespaces to isolate a node: command not found: ip" in done.stdout


def test_loopback_is_no_fallback_where_namespaces_work():
    """A broken probe would otherwise skip every test that isolates a node."""
    need("aaa")
    assert why_no_network() == ""
