"""A real daemon that is told to exit waits for a start, or for the stops that need its vote."""

import os
import shlex
import signal
import socket
import sys

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.ocf import installed_agent
from tests.harness.wait import wait_until

TIMEOUT = 60.0
REPORTS = 10
"""The daemon reports to systemd once a second, so this many outlast SHORT_LIMIT and the stop timeout."""

SHORT_LIMIT = """
import sys
if "-f" in sys.orig_argv:
    import aisexec.exit_limits
    aisexec.exit_limits.PROGRAMS_END_TIMEOUT = 3.0
    open(__file__ + ".used", "w").close()
"""

AGENT = """#!/bin/sh
cd "$OCF_RESKEY_place"
node=$OCF_RESKEY_CRM_meta_on_node
case $1 in
meta-data) echo '<resource-agent/>' ;;
start) echo starting $node >>events
    until [ -e finish ]; do sleep 0.2; done
    touch $node.running; echo started $node >>events ;;
monitor) [ -e $node.running ] || exit 7 ;;
stop) rm -f $node.running; echo stopped $node >>events ;;
esac
"""

SAVER = """#!/bin/sh
cd PLACE
trap 'until [ -e finish ]; do sleep 0.2; done; touch saved; exit 0' TERM
touch runs
while :; do sleep 0.2; done
"""


@pytest.mark.tier("all")
@pytest.mark.executed
@pytest.mark.parametrize(("first_job", "last_job"), [("stop",) * 2, ("restart",) * 2, ("restart", "stop")])
def test_daemon_waits_for_a_start(tmp_path, monkeypatch, first_job, last_job):
    need("aa")
    (tmp_path / "sitecustomize.py").write_text(SHORT_LIMIT)
    (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho 7 test.service {last_job} running\n")
    (tmp_path / "systemctl").chmod(0o755)
    for variable in ("PYTHONPATH", "PATH"):
        monkeypatch.setenv(variable, str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("AISEXEC_UNIT", "test.service")
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    events = tmp_path / "events"
    fence = Fence(tmp_path)
    settings = Settings(totem={"token": 10_000}, quorum={"two_node": 1}, extra=fence.section)
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with manager, installed_agent("Slow", AGENT) as agent, Cluster("aa", tmp_path, settings) as cluster:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(TIMEOUT)
        conf = f"service db {{\n agent = {agent} place={tmp_path}\n start = 120s\n stop = 3s\n}}\n"
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        assert (tmp_path / "sitecustomize.py.used").exists()
        wait_until(events.exists, TIMEOUT, "the start has begun")
        if first_job == "restart":
            cluster[1].signal(signal.SIGRTMIN)
        cluster[1].signal(signal.SIGTERM)
        while not manager.recv(4096).startswith(b"STOPPING=1"):
            pass
        for _ in range(REPORTS):
            while not (message := manager.recv(4096)).startswith(b"EXTEND_TIMEOUT_USEC"):
                assert b"left the ring" not in message
        aisctl = cluster[1].popen([sys.executable, "-m", "aisexec_tools.aisctl", "status"])
        status, _ = aisctl.communicate(timeout=TIMEOUT)
        assert "waits for the start of db on node1" in " ".join(status.split())
        (tmp_path / "finish").touch()
        assert cluster[1].wait() == 0
        expected = ["starting node1", "started node1"]
        if last_job == "restart":
            cluster[1].start()
            cluster[2].log.wait_for("db on node1: active", TIMEOUT)
        else:
            cluster[2].log.wait_for("db on node2: active", TIMEOUT)
            expected += ["stopped node1", "starting node2", "started node2"]
        assert events.read_text().splitlines() == expected
        assert not fence.off


@pytest.mark.tier("ci")
def test_node_keeps_its_vote_until_the_services_have_stopped(tmp_path):
    need("aaa")
    program = tmp_path / "db"
    program.write_text(SAVER.replace("PLACE", shlex.quote(str(tmp_path))))
    program.chmod(0o755)
    conf = f"service db {{\n run = {shlex.quote(str(program))}\n}}\n"
    with Cluster("aaa", tmp_path, Settings(totem={"token": 3000})) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(conf)
        cluster.start()
        wait_until((tmp_path / "runs").exists, TIMEOUT, "the service runs")
        cluster[3].signal(signal.SIGTERM)
        assert cluster[3].wait() == 0
        cluster[2].signal(signal.SIGTERM)

        def names_the_stop():
            aisctl = cluster[2].popen([sys.executable, "-m", "aisexec_tools.aisctl", "status"])
            status, _ = aisctl.communicate(timeout=TIMEOUT)
            return "It waits for the stop of db on node1." in " ".join(status.split())

        wait_until(names_the_stop, TIMEOUT, "node 2 waits for the stop", poll=0.5)
        (tmp_path / "finish").touch()
        assert cluster[2].wait() == 0
        assert (tmp_path / "saved").exists()
