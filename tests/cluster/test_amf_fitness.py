"""Links, node checks and missing systemd units on real nodes. The ring uses eth0, and the service eth1."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from tests.harness.shared.cluster.two_networks import Pair
from tests.harness.shared.cluster.two_networks import pair as pair
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")


def test_address_follows_carrier_and_returns_to_a_recreated_device(pair: Pair) -> None:
    pair.configure("service web {\n run = /bin/sleep 1000\n address = VIRTUAL/24 eth1\n}\n")
    pair.cluster.start()
    pair.wait_for_address(1)
    pair.wait(lambda: pair.logged("web on node1: active"))
    pair.network.switch.ip("link", "set", "port1.1", "down")
    pair.wait_for_address(2)
    pair.wait(lambda: pair.logged("eth1 has no carrier") and pair.logged("web on node2: active"))
    pair.nodes[2].host.ip("link", "delete", "eth1")
    pair.wait(lambda: pair.logged("there is no network device eth1"))
    pair.plug(2, "eth1", "port2.1")
    pair.wait_for_address(2)
    pair.network.switch.ip("link", "set", "port1.1", "up")
    pair.wait(lambda: pair.logged("the node is fit again") == 2)
    assert pair.logged("web on node2: active") == 1, "the service has kept running"
    pair.nodes[2].host.ip("link", "set", "eth1", "down")
    pair.wait_for_address(1)


def test_node_checks_move_a_service_and_changing_checks_restarts_nothing(pair: Pair, tmp_path: Path) -> None:
    text = f"""
        node_check drain {{
            run = /bin/sh -c '! ip -o link show eth1 | grep -q "alias drain"'
            every = 200ms
            timeout = 20s
            fall = 2
            user = nobody
        }}
        service web {{
            run = /bin/sh -c 'echo >> {tmp_path}/starts; exec sleep 1000'
            check = /bin/true
            every = 1h
            address = VIRTUAL/24
            node_checks = drain
        }}
    """
    pair.configure(text)
    pair.cluster.start()
    pair.wait(lambda: pair.logged("web on node1: active"))
    changed = f"/bin/sh -c 'test $(id -u) != 0 || touch {tmp_path}/checked'\n check_timeout = 20s"
    pair.configure(text.replace("/bin/true", changed).replace("1h", "200ms"))
    pair.nodes[1].run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
    pair.wait((tmp_path / "checked").exists)
    pair.nodes[1].host.ip("link", "set", "eth1", "alias", "drain")
    pair.wait(lambda: pair.logged("web on node2: active (was node1: node check drain fails"))
    pair.nodes[2].host.ip("link", "set", "eth1", "alias", "drain")
    pair.wait(lambda: pair.logged("web on node2: node check drain fails"))
    pair.wait_for_address(2)
    pair.wait(lambda: (tmp_path / "starts").read_text() == "\n\n")


SYSTEMCTL = """#!/bin/sh
# The unit exists only on the node whose address ends in 2.
ip -o address show eth0 | grep -q '[.]2/' && there=1
case "$1 $2" in
"show --property=LoadState") [ $there ] && [ ! -e DIRECTORY/removed ] && echo loaded || echo not-found ;;
show*) echo Id=aisexec-test.service; echo ActiveState=inactive ;;
*) [ $there ] && [ ! -e DIRECTORY/removed ] || { [ $1 = is-active ] && exit 4; exit 5; } ;;
esac
"""


@pytest.mark.tier("all")
def test_missing_unit_counts_as_stopped(pair: Pair, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "systemctl").write_text(SYSTEMCTL.replace("DIRECTORY", str(tmp_path)))
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/no-bus")
    pair.configure("service web {\n unit = aisexec-test.service\n every = 200ms\n}\n")
    pair.cluster.start()
    pair.wait(lambda: pair.logged("web on node2: active"))
    pair.wait(lambda: pair.logged("web on node1: aisexec-test.service is not installed"))
    (tmp_path / "removed").touch()
    pair.wait(lambda: pair.logged("web on node2: aisexec-test.service is not installed"))
    assert not pair.logged("cannot be stopped")


def status_of(pair: Pair) -> str:
    script = "from libais import amf_admin\nwith amf_admin.Handle() as admin: print(admin.health().services)"
    return pair.nodes[1].run([sys.executable, "-c", script])


@pytest.mark.tier("all")
def test_service_starts_when_its_device_appears(pair: Pair) -> None:
    pair.configure("service web {\n run = /bin/sleep 1000\n address = VIRTUAL/24 br0\n}\n")
    pair.cluster.start()
    pair.wait(lambda: pair.logged("retrying after 20 s") >= 2)
    for number in pair.nodes:
        pair.plug(number, "br0", f"late{number}")
    wait_until(lambda: pair.logged(": active"), 10, lambda: status_of(pair))
    # These two nodes lack a third vote, so the service cannot be healthy. That must be its only trouble.
    wait_until(lambda: "would have no quorum" in status_of(pair), 20, lambda: status_of(pair), poll=0.5)
    assert "failures={}" in status_of(pair)


def test_check_that_starts_a_server_is_reported(pair: Pair) -> None:
    pair.configure("""
        node_check revive {
            run = /bin/sh -c 'setsid sleep 1000 & until grep -q ^sleep /proc/$!/comm; do :; done'
            every = 200ms
            timeout = 20s
        }
        node_check plain {
            run = /bin/sh -c 'echo | cat'
            every = 100ms
            timeout = 20s
        }
        service web {
            address = VIRTUAL/24
            node_checks = plain revive
        }
    """)
    pair.cluster.start()
    pair.wait(lambda: "node check revive starts processes" in status_of(pair))
    pair.wait(lambda: pair.logged("killed after each check: sleep (process"))
    assert pair.logged("start the server with a 'unit' or 'run' step") == 1
    assert not pair.logged("node check plain")


@pytest.mark.skipif(not os.path.exists("/usr/lib/ocf/resource.d/heartbeat"), reason="needs resource-agents")
def test_directory_for_the_state_of_agents_is_created(pair: Pair) -> None:
    for node in pair.nodes.values():
        (node.run_dir / "resource-agents").rmdir()
    pair.configure("service web {\n agent = ocf:heartbeat:Dummy\n}\n")
    pair.cluster.start()
    pair.wait(lambda: pair.logged("web on node1: active"))
    directory = pair.nodes[1].run_dir / "resource-agents"
    assert directory.stat().st_mode & 0o7777 == 0o1755
    assert list(directory.glob("Dummy-*.state"))


@pytest.mark.tier("all")
def test_resident_ping_does_not_count_its_own_node(pair: Pair) -> None:
    for number, node in pair.nodes.items():
        node.host.ip("address", "add", f"203.0.113.7{number}/24", "dev", "eth1")
    pair.configure("""
        node_check peer {
            ping = 203.0.113.71 203.0.113.72
            every = 200ms
        }
        service web {
            run = /bin/sleep 1000
            node_checks = peer
        }
    """)
    pair.cluster.start()
    pair.wait(lambda: pair.logged(": active"))
    pair.network.switch.ip("link", "set", "port2.1", "down")
    pair.wait(lambda: pair.logged("no answer from 203.0.113.72"))
    pair.network.switch.ip("link", "set", "port2.1", "up")
    pair.wait(lambda: pair.logged("web on node1: the node is fit again"))
    assert not pair.logged("pings its hosts in turn")
