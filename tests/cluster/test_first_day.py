"""What a new user tries first, on one machine with the default paths."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.conftest import need
from tests.harness.cluster import prefix
from tests.harness.machine import Machine
from tests.harness.node import ROOT, START_TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

WEB = "service web {\n    run = /bin/sleep 1000\n}\n"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    """Return a machine that has the configuration of a one-node cluster, and runs nothing."""
    need("a")
    users = {"ais": 501, "alice": 502, "bob": 503}
    with (
        Network(prefix(), "192.168.1") as network,
        closing(Machine(network.add_host(1), tmp_path / "machine", users)) as machine,
    ):
        machine.run(f"aisctl init alpha={machine.address}")
        yield machine


def wait_for_web(machine: Machine, aisctl: str = "aisctl", user: str = "root") -> None:
    def is_active() -> bool:
        status = machine.start(f"{aisctl} status --json web", user)
        return status.wait() == 0 and bool(json.loads(status.output.text())["services"][0]["active"])

    wait_until(is_active, START_TIMEOUT, "web is active")


def oldest(machine: Machine, name: str) -> int:
    """Return the first process with this name. The guard's children have its name until they execute."""
    return int(machine.run(f"pgrep -o -x {name}"))


def guard_outputs(machine: Machine) -> set[str]:
    pid = oldest(machine, "aisexec-guard")
    return set(machine.run(f"readlink /proc/{pid}/fd/1 /proc/{pid}/fd/2").split())


def restart(machine: Machine) -> None:
    """Restart the daemon as an upgrade does, which leaves the services running."""
    pid = int(machine.path("/run/corosync.pid").read_text())
    machine.run(f"sh -c 'kill -s RTMIN {pid}; while test -e /proc/{pid}; do sleep 0.05; done'")
    machine.run("sh -c 'out=$(aisexec 2>&1)'")


def test_caller_that_reads_the_output_of_the_start_returns(machine: Machine) -> None:
    machine.write("/etc/corosync/amf.conf", WEB)
    machine.run("sh -c 'out=$(aisexec 2>&1)'")
    wait_for_web(machine)
    assert guard_outputs(machine) == {"/dev/null"}
    program, guard = oldest(machine, "sleep"), oldest(machine, "aisexec-guard")
    restart(machine)
    wait_for_web(machine)
    assert oldest(machine, "sleep") == program
    machine.run(f"test -e /proc/{guard}")  # An adopted guard lacks its name while it executes itself again.


@pytest.mark.parametrize("start", ["aisexec -f", "JOURNAL_STREAM=$(stat -c %d:%i /tmp/out) aisexec"])
def test_guard_keeps_the_terminal_of_the_foreground_and_the_journal(machine: Machine, start: str) -> None:
    machine.write("/etc/corosync/amf.conf", WEB)
    machine.write("/tmp/out", "")
    machine.start(f"sh -c '{start} >/tmp/out 2>&1'")
    wait_for_web(machine)
    assert guard_outputs(machine) == {"/tmp/out"}


def test_variable_of_openais_admits_the_group_ais(machine: Machine) -> None:
    totem = f"bindnetaddr: {machine.address}\nmcastaddr: 239.255.7.7\nmcastport: 5405"
    machine.write("/root/openais.conf", f"totem {{\n{totem}\n}}\n")
    machine.run("env OPENAIS_MAIN_CONFIG_FILE=/root/openais.conf aisexec")
    machine.run("aisctl status --wait")
    member = "setpriv --reuid=bob --regid=ais --clear-groups aisctl status"
    machine.run(member)
    machine.run("corosync-cfgtool -R")
    machine.run(member)
    assert "uidgid { uid: 502 }" in machine.run("aisctl lock list", "alice", status=77)


def test_only_the_owner_of_a_development_node_applies_a_file(machine: Machine) -> None:
    machine.write("/tmp/amf.conf", WEB)
    machine.start("aisexec --dev /tmp/node", "alice").expect("Membership change complete")
    aisctl = "env AISEXEC_SOCKET_DIR=/tmp/node aisctl"
    machine.run(f"{aisctl} status --wait", "alice")
    machine.run(f"{aisctl} config check amf.conf", "alice")
    machine.run(f"{aisctl} config apply --yes amf.conf", "alice")
    wait_for_web(machine, aisctl, "alice")
    assert machine.path("/tmp/node/amf.conf").read_text() == WEB
    report = machine.run(f"{aisctl} rehearse --seeds 1 --jobs 1", "alice", status=1)
    assert "web does not recover\n  when node1 dies" in report

    assert machine.start(f"{aisctl} config rollback --yes", "bob").wait() != 0
    machine.run(f"{aisctl} config rollback --yes", "alice")
    assert not machine.path("/tmp/node/amf.conf").exists()


def test_user_of_any_other_daemon_applies_no_file(machine: Machine) -> None:
    machine.write("/tmp/amf.conf", WEB)
    machine.write("/etc/corosync/uidgid.d/alice", "uidgid {\n uid: alice\n}\n")
    machine.run("chown -R alice /etc/corosync /var/lib/corosync")
    # knet needs root for its socket buffers.
    machine.run("sed -i 's/to_stderr: no/to_stderr: yes/; s/: knet/: udpu/' /etc/corosync/corosync.conf")
    private = "env AISEXEC_SOCKET_DIR=/var/lib/corosync"
    machine.start(f"{private} aisexec -f -p -l /tmp/pid", "alice").expect("Membership change complete")
    machine.run(f"{private} aisctl status --wait", "alice")
    machine.run(f"{private} aisctl config apply --yes amf.conf", "alice", status=77)


def test_old_amf_conf_is_named_and_backed_up_and_can_be_moved(machine: Machine) -> None:
    machine.write("/etc/ais/amf.conf", WEB)
    machine.run("aisexec")
    wait_for_web(machine)
    program = oldest(machine, "sleep")
    assert "Warning: /etc/ais/amf.conf: this node uses this file" in machine.run("aisctl status")
    machine.write("/tmp/amf.conf", f"# Edited.\n{WEB}")
    assert "/etc/ais/amf.conf" in machine.run("aisctl config apply --yes amf.conf")
    assert machine.path("/etc/ais/amf.conf.previous").read_text() == WEB
    restart(machine)
    wait_for_web(machine)

    (backup,) = re.findall("tar -czf .*", (ROOT / "docs/operating/backup.md").read_text())
    machine.run(f"sh -c '{backup}'")
    assert "etc/ais/amf.conf" in machine.run("tar -tzf corosync-config.tar.gz").split()

    machine.run("mv /etc/ais/amf.conf /etc/corosync")
    machine.run("corosync-cfgtool -R")
    assert "/etc/ais" not in machine.run("aisctl status --wait")
    assert oldest(machine, "sleep") == program
    machine.run("rm -r /etc/ais")
    assert machine.run(f"sh -c '{backup}'") == ""
