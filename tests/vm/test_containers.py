"""Tests the manual's recipe for containers with Debian's podman, on two nodes with a quorum device."""

from __future__ import annotations

import re

from tests.vm.machine import TIMEOUT, Guest
from tests.vm.manual import CONTAINER_IMAGE, cluster_with_quorum_device, example, quorum_device, replaced

COUNT = "$(pgrep -fc '^/bin/busybox sleep 9999' || true)"


def services() -> str:
    """Return the recipe, and a copy whose container is started by a server, as those of docker are."""
    recipe = replaced(example("amf", "run = podman"), "stop = 15s", "stop = 60s")
    remote = replaced(recipe, "podman ", "podman --remote ").replace("web", "remote")
    return recipe + re.sub(".*address.*\n", "", remote)


def wait_for_containers(guest: Guest, count: int) -> None:
    guest.wait_for(f"test {COUNT} = {count}", 2 * TIMEOUT)


def test_containers_run_on_one_node_through_a_partition_and_a_move(new_lab):
    lab = new_lab(2)
    alpha, beta = lab.guests
    lab.run(CONTAINER_IMAGE, 2 * TIMEOUT)
    lab.write("/etc/corosync/corosync.conf", cluster_with_quorum_device())
    lab.write("/etc/corosync/amf.conf", services().replace("}", "    nodes = alpha beta\n}"))
    with quorum_device(lab):
        lab.run("systemctl start corosync corosync-qdevice")
        wait_for_containers(alpha, 2)
        alpha.wait_for("aisctl status")

        alpha.cut_cable()
        beta.wait_for(f"test {COUNT} != 0", 2 * TIMEOUT)
        assert alpha.run(f"echo {COUNT}; podman ps --all --quiet").strip() == "0"
        wait_for_containers(beta, 2)

        alpha.plug_in()
        beta.wait_for("aisctl status")
        beta.run(f"aisctl service move web alpha --timeout {TIMEOUT}")
        wait_for_containers(alpha, 1)
        assert beta.run(f"echo {COUNT}").strip() == "1"
    for guest in lab.guests:
        assert not re.findall(".*(?:Traceback|cannot stop all|Make it succeed).*", guest.log())
