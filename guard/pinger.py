"""The program of a `ping` node check. It asks all hosts at once, and passes on the first answer.

It must start quickly, so it imports nothing that loads `re`, `enum` or `typing`.
"""

import _socket
import _thread
import os
import select
import struct
import sys
import time

from aisexec_guard.check_protocol import NO_ANSWER, VIRTUAL_IPS
from aisexec_guard.repeating import repeat

ANSWER_TIMEOUT = 1
"""The seconds that each host has for its answer, from the moment at which its address is known."""
PAYLOAD_SIZE = 56
RECEIVE_SIZE = 4096

ICMP = {
    _socket.AF_INET: (_socket.IPPROTO_ICMP, 8, 0),
    _socket.AF_INET6: (_socket.IPPROTO_ICMPV6, 128, 129),
}
"""The protocol, and the types of an echo request and its reply, by address family."""

RTM_NEWROUTE, RTM_GETROUTE = 24, 26
RTA_DST, RTA_OIF = 1, 4
NLM_F_REQUEST = 1
RTN_LOCAL = 2


class Address:
    """The address that ping(8) would choose for a host. Raises OSError."""

    def __init__(self, host: str, flags: int = 0) -> None:
        found = _socket.getaddrinfo(host.encode(), None, 0, _socket.SOCK_RAW, 0, flags)
        self.family, _, _, _, self.target = found[0]
        self._scope = self.target[3] if len(self.target) == 4 else 0
        self._plain = str(self.target[0])

    def __str__(self) -> str:
        return f"{self._plain}%{self._scope}" if self._scope else self._plain

    def is_virtual(self) -> bool:
        """Return True for a service's address. If its holder alone failed, the service would keep moving."""
        return self._plain in os.environ.get(VIRTUAL_IPS, "").split()

    def is_own(self) -> bool:
        """Return True if this node has the address now. With ip_nonlocal_bind, bind(2) could not tell."""
        packed = _socket.inet_pton(self.family, self._plain)
        route = struct.pack("=BB10x", self.family, 8 * len(packed))
        route += struct.pack("=HH", 4 + len(packed), RTA_DST) + packed
        route += struct.pack("=HHI", 8, RTA_OIF, self._scope)
        kernel = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_RAW, _socket.NETLINK_ROUTE)
        try:
            kernel.send(struct.pack("=IHH8x", 16 + len(route), RTM_GETROUTE, NLM_F_REQUEST) + route)
            message_type, route_type = struct.unpack_from("=4xH17xB", kernel.recv(RECEIVE_SIZE))
        finally:
            kernel.close()
        return (message_type, route_type) == (RTM_NEWROUTE, RTN_LOCAL)


class Lookup:
    """Resolves a name in a thread. `fd` becomes readable when that has finished."""

    def __init__(self, host: str) -> None:
        self.address: Address | None = None
        self.fd, writer = os.pipe()
        _thread.start_new_thread(self._resolve, (host, writer))

    def _resolve(self, host: str, writer: int) -> None:
        try:
            self.address = Address(host)
        except OSError:
            pass
        finally:
            os.close(writer)


class SocketEcho:
    """One echo request on a socket of its own. Raises OSError if this process may open no ICMP socket."""

    def __init__(self, address: Address) -> None:
        protocol, request_type, self._reply_type = ICMP[address.family]
        try:
            self._socket = _socket.socket(address.family, _socket.SOCK_DGRAM, protocol)
        except OSError:  # net.ipv4.ping_group_range applies to root too
            self._socket = _socket.socket(address.family, _socket.SOCK_RAW, protocol)
        self._socket.setblocking(False)
        self.fd = self._socket.fileno()
        self.deadline = time.monotonic() + ANSWER_TIMEOUT
        self._payload = os.urandom(PAYLOAD_SIZE)
        header = bytes((request_type, 0))
        body = self._payload[:2] + b"\0\1" + self._payload  # the identifier and sequence number come first
        checksum = -int.from_bytes(header + body) % 0xFFFF
        try:
            self._socket.sendto(header + checksum.to_bytes(2) + body, address.target)
        except OSError:
            self.deadline = 0.0

    def read_answer(self) -> bool:
        """Read one packet, and return True if it is the reply. A raw socket gets all ICMP packets."""
        try:
            message = self._socket.recv(RECEIVE_SIZE)
        except OSError:
            return False
        if (self._socket.family, self._socket.type) == (_socket.AF_INET, _socket.SOCK_RAW):
            message = message[4 * (message[0] & 0xF) :]  # skip the IP header
        return message[8:] == self._payload and message[0] == self._reply_type

    def close(self) -> None:
        self._socket.close()


