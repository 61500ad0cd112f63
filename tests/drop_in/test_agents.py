"""Runs servers through Debian's resource-agents, and checks that each starts, is restarted and stops."""

from __future__ import annotations

import os
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from aisexec_guard.launch import AGENTS_COMMANDS
from aisexec_tools.lab import command
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.node import Node
from tests.harness.wait import wait_until

AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")
TIMEOUT = 60.0

pytestmark = pytest.mark.skipif(not AGENTS.exists(), reason="needs the package resource-agents")


class Agent(NamedTuple):
    """A resource agent and the server that it manages."""

    name: str
    program: str
    """The server's executable. The test is skipped if it is not installed."""
    parameters: str
    files: dict[str, str] = {}  # noqa: RUF012
    """The files to create in the server's directory, for which PLACE stands."""


APACHE = """
PidFile PLACE/pid
Listen 8080
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule status_module /usr/lib/apache2/modules/mod_status.so
ServerName localhost
ErrorLog PLACE/error
<Location /server-status>
SetHandler server-status
</Location>
"""
NGINX = """
pid PLACE/pid;
error_log PLACE/error;
events {}
http { access_log off; server { listen 8081; } }
"""

MYSQL = (
    "binary=/usr/bin/mariadbd-safe config=PLACE/conf datadir=PLACE/data user=root group=root pid=PLACE/pid"
    " socket=PLACE/socket log=PLACE/log"
)

SERVERS = [
    Agent("apache", "apache2", "configfile=PLACE/conf httpd=/usr/sbin/apache2 port=8080", {"conf": APACHE}),
    Agent("nginx", "nginx", "configfile=PLACE/conf port=8081", {"conf": NGINX}),
    Agent(
        "redis",
        "redis-server",
        "config=PLACE/conf rundir=PLACE pidfile_name=pid socket_name=socket user=root",
        {"conf": "daemonize yes\ndir PLACE\nunixsocket PLACE/socket\npidfile PLACE/pid\n"},
    ),
    Agent("mysql", "mariadbd", MYSQL, {"conf": "[mysqld]\nskip-networking\nuser=root\n"}),
    Agent("anything", "sleep", "binfile=/bin/sleep cmdline_options=100000 pidfile=PLACE/pid"),
]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    need("a")
    with Cluster("a", tmp_path, Settings(totem={"token": 1000})) as cluster:
        yield cluster[1]


@pytest.mark.parametrize("agent", SERVERS, ids=lambda agent: agent.name)
def test_server_is_started_restarted_and_stopped_by_its_agent(
    node: Node, tmp_path: Path, agent: Agent
) -> None:
    if shutil.which(agent.program, path="/usr/sbin:/usr/bin:/bin") is None:
        pytest.skip(f"{agent.program} is not installed")
    place = tmp_path / "place"
    place.mkdir()
    for name, text in agent.files.items():
        (place / name).write_text(text.replace("PLACE", str(place)))
    if "datadir" in agent.parameters:
        how = "--auth-root-authentication-method=normal"
        command("mariadb-install-db", "--user=root", f"--datadir={place}/data", how)
    line = f"agent = ocf:heartbeat:{agent.name} {agent.parameters.replace('PLACE', str(place))}"
    (node.directory / "amf.conf").write_text(f"service web {{\n{line}\nevery = 500ms\n}}\n")
    node.start()

    def pid() -> int:
        """Return the server's process id, or 0 if it is not running."""
        text = (place / "pid").read_text().strip() if (place / "pid").exists() else ""
        return int(text) if text.isdigit() and Path(f"/proc/{text}").exists() else 0

    def shown() -> str:
        return f"{node.log.text(0)[-3000:]}"

    node.log.wait_for(r"web on node1: active", TIMEOUT)
    first = pid()
    assert first, shown()
    os.kill(first, signal.SIGKILL)
    wait_until(lambda: pid() not in (0, first), TIMEOUT, shown)
    node.run([AISCTL, "service", "stop", "web"], timeout=TIMEOUT)
    assert not pid(), shown()


@pytest.mark.parametrize("agent", ["heartbeat/Dummy", "heartbeat/Stateful"])
def test_ocf_tester_passes_with_our_agent_commands(node: Node, agent: str) -> None:
    if shutil.which("ocf-tester", path="/usr/sbin:/usr/bin") is None or shutil.which("xmllint") is None:
        pytest.skip("needs packages: resource-agents libxml2-utils")
    (node.directory / "amf.conf").write_text("service idle {\nrun = /bin/sleep 1000\n}\n")
    node.start()
    node.log.wait_for(r"idle on node1: active", TIMEOUT)
    found = f"PATH={AGENTS_COMMANDS}:/usr/sbin:/usr/bin", f"HA_SBIN_DIR={AGENTS_COMMANDS}"
    tester = "ocf-tester", "-n", "tested", "-o", f"state={node.directory}/tested", AGENTS.parent / agent
    output = node.run(["env", *found, f"AISEXEC_PYTHON={sys.executable}", *tester], timeout=TIMEOUT)
    assert "passed all tests" in output


def test_missing_volume_group_is_named_in_the_log(node: Node) -> None:
    """No more of this agent can be tested without the kernel's device mapper."""
    if shutil.which("lvm", path="/usr/sbin") is None:
        pytest.skip("needs package: lvm2")
    line = "agent = ocf:heartbeat:LVM-activate vgname=nowhere vg_access_mode=tagging tag=here"
    (node.directory / "amf.conf").write_text(f"service disk {{\n{line}\n}}\n")
    node.start()
    node.log.wait_for(r"failed to start: .*nowhere", TIMEOUT)
