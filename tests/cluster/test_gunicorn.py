"""An application runs under gunicorn with --preload, as a user who has only the right `data`."""

from __future__ import annotations

import http.client
import json
import socket
import sys
from contextlib import chdir, closing

import pytest

from tests.harness.config_file import Settings
from tests.harness.shared.cluster.users import AS_USER, USER
from tests.harness.wait import wait_until

TIMEOUT = 60.0

APPLICATION = """
import json, os
import libais

cluster = libais.connect(timeout=60)
settings, jobs, store = cluster.settings("shop"), cluster.queue("mail"), cluster.kv
news = cluster.events("news")
master = cluster.leader("master")

def order(text):
    with cluster.leader("order", text), store.lease(600) as lease:
        settings["last"] = cluster.who_leads("order").value
        cluster.queue("mail").put(settings["last"])
        job = jobs.get(60)
        store.put("last", job.data, lease=lease)
        job.ack()
        news.publish(store.get("last").value)
    assert cluster.has_quorum() and cluster.members()
    return next(event.data.decode() for event in news if event.data == job.data)

def refusal(call):
    try:
        call()
    except libais.errors.AccessError as error:
        return str(error)

def application(environment, start_response):
    path = environment["PATH_INFO"]
    if path == "/control":
        result = [
            refusal(libais.cfg.Handle),
            refusal(libais.votequorum.Handle),
            refusal(lambda: libais.cmap.Handle().set_uint32("quorum.expected_votes", 9)),
            refusal(lambda: cluster.group("crmd")),
        ]
    elif path == "/master":
        result = [master.held, cluster.who_leads("master").pid]
    else:
        result = [order(path), os.getuid()]
    start_response("200 OK", [])
    return [json.dumps(result).encode()]
"""


@pytest.mark.parametrize(
    "worker",
    [
        pytest.param("sync", marks=pytest.mark.tier("ci")),
        pytest.param("gthread", marks=pytest.mark.tier("all")),
        pytest.param("gevent", marks=pytest.mark.tier("all")),
    ],
)
def test_preloaded_application_uses_the_data_services(new_cluster, tmp_path, worker):
    pytest.importorskip("gunicorn", reason="needs the Python package gunicorn")
    cluster = new_cluster("a", Settings(totem={"token": 10000}, extra=f"rights {{\n    data: {USER}\n}}\n"))
    cluster.start()
    node, home = cluster[1], tmp_path / "home"
    home.mkdir()
    home.chmod(0o777)
    (home / "shop.py").write_text(APPLICATION)
    command = ["env", "-C", home, f"HOME={home}", f"TMPDIR={home}", sys.executable, "-m", "gunicorn"]
    options = ["--preload", "--workers=2", f"--worker-class={worker}", "--bind=unix:http", "--timeout=0"]
    if worker == "sync":
        options.append("--max-requests=3")  # the master forks again, also after the daemon's restart
    server = node.popen([*AS_USER, *command, *options, "shop"])

    def get(path):
        with closing(http.client.HTTPConnection("shop")) as client:
            client.sock = socket.socket(socket.AF_UNIX)
            with chdir(home):  # the whole path may be too long for a socket
                wait_until(lambda: server.poll() or not client.sock.connect_ex("http"), TIMEOUT, "gunicorn")
            client.sock.settimeout(TIMEOUT)
            client.request("GET", path)
            response = client.getresponse()
            assert response.status == 200
            return json.load(response)

    try:
        for number in range(5):
            assert get(f"/{number}") == [f"/{number}", USER]
        assert get("/master") == [False, server.pid]
        assert "Denied" not in node.log.text(0)
        assert all("section rights" in refusal for refusal in get("/control"))
        node.stop()
        cluster.start()
        for number in range(5, 11):
            assert get(f"/{number}") == [f"/{number}", USER]
    finally:
        server.terminate()
        status = server.wait(TIMEOUT)
    assert status == 0
