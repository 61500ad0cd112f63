"""HAProxy follows a service through the exporters' /active/SERVICE, with the lines of the manual."""

from __future__ import annotations

import contextlib
import http.client
import shutil
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.pages import ROOT, blocks
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.alone, pytest.mark.tier("all")]

TIMEOUT = 30
PORT = 9674
DEFAULTS = "defaults\n mode http\n timeout connect 5000\n timeout client 50000\n timeout server 50000\n"
"""What matters of the section in Debian's haproxy.cfg."""
SERVER = """
import http.server, socketserver
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.connection.getsockname()[0].encode())
socketserver.TCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 8080), Handler).serve_forever()
"""


class Site:
    """Nodes 1 and 2 run the service and the exporters. Node 3 votes, and runs HAProxy and the client."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.exporters = {nodeid: self.start_exporter(nodeid) for nodeid in (1, 2)}

    def start_exporter(self, nodeid: int):
        node = self.cluster[nodeid]
        command = [sys.executable, "-m", "aisexec_tools.monitoring.exporter.command"]
        exporter = node.popen([*command, "--address", node.host.address, "--state-dir", node.directory])
        assert exporter.stdout.readline()
        return exporter

    def request(self, nodeid: int, port: int, path: str, verb: str = "GET") -> tuple[int, str]:
        """Ask from the node itself, which a cut does not prevent. The status is 0 without an answer."""
        node = self.cluster[nodeid]
        client = http.client.HTTPConnection(node.host.address, port, timeout=5)
        with inside(node), contextlib.closing(client):
            try:
                client.request(verb, path, headers={"Host": "shop.example"})
                answer = client.getresponse()
                return answer.status, answer.read().decode()
            except OSError:
                return 0, ""

    def status(self, nodeid: int, service: str = "web", verb: str = "GET") -> int:
        return self.request(nodeid, PORT, f"/active/{service}", verb)[0]

    def serves(self, nodeid: int) -> bool:
        return self.request(3, 80, "/") == (200, self.cluster[nodeid].host.address)

    def wait_served(self, nodeid: int) -> None:
        wait_until(lambda: self.serves(nodeid), TIMEOUT, f"an answer of node {nodeid} through HAProxy")

    @contextlib.contextmanager
    def always(self, condition) -> Iterator[None]:
        done, results = threading.Event(), []

        def poll() -> None:
            while not done.wait(0.01):
                results.append(condition())

        thread = threading.Thread(target=poll)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        assert results
        assert all(results), f"{results.count(False)} of {len(results)} failed"

    def is_not_twice(self) -> bool:
        """The first node is asked again, because a move can finish between two requests."""
        return not all(self.status(nodeid) == 200 for nodeid in (1, 2, 1))

    def aisctl(self, *arguments: str) -> None:
        self.cluster[3].run([AISCTL, *arguments])


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    need("aaa")
    if not (haproxy := shutil.which("haproxy", path="/usr/sbin:/usr/local/sbin")):
        pytest.skip("needs package: haproxy")
    (tmp_path / "server.py").write_text(SERVER)
    run = f'run = "{sys.executable}" "{tmp_path}/server.py"'
    settings = Settings(totem={"token": 1000, "token_coefficient": 0, "lease": 6000})
    with Cluster("aaa", tmp_path, settings) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(f"service web {{\n {run}\n nodes = node1 node2\n}}\n")
        cluster.start()
        pages = [ROOT / "docs/operating/alerts.md"]
        (lines,) = (block.text for block in blocks(pages) if "httpchk" in block.text)
        for nodeid in (1, 2):
            lines = lines.replace(f" 10.0.0.{nodeid}:", f" {cluster[nodeid].host.address}:")
        (tmp_path / "haproxy.cfg").write_text(DEFAULTS + lines)
        site = Site(cluster)
        cluster[3].popen([haproxy, "-db", "-f", tmp_path / "haproxy.cfg"])
        wait_until(lambda: site.status(1) == 200, TIMEOUT, "the start of the service")
        site.wait_served(1)
        yield site


@pytest.mark.timeout(240)
def test_haproxy_follows_a_move_a_restart_and_a_cut(site: Site) -> None:
    cluster = site.cluster
    for verb in ("GET", "HEAD", "OPTIONS"):
        assert [site.status(1, verb=verb), site.status(2, verb=verb)] == [200, 503]
        assert {site.status(1, name, verb) for name in ("mail", "", "web/", "%ff")} == {404}

    with site.always(site.is_not_twice):
        site.aisctl("service", "move", "web", "node2")
        assert site.status(1) == 503
        site.wait_served(2)
        wait_until(lambda: all(site.serves(2) for _ in range(4)), TIMEOUT, "node 1 to be marked as down")

        for number in (signal.SIGRTMIN, signal.SIGKILL):
            with site.always(lambda: site.status(2) == 200 and site.serves(2)):
                cluster[2].signal(number)
                cluster[2].wait()
                cluster.start()
                site.aisctl("status", "--wait")

        cluster.partition((1, 3), (2,))
        site.wait_served(1)
        assert site.status(2) == 503
        cluster.heal()
        cluster.wait_formed()


@pytest.mark.timeout(240)
def test_silent_daemon_keeps_its_answer_only_while_the_service_cannot_move(site: Site) -> None:
    cluster = site.cluster
    with site.always(site.is_not_twice):
        cluster[1].pause()
        assert site.status(1) == 200
        site.wait_served(2)
        cluster[1].resume()
        cluster.wait_formed()
        site.aisctl("status", "--wait")

    # The exporter has to learn of the shutdown from a daemon that is gone.
    site.exporters[2].send_signal(signal.SIGSTOP)
    cluster[2].stop()
    site.exporters[2].send_signal(signal.SIGCONT)
    assert site.status(2) == 503
    cluster.start()
    site.wait_served(1)

    site.aisctl("maintenance", "on")
    with site.always(lambda: site.status(1) == 200):
        cluster[1].stop()
        with pytest.raises(AssertionError):
            wait_until(lambda: site.status(1) != 200, 8, "more than a lease")
    site.exporters[1].kill()
    site.exporters[1].wait()
    site.start_exporter(1)
    assert site.status(1) == site.status(1, "mail") == 503
    cluster.start()
    wait_until(lambda: site.status(1) == 200, TIMEOUT, "the new daemon's report")
