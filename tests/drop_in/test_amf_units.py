"""Tests services of amf.conf, both programs and systemd units, on a machine with systemd."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.debian import DebianMachine
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

RELEASE = "12"
TIMEOUT = 60.0

CONFIGURATION = """\
totem {{
    version: 2
    transport: udpu
    token: 1000
}}
nodelist {{
    node {{
        nodeid: 1
        name: node1
        ring0_addr: {address}
        quorum_votes: 2
    }}
{peer}}}
quorum {{
    provider: corosync_votequorum
}}
"""

PEER = """\
    node {
        nodeid: 2
        name: elsewhere
        ring0_addr: 192.0.2.2
    }
"""
"""A node that never starts. It could take over, so the services run under a lease."""

UNIT = """\
[Service]
ExecStart=/bin/sh -c "echo unit speaks; trap '' TERM; while :; do sleep 1; done"
TimeoutStopSec=300
Restart=always
"""

MANY_UNIT = """\
[Service]
ExecStart=/bin/sleep 100002
"""

MANY = range(1, 29)
"""These units are stopped together while systemd cleans up after the daemon."""

SERVICES = """\
service login {
    run = runuser -l daemon -s /bin/sh -c "sleep 100001"
}
service own {
    run = /bin/sh -c "echo own speaks; exec sleep 100000"
}
service foreign {
    unit = foreign.service
    stop = 2s
}
""" + "".join(f"service many{number} {{\n    unit = many@{number}.service\n}}\n" for number in MANY)

OWN = "pgrep -f '^sleep 100000' || true"
LOGIN = "pgrep -f '^sleep 100001' || true"
FOREIGN = "systemctl is-active foreign || true"
ACTIVE = "systemctl list-units --no-legend --state=active 'many@*' | wc -l"


@pytest.fixture
def peer() -> str:
    return PEER


@pytest.fixture
def machine(tmp_path: Path, peer: str) -> Iterator[DebianMachine]:
    """Provide a machine on which all services are running."""
    if reason := debian.missing():
        pytest.skip(reason)
    package = package_for(RELEASE)
    with Network(prefix()) as network:
        host = network.add_host(1)
        machine = DebianMachine("node1", host, tmp_path / "node1", RELEASE)
        machine.boot()
        try:
            machine.run("systemctl stop pacemaker corosync")
            shutil.copy(package, machine.path("/root/aisexec.deb"))
            configuration = CONFIGURATION.format(address=host.address, peer=peer)
            machine.path("/etc/corosync/corosync.conf").write_text(configuration)
            machine.run("apt-get install --yes --no-install-recommends /root/aisexec.deb", 300)
            machine.path("/etc/corosync/amf.conf").write_text(SERVICES)
            machine.path("/etc/systemd/system/foreign.service").write_text(UNIT)
            machine.path("/etc/systemd/system/many@.service").write_text(MANY_UNIT)
            machine.run("systemctl daemon-reload; systemctl restart corosync")
            wait_for(machine, runs=True)
            yield machine
        finally:
            machine.close()


def wait_for(machine: DebianMachine, *, runs: bool) -> None:
    def as_wanted() -> bool:
        ours = [bool(machine.run(pids).strip()) for pids in (OWN, LOGIN)]
        units = machine.run(FOREIGN).strip() == "active", int(machine.run(ACTIVE)) == runs * len(MANY)
        return (*ours, *units) == (runs, runs, runs, True)

    wait_until(as_wanted, TIMEOUT, lambda: explain(machine), poll=0.2)


def explain(machine: DebianMachine) -> str:
    return machine.call("aisctl status || true; journalctl --no-pager -n 150; systemd-cgls --no-pager")[1]


def pids(machine: DebianMachine) -> list[str]:
    """Return the process ids of all services. systemd lists the matches of a pattern in no fixed order."""
    units = "systemctl show --value --property=MainPID foreign " + " ".join(f"many@{n}" for n in MANY)
    return [machine.run(command) for command in (OWN, LOGIN, units)]


@pytest.mark.parametrize("peer", [""], ids=["alone"])
def test_services_keep_running_while_the_daemon_restarts(machine: DebianMachine) -> None:
    """After a crash, a node would wait for an absent peer's lease, and its own would expire meanwhile."""
    before = pids(machine)
    for command in (
        "systemctl restart corosync",
        "systemctl kill --signal=SIGKILL --kill-who=main corosync",
        "apt-get install --yes --reinstall /root/aisexec.deb",
        "aisctl maintenance on; systemctl stop corosync; sleep 6; systemctl start corosync",
    ):
        executive = "systemctl show --value --property=MainPID corosync"
        last = machine.run(executive)
        machine.run(command, 300)
        wait_until(lambda: machine.run(executive) not in (last, "0\n"), TIMEOUT, "a new daemon process")  # noqa: B023
        is_known = "aisctl service show foreign | grep -q ' active '"
        wait_until(lambda: machine.call(is_known)[0] == 0, TIMEOUT, lambda: explain(machine))  # noqa: B023
        assert pids(machine) == before, f"{command}\n{explain(machine)}"
    log = machine.run("journalctl --no-pager -u corosync")
    assert log.count("did not shut down cleanly") == 1, f"only SIGKILL may leave a recording behind\n{log}"


def test_unit_failure_is_detected_through_systemd_signals(machine: DebianMachine) -> None:
    def process(unit: str) -> str:
        return machine.run(f"systemctl show --value --property=MainPID {unit}").strip()

    def kill(unit: str) -> None:
        last = process(unit)
        machine.run(f"systemctl kill --signal=SIGKILL {unit}")
        # Polling every 10 s would miss this timeout for at least one unit.
        wait_until(lambda: process(unit) not in (last, "0"), 3.0, lambda: explain(machine))

    for number in range(1, 5):
        kill(f"many@{number}")
    machine.run("systemctl daemon-reexec")
    kill("many@5")
    machine.run("systemctl restart many@6")
    restarted = process("many@6")
    kill("many@7")
    assert process("many@6") == restarted
    assert "ended" not in machine.run("aisctl service history many6"), "an operator's restart is no failure"
    assert "ended: signal" in machine.run("aisctl service history many7")


def test_services_stop_when_the_daemon_is_stopped_or_killed(machine: DebianMachine) -> None:
    groups = machine.run(f"cat /proc/$({OWN})/cgroup")
    assert "/system.slice/corosync.service/aisexec-" in groups
    assert "/session-" in machine.run(f"cat /proc/$({LOGIN})/cgroup"), "systemd-logind has moved it"
    assert "own speaks" in machine.run("journalctl --no-pager -t own")
    machine.run("mkdir -p /run/systemd/system/corosync.service.d")
    machine.path("/run/systemd/system/corosync.service.d/stays.conf").write_text("[Service]\nRestart=no\n")
    machine.run("systemctl daemon-reload; systemctl kill --signal=SIGKILL --kill-who=main corosync")
    wait_for(machine, runs=False)
    machine.run("systemctl restart corosync")
    wait_for(machine, runs=True)
    assert machine.call("aisctl lock run job -- sh -c 'exit 7'")[0] == 7, "the command uses the guard too"
    machine.run("systemctl stop corosync", TIMEOUT * 2)
    wait_for(machine, runs=False)
    assert "remains running" not in machine.run("journalctl --no-pager -u corosync -n 5")
