"""Injects network faults with nftables rules in the receiver's namespace.

The rules match the source address, so they work for every kind of node, and for unicast and multicast.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from aisexec_tools.lab import Host, command


class Faults:
    """The packets that one host drops. Set the attributes, then call `apply`.

    blocked_sources: the nodes whose packets are all dropped.
    stalled_port: the TCP port whose servers' packets are dropped, or 0.
    drop_percent: the share of UDP datagrams that is dropped at random.
    longest: longer IP packets are dropped, and 0 means no limit. Set it on the senders too, because it also
    disables GSO, which would hide single packets from the filter.
    """

    def __init__(self, host: Host, addresses: Mapping[int, str]) -> None:
        self._host = host
        self._addresses = addresses
        self.blocked_sources: set[int] = set()
        self.stalled_port = 0
        self.drop_percent = 0
        self.longest = 0

    def apply(self) -> None:
        """Replace the rules atomically."""
        rules = [f"ip saddr {self._addresses[nodeid]} drop" for nodeid in sorted(self.blocked_sources)]
        if self.stalled_port:
            rules.append(f"tcp sport {self.stalled_port} drop")
        if self.drop_percent:
            rules.append(f"meta l4proto udp numgen random mod 100 < {self.drop_percent} counter drop")
        if self.longest:
            self._host.ip("link", "set", "eth0", "gso_max_segs", "1")
            rules.append(f"ip length > {self.longest} drop")
        text = "\n        ".join(["type filter hook input priority 0;", *rules])
        # Naming the table first makes the delete succeed whether or not it was there.
        script = (
            f"table inet faults\ndelete table inet faults\n"
            f"table inet faults {{\n    chain input {{\n        {text}\n    }}\n}}\n"
        )
        self._nft("-f", "-", stdin=script)

    def dropped(self) -> int:
        """Return the number of datagrams dropped at random since `apply`."""
        return sum(map(int, re.findall(r"counter packets (\d+)", self._nft("list", "ruleset"))))

    def _nft(self, *arguments: str, stdin: str | None = None) -> str:
        return command("nsenter", f"--net=/run/netns/{self._host.name}", "nft", *arguments, stdin=stdin)

    def clear(self) -> None:
        """Remove all faults."""
        self.blocked_sources = set()
        self.stalled_port = self.drop_percent = self.longest = 0
        self.apply()
