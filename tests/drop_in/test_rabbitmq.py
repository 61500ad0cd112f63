"""Two nodes of Debian's RabbitMQ find each other, each through the etcd gateway of its own host."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from tests.conftest import need_nghttp2
from tests.harness.config_file import Settings
from tests.harness.node import Node
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

# The commands in PATH would switch to the package's user, and use its directories.
PROGRAMS = Path("/usr/lib/rabbitmq/bin")
TIMEOUT = 180
CONFIGURATION = """
cluster_formation.peer_discovery_backend = etcd
cluster_formation.etcd.endpoints.1 = 127.0.0.1:2379
"""


class Rabbit:
    """A RabbitMQ node in the network namespace of a host, with all its files in one directory."""

    def __init__(self, node: Node, home: Path) -> None:
        self.name = f"rabbit@{node.host.address}"
        self._node, self._log = node, home / "output"
        home.mkdir()
        (home / "rabbitmq.conf").write_text(CONFIGURATION)
        (home / "plugins").write_text("[rabbitmq_peer_discovery_etcd].")
        (home / ".erlang.cookie").write_text("test")
        (home / ".erlang.cookie").chmod(0o400)
        settings = {
            "NODENAME": self.name,
            "USE_LONGNAME": "true",
            "CONF_ENV_FILE": home / "absent",
            "CONFIG_FILE": home / "rabbitmq.conf",
            "ADVANCED_CONFIG_FILE": home / "absent.config",
            "ENABLED_PLUGINS_FILE": home / "plugins",
            "MNESIA_BASE": home,
            "LOG_BASE": home,
            "LOGS": "-",
            "SERVER_ADDITIONAL_ERL_ARGS": "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none",
        }
        variables = [f"RABBITMQ_{name}={value}" for name, value in settings.items()]
        self._env = ["env", f"--chdir={home}", f"HOME={home}", "LC_ALL=C.UTF-8", *variables]

    def start(self) -> None:
        # Erlang would start epmd as a daemon, which would outlive the test.
        self._node.popen(["epmd"])
        wait_until(lambda: self._node.popen(["epmd", "-names"]).wait() == 0, TIMEOUT, "epmd to listen")
        with self._log.open("w") as log:
            # With this variable, the script replaces itself with the server.
            command = [*self._env, "RUNNING_UNDER_SYSTEMD=true", PROGRAMS / "rabbitmq-server"]
            self._server = self._node.popen(command, stdout=log, stderr=log)

    def wait_until_booted(self) -> None:
        def has_booted() -> bool:
            assert self._server.poll() is None, self._log.read_text()
            return "Server startup complete" in self._log.read_text()

        wait_until(has_booted, TIMEOUT, self._log.read_text)

    def running_nodes(self) -> list[str]:
        command = [*self._env, PROGRAMS / "rabbitmqctl", "cluster_status", "--formatter=json"]
        return sorted(json.loads(self._node.run(command, TIMEOUT))["running_nodes"])


@pytest.mark.skipif(not (PROGRAMS / "rabbitmq-server").exists(), reason="needs packages: rabbitmq-server")
def test_two_nodes_that_start_together_form_one_cluster(new_cluster, tmp_path):
    need_nghttp2()
    cluster = new_cluster("aa", Settings(extra="kv {\nlisten: http://127.0.0.1:2379\n}\n"))
    cluster.start()
    path = tmp_path / "gateways.log"
    with path.open("a") as log:
        for node in cluster.nodes.values():
            command = [sys.executable, "-m", "aisexec_tools.gateway", "-c", node.configuration]
            gateway = node.popen(command, stderr=log)
            assert gateway.stdout.readline(), path.read_text()
    rabbits = [Rabbit(node, tmp_path / f"rabbit{nodeid}") for nodeid, node in cluster.nodes.items()]
    for rabbit in rabbits:
        rabbit.start()
    for rabbit in rabbits:
        rabbit.wait_until_booted()
    assert rabbits[0].running_nodes() == [rabbit.name for rabbit in rabbits]
    assert "Traceback" not in path.read_text(), path.read_text()
