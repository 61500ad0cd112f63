"""Runs the example of docs/programming/amf.md as printed, with a client on a host outside the cluster."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from aisexec_ipc.layouts.amf import Operation
from libais import amf_admin
from libais.errors import CsException
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.pages import ROOT, blocks
from tests.harness.wait import wait_until

TIMEOUT = 90.0
PAGE = list(blocks([ROOT / "docs/programming/amf.md"]))
SERVER = next(block.text for block in PAGE if block.language == "python")
SERVICE = next(block.text for block in PAGE if block.text.startswith("service sessions"))
EXAMPLES = ROOT / "libais/examples"


class Sessions:
    """The running example. Each event takes the active node."""

    def __init__(self, cluster, client, program):
        self._cluster, self._client, self._program = cluster, client, program
        self._total = 0
        self.active = None

    def add(self):
        """Make a request, assert that no change has been lost or repeated, and return the client's wait."""
        print(1, file=self._client.stdin, flush=True)
        answer = self._client.stdout.readline()
        assert answer, self._cluster[1].log.text(0)
        _, total, _, name, _, seconds, _ = answer.split()
        self._total += 1
        assert int(total) == self._total
        self.active = self._cluster[int(name.removeprefix("node"))]
        return float(seconds)

    def longest_wait(self, event):
        """Keep the client busy through an event and its repair. The service must leave its node."""
        self._wait_for_standby()
        waits, node = [self.add()], self.active
        is_over = threading.Event()

        def request():
            while not is_over.wait(0.005):
                waits.append(self.add())

        def has_moved():
            return self.active is not node or requests.done()

        # The event stays in this thread, because a daemon is killed when the thread that started it ends.
        with ThreadPoolExecutor(1) as pool:
            requests = pool.submit(request)
            try:
                event(self, node)
                wait_until(has_moved, TIMEOUT, lambda: node.log.text(0))
                self._cluster.heal()
                self._cluster.start()
                self._wait_for_standby()
            finally:
                is_over.set()
            requests.result()
        return max(waits[1:])

    def _wait_for_standby(self):
        def is_ready(node):
            with suppress(CsException), inside(node), amf_admin.Handle() as handle:
                states = [service.state.value for service in handle.health().services]
                return states == ["healthy"] and self._pid(node)

        nodes = self._cluster.nodes.values()
        wait_until(lambda: all(map(is_ready, nodes)), TIMEOUT, lambda: self._cluster[1].log.text(0), poll=0.2)

    def _pid(self, node):
        for pid in subprocess.check_output(["ip", "netns", "pids", node.host.name], text=True).split():
            with suppress(OSError):
                if str(self._program) in Path(f"/proc/{pid}/cmdline").read_text():
                    return int(pid)
        return None

    def crash(self, node):
        os.kill(self._pid(node), signal.SIGKILL)

    def terminate(self, node):
        os.kill(self._pid(node), signal.SIGTERM)

    def move(self, node):
        with inside(node), amf_admin.Handle() as handle:
            handle.order(Operation.SI_SWAP, "sessions")

    def restart(self, node):
        node.signal(signal.SIGRTMIN)
        assert node.wait() == 0
        node.start()

    def partition(self, node):
        """Cut the node off from the cluster, but not from the client."""
        self._cluster.partition([node.nodeid], self._cluster.nodes.keys() - {node.nodeid})

    def lose(self, node):
        node.kill()
        node.end_guard()


@contextmanager
def running(directory, settings, mix="aaa"):
    """Start a cluster with the example, and yield its `Sessions`."""
    program = directory / "sessions.py"
    program.write_text(SERVER)
    with Cluster(mix, directory, settings) as cluster:
        address = f"{cluster.network.subnets[0]}.100"
        service = SERVICE.replace("192.0.2.10", address).replace("/srv/sessions.py", str(program))
        for node in cluster.nodes.values():
            text = service.replace("/usr/bin/python3", shlex.quote(sys.executable))
            (node.directory / "amf.conf").write_text(text)
        host = cluster.network.add_host(len(mix) + 1)
        cluster.start()
        command = host.enter([sys.executable, str(EXAMPLES / "sessions_client.py"), address])
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            try:
                yield Sessions(cluster, client, program)
            finally:
                client.kill()
