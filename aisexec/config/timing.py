"""Derive the timeouts and constants of the totem section, with the formulas and limits of totemconfig.c."""

from __future__ import annotations

import struct
from collections.abc import Iterator

from aisexec.config.limits import (
    KNET_NETMTU_MAX,
    KNET_PACKET_MAX,
    KNET_UNCUT_PACKET,
    NETMTU_MIN,
    UDP_PAYLOAD_MAX,
    WATCHDOG_TYPICAL,
    WIDE_VISIT_BYTES,
)
from aisexec.config.model import Derived
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values, transport_named
from aisexec.config.types.lease_length import lease_length
from aisexec.net.rdma.limits import DATAGRAM_DEFAULT, DATAGRAM_MAX
from aisexec.net.rdma.wire import HEADER_SIZE as RDMA_HEADER
from aisexec.totem.settings import Settings
from aisexec.totem.ticks import EARLY_TOKEN_MIN
from aisexec_ipc.structure import NamedTuple

MINIMUM = 30
"""The minimum timeout in milliseconds: three ticks of a kernel with HZ=100."""
MINIMUM_HOLD = 14
UDP_NETMTU = 1500
FRAME_HEADERS = 90
"""Two mcast headers of 45 bytes. The outer one is added when a frame is retransmitted during recovery."""
U32_MAX = 2**32 - 1

# For each totem key, its names in the OpenAIS timeout section.
_OLD_NAMES = {
    "token": ("token",),
    "token_retransmit": ("token_retransmit", "retransmit"),
    "token_retransmits_before_loss_const": ("retransmits_before_loss",),
    "hold": ("hold",),
    "join": ("join",),
    "consensus": ("consensus",),
    "merge": ("merge",),
    "downcheck": ("downcheck",),
    "fail_recv_const": ("fail_recv_const",),
}

_MAY_BE_ZERO = frozenset(
    {
        "token_warning", "token_coefficient", "send_join", "heartbeat_failures_allowed", "accelerated_window",
        "early_token", "lease",
    }
)  # fmt: skip

ACCELERATED_MISS_COUNT = 2
"""The lowest miss_count_const that allows messages to be sent after the token."""

EARLY_CONSENSUS_NODES = 16
EARLY_CONSENSUS_TOKEN = 3000
"""Early consensus needs this many nodes and milliseconds of token timeout. Below them it would save little,
and the consensus timeout is what lets the cluster survive a pause of a few seconds. With
`early_token`, the operator asks for it in a cluster of any size.
"""


class PacketSizes(NamedTuple):
    """A transport's default and largest netmtu, and the bytes of each packet that its own header takes."""

    default: int
    most: int
    how: str
    header: int = 0


_UDP_SIZES = PacketSizes(UDP_NETMTU, UDP_PAYLOAD_MAX, "over UDP")
_SIZES = {
    "knet": PacketSizes(KNET_NETMTU_MAX, KNET_NETMTU_MAX, "by knet"),
    "udp": _UDP_SIZES,
    "udpu": _UDP_SIZES,
    "iba": PacketSizes(DATAGRAM_DEFAULT, DATAGRAM_MAX, "over RDMA", RDMA_HEADER),
}