class ProgramEcho:
    """One echo request by ping(8), which has the privilege that this process lacks."""

    def __init__(self, address: Address) -> None:
        from subprocess import PIPE, STDOUT, Popen

        argv = ["ping", "-n", "-c1", f"-W{ANSWER_TIMEOUT}", str(address)]
        self._process = Popen(argv, stdout=PIPE, stderr=STDOUT)
        assert self._process.stdout is not None
        self.fd = self._process.stdout.fileno()
        self.deadline = float("inf")

    def read_answer(self) -> bool:
        """Read some output, and return True if the program has exited with success."""
        if os.read(self.fd, RECEIVE_SIZE):
            return False
        self.deadline = 0.0
        return self._process.wait() == 0

    def close(self) -> None:
        with self._process:
            self._process.kill()


class Pinger:
    """Tests a list of hosts. Each test looks them up again, because addresses and devices come and go."""

    def __init__(self, hosts: list[str]) -> None:
        self._hosts = list(dict.fromkeys(hosts))
        self._lookups: dict[str, Lookup] = {}
        """At most one lookup for each name. A slow one outlasts the tests that other hosts answer."""
        self._own: dict[str, Address] = {}
        self._echoes: list[SocketEcho | ProgramEcho] = []

    def test(self) -> str:
        """Return "" if a host answers, and otherwise the problem."""
        try:
            for host in self._hosts:
                self._look_up(host)
            if self._wait_for_answer():
                return ""
            others = [host for host in self._hosts if host not in self._own]
            return NO_ANSWER + " ".join(others or self._hosts)
        finally:
            self._own.clear()
            while self._echoes:
                self._echoes.pop().close()

    def _look_up(self, host: str) -> None:
        if host in self._lookups:
            return
        try:
            address = Address(host, _socket.AI_NUMERICHOST)
        except OSError:
            self._lookups[host] = Lookup(host)
        else:
            self._on_address(host, address)

    def _on_address(self, host: str, address: Address) -> None:
        if len(self._hosts) == 1 or address.is_virtual() or not address.is_own():
            self._ask(address)
            return
        self._own[host] = address
        if len(self._own) == len(self._hosts):
            for own in self._own.values():
                self._ask(own)

    def _ask(self, address: Address) -> None:
        echo: SocketEcho | ProgramEcho
        try:
            echo = SocketEcho(address)
        except OSError:
            echo = ProgramEcho(address)
        self._echoes.append(echo)

    def _wait_for_answer(self) -> bool:
        # An echo is given up only when nothing waits in its socket, because this process may run late.
        while self._echoes or self._lookups:
            now = time.monotonic()
            timeout = min([ANSWER_TIMEOUT, *(echo.deadline - now for echo in self._echoes)])
            fds = [echo.fd for echo in self._echoes] + [lookup.fd for lookup in self._lookups.values()]
            readable = select.select(fds, [], [], max(0, timeout))[0]
            for echo in list(self._echoes):
                if echo.deadline and echo.fd in readable:
                    if echo.read_answer():
                        return True
                elif echo.deadline <= now:
                    self._echoes.remove(echo)
                    echo.close()
            for host in [host for host, lookup in self._lookups.items() if lookup.fd in readable]:
                lookup = self._lookups.pop(host)
                os.close(lookup.fd)
                if lookup.address is not None:
                    self._on_address(host, lookup.address)
        return False


def main() -> None:
    problem = repeat(Pinger(sys.argv[1:]).test)
    os.write(1, problem.encode())
    os._exit(1 if problem else 0)  # a thread may still be in the resolver
