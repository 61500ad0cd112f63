"""Deploys releases of an AMF-aware TCP server, while a client on a host outside the cluster keeps it busy."""

from __future__ import annotations

import shlex
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.aisctl.init import TIMING
from libais import amf_admin
from libais.errors import CsException
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.wait import wait_until

TIMEOUT = 180.0
SERVER, CLIENT = (Path(__file__).with_name(f"deployed_{name}.py") for name in ("server", "client"))
SERVICE = """\
service counter {{
    run = {command}
    check = /bin/true
    every = 2s
    address = {address}/24
    amf_aware = yes
}}
"""


class Answer(NamedTuple):
    node: str
    release: str
    wait: float


class Outcome(NamedTuple):
    """A command's result, and the answers that the client got meanwhile and just afterwards."""

    status: int
    output: str
    answers: list[Answer]

    @property
    def longest_wait(self):
        return max(answer.wait for answer in self.answers)


class Deployment:
    def __init__(self, cluster, directory, load_time):
        self.cluster, self.address = cluster, f"{cluster.network.subnets[0]}.100"
        self._program, self._answers = directory / "counter.py", directory / "answers"
        self._load_time = load_time

    @classmethod
    @contextmanager
    def running(cls, directory, nodes, load_time=0.0):
        """Start a cluster with the release "first", and its client."""
        settings = Settings(totem=dict(TIMING), quorum={"two_node": int(nodes == 2)})
        with Cluster("a" * nodes, directory, settings) as cluster:
            self = cls(cluster, directory, load_time)
            self.install("first")
            command = shlex.join([sys.executable, str(self._program), self.address])
            text = SERVICE.format(command=command, address=self.address)
            for node in cluster.nodes.values():
                (node.directory / "amf.conf").write_text(text)
            client = cluster.network.add_host(nodes + 1).enter([sys.executable, str(CLIENT), self.address])
            cluster.start()
            with self._answers.open("w") as answers, subprocess.Popen(client, stdout=answers) as self._client:
                try:
                    wait_until(lambda: self.answers() and self._is_healthy(), TIMEOUT, self._log, poll=0.2)
                    yield self
                finally:
                    self._client.kill()

    def install(self, release):
        """Replace the code at the path that all nodes share."""
        draft = self._program.with_suffix(".new")
        draft.write_text(SERVER.read_text().replace('= "", 0.0', f"= {release!r}, {self._load_time}"))
        draft.replace(self._program)

    def deploy(self, release):
        self.install(release)
        return self.service("restart", "--rolling")

    def service(self, verb, *options):
        """Run `aisctl service`, and wait for the answer to a request that was sent after its end."""
        before = len(self.answers())
        arguments = [AISCTL, "service", verb, "counter", *options]
        command = self.cluster[1].popen(arguments, stderr=subprocess.STDOUT)
        output, _ = command.communicate(timeout=TIMEOUT)
        after = len(self.answers())
        wait_until(lambda: len(self.answers()) > after + 1, TIMEOUT, lambda: output + self._log(), poll=0.1)
        return Outcome(command.returncode, output, self.answers()[before:])

    def answers(self):
        assert self._client.poll() is None, f"the client has hung or lost a request\n{self._log()}"
        lines = map(str.split, self._answers.read_text().split("\n")[:-1])
        return [Answer(node, release, float(wait)) for _, node, release, wait in lines]

    def _is_healthy(self):
        with suppress(CsException), inside(self.cluster[1]), amf_admin.Handle() as handle:
            return [service.state.value for service in handle.health().services] == ["healthy"]

    def _log(self):
        return self.cluster[1].log.text(0)
