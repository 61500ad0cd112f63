"""The program of `ping` checks, between two network namespaces."""

import os
import shutil
import subprocess
import sys

import pytest

from aisexec_guard.check_protocol import VIRTUAL_IPS
from tests.harness import abilities

pytestmark = pytest.mark.tier("ci")

NETWORK = """
mount -t tmpfs none /run
ip netns add peer
ip link add near type veth peer name far netns peer
for address in 192.0.2.1/24 '2001:db8::1/64 nodad' 'fe80::1/64 nodad'; do
    ip address add $address dev near
done
for address in 192.0.2.2/24 '2001:db8::2/64 nodad' 'fe80::2/64 nodad'; do
    ip -n peer address add $address dev far
done
ip link set lo up
ip link set near up
ip -n peer link set far up
echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind
ping -c1 -w20 2001:db8::2
exec "$@"
"""


@pytest.mark.skipif(not shutil.which("ping"), reason="needs the package iputils-ping")
@pytest.mark.parametrize("way", ["raw", "datagram", "program"])
def test_hosts_are_asked_at_once_without_the_own_addresses(way):
    abilities.require("namespaces", "mounts", "raw sockets")
    command = ["unshare", "--net", "--mount", "sh", "-ec", NETWORK, "sh", sys.executable, "-m", __name__, way]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


def in_namespace(way):
    import _socket
    import threading
    from pathlib import Path

    from aisexec_guard import pinger

    def refuse(address):
        raise PermissionError

    def resolve(host, *rest, resolve=_socket.getaddrinfo):
        if host == b"slow" and not rest[-1]:
            threading.Event().wait()
        names = {} if rest[-1] else {b"me": b"192.0.2.1", b"peer": b"192.0.2.2"}
        return resolve(names.get(host, host), *rest[:-1], _socket.AI_NUMERICHOST)

    def ping(hosts):
        return pinger.Pinger(hosts.split()).test()

    _socket.getaddrinfo = resolve
    if way == "datagram":
        Path("/proc/sys/net/ipv4/ping_group_range").write_text("0 0")
    if way == "program":
        pinger.SocketEcho = refuse
    own = "192.0.2.1 2001:db8::1 fe80::1%near 127.0.1.1 ::1 me"
    dead = "192.0.2.9 2001:db8::9 fe80::9%near fe80::2%gone 198.51.100.1 unknown"
    assert ping(f"{own} {dead}") == f"no answer from {dead}"

    pinger.ANSWER_TIMEOUT = 1000  # a wait for a dead host would now exceed the test's timeout
    for host in ("192.0.2.2", "2001:db8::2", "fe80::2%near", "peer"):
        assert ping(f"slow {dead} {own} {host}") == "", host
    for hosts in (own, *own.split()):
        assert ping(hosts) == "", hosts

    floating = pinger.Pinger(["192.0.2.2", "198.51.100.1"])
    for verb, problem in (("add", "no answer from 198.51.100.1"), ("del", "")):
        subprocess.run(["ip", "address", verb, "192.0.2.2/24", "dev", "near"], check=True)
        assert floating.test() == problem

    os.environ[VIRTUAL_IPS] = "192.0.2.1 2001:db8::1 fe80::1"
    for held in ("192.0.2.1", "me", "2001:DB8:0::1", "fe80::1%near"):
        assert ping(f"198.51.100.1 {held}") == "", held
    assert ping("198.51.100.1 ::1") == "no answer from 198.51.100.1"

    resident = pinger.Pinger(["slow", "192.0.2.9", "192.0.2.2"])
    results = {(resident.test(), len(os.listdir("/proc/self/fd"))) for _ in range(10)}
    assert [problem for problem, _ in results] == [""], "descriptors leak"


if __name__ == "__main__":
    in_namespace(sys.argv[1])
