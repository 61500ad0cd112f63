"""How the guard reads other hosts' claims to an address."""

import socket
from unittest.mock import Mock

import pytest

from aisexec_guard.kernel import neighbours
from aisexec_guard.kernel.addresses import Addresses, VirtualIp
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.neighbours import REPLY, REQUEST, Device, Neighbours

pytestmark = pytest.mark.tier("test")

ADDRESS, OWN, OTHER = socket.inet_aton("192.0.2.1"), b"\2\0\0\0\0\2", b"\2\0\0\0\0\1"
DEVICE = Device("eth0", OWN, 2, 0, is_router=False)


class Listener(socket.socket):
    def recvfrom(self, size):
        return self.recv(size), ("eth0",)


@pytest.fixture
def receive(monkeypatch):
    """Provide a function that queues a probe or an answer of another host for the guard."""
    ours, network = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    def receive(*, is_probe):
        operation, sender = (REQUEST, bytes(4)) if is_probe else (REPLY, ADDRESS)
        network.send(neighbours._ARP.pack(1, 0x0800, 6, 4, operation, OTHER, sender, bytes(6), ADDRESS))

    with Listener(fileno=ours.detach()) as listener, network:
        monkeypatch.setattr(neighbours, "_arp_listener", lambda: listener)
        monkeypatch.setattr(neighbours, "_packet_socket", lambda protocol: Mock())
        yield receive


def test_claim_behind_other_packets_is_read_before_a_due_timer(receive):
    """A guard that has not had the CPU since its last probe must not take an address that was announced."""
    loop, events = Loop(), []
    Neighbours(loop).listen(DEVICE, ADDRESS, lambda owner, is_probe: events.append(is_probe))
    receive(is_probe=True)
    receive(is_probe=False)
    loop.call_later(0, lambda: events.append("timer"))
    loop.run_once()
    assert events == [True, False, "timer"]


def test_probe_of_another_host_does_not_end_the_second_check(receive):
    loop, conflicts = Loop(), []
    addresses = Addresses(loop, conflicts.append)
    held = addresses._held["192.0.2.1"] = VirtualIp("192.0.2.1", "eth0", probes=True)
    held.announced = DEVICE
    addresses._recheck(held, DEVICE)
    receive(is_probe=True)
    receive(is_probe=False)
    loop.run_once()
    assert [one.is_lost for one in conflicts] == [True]
