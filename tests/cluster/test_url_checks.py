"""Checks that are URLs, on real nodes with a web server that fails, hangs and recovers."""

from __future__ import annotations

import os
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
from tests.harness.self_signed import self_signed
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

NGINX, DJANGO = os.environ.get("AISEXEC_NGINX"), os.environ.get("AISEXEC_DJANGO")
with_web_servers = pytest.mark.skipif(not (NGINX and DJANGO), reason="set AISEXEC_NGINX and AISEXEC_DJANGO")

NGINX_CONF = """
daemon off; master_process off; pid {directory}/nginx.pid; error_log stderr;
events {{}}
http {{
    log_format seen "$http_user_agent $host $ssl_server_name $request_uri $status";
    access_log {directory}/nginx.log seen;
    client_body_temp_path {directory}; proxy_temp_path {directory}; fastcgi_temp_path {directory};
    uwsgi_temp_path {directory}; scgi_temp_path {directory};
    ssl_certificate {certificate}; ssl_certificate_key {key};
    server {{ listen 80; return 404; }}  # as certbot leaves it
    server {{ listen 443 ssl; return 200; }}
    server {{ listen 8443 ssl default_server; ssl_reject_handshake on; }}
    server {{
        listen 8443 ssl; server_name shop.example;
        location / {{ proxy_pass http://127.0.0.1:8000; proxy_set_header Host $host; }}
    }}
}}
"""

DJANGO_SITE = """
import pathlib, sys
from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpResponse
from django.urls import path
is_broken = pathlib.Path(sys.argv[1]).exists()
settings.configure(
    ALLOWED_HOSTS=["shop.example"], ROOT_URLCONF=__name__, SECRET_KEY="test",
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
)
database_is_down = pathlib.Path(sys.argv[1]).with_name("database-is-down").exists
urlpatterns = [
    path("health/", lambda request: HttpResponse(1 / (not is_broken and not database_is_down()))),
    path("", lambda request: HttpResponse("shop")),
]
execute_from_command_line(["site", "runserver", "--noreload", "127.0.0.1:8000"])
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

    def nginx(self) -> list[str]:
        certificate, key = self_signed(self.directory)
        file = self.directory / "nginx.conf"
        file.write_text(NGINX_CONF.format(directory=self.directory, certificate=certificate, key=key))
        return [str(NGINX), "-e", "stderr", "-c", str(file)]

    def django(self) -> list[str]:
        """Return the command of a site that is broken if the file `bad-release` exists at its start."""
        (self.directory / "shop.py").write_text(DJANGO_SITE)
        return [str(DJANGO), "-I", str(self.directory / "shop.py"), str(self.directory / "bad-release")]

    def aisctl(self, nodeid: int, *words: str | Path) -> tuple[int, str]:
        node = self.cluster[nodeid]
        argv = ["env", f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}", AISCTL, *words]
        program = node.popen(argv, stderr=subprocess.STDOUT)
        output = program.communicate(timeout=2 * TIMEOUT)[0]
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


def test_new_forms_wait_for_the_upgrade(new_cluster: NewCluster, tmp_path: Path) -> None:
    site = Site(new_cluster, tmp_path, "aa", released())
    cast(AisexecNode, site.cluster[1]).install(None)
    site.cluster.start()
    https = site.service().replace("http://", "https://")
    for text in https, site.service("check_host = shop.example"), site.service("if_check_fails = report"):
        status, output = site.apply(1, text)
        assert status != 0
        assert "a node runs 2.1.0" in output
    assert site.apply(2, https)[0] != 0
    assert site.apply(1, site.service())[0] == 0
    site.wait_for_tests("web-node1")
    assert PASSWORD not in site.logs()


@with_web_servers
def test_https_site_with_virtual_hosts_keeps_running(new_cluster: NewCluster, tmp_path: Path) -> None:
    site = Site(new_cluster, tmp_path, "aa", None)
    site.cluster.start()
    text = f"""
        node_check shop {{
            run = https://127.0.0.1:8443/health/?node
            host = shop.example
        }}
        service web {{
            run = {shlex.join(site.nginx())}
            check = https://ann:{PASSWORD}@localhost/
            every = 200ms
            check_timeout = 5s
            run = {shlex.join(site.django())}
            check = https://localhost:8443/health
            check_host = shop.example
            every = 200ms
            check_timeout = 5s
            nodes = node1
        }}
        service mail {{
            run = sleep 600
            node_checks = shop
            nodes = node1
        }}
    """
    assert site.apply(1, text)[0] == 0
    site.wait_for_log("web on node1: active")
    site.wait_for_log("mail on node1: active")
    log = tmp_path / "nginx.log"
    site.wait(lambda: log.read_text().count("aisexec shop.example shop.example /health/ 200") >= 10)
    site.wait(lambda: "aisexec shop.example shop.example /health/?node 200" in log.read_text())
    assert log.read_text().count("aisexec localhost localhost / 200") >= 10
    site.wait(lambda: len(site.checkers(1)) == 3)
    assert "its check" not in site.logs()
    assert PASSWORD not in site.logs()


@with_web_servers
def test_check_that_only_reports_leaves_the_other_pages_up(new_cluster: NewCluster, tmp_path: Path) -> None:
    site = Site(new_cluster, tmp_path, "aa", None)
    site.cluster.start()
    text = f"""
        service web {{
            run = {shlex.join(site.nginx())}
            run = {shlex.join(site.django())}
            check = https://localhost:8443/health/
            check_host = shop.example
            if_check_fails = report
            every = 200ms
            check_timeout = 5s
            nodes = node1 node2
        }}
    """
    assert site.apply(1, text)[0] == 0
    log = tmp_path / "nginx.log"
    site.wait(lambda: log.exists() and "/health/ 200" in log.read_text())

    (tmp_path / "database-is-down").touch()
    site.wait(lambda: log.read_text().count("/health/ 500") >= 10)
    assert "degraded" in site.aisctl(1, "status")[1]
    page = ["curl", "-sk", "--resolve", "shop.example:8443:127.0.0.1", "https://shop.example:8443/"]
    assert site.cluster[1].popen(page).communicate(timeout=TIMEOUT)[0] == "shop"

    (tmp_path / "database-is-down").unlink()
    site.wait(lambda: "answered with status" not in site.aisctl(1, "status")[1])
    assert "restarting" not in site.logs()
    assert "web on node2: active" not in site.logs()


@with_web_servers
def test_rolling_restart_stops_at_a_bad_release_behind_a_redirect(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    site = Site(new_cluster, tmp_path, "aa", None)
    site.cluster.start()
    text = f"""
        service web {{
            run = {shlex.join(site.django())}
            check = http://localhost:8000/health
            check_host = shop.example
            every = 500ms
            check_timeout = 5s
            start = 15s
            copies = all
        }}
    """
    assert site.apply(1, text)[0] == 0
    site.wait_for_log("web on node1: active")
    site.wait_for_log("web on node2: active")
    (tmp_path / "bad-release").touch()
    status, output = site.aisctl(1, "service", "restart", "web", "--rolling")
    assert status != 0
    assert "redirected to its path with a final /, which has status 500" in output
    page = ["curl", "-so/dev/null", "-w%{http_code}", "-HHost:shop.example", "http://127.0.0.1:8000/health/"]
    statuses = [node.popen(page).communicate(timeout=TIMEOUT)[0] for node in site.cluster.nodes.values()]
    assert statuses.count("200") == 1
