"""The usual systemd unit of a Docker container, with Debian's Docker on three nodes without fencing."""

import json
from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.docker import prepare_engine, start_cluster
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.harness.released import PREVIOUS
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

# The container ignores SIGTERM as process 1, so its stop takes the whole 3 s.
UNIT = """\
[Unit]
Requires=docker.service
After=docker.service
[Service]
ExecStart=/usr/bin/docker run --rm --name shop --network none shop /bin/busybox sleep 100000
ExecStop=/usr/bin/docker stop -t 3 shop
"""
STOP_TIMEOUT = 12
SERVICE = f"service shop {{\nunit = shop\nstop = {STOP_TIMEOUT}s\nnodes = alpha beta gamma\n}}\n"


def running(servers):
    """Return the nodes on which the container's process exists."""
    return [name for name, machine in servers.machines.items() if not machine.call("pgrep -x busybox")[0]]


def container_id(machine):
    return machine.run("docker ps --quiet")


def prepare(machine, unit):
    prepare_engine(machine)
    machine.path("/etc/systemd/system/shop.service").write_text(unit)


def start_service(servers):
    start_cluster(servers)
    apply(servers["alpha"], "amf.conf", SERVICE)
    wait_until(lambda: running(servers) == ["alpha"], TIMEOUT, "the container runs on alpha")


@pytest.mark.timeout(1200)
def test_container_keeps_running_through_the_upgrade_and_ends_before_a_takeover(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "containers", undo)
        alpha, beta, gamma = servers.machines.values()
        for name, machine in servers.machines.items():
            prepare(machine, UNIT)
            servers.install(name, released_package(PREVIOUS))
        start_service(servers)
        first = container_id(alpha)

        for name in servers.machines:
            servers.install(name)
            see(servers[name], "aisctl status")
        see(alpha, "journalctl --no-pager", "The guard has upgraded itself")
        assert container_id(alpha) == first
        (move,) = json.loads(beta.call("aisctl node what-if alpha --json")[1])["moves"]
        assert move["seconds"] > STOP_TIMEOUT

        servers.disconnect("alpha")
        seen = []

        def has_moved():
            seen.append(running(servers))
            return bool(set(seen[-1]) - {"alpha"})

        wait_until(has_moved, TIMEOUT, "another node runs the container", poll=0.2)
        assert max(map(len, seen)) == 1, seen
        servers.connect("alpha")
        see(alpha, "aisctl status")
        assert running(servers) == seen[-1]

        # A unit without a stop command is refused, and the printed line is the remedy.
        bare = UNIT.partition("ExecStop=")[0].replace("--name shop", "--name other")
        draft = f"{SERVICE}service other {{\nunit = other\nnodes = gamma alpha\n}}\n"
        gamma.path("/root/draft").write_text(draft)
        for machine in (alpha, gamma):
            machine.path("/etc/systemd/system/other.service").write_text(bare)
        status, output = gamma.call("aisctl config check /root/draft", TIMEOUT)
        assert (status, "other.service has no ExecStop=" in output) == (1, True), output
        advised = output.split("`")[1]
        for machine in (alpha, gamma):
            machine.path("/etc/systemd/system/other.service").write_text(f"{bare}{advised}\n")
            machine.run("systemctl daemon-reload")
        apply(gamma, "amf.conf", draft)
        see(gamma, "docker ps", "other")
        gamma.run("aisctl service stop other", TIMEOUT)
        assert "other" not in gamma.run("docker ps --all")


@pytest.mark.timeout(600)
def test_move_waits_for_a_container_whose_stop_command_systemd_has_ended(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "containers", undo)
        alpha = servers["alpha"]
        for name, machine in servers.machines.items():
            prepare(machine, UNIT.replace("-t 3", "-t 600") + "TimeoutStopSec=1\n")
            servers.install(name)
        start_service(servers)

        assert alpha.call("aisctl service move shop beta --timeout 5", TIMEOUT)[0] != 0
        wait_until(lambda: "reset-failed shop" in alpha.call("aisctl status")[1], TIMEOUT, "the advice")
        assert running(servers) == ["alpha"]

        alpha.run("docker rm --force shop; systemctl reset-failed shop", TIMEOUT)
        see(alpha, "aisctl status")
        assert len(wait_until(lambda: running(servers), TIMEOUT, "the container runs again")) == 1
