"""A small virtual network on this machine: a switch and hosts, each in its own network namespace.

The switch is a bridge, and a veth pair connects each port to `eth0` of a host. Each further link has its own
bridge and uses `eth1` and so on. The caller must be root, or root in a user namespace (`unshare -Urnm`) with
a private /run. Namespace names start with a prefix, so that several networks can exist at once.

`Loopback` needs no privilege. Its hosts are only addresses, so they cannot be unplugged.
"""

from __future__ import annotations

import contextlib
import secrets
import shutil
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType

MTU = 1500
COMMAND_TIMEOUT = 20.0
"""Timeout in seconds for one call of ip or nft."""


def command(*arguments: str, stdin: str | None = None) -> str:
    """Run a command and return its output. Raise RuntimeError with its error output if it fails."""
    done = subprocess.run(
        arguments, input=stdin, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False
    )
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(arguments)}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


class Namespace:
    """A named network namespace with loopback up."""

    def __init__(self, name: str) -> None:
        self.name = name
        command("ip", "netns", "add", name)
        try:
            self.ip("link", "set", "lo", "up")
        except RuntimeError:
            self.delete()
            raise

    def ip(self, *arguments: str) -> str:
        """Run ip(8) in the namespace and return its output."""
        return command("ip", "-n", self.name, *arguments)

    def enter(
        self, arguments: Sequence[str], *, private_run: bool = False, run: Path | None = None
    ) -> list[str]:
        """Return a command line that runs `arguments` in the namespace. The process dies with the calling
        thread.

        `private_run` gives it an empty /run, where daemons keep their pid files. `run` is mounted on /run
        instead.
        """
        head = ["setpriv", "--pdeathsig", "KILL", "nsenter", f"--net=/run/netns/{self.name}"]
        if private_run or run is not None:
            # With exec the process keeps its pid, so that signals reach it.
            mount = "mount --bind" if run else "mount -t tmpfs"
            head += ["unshare", "--mount", "sh", "-c", f'{mount} "$0" /run && exec "$@"', str(run or "none")]
        return [*head, *arguments]

    def delete(self) -> None:
        """Delete the namespace. The kernel frees it when its last process exits."""
        with contextlib.suppress(RuntimeError):
            command("ip", "netns", "delete", self.name)


class Host(Namespace):
    """A namespace that is connected to the switch."""

    def __init__(self, name: str, addresses: Sequence[str]) -> None:
        """`addresses` are the addresses of eth0, eth1 and so on."""
        super().__init__(name)
        self.addresses = addresses
        self.address = addresses[0]


class Network:
    """A switch and its hosts. As a context manager, it removes them on exit.

    `prefix` starts the namespace names. `subnet` gives the first three octets of link 0, and each further
    link adds one to the third octet.
    """

    port = 5405
    """A UDP port that is free on every host."""

    def __init__(self, prefix: str, subnet: str = "10.77.0", links: int = 1) -> None:
        self.prefix = prefix
        head, _, third = subnet.rpartition(".")
        self.subnets = [f"{head}.{int(third) + link}" for link in range(links)]
        self.hosts: dict[int, Host] = {}
        self.switch = Namespace(f"{prefix}-switch")
        # Disable multicast snooping: without an IGMP querier, the bridge would forget group memberships.
        options = ("mcast_snooping", "0", "stp_state", "0")
        try:
            for link in range(links):
                self.switch.ip("link", "add", f"switch{link}", "type", "bridge", *options)
                self.switch.ip("link", "set", f"switch{link}", "up")
        except RuntimeError:
            self.close()
            raise

    def add_host(self, number: int) -> Host:
        """Add host `number` (1 to 254), whose address on each link ends in that number."""
        host = Host(f"{self.prefix}-{number}", [f"{subnet}.{number}" for subnet in self.subnets])
        self.hosts[number] = host
        for link, address in enumerate(host.addresses):
            port, device = f"port{number}.{link}", f"eth{link}"
            self.switch.ip("link", "add", port, "type", "veth", "peer", "name", device, "netns", host.name)
            self.switch.ip("link", "set", port, "mtu", str(MTU), "master", f"switch{link}", "up")
            host.ip("address", "add", f"{address}/24", "dev", device)
            host.ip("link", "set", device, "mtu", str(MTU), "up")
        return host

    def unplug(self, number: int, link: int = 0) -> None:
        """Disconnect a host at the switch. Its interface stays up, as it would with a failed switch."""
        self.switch.ip("link", "set", f"port{number}.{link}", "nomaster")

    def plug_in(self, number: int, link: int = 0) -> None:
        """Reconnect a host that was unplugged."""
        self.switch.ip("link", "set", f"port{number}.{link}", "master", f"switch{link}")

    def close(self) -> None:
        """Remove the namespaces. Their processes should have exited by now."""
        for host in self.hosts.values():
            host.delete()
        self.switch.delete()

    def __enter__(self) -> Network:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def why_no_network() -> str:
    """Try a `Network` with one host. Return why that fails, or an empty string."""
    if missing := [name for name in ("ip", "nsenter", "setpriv") if shutil.which(name) is None]:
        return f"command not found: {', '.join(missing)}"
    try:
        with Network(f"aisexec-probe-{secrets.token_hex(4)}") as network:
            command(*network.add_host(1).enter(["true"]))
    except (OSError, RuntimeError) as error:
        return str(error).rpartition(": ")[2]  # The rest has the random name, and would differ each time.
    return ""


def dying_with_caller(arguments: Sequence[str]) -> list[str]:
    """Return a command line whose process dies with the calling thread, if setpriv(1) is installed."""
    head = ["setpriv", "--pdeathsig", "KILL"] if shutil.which("setpriv") else []
    return [*head, *arguments]


class LoopbackHost:
    """One address on this machine's loopback interface."""

    def __init__(self, address: str) -> None:
        self.address = address

    def enter(self, arguments: Sequence[str]) -> list[str]:
        """Return a command line that runs `arguments`. The process dies with the calling thread."""
        return dying_with_caller(arguments)


class Loopback:
    """Reserves a UDP port and a subnet of 127.0.0.0/8 until it is closed."""

    def __init__(self) -> None:
        # While this socket is bound, no other `Loopback` gets its port, from which the subnet derives.
        self._reservation = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._reservation.bind(("127.0.0.1", 0))
        self.port: int = self._reservation.getsockname()[1]
        """A UDP port that is free on every host."""
        self.subnets = [f"127.{self.port // 256}.{self.port % 256}"]

    def add_host(self, number: int) -> LoopbackHost:
        """Return host `number` (1 to 254), whose address ends in that number."""
        return LoopbackHost(f"{self.subnets[0]}.{number}")

    def close(self) -> None:
        """Release the port and the subnet."""
        self._reservation.close()
