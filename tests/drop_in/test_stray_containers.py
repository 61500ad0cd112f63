"""Containers that would run on two nodes, with Debian's Docker and Compose on three nodes without fencing."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.docker import prepare_engine, start_cluster
from tests.drop_in.readers import add_mirror
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

RUN = "--network none --stop-timeout 1 shop /bin/busybox sleep 100000"
COMPOSE = """\
version: "3"
services:
  web:
    image: shop
    command: /bin/busybox sleep 100000
    network_mode: none
    stop_grace_period: 1s
    restart: unless-stopped
"""
STACK = """\
[Unit]
Requires=docker.service
After=docker.service
[Service]
Type=oneshot
RemainAfterExit=yes
WorkingDirectory=/srv/stack
ExecStart=/usr/bin/docker-compose up -d
ExecStop=/usr/bin/docker-compose down
"""
SHOP = f"""\
[Unit]
Requires=docker.service
After=docker.service
[Service]
ExecStartPre=-/usr/bin/docker rm --force shop
ExecStart=/usr/bin/docker run --restart always --name shop {RUN}
ExecStop=/usr/bin/docker stop shop
"""
BYSTANDERS = f"""
docker run --detach --restart always --name shop2 {RUN}
cp -r /srv/stack /srv/stack2
cd /srv/stack2
docker-compose up -d
"""
OWN = {"shop", "stack_web_1"}
OTHERS = {"shop2", "stack2_web_1"}

SCRIPTED = """\
[Unit]
Wants=docker.service
After=docker.service
[Service]
ExecStart=/opt/up
ExecStop=/opt/down
"""
SCRIPTS = {"up": f"docker run --detach --rm --name shop {RUN}; docker wait shop", "down": "docker stop shop"}


def service(name):
    return f"service {name} {{\nunit = {name}\nstop = 12s\nnodes = alpha beta\n}}\n"


def containers(machine):
    return set(machine.run("docker ps --format '{{.Names}}'").split())


def wait_for(machine, names):
    wait_until(lambda: containers(machine) == names, 60, lambda: f"{machine} runs {containers(machine)}")


def started_at(machine):
    return machine.run("docker inspect --format '{{.State.StartedAt}}' $(docker ps --quiet) | sort")


@pytest.fixture
def servers(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "containers", undo)
        for name in ("alpha", "beta"):
            prepare_engine(servers[name])
        for name in servers.machines:
            servers.install(name)
        yield servers


@pytest.mark.timeout(1200)
def test_returned_node_stops_the_containers_that_its_engine_has_restarted(servers):
    alpha, beta = servers["alpha"], servers["beta"]
    for machine in (alpha, beta):
        add_mirror(machine, debian.downloaded("12", "containers", "docker-compose"))
        machine.run("apt-get install --yes --no-install-recommends docker-compose; mkdir /srv/stack", TIMEOUT)
        machine.path("/srv/stack/docker-compose.yml").write_text(COMPOSE)
        machine.path("/etc/systemd/system/stack.service").write_text(STACK)
        machine.path("/etc/systemd/system/shop.service").write_text(SHOP)
        machine.run(BYSTANDERS, TIMEOUT)
    start_cluster(servers)
    apply(alpha, "amf.conf", service("stack") + service("shop"))
    wait_for(alpha, OWN | OTHERS)

    # The engine starts before the daemon, and the project's directory is not mounted.
    alpha.run("systemctl disable corosync; mv /srv/stack /srv/away")
    servers.cut_power("alpha")
    wait_for(beta, OWN | OTHERS)
    servers.switch_on("alpha")
    see(alpha, "systemctl is-active docker")
    assert containers(alpha) == OWN | OTHERS
    alpha.run("systemctl enable --now corosync", TIMEOUT)
    wait_for(alpha, OTHERS)
    alpha.run("mv /srv/away /srv/stack")
    see(alpha, "aisctl status")
    warnings = alpha.run("aisctl config check", TIMEOUT)
    assert "the restart policy `unless-stopped` in /srv/stack/docker-compose.yml" in warnings
    assert "`--restart always`" in warnings

    # The active node keeps its containers through a restart of its daemon.
    before = started_at(beta)
    beta.run("systemctl restart corosync", TIMEOUT)
    see(beta, "aisctl status")

    # The policy `always` starts a stopped container again with the engine. Maintenance suspends its stop.
    alpha.run("aisctl maintenance on alpha; systemctl restart docker", TIMEOUT)
    see(beta, "aisctl service why shop", "the container shop runs outside cluster control")
    assert containers(alpha) == {"shop"} | OTHERS
    alpha.run("aisctl maintenance off alpha", TIMEOUT)
    wait_for(alpha, OTHERS)
    assert started_at(beta) == before

    # The engine starts after the daemon, which does not start it through its socket.
    beta.run("systemctl disable docker.service; systemctl enable docker.socket")
    servers.cut_power("beta")
    wait_for(alpha, OWN | OTHERS)
    servers.switch_on("beta")
    see(beta, "aisctl status")
    assert beta.call("systemctl is-active docker.socket docker.service")[1].split() == ["active", "inactive"]
    beta.run("systemctl start docker", TIMEOUT)
    wait_for(beta, OTHERS)
    assert beta.run("journalctl --boot --no-pager").count("outside cluster control; stopping it") == len(OWN)
    see(beta, "aisctl status")
    assert containers(alpha) == OWN | OTHERS


@pytest.mark.timeout(600)
def test_container_of_a_unit_that_only_follows_the_engine_ends_before_a_takeover(servers):
    alpha, beta = servers["alpha"], servers["beta"]
    for machine in (alpha, beta):
        machine.path("/etc/systemd/system/shop.service").write_text(SCRIPTED)
        for name, text in SCRIPTS.items():
            machine.path(f"/opt/{name}").write_text(f"#!/bin/sh\n{text}\n")
            machine.path(f"/opt/{name}").chmod(0o755)
    start_cluster(servers)
    apply(alpha, "amf.conf", service("shop"))
    wait_for(alpha, {"shop"})

    servers.disconnect("alpha")
    wait_for(beta, {"shop"})
    assert containers(alpha) == set()
