"""Real nodes keep their services and locks while one of them holds the synchronisation for half a minute."""

import select
import sys
import time

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.shared.cluster.aisctl import TIMEOUT, aisctl, ask
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300), pytest.mark.executed]

HELD = 30.0

SLOW_DAEMON = """\
import os, sys
from aisexec.main import main
from aisexec.services.data.evt.engine import Evt
flag, process = sys.argv.pop(1), Evt.sync_process

def held(self):
    if len(self.context.members) > 1 and os.path.exists(flag):
        self.context.pace_sync()
        return False
    return process(self)

Evt.sync_process = held
sys.exit(main())
"""

SERVICE = """\
service web {{
    run = /bin/sh -c 'exec 9>>{events}; flock -n 9 || echo twice >&9; echo start >&9; exec sleep 600'
    nodes = node2 node3
}}
"""

HOLDER = """\
import sys, threading, time
import libais
with libais.connect() as cluster, cluster.lock("leader") as lock:
    print("held", flush=True)
    def ask_for_others():  # these requests wait in front of the queries of the lease
        while True:
            with cluster.lock("other"):
                time.sleep(0.1)
    threading.Thread(target=ask_for_others, daemon=True).start()
    while not lock.lost:
        time.sleep(0.05)
    print("lost", flush=True)
"""


class Site:
    """Three nodes. The second runs the service and holds a lock, and the first, the coordinator, is slow."""

    def __init__(self, new_cluster, directory, *, has_fence):
        self.fence = Fence(directory)
        settings = Settings("knet", dict(TIMING), extra=self.fence.section * has_fence)
        self.cluster = new_cluster("aaa", settings)
        self.slow, self.active, self.spare = self.cluster.nodes.values()
        self.flag = directory / "held"
        self._events = directory / "events"
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.format(events=self._events))
        for node in self.slow, self.active:
            node.wrap = lambda command: [command[0], "-c", SLOW_DAEMON, str(self.flag), *command[3:]]
        self.cluster.start()
        aisctl(self.active, "status --wait")
        self.holder = self.active.popen([sys.executable, "-c", HOLDER])
        assert self.holder.stdout.readline() == "held\n"

    @property
    def events(self):
        return self._events.read_text().split()

    @property
    def has_lost_lock(self):
        return bool(select.select([self.holder.stdout], [], [], 0)[0])

    def begin_slow_join(self):
        self.slow.stop()
        self.cluster.wait_formed([2, 3])
        self.flag.touch()
        self.slow.start()
        wait_until(lambda: "synchronising" in self.status()["summary"], TIMEOUT, self.active.log.text)

    def status(self, node=None):
        return ask(node or self.active, "status", None)

    def watch(self, seconds):
        """Check for that long that the service runs on, and that the status says what it waits for."""
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            status = self.status(self.spare)
            assert (status["state"], self.events) == ("degraded", ["start"]), status
            assert "node1" in status["services"][0]["reason"]
            time.sleep(1)

    def end_synchronisation(self):
        self.flag.unlink()
        aisctl(self.spare, "status --wait")


def test_services_and_locks_outlast_a_slow_join(new_cluster, tmp_path):
    site = Site(new_cluster, tmp_path, has_fence=True)
    site.begin_slow_join()
    site.watch(HELD)
    site.end_synchronisation()
    assert (site.events, site.fence.off, site.has_lost_lock) == (["start"], [], False)
    for node in site.cluster.nodes.values():
        assert "No quorum" not in node.log.text()


def test_restarted_daemon_keeps_its_service_during_a_slow_join(new_cluster, tmp_path):
    site = Site(new_cluster, tmp_path, has_fence=True)
    site.flag.touch()
    site.active.kill()
    site.active.start()
    wait_until(lambda: "synchronising" in site.status(site.spare)["summary"], TIMEOUT, site.spare.log.text)
    site.watch(HELD / 2)
    site.end_synchronisation()
    assert (site.events, site.fence.off) == (["start"], [])


def test_loss_of_the_active_node_during_a_slow_join_ends_in_one_holder(new_cluster, tmp_path):
    site = Site(new_cluster, tmp_path, has_fence=False)
    successor = site.spare.popen([sys.executable, "-c", HOLDER])
    site.begin_slow_join()
    site.watch(HELD / 2)
    site.cluster.partition([1, 3], [2])
    site.flag.unlink()
    assert successor.stdout.readline() == "held\n"
    assert site.has_lost_lock
    assert site.holder.stdout.readline() == "lost\n"
    wait_until(lambda: len(site.events) > 1, TIMEOUT, site.spare.log.text)
    assert site.events == ["start", "start"]