class Timing:
    """Derives the Totem values and records the source of each in `derived`."""

    def __init__(self, root: Values, nodes: int) -> None:
        self.totem = root.one("totem")
        self.old = [self.totem.one("timeout"), root.one("timeout")]
        self.nodes = nodes
        self.knet = self.totem.value("transport") == "knet"
        self.sizes = _SIZES[transport_named(self.totem.value("transport"))]
        self.derived: dict[str, Derived] = {}
        self.where: dict[str, Where] = {}
        self._derive()

    def __getitem__(self, key: str) -> int:
        return self.derived[key].value

    def _derive(self) -> None:
        base = self._plain("token", "ms")
        coefficient = self._plain("token_coefficient", "ms")
        retransmits = self._plain("token_retransmits_before_loss_const", "times")
        if self.nodes > 2:
            extra = self.nodes - 2
            formula = f"{base} + ({self.nodes} nodes - 2) * token_coefficient {coefficient}"
            source = f"{formula}; token {base} is from {self.derived['token'].source}"
            self.derived["token"] = Derived("token", base + extra * coefficient, "ms", source)
        token = self["token"]
        self._plain("token_warning", "%")
        retransmit = self._plain(
            "token_retransmit", "ms", int(token / (retransmits + 0.2)),
            f"token / (token_retransmits_before_loss_const {retransmits} + 0.2)",
        )  # fmt: skip
        self._plain("hold", "ms", int(retransmit * 0.8 - 10), "0.8 * token_retransmit - 10")
        self._plain("consensus", "ms", _single_precision(1.2 * token), "1.2 * token")
        for key in ("early_token", "lease", "join", "send_join", "merge", "downcheck", "max_network_delay"):
            self._plain(key, "ms")
        for key in ("fail_recv_const", "seqno_unchanged_const"):
            self._plain(key, "rotations")
        self._plain("miss_count_const", "token visits")
        for key in ("window_size", "max_messages", "accelerated_window"):
            self._plain(key, "messages")
        self._plain("heartbeat_failures_allowed", "times")
        self._plain("netmtu", "bytes", self.sizes.default, "default")
        # The members must keep their leases while they form a ring, even if early consensus does not apply.
        least = round(1000 * lease_length(token / 1000, self["consensus"] / 1000))
        if 0 < self["lease"] < least:
            source = f"token + consensus + 1000, because {self.derived['lease'].source} says less"
            self.derived["lease"] = Derived("lease", min(least, U32_MAX), "ms", source)

    def _plain(self, key: str, unit: str, default: int | None = None, source: str = "default") -> int:
        """Record and return a key's value or its default. As in corosync, 0 selects the default for most
        keys.
        """
        values, name = self._holder(key)
        written = values.value(name) if values.given(name) else None
        if written is None or (written == 0 and key not in _MAY_BE_ZERO):
            number = self._schema_default(key) if default is None else default
            if written == 0:
                source = f"{source} ({values.where_of(name)} says 0)"
        else:
            number, source = written, str(values.where_of(name))
        computed = default is not None and not values.given(name)
        self.where[key] = self.where["token"] if computed else values.where_of(name)
        self.derived[key] = Derived(key, number, unit, source)
        return number

    def _holder(self, key: str) -> tuple[Values, str]:
        """Return the section and name under which a key is set. totem{} takes precedence over timeout{}."""
        if not self.totem.given(key):
            for old in self.old:
                for name in _OLD_NAMES.get(key, ()):
                    if old.written and old.given(name):
                        return old, name
        return self.totem, key

    def _schema_default(self, key: str) -> int:
        default = self.totem.defaults.get(key)
        assert isinstance(default, int), key
        return default

    def check(self, problems: Problems) -> None:
        """Enforce corosync's limits with its messages, then warn about risky values."""
        reported: set[Where] = set()  # report each line once, not every value derived from it
        for key, what, minimum in _minima():
            if self[key] < minimum and self.where[key] not in reported:
                text = f"the {what} parameter ({self[key]} ms) may not be less than ({minimum} ms)"
                if key == "token_retransmit" and not self.totem.given(key):
                    text = (
                        "not appropriate token or token_retransmits_before_loss_const value set:"
                        f" token_retransmit becomes {self[key]} ms, less than {minimum} ms"
                    )
                reported.add(self.where[key])
                write = "raise it (the unit is milliseconds) or remove the key"
                problems.error(self.where[key], f"totem.{key}: {text}", write)
            if self[key] > U32_MAX:
                problems.error(self.where[key], f"totem.{key} becomes {self[key]} ms", "lower the timeouts")
        if not 0 <= self["token_warning"] <= 100:
            problems.error(
                self.where["token_warning"],
                f"totem.token_warning: the token warning parameter ({self['token_warning']}%)"
                " must be between 0 (disabled) and 100",
            )
        if self["consensus"] < self["join"] and self.where["consensus"] not in reported:
            problems.error(
                self.where["consensus"],
                f"totem.consensus: the consensus timeout parameter ({self['consensus']} ms) may not be"
                f" less than join timeout ({self['join']} ms)",
                f"write {int(1.2 * self['token'])} or remove the key",
            )
        if 0 < self["early_token"] < EARLY_TOKEN_MIN:
            problems.error(
                self.where["early_token"],
                f"totem.early_token ({self['early_token']} ms) may not be less than {EARLY_TOKEN_MIN} ms",
                "raise it (the unit is milliseconds) or remove the key",
            )
        if not NETMTU_MIN <= self["netmtu"] <= self.sizes.most:
            problems.error(
                self.where["netmtu"],
                f"totem.netmtu: frames of {self['netmtu']} bytes cannot be sent {self.sizes.how}",
                f"write a number from {NETMTU_MIN} to {self.sizes.most}, or remove the key",
            )
        self._warn_of_risky_values(problems)

    def _warn_of_risky_values(self, problems: Problems) -> None:
        least = _single_precision(1.2 * self["token"])
        if self.totem.given("consensus") and self["consensus"] < least:
            problems.warning(
                self.where["consensus"],
                f"totem.consensus ({self['consensus']} ms) is less than 1.2 * token ({least} ms)",
                f"nodes that are up may be left out of the ring: write {least} or more, or remove the key",
            )
        if self["early_token"] > self["token"]:
            problems.warning(
                self.where["early_token"],
                f"totem.early_token ({self['early_token']} ms) is more than token ({self['token']} ms)",
                "the shorter one applies: lower early_token, or raise token",
            )
        elif self["early_token"] and self.nodes == 2:
            problems.warning(
                self.where["early_token"],
                "totem.early_token splits a cluster of two nodes after a short outage, which may fence one",
                "remove it, or add a third node",
            )
        if self["lease"] > self.totem.value("lease"):
            problems.warning(
                self.where["lease"],
                f"totem.lease is raised to {self['lease']} ms, to outlast the forming of a ring",
                f"write {self['lease']} or more, or lower token",
            )
        for key in ("window_size", "max_messages"):
            limit = 256000 // max(1, self["netmtu"])
            if self[key] > limit and not self.knet:
                problems.warning(
                    self.where[key],
                    f"totem.{key} ({self[key]}) is more than 256000 / netmtu ({limit})",
                    "socket buffers may overflow and cause retransmits",
                )
        if self["accelerated_window"] and not self.accelerated_window:
            problems.warning(
                self.where["accelerated_window"],
                f"totem.accelerated_window has no effect with miss_count_const {self['miss_count_const']}",
                "nodes would request retransmission of messages still in flight; set miss_count_const to 2"
                " or more",
            )
        if self.recovery > WATCHDOG_TYPICAL:
            problems.warning(
                self.where["token"],
                f"a failed node blocks the others for up to {self.recovery:.1f} s (token + consensus),"
                f" longer than a typical watchdog timeout ({WATCHDOG_TYPICAL:.0f} s)",
                "lower token_coefficient (125 ms is enough on a good network) or raise the watchdog timeout",
            )

    @property
    def accelerated_window(self) -> int:
        """The effective accelerated_window: 0 if miss_count_const would request missing messages immediately.
        """
        return self["accelerated_window"] if self["miss_count_const"] >= ACCELERATED_MISS_COUNT else 0

    @property
    def widest_visit(self) -> int:
        """The raised limit of frames per token visit, or 0 if flow control or accelerated_window is
        configured.
        """
        sources = (self.derived[key].source for key in ("window_size", "max_messages"))
        chosen = self.accelerated_window or not all(source.startswith("default") for source in sources)
        return 0 if chosen else WIDE_VISIT_BYTES // self["netmtu"]

    @property
    def early_consensus(self) -> bool:
        """True with early_token, and in a large cluster unless that would override a chosen timeout."""
        holders = map(self._holder, ("consensus", "hold"))
        is_chosen = any(values.given(name) and values.value(name) for values, name in holders)
        is_large = self.nodes >= EARLY_CONSENSUS_NODES and self["token"] >= EARLY_CONSENSUS_TOKEN
        return bool(self["early_token"]) or (is_large and not is_chosen)

    @property
    def recovery(self) -> float:
        """The worst-case time in seconds from a node's failure to the new membership."""
        return (self["token"] + self["consensus"]) / 1000

    def settings(self, overhead: int = 0) -> Settings:
        """Return the values as Totem Settings. `overhead` is the bytes that encryption adds to each frame."""
        return Settings(
            token=self["token"] / 1000,
            token_retransmit=self["token_retransmit"] / 1000,
            token_warning=self["token_warning"],
            hold=self["hold"] / 1000,
            join=self["join"] / 1000,
            send_join=self["send_join"] / 1000,
            consensus=self["consensus"] / 1000,
            merge=self["merge"] / 1000,
            downcheck=self["downcheck"] / 1000,
            fail_recv_const=self["fail_recv_const"],
            seqno_unchanged_const=self["seqno_unchanged_const"],
            parks_token=self.derived["seqno_unchanged_const"].source.startswith("default"),
            miss_count_const=self["miss_count_const"],
            window_size=self["window_size"],
            max_messages=self["max_messages"],
            widest_visit=self.widest_visit,
            net_mtu=self["netmtu"] - self.sizes.header - FRAME_HEADERS - overhead,
            own_mtu=KNET_PACKET_MAX if self.knet else self["netmtu"],
            uncut_packet=KNET_UNCUT_PACKET if self.knet and self.totem.value("link_mode") != "passive" else 0,
            heartbeat_failures_allowed=self["heartbeat_failures_allowed"],
            max_network_delay=self["max_network_delay"] / 1000,
            cancel_token_hold_on_retransmit=self.totem.value("cancel_token_hold_on_retransmit") == "yes",
            accelerated_window=self.accelerated_window,
            early_consensus=self.early_consensus,
            early_token=self["early_token"] / 1000,
            lease=self["lease"] / 1000,
        )


def _minima() -> Iterator[tuple[str, str, int]]:
    """Yield (key, its name in corosync's error message, minimum in milliseconds)."""
    yield "max_network_delay", "max_network_delay", MINIMUM
    yield "token", "token timeout", MINIMUM
    yield "token_retransmit", "token retransmit timeout", MINIMUM
    yield "hold", "token hold timeout", MINIMUM_HOLD
    yield "join", "join timeout", MINIMUM
    yield "consensus", "consensus timeout", MINIMUM
    yield "merge", "merge timeout", MINIMUM
    yield "downcheck", "downcheck timeout", MINIMUM


def _single_precision(number: float) -> int:
    # corosync rounds the product to a C float first, which can change the last millisecond.
    value: float = struct.unpack("f", struct.pack("f", number))[0]
    return int(value)
