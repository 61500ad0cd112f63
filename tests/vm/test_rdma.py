"""Runs the iba transport on the real RDMA libraries, with the kernel's Soft-RoCE as the device."""

from __future__ import annotations

import re
from collections.abc import Sequence

import pytest

from tests.drop_in.sources import ROOT
from tests.harness.wait import wait_until
from tests.vm.lab import Lab
from tests.vm.machine import TIMEOUT, Guest

CONFIG = "/etc/corosync/corosync.conf"
SOFT_ROCE = "modprobe -a crc32_generic rdma_rxe rdma_ucm; rdma link add rxe0 type rxe netdev eth0"

UNIT_TESTS = """
import sys
sys.path.append("/usr/lib/python3/dist-packages")
import pytest
from tests.unit.net import support
support.TIMEOUT = 120
files = ["tests/unit/net/test_every_transport.py", "tests/unit/net/rdma/test_traffic.py"]
sys.exit(pytest.main(["-q", "--assert=plain", "--tb=short", "-k", "iba or test_traffic", *files]))
"""

EXCHANGE = """
import hashlib, sys
from libais import cpg
count, sizes, digest = int(sys.argv[1]), (1, 700, 3000, 100_000), hashlib.sha256()
left, has_sent = count * len(sizes), False
with cpg.Handle(retry_for=120) as handle:
    handle.join("rdma")
    for event in handle.events():
        if isinstance(event, cpg.ConfigChange) and len(event.members) == count and not has_sent:
            has_sent = True
            for size in sizes:
                handle.mcast_joined(bytes([size % 251]) * size)
        elif isinstance(event, cpg.Deliver):
            assert event.message == bytes([len(event.message) % 251]) * len(event.message)
            digest.update(b"%d %d;" % (event.nodeid, len(event.message)))
            left -= 1
            if not left:
                break
print(digest.hexdigest())
"""
"""A program that multicasts messages once all members are there, and prints a digest of the delivery order.
"""


@pytest.fixture(scope="module")
def lab(new_lab):
    return new_lab(3, mtu=9000)


def add_device(guest: Guest) -> None:
    guest.run(f"test -e /sys/class/infiniband/rxe0 || {{ {SOFT_ROCE}; }}")
    guest.wait_for("test -c /dev/infiniband/uverbs0")


def wait_for_ring(guests: Sequence[Guest]) -> None:
    """Wait until the last membership that each of the guests has logged consists of exactly these guests."""
    wanted = " ".join(str(guest.number) for guest in guests)

    def memberships() -> list[list[str]]:
        return [re.findall(r" Members\[\d+\]: ([\d ]*\d)", guest.log())[-1:] for guest in guests]

    wait_until(
        lambda: all(each == [wanted] for each in memberships()), TIMEOUT, lambda: str(memberships()), 1
    )


def exchange_messages(lab: Lab, guests: Sequence[Guest]) -> None:
    """Wait for a ring of the guests, and check that they all receive all messages in the same order."""
    wait_for_ring(guests)
    script, program = f"python3 - {len(guests)}", EXCHANGE.encode()
    orders = lab.each(lambda guest: guest.run(script, stdin=program) if guest in guests else None)
    assert len(set(orders) - {None}) == 1


def test_suite_of_all_transports(lab):
    alpha = lab.guests[0]
    addresses = [f"192.0.2.{number}" for number in (11, 12, 13)]
    add_device(alpha)
    alpha.run("; ".join(f"ip address add {each}/24 dev eth0" for each in addresses))
    alpha.copy(ROOT / "tests/unit/net", "/root/tests/unit/net")
    output = alpha.run(
        "cd /root; touch tests/__init__.py tests/unit/__init__.py\n"
        f"export AISEXEC_TEST_RDMA_ADDRESSES='{' '.join(addresses)}' PYTEST_DISABLE_PLUGIN_AUTOLOAD=1\n"
        "/usr/lib/aisexec/bin/python -",
        timeout=3 * TIMEOUT,
        stdin=UNIT_TESTS.encode(),
    )
    alpha.note(output)
    alpha.run("; ".join(f"ip address del {each}/24 dev eth0" for each in addresses))
    assert " passed" in output
    assert "skipped" not in output


@pytest.mark.parametrize(
    ("totem", "delivery", "size"),
    [
        ("transport: iba\ninterface {\nmcastaddr: 239.192.1.1\n}", "multicast group 239.192.1.1", 1024),
        ("transport: rdma\nnetmtu: 4096\nsecauth: on", "unicast to each node", 4096),
    ],
    ids=["multicast", "nodelist"],
)
def test_ring_survives_link_and_node_loss(lab, totem, delivery, size):
    alpha, beta, gamma = lab.guests
    lab.each(add_device)
    lab.write(CONFIG, lab.corosync_conf(totem=totem))
    # With this MTU, beta's port carries only 1024 bytes. Beta's daemon also forks into the background.
    beta.run("ip link set eth0 mtu 1500")
    start = "systemctl start corosync"
    lab.each(lambda guest: guest.run("aisexec -l /run/forked.pid" if guest is beta else start))
    exchange_messages(lab, lab.guests)
    assert f"Using RDMA port rxe0/1: {delivery}, datagrams of {size} bytes." in alpha.log()

    beta.run("ip link set eth0 down")
    wait_for_ring([alpha, gamma])
    wait_for_ring([beta])
    beta.run("ip link set eth0 up")
    exchange_messages(lab, lab.guests)

    # To the others this is a power cut: silence, and later a new queue pair. systemd restarts the daemon.
    gamma.cut_cable()
    gamma.run("systemctl kill --kill-whom=main --signal=KILL corosync")
    exchange_messages(lab, [alpha, beta])
    wait_for_ring([gamma])
    gamma.plug_in()
    exchange_messages(lab, lab.guests)
    assert alpha.run("corosync-cfgtool -s").count("\tconnected") == 2

    stop = 'pid=$(cat /run/forked.pid); kill "$pid"; while test -e /run/forked.pid; do sleep 1; done'
    lab.each(lambda guest: guest.run(stop if guest is beta else "systemctl stop corosync"))
    for guest in lab.guests:
        assert "Traceback" not in guest.log()


def test_checks_name_what_is_missing(lab):
    alpha = lab.guests[0]
    config = lab.corosync_conf(totem="transport: iba\nsecauth: on")
    alpha.write(CONFIG, config)
    alpha.run("systemctl stop corosync; test ! -e /sys/class/infiniband/rxe0 || rdma link delete rxe0")
    status, output = alpha.call("aisexec -t")
    assert status == 8
    assert "transport iba: this machine has no RDMA device; load" in output

    add_device(alpha)
    assert alpha.run("aisexec -t") == f"{CONFIG}: can be used\n"
    status, output = alpha.call(
        "library=$(realpath /usr/lib/*/librdmacm.so.1)\n"
        'unshare --mount sh -c "mount --bind /dev/null $library && aisexec -t"'
    )
    assert status == 8
    assert "an RDMA library cannot be loaded" in output

    alpha.write(CONFIG, config.replace("192.0.2.", "198.51.100."))
    for command in ("aisctl config check", "aisexec -f"):
        status, output = alpha.call(command)
        assert status != 0
        assert "address 198.51.100.1 is not on an RDMA port; write the address of" in output
