"""Checks that are URLs, on real nodes with a web server that fails, hangs and recovers."""

from __future__ import annotations

import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import cast

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings, encryption
from tests.harness.node import RESTART_TOKEN, AisexecNode
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.executed, pytest.mark.timeout(BUILD_TIMEOUT + 300)]

AISCTL = Path(sys.executable).with_name("aisctl")
TIMEOUT = 60.0
PASSWORD = "hush-hush"

SERVER = """
import http.server, pathlib, sys, time
fault = pathlib.Path(sys.argv[2])
fault.write_text("200")
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with fault.with_suffix(".log").open("a") as log:
            print(self.headers["User-Agent"], file=log)
        while (status := fault.read_text()) in ("hang", ""):
            time.sleep(0.1)
        is_known = self.headers["Authorization"] == "Basic YW5uOmh1c2gtaHVzaA=="
        self.send_response(int(status) if is_known else 401)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""

SERVICE = """
service web {{
    run = /bin/sh -c {run}
    check = http://ann:{password}@localhost:8080/health
    every = 200ms
    check_timeout = 5s
    nodes = node1 node2
    {more}
}}
"""

NODE_CHECKS = f"""
node_check proxy {{
    run = http://ann:{PASSWORD}@127.0.0.1:8081/
    every = 200ms
}}
node_check port {{
    run = tcp://localhost:8081
    every = 200ms
}}
"""


class Site:
    def __init__(self, new_cluster: NewCluster, directory: Path, mix: str, checkout: Path | None) -> None:
        totem = {"token": RESTART_TOKEN, "token_coefficient": 0, **encryption(directory)}
        quorum: dict[str, object] = {"provider": "corosync_votequorum"}
        self.cluster = new_cluster(mix, Settings("knet", totem, quorum, checkout=checkout))
        self.directory = directory
        (directory / "server.py").write_text(SERVER)
        self.server = [sys.executable, "-I", str(directory / "server.py")]

    def service(self, more: str = "") -> str:
        run = f"exec {shlex.join(self.server)} 8080 {self.directory}/web-$SA_AMF_NODE"
        return SERVICE.format(run=shlex.quote(run), password=PASSWORD, more=more)

    def aisctl(self, nodeid: int, *words: str | Path) -> tuple[int, str]:
        node = self.cluster[nodeid]
        argv = ["env", f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}", AISCTL, *words]
        program = node.popen(argv, stderr=subprocess.STDOUT)
        output = program.communicate(timeout=TIMEOUT)[0]
        print(*words, f"\n{output}")
        assert PASSWORD not in output
        return program.returncode, output

    def apply(self, nodeid: int, text: str) -> tuple[int, str]:
        draft = self.directory / "draft.conf"
        draft.write_text(text)

        def attempt() -> tuple[int, str] | None:
            result = self.aisctl(nodeid, "config", "apply", draft, "--yes")
            return None if result[0] == 75 else result

        return wait_until(attempt, TIMEOUT, self.logs)

    def logs(self) -> str:
        return "\n".join(node.log.text(0) for node in self.cluster.nodes.values())

    def wait(self, condition: Callable[[], object]) -> None:
        wait_until(condition, TIMEOUT, self.logs)

    def wait_for_log(self, text: str) -> None:
        self.wait(lambda: text in self.logs())

    def wait_for_tests(self, name: str) -> None:
        """Wait until a server has answered five more requests of the check."""
        log = self.directory / f"{name}.log"
        self.wait(log.exists)
        before = log.read_text().count("aisexec")
        self.wait(lambda: log.read_text().count("aisexec") >= before + 5)

    def checkers(self, nodeid: int) -> set[str]:
        namespace = self.cluster[nodeid].host.name
        pids = subprocess.check_output(["ip", "netns", "pids", namespace], text=True).split()
        listed = subprocess.run(["ps", "-ww", "-o", "pid,args", *pids], capture_output=True, text=True).stdout
        assert PASSWORD not in listed
        return {line.split()[0] for line in listed.splitlines() if "aisexec_guard.url_checker" in line}


def test_failures_restart_and_move_a_service(new_cluster: NewCluster, tmp_path: Path) -> None:
    site = Site(new_cluster, tmp_path, "aa", None)
    for nodeid, node in site.cluster.nodes.items():
        node.popen([*site.server, "8081", tmp_path / f"proxy-{nodeid}"], stderr=subprocess.DEVNULL)
    site.cluster.start()
    assert site.apply(1, NODE_CHECKS + site.service("node_checks = proxy port"))[0] == 0
    site.wait_for_log("web on node1: active")
    site.wait_for_tests("web-node1")
    site.wait_for_tests("proxy-1")
    site.wait(lambda: len(site.checkers(1)) == 3)
    before = site.checkers(1)
    site.wait_for_tests("web-node1")
    assert site.checkers(1) == before

    fault = tmp_path / "web-node1"
    for written, cause in ("503", "answered with status 503"), ("hang", "was waiting for an answer"):
        fault.write_text(written)
        site.wait_for_log(f"http://localhost:8080/health {cause}")
        site.wait(lambda: fault.read_text() == "200")  # the server has restarted
        site.wait_for_tests("web-node1")

    (tmp_path / "proxy-1").write_text("500")
    site.wait_for_log("node check proxy fails: http://127.0.0.1:8081/ answered with status 500")
    site.wait_for_log("web on node2: active")
    for words in ("status", "service why web", "service history web", "config show", "node what-if node2"):
        site.aisctl(1, *words.split())
    (tmp_path / "proxy-1").write_text("200")
    site.wait_for_log("the node is fit again")
    assert PASSWORD not in site.logs()


def test_check_continues_through_the_upgrade(new_cluster: NewCluster, tmp_path: Path) -> None:
    site = Site(new_cluster, tmp_path, "aa", released())
    site.cluster.start()
    assert site.apply(1, site.service())[0] == 0
    site.wait_for_log("web on node1: active")
    site.wait_for_tests("web-node1")
    for node in site.cluster.nodes.values():
        node.signal(signal.SIGRTMIN)  # its guard keeps the service
        node.wait()
        cast(AisexecNode, node).install(None)
        site.cluster.start()
        site.wait_for_tests("web-node1")
    assert "its check" not in site.logs()
    assert "web on node2: active" not in site.logs()

    (tmp_path / "web-node1").write_text("503")
    site.wait_for_log("http://localhost:8080/health answered with status 503")
    assert PASSWORD not in site.logs()
