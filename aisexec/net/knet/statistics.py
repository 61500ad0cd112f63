"""The counters of each link and of the whole transport, named as in corosync's cmap."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, fields

from aisexec.net.knet._counts import CryptCounts, SentCounts, TimeCounts


@dataclass(slots=True)
class LinkStats(SentCounts):
    """The counters of one link to one node. `pmtu` stands for path MTU probes."""

    down_count: int = 0
    up_count: int = 0
    tx_pmtu_errors: int = 0
    tx_pmtu_retries: int = 0
    tx_ping_errors: int = 0
    tx_ping_retries: int = 0
    tx_pong_errors: int = 0
    tx_pong_retries: int = 0
    tx_data_errors: int = 0
    tx_data_retries: int = 0
    tx_data_packets: int = 0
    rx_data_packets: int = 0
    tx_data_bytes: int = 0
    rx_data_bytes: int = 0
    tx_ping_packets: int = 0
    rx_ping_packets: int = 0
    tx_ping_bytes: int = 0
    rx_ping_bytes: int = 0
    tx_pong_packets: int = 0
    rx_pong_packets: int = 0
    tx_pong_bytes: int = 0
    rx_pong_bytes: int = 0
    tx_pmtu_packets: int = 0
    rx_pmtu_packets: int = 0
    tx_pmtu_bytes: int = 0
    rx_pmtu_bytes: int = 0

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield the name and value of each counter, and of the totals that corosync derives from them."""
        for each in fields(self):
            yield each.name, getattr(self, each.name)
        kinds = ("data", "ping", "pong", "pmtu")
        for total in ("tx_{}_packets", "rx_{}_packets", "tx_{}_bytes", "rx_{}_bytes", "tx_{}_errors"):
            yield total.format("total"), sum(getattr(self, total.format(kind)) for kind in kinds)
        # corosync names the total of the tx retries "rx".
        yield "rx_total_retries", sum(getattr(self, f"tx_{kind}_retries") for kind in kinds)


@dataclass(slots=True)
class Times(TimeCounts):
    """Per-packet processing times in nanoseconds. Each packet of a batch counts with the batch's average."""

    least: int = 2**64 - 1
    most: int = 0
    total: int = 0
    packets: int = 0

    def add(self, elapsed: int, packets: int) -> None:
        """Record that `packets` packets took `elapsed` nanoseconds together."""
        each = elapsed // packets
        if each < self.least:
            self.least = each
        if each > self.most:
            self.most = each
        self.total += elapsed
        self.packets += packets

    def counters(self, name: str) -> Iterator[tuple[str, int]]:
        """Yield the minimum, maximum and average under corosync's names."""
        yield f"{name}_time_min", self.least
        yield f"{name}_time_max", self.most
        yield f"{name}_time_ave", self.total // max(1, self.packets)


@dataclass(slots=True)
class HandleStats(CryptCounts):
    """The encryption and compression counters of all links together."""

    tx_uncompressed_packets: int = 0
    tx_compressed_packets: int = 0
    tx_compressed_original_bytes: int = 0
    tx_compressed_size_bytes: int = 0
    rx_compressed_packets: int = 0
    rx_compressed_original_bytes: int = 0
    rx_compressed_size_bytes: int = 0
    tx_crypt_packets: int = 0
    tx_crypt_byte_overhead: int = 0
    rx_crypt_packets: int = 0
    tx_crypt: Times = field(default_factory=Times)
    rx_crypt: Times = field(default_factory=Times)
    tx_compress: Times = field(default_factory=Times)
    rx_compress: Times = field(default_factory=Times)

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield the name and value of each counter."""
        for each in fields(self):
            value = getattr(self, each.name)
            if isinstance(value, Times):
                yield from value.counters(each.name)
            else:
                yield each.name, value
