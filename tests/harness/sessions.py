"""Runs the servers that docs/programming/amf.md describes, with a client on a host outside the cluster."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from libais import amf_admin, ckpt, linking
from libais.errors import CsException
from tests.harness.cluster import Cluster
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.pages import ROOT, blocks
from tests.harness.wait import wait_until

TIMEOUT = 90.0
PAGE = list(blocks([ROOT / "docs/programming/amf.md"]))
SERVICE = next(block.text for block in PAGE if block.text.startswith("service sessions"))
EXAMPLES = ROOT / "libais/examples"


class Example(NamedTuple):
    """A server's file in EXAMPLES, its source, and its client's file."""

    name: str
    source: str
    client: str

    def install(self, directory):
        """Write or compile the server, and return the words that run it. The last one is its path."""
        path = directory / self.name
        path.write_text(self.source)
        if path.suffix == ".py":
            return [sys.executable, str(path)]
        program = str(path.with_suffix(""))
        flags = [*linking.cflags(), *linking.libs(["amf", "ckpt"])]
        subprocess.run(["cc", "-o", program, path, *flags], check=True)
        return [program]


def _shipped(name, client):
    return Example(name, (EXAMPLES / name).read_text(), client)


PRINTED = next(block.text for block in PAGE if block.language == "python")
UDP = Example("sessions.py", PRINTED, "sessions_client.py")
TCP = _shipped("sessions_tcp.py", "sessions_tcp_client.py")
IN_C = _shipped("sessions.c", "sessions_client.py")


class Sessions:
    """The running example. Each event takes the active node."""

    def __init__(self, cluster, client, program):
        self.cluster, self._client, self._program = cluster, client, program
        self._total = 0
        self.active = None

    def add(self):
        """Make a request, assert that no change has been lost or repeated, and return the client's wait."""
        print(1, file=self._client.stdin, flush=True)
        answer = self._client.stdout.readline()
        assert answer, self.cluster[1].log.text(0)
        _, total, _, name, _, seconds, _ = answer.split()
        self._total += 1
        assert int(total) == self._total
        self.active = self.cluster[int(name.removeprefix("node"))]
        return float(seconds)

    def expect_empty_state(self):
        """Let the next total begin at 0."""
        self._total = 0

    def start_with_empty_disk(self, node):
        """Restart a spare without its journal, and return its program's pid once that has registered."""
        self._wait_for_standby()
        node.stop()
        shutil.rmtree(node.state_dir / JOURNAL_FOLDER)
        self.cluster.start()

        def has_registered():
            with inside(node), amf_admin.Handle(retry_for=TIMEOUT) as handle:
                units = {(row.nodeid, row.presence) for row in handle.entities() if row.entity == Entity.UNIT}
            return (node.nodeid, Presence.INSTANTIATED) in units

        wait_until(has_registered, TIMEOUT, lambda: node.log.text(0))
        return self.pid(node)

    def move_to(self, node):
        self._wait_for_standby()
        node.run([AISCTL, "service", "move", "sessions", f"node{node.nodeid}"], TIMEOUT)

    def fill(self, count):
        """Store more sessions for the TCP example."""
        self._wait_for_standby()
        with inside(self.cluster[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
            stored = handle.mapping("tcp-sessions", durable=True)
            stored.update((f"{number:032x}", b"1 1") for number in range(count))

    def longest_wait(self, event):
        """Keep the client busy through an event and its repair. The service must leave its node.

        After one of the events that stop all programs together, any node may serve.
        """
        self._wait_for_standby()
        waits, node = [self.add()], self.active
        is_over = threading.Event()

        def request():
            while not is_over.wait(0.005):
                waits.append(self.add())

        def has_moved():
            return self.active is not node or requests.done() or event in STOPS_ALL

        # The event stays in this thread, because a daemon is killed when the thread that started it ends.
        with ThreadPoolExecutor(1) as pool:
            requests = pool.submit(request)
            try:
                event(self, node)
                wait_until(has_moved, TIMEOUT, lambda: node.log.text(0))
                self.cluster.heal()
                self.cluster.start()
                self._wait_for_standby()
            finally:
                is_over.set()
            requests.result()
        return max(*waits[1:], self.add())

    def _wait_for_standby(self):
        def is_ready(node):
            with suppress(CsException), inside(node), amf_admin.Handle() as handle:
                states = [service.state.value for service in handle.health().services]
                return states == ["healthy"] and self.pid(node)

        nodes = self.cluster.nodes.values()
        wait_until(lambda: all(map(is_ready, nodes)), TIMEOUT, lambda: self.cluster[1].log.text(0), poll=0.2)

    def pid(self, node):
        for pid in subprocess.check_output(["ip", "netns", "pids", node.host.name], text=True).split():
            with suppress(OSError):
                if self._program in Path(f"/proc/{pid}/cmdline").read_text().split("\0"):
                    return int(pid)
        return None

    def crash(self, node):
        os.kill(self.pid(node), signal.SIGKILL)

    def terminate(self, node):
        os.kill(self.pid(node), signal.SIGTERM)

    def move(self, node):
        with inside(node), amf_admin.Handle() as handle:
            handle.order(Operation.SI_SWAP, "sessions")

    def restart(self, node):
        node.signal(signal.SIGRTMIN)
        assert node.wait() == 0
        node.start()

    def partition(self, node):
        """Cut the node off from the cluster, but not from the client."""
        self.cluster.partition([node.nodeid], self.cluster.nodes.keys() - {node.nodeid})

    def lose(self, node):
        node.kill()
        node.end_guard()

    def deploy(self, node):
        node.run([AISCTL, "service", "restart", "sessions", "--rolling"], TIMEOUT)

    def apply_new_run_line(self, node):
        """Apply a `run` line with one more argument, and wait until all old programs have exited."""
        old = {self.pid(one) for one in self.cluster.nodes.values()}
        draft = node.directory / "draft.conf"
        draft.write_text(re.sub(r"run = .*", r"\g<0> new", (node.directory / "amf.conf").read_text()))
        node.run([AISCTL, "config", "apply", draft, "--yes"], TIMEOUT)
        nodes = self.cluster.nodes.values()
        wait_until(lambda: old.isdisjoint(map(self.pid, nodes)), TIMEOUT, lambda: node.log.text(0), poll=0.2)

    def shut_down_all(self, _):
        for node in self.cluster.nodes.values():
            node.signal(signal.SIGTERM)
        assert [node.wait() for node in self.cluster.nodes.values()] == [0] * len(self.cluster.nodes)

    def lose_all(self, _):
        for node in self.cluster.nodes.values():
            node.signal(signal.SIGKILL)
        for node in self.cluster.nodes.values():
            node.wait()
            node.end_guard()


STOPS_ALL = (Sessions.apply_new_run_line, Sessions.shut_down_all, Sessions.lose_all)


@contextmanager
def running(directory, settings, mix="aaa", example=UDP):
    """Start a cluster with an example, and yield its `Sessions`."""
    server = example.install(directory)
    with Cluster(mix, directory, settings) as cluster:
        address = f"{cluster.network.subnets[0]}.100"
        service = SERVICE.replace("192.0.2.10", address)
        service = service.replace("/usr/bin/python3 /srv/sessions.py", shlex.join(server))
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(service)
        host = cluster.network.add_host(len(mix) + 1)
        cluster.start()
        command = host.enter([sys.executable, str(EXAMPLES / example.client), address])
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            try:
                yield Sessions(cluster, client, server[-1])
            finally:
                client.kill()
