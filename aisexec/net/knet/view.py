"""The link status that services and tools see (docs/protocol/knet.md, 11)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.knet.core import Core
from aisexec.net.knet.link import Link
from aisexec.net.knet.settings import Crypto

OWN_MTU = 65535
"""The MTU that corosync reports for a node's link to itself."""

LATENCIES = ("min", "max", "ave", "samples")


OWN = {"enabled": 1, "connected": 1, "mtu": OWN_MTU, **dict.fromkeys(map("latency_{}".format, LATENCIES), 0)}


class LinkView(NamedTuple):
    """The status of one link to one node; see aisexec.services.base.links."""

    number: int
    connected: bool
    mtu: int
    source: str
    destination: str
    is_avoided: bool = False


class KnetLinks:
    """The knet implementation of aisexec.services.base.links.Links, which documents the methods."""

    def __init__(self, core: Callable[[], Core], clock: Callable[[], float]) -> None:
        """`core` returns the transport's current core."""
        self._core = core
        self._clock = clock

    def of(self, nodeid: int) -> Sequence[LinkView]:
        core = self._core()
        own = dict(self.local_addresses())
        if nodeid == core.settings.nodeid:
            return [LinkView(0, True, OWN_MTU, next(iter(own.values())), "")]
        host = core.topology.hosts.get(nodeid)
        found = []
        if host is not None:
            for number, link in host.links.items():
                is_up, mtu = link.heartbeat.up, core.topology.payload_of(link)
                found.append(LinkView(number, is_up, mtu, own[number], link.address, host.avoids(link)))
        unresolved = (link.number for link in core.settings.links if link.addresses.get(nodeid) == "")
        return sorted([*found, *(LinkView(number, False, 0, own[number], "") for number in unresolved)])

    def local_addresses(self) -> Sequence[tuple[int, str]]:
        settings = self._core().settings
        return [(link.number, link.addresses[settings.nodeid]) for link in settings.links]

    def nodeids(self) -> Sequence[int]:
        return sorted({nodeid for link in self._core().settings.links for nodeid in link.addresses})

    def retry_unreachable(self, interval: float | None) -> None:
        self._core().control.retry_interval = interval

    def set_corosync_members(self, nodeids: frozenset[int]) -> None:
        self._core().corosync_members = nodeids

    def expect_key(self, crypto: object) -> None:
        if isinstance(crypto, Crypto):  # unencrypted packets are accepted only after the reload
            with suppress(LibcryptoError):  # the reload reports this error
                self._core().keys.expect(crypto)

    def use_key(self) -> None:
        self._core().use_key()

    def retire_key(self) -> None:
        self._core().retire_key(self._clock())

    def counters(self) -> Iterator[tuple[str, int]]:
        core = self._core()
        yield from ((f"stats.knet.handle.{name}", number) for name, number in core.stats.counters())
        head = f"stats.knet.node{core.settings.nodeid}.link0."
        yield from ((head + name, number) for name, number in (*OWN.items(), *core.looped.counters()))
        for link in core.topology.links:
            head = f"stats.knet.node{link.nodeid}.link{link.number}."
            yield from ((head + name, number) for name, number in _figures(core, link))


def _figures(core: Core, link: Link) -> Iterator[tuple[str, int]]:
    heartbeat = link.heartbeat
    yield "enabled", 1
    yield "connected", int(heartbeat.up)
    yield "mtu", core.topology.payload_of(link)
    yield "latency_min", _microseconds(heartbeat.latency_min)
    yield "latency_max", _microseconds(heartbeat.latency_max)
    yield "latency_ave", _microseconds(heartbeat.latency)
    yield "latency_samples", heartbeat.samples
    packets, size = core.topology.incoming[link.nodeid].counted(link.number)
    link.stats.rx_data_packets, link.stats.rx_data_bytes = packets, size
    yield from link.stats.counters()


def _microseconds(seconds: float) -> int:
    return round(seconds * 1e6)
