"""The kronosnet protocol without I/O (docs/protocol/knet.md).

It takes frames, datagrams and the time, and returns datagrams, frames and log records.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from aisexec.net.knet._incoming import Receiver
from aisexec.net.knet._outgoing import Outgoing
from aisexec.net.knet._seal import Seal
from aisexec.net.knet.compression import compress, decompress
from aisexec.net.knet.control import Control
from aisexec.net.knet.keys import Keys, Random, uses_pycryptodome
from aisexec.net.knet.limits import PING_EVERY_FRAMES, UNREAD_MAX
from aisexec.net.knet.link import Link
from aisexec.net.knet.notes import Note
from aisexec.net.knet.retransmission import KeptDatagrams, RetransmissionDetector, count_datagrams
from aisexec.net.knet.settings import Compression, Crypto, KnetSettings
from aisexec.net.knet.statistics import HandleStats, LinkStats
from aisexec.net.knet.topology import Topology
from aisexec.net.knet.wire import CYCLES, DATA, HEADER, VERSION, PacketType
from aisexec.totem.types import LOG_ERR, LOG_INFO, LOG_NOTICE, LOG_WARNING
from aisexec.totem.wire import HEADER as TOTEM_HEADER

if TYPE_CHECKING:
    from aisexec.net.knet._incoming import Other
    from aisexec.net.knet._outgoing import Batch

Received = tuple[bytes, str]
"""A frame and its sender's address."""

_HEAD: Final = HEADER.struct
_TARGET: Final = TOTEM_HEADER.offset_of("target_nodeid")
_SHORTEST: Final = HEADER.size + 1
_OPENED: Final = (Seal(None, None, b"", bytes),)
"""A seal that does nothing, for packets that are already decrypted."""

UNDECRYPTABLE: Final = "decrypt"
"""The kind of the note about a packet that no key opens. Its subject is the sender."""

UNREAD_FOR: Final = 1.0
"""A packet that no key opens is kept for this many seconds, in case its key is about to be loaded."""


class Burst(NamedTuple):
    """Datagrams to send to one node over one link, in order."""

    link: Link
    batches: list[Batch]

    @property
    def datagrams(self) -> list[bytes]:
        """The burst's datagrams as separate objects."""
        return split(self.batches)


def split(batches: list[Batch]) -> list[bytes]:
    """Return the datagrams in the GSO batches as separate objects."""
    return [data[at : at + size] for data, size in batches for at in range(0, len(data), size)]


class Unread(NamedTuple):
    """A datagram that no key has opened."""

    at: float
    link: int
    datagram: bytes
    sender: str


class Core:
    """One node's kronosnet state for all of its links."""

    def __init__(
        self,
        settings: KnetSettings,
        device_mtus: Mapping[int, int],
        now: float,
        random: Random,
        stopwatch: Callable[[], int] = lambda: 0,
    ) -> None:
        """`device_mtus` maps link numbers to interface MTUs. `stopwatch` gives nanoseconds for statistics."""
        self.stopwatch = stopwatch
        self.stats = HandleStats()
        self.looped = LinkStats()
        """The counters of the loopback link to this node, which carries only frames."""
        self.packets: list[Burst] = []
        """The control packets (pings, pongs, probes) that the caller has to send."""
        self.notes: list[Note] = []
        self.keys = Keys(settings.crypto, random)
        self.topology = Topology(settings, self.keys, self.notes)
        # The clock gives the first cycle, because a slow link may still hold an earlier daemon's fragments.
        self.outgoing = Outgoing(settings.nodeid, int(now) % CYCLES)
        self.last_unicast: tuple[int, list[bytes]] = 0, []
        """The target and the frames of the last unicast, to recognise a retransmission."""
        self.retransmissions = RetransmissionDetector(settings.nodeid)
        self._retransmit_rounds = 0
        """The number of calls of send() that have retransmitted broadcasts."""
        self.kept = KeptDatagrams(lambda frame, payload: self._batches([frame], 0, payload))
        self.corosync_members: frozenset[int] = frozenset()
        """The members of the last synchronised ring that run corosync."""
        self._max_versions: dict[int, int] = {}
        """The field max_ver of each node's last ping. libknet 1 leaves it at 0."""
        self.receiver = Receiver(settings.nodeid, self.topology.incoming, self._decompress, stopwatch)
        """Reads from the sockets. Its caller must call received() afterwards."""
        self.opened = 0, 0
        """The receiver's `count` and `elapsed` at the last call of received()."""
        self.control = Control(self.topology, self.keys, lambda: self.outgoing.seq, self._send_packet, now)
        self._unread: deque[Unread] = deque(maxlen=UNREAD_MAX)
        self._followed: set[str] = set()
        """The addresses that have sent packets with the new key, which this node does not send with yet."""
        self.topology.configure(settings, device_mtus, now)
        self._note_library(settings.crypto)

    def _note_library(self, crypto: Crypto | None) -> None:
        """Log the use of pycryptodome, which explains a node's low throughput."""
        if crypto is not None and uses_pycryptodome(crypto):
            if crypto.model == "pycryptodome":
                self.notes.append(Note(LOG_NOTICE, "crypto: using pycryptodome, as crypto_model says"))
            else:
                text = "libcrypto cannot be loaded, so the slower pycryptodome is used: install OpenSSL"
                self.notes.append(Note(LOG_WARNING, f"crypto: {text} and restart the daemon"))

    @property
    def settings(self) -> KnetSettings:
        return self.topology.settings

    def reconfigure(
        self, settings: KnetSettings, device_mtus: Mapping[int, int], now: float
    ) -> list[Received]:
        """Apply new nodes, links and timers, and also accept packets sealed with a new key.

        Return the frames that arrived before their key; the token may be among them. Raise LibcryptoError,
        and change nothing, if the new crypto settings cannot be used.
        """
        new_key = self.keys.load(settings.crypto)
        self._note_library(settings.crypto)
        self.topology.configure(settings, device_mtus, now)
        self.control.wake(now)
        if not new_key:
            return []
        self._followed.clear()
        return self._read_again(now)

    @property
    def next_timer(self) -> float:
        """When handle_timer() must next be called."""
        return self.control.next_timer

    def handle_timer(self, now: float) -> None:
        """Run the link timers. Receive pending packets before calling this."""
        self._forget(now)
        self.control.handle_timer(now)

    def _forget(self, now: float) -> None:
        """Expire the retired key, and the packets that have waited too long for a key."""
        self.keys.forget(now)
        self._note_undecryptable(now)

    def knows(self, address: str) -> bool:
        """Return whether `address` belongs to another node on any link."""
        return any(link.address == address for link in self.topology.links)

    # Sending.

    def send(self, frames: list[bytes], now: float, target: int = 0) -> list[Burst]:
        """Return the datagrams that carry the frames to `target`, or to all reachable nodes if it is 0."""
        topology, before = self.topology, self.outgoing.seq
        if target and (target, frames) == self.last_unicast:
            # This is a retransmitted token. The active link may be at fault, so use all links that are up.
            bursts = self._over(topology.links_up(target), frames, target)
        elif not target and (repeated := self.retransmissions.find(frames)):
            bursts = self._retransmit(repeated)
            bursts += self._first_transmission([frame for frame in frames if frame not in repeated], 0)
        else:
            bursts = self._first_transmission(frames, target)
        if target:
            self.last_unicast = target, frames
        if before // PING_EVERY_FRAMES != self.outgoing.seq // PING_EVERY_FRAMES:
            self.control.ping_all(now)
            self.kept.clear()  # before their sequence numbers are used again
        if now >= self.control.early:
            self._forget(now)  # the timer may not fire while pings go out with frames
            self.control.piggyback_pings(now)
        return bursts

    def send_and_pass(self, frames: list[bytes], nodeid: int, token: bytes, now: float) -> list[Burst]:
        """Return the datagrams that carry `frames` to all other nodes and then the token to `nodeid`."""
        rounds = self._retransmit_rounds
        bursts, passing = self.send(frames, now), self.send([token], now, nodeid)
        if self.topology.settings.mode != "passive" or not passing or rounds != self._retransmit_rounds:
            return bursts + passing
        # The token's node gets it together with the messages, before the other nodes get theirs.
        link, batches = passing[0]
        for place, burst in enumerate(bursts):
            if burst.link is link:
                batches = bursts.pop(place).batches + batches
                break
        return [Burst(link, batches), *bursts, *passing[1:]]

    def _first_transmission(self, frames: list[bytes], target: int) -> list[Burst]:
        """Return the datagrams for new frames, on the links that the link mode chooses."""
        topology = self.topology
        if topology.settings.mode == "passive":
            links = topology.active_links(target) if target else topology.carriers
            return self._over(links, frames, target)
        # Send frame by frame, so that the last fragment of one does not arrive long after the next frame.
        bursts = []
        for frame in frames:
            bursts += self._over(topology.next_links(target), [frame], target)
        return bursts

    def _retransmit(self, frames: list[bytes]) -> list[Burst]:
        """Return the datagrams for broadcasts that a member has missed.

        They use only the active links, because they would fill a slow spare link until its pings time out.
        corosync nodes get them like new frames, because in libknet 1.34 and later an older datagram aborts
        the reassembly of all newer frames.
        """
        topology = self.topology
        corosync = [host.nodeid for host in topology.reachable if self._runs_corosync(host.nodeid)]
        links = [link for host in topology.reachable if host.nodeid not in corosync for link in host.active]
        bursts = []
        for frame in frames:
            chosen = [link for nodeid in corosync for link in topology.next_links(nodeid)]
            bursts += self._over(chosen, [frame], 0)
        bursts += self._repeat(links, frames)
        # A short queue on this node's own line passes only the first node's copy, so the nodes take turns.
        self._retransmit_rounds += 1
        if bursts:
            first = topology.reachable[self._retransmit_rounds % len(topology.reachable)]
            bursts.sort(key=lambda burst: burst.link.nodeid != first.nodeid)
        return bursts

    def _runs_corosync(self, nodeid: int) -> bool:
        # Recovery needs an answer before the synchronisation, but the pings of libknet 2 look like ours.
        return not self._max_versions.get(nodeid) or nodeid in self.corosync_members

    def _repeat(self, links: list[Link], frames: list[bytes]) -> list[Burst]:
        """Return a burst for each link with the datagrams of the frames' earlier retransmissions."""
        if not links:
            return []
        payload = min(map(self.topology.payload_of, links))
        batches: list[Batch] = []
        for frame in frames:
            batches += self.kept.batches(frame, payload, self.outgoing.seq)
        count, size = count_datagrams(batches), sum(len(data) for data, _ in batches)
        for link in links:
            link.stats.tx_data_packets += count
            link.stats.tx_data_bytes += size
        return [Burst(link, batches) for link in links]

    def _over(self, links: list[Link], frames: list[bytes], target: int) -> list[Burst]:
        """Build the datagrams once and return a burst of them for each of the links."""
        if not links or not frames:
            return []
        outgoing = self.outgoing
        count, size = outgoing.count, outgoing.size
        batches = self._batches(frames, target, self.topology.payload)
        count, size = outgoing.count - count, outgoing.size - size
        bursts = []
        for link in links:
            stats = link.stats
            stats.tx_data_packets += count
            stats.tx_data_bytes += size
            bursts.append(Burst(link, batches))
        return bursts

    def _batches(self, frames: list[bytes], target: int, payload: int) -> list[Batch]:
        compression = self.topology.settings.compression
        if compression is None:
            return self._sealed(frames, target, payload)
        return self._compressed(frames, target, payload, compression)

    def _sealed(self, frames: list[bytes], target: int, payload: int, compression: int = 0) -> list[Batch]:
        outgoing = self.outgoing
        if self.keys.crypto is None:
            return outgoing.batches(frames, target, payload, self.keys.sealing, compression)
        began, count, size = self.stopwatch(), outgoing.count, outgoing.size
        batches = outgoing.batches(frames, target, payload, self.keys.sealing, compression)
        stats, count = self.stats, outgoing.count - count
        stats.tx_crypt.add(self.stopwatch() - began, count)
        stats.tx_crypt_packets += count
        stats.tx_crypt_byte_overhead += outgoing.size - size - count * DATA.size - sum(map(len, frames))
        return batches

    def _compressed(
        self, frames: list[bytes], target: int, payload: int, compression: Compression
    ) -> list[Batch]:
        batches: list[Batch] = []
        stats = self.stats
        for frame in frames:
            addressed = frame[:_TARGET] + target.to_bytes(4, "little") + frame[_TARGET + 4 :]
            began = self.stopwatch()
            number, data = compress(compression, addressed)
            if number:
                stats.tx_compress.add(self.stopwatch() - began, 1)
                stats.tx_compressed_packets += 1
                stats.tx_compressed_original_bytes += len(frame)
                stats.tx_compressed_size_bytes += len(data)
            else:
                stats.tx_uncompressed_packets += 1
            batches += self._sealed([data], target, payload, number)
        return batches

    def _send_packet(self, link: Link, packet: bytes) -> int:
        datagram = self.keys.sealing.seal(packet)
        if self.keys.crypto is not None:
            self.stats.tx_crypt_packets += 1
            self.stats.tx_crypt_byte_overhead += len(datagram) - len(packet)
        self.packets.append(Burst(link, [(datagram, len(datagram))]))
        return len(datagram)

    # Receiving.

    def receive(self, number: int, datagrams: list[Received], now: float) -> list[Received]:
        """Process datagrams from link `number`. Return the completed frames with their senders' addresses."""
        frames: list[Received] = []
        others: list[Other] = []
        for datagram, sender in datagrams:
            size = len(datagram)
            frames += self.receiver.read(
                datagram, size, max(1, size), sender, number, self.keys.opening, others
            )
        return frames + self.received(number, others, now)

    def received(self, number: int, others: list[Other], now: float) -> list[Received]:
        """Handle the packets that `receiver` left over from link `number`. Return the completed frames."""
        count, elapsed = self.receiver.count, self.receiver.elapsed
        if self.keys.crypto is not None and count > self.opened[0]:
            self.stats.rx_crypt.add(elapsed - self.opened[1], count - self.opened[0])
            self.stats.rx_crypt_packets += count - self.opened[0]
        self.opened = count, elapsed
        frames: list[Received] = []
        for packet, sender, place in others:
            if place < 0:
                self._unread.append(Unread(now, number, packet, sender))
                continue
            if self.keys.is_new(place):
                self._follow(sender)
            if len(packet) >= _SHORTEST and packet[0] == VERSION:
                frames += self._other(number, sender, packet, now)
        return frames

    def _decompress(self, model: int, data: bytes) -> bytes | None:
        began = self.stopwatch()
        frame = decompress(model, data)
        if frame is None:
            text = (
                f"compress: Unable to decompress a frame (model {model}, {len(data)} bytes): this node may"
                " lack the library for another node's knet_compression_model; run aisctl config check"
            )
            self.notes.append(Note(LOG_ERR, text, "decompress", str(model)))
            return None
        self.stats.rx_compress.add(self.stopwatch() - began, 1)
        self.stats.rx_compressed_packets += 1
        self.stats.rx_compressed_original_bytes += len(frame)
        self.stats.rx_compressed_size_bytes += len(data)
        return frame

    def _other(self, number: int, sender: str, packet: bytes, now: float) -> list[Received]:
        """Handle a control packet, or a data packet from a node to which no link is up."""
        _, kind, nodeid, max_version, _ = _HEAD.unpack_from(packet)
        host = self.topology.hosts.get(nodeid)
        if host is None:
            text = f"rx: Packet from {sender} claims to be from node {nodeid}, which is not in the nodelist"
            self.notes.append(Note(LOG_WARNING, text, "unknown", sender))
            return []
        link = host.links.get(number if kind == PacketType.DATA else packet[HEADER.size])
        if link is None or not self._comes_from(link, sender):
            return []
        if kind == PacketType.DATA:
            return self._on_data_while_down(link, packet, sender, now)
        if kind == PacketType.PING:  # libknet's pong repeats the field from our ping
            self._max_versions[nodeid] = max_version
        self.control.receive(host, link, kind, packet, now)
        return []

    def _on_data_while_down(self, link: Link, packet: bytes, sender: str, now: float) -> list[Received]:
        """Accept a data packet on a link that is not up yet, and bring the link up if it has had a pong.

        The packet shows that the sender considers the link up. Without a pong the link may work in one
        direction only, so this node does not send over it.
        """
        if not self.topology.hosts[link.nodeid].up and link.heartbeat.answers:
            link.heartbeat.force_up(now)
            self.topology.came_up(link)
        size = len(packet)
        return self.receiver.read(packet, size, size, sender, link.number, _OPENED, [])

    def _comes_from(self, link: Link, sender: str) -> bool:
        if sender == link.address:
            return True
        text = (
            f"rx: Packet rejected from {sender}: node {link.nodeid} has the address {link.address} on link"
            f" {link.number}; give all nodes the same nodelist"
        )
        self.notes.append(Note(LOG_WARNING, text, "rejected", sender))
        return False

    # Keys.

    def _note_undecryptable(self, now: float) -> None:
        """Log and drop the packets for which no key has been loaded within UNREAD_FOR."""
        while self._unread and now - self._unread[0].at > UNREAD_FOR:
            _, _, datagram, sender = self._unread.popleft()
            text = (
                f"rx: Unable to decrypt packet from {sender} (size {len(datagram)})! That node has a"
                " different key, crypto_cipher or crypto_hash: use the same on all nodes"
            )
            self.notes.append(Note(LOG_ERR, text, UNDECRYPTABLE, sender))

    def _read_again(self, now: float) -> list[Received]:
        unread = list(self._unread)
        self._unread.clear()
        frames: list[Received] = []
        for at, link, datagram, sender in unread:
            if now - at <= UNREAD_FOR:
                frames += self.receive(link, [(datagram, sender)], now)
        return frames

    def _follow(self, sender: str) -> None:
        """Switch to the new key because `sender` has, provided that all other nodes can decrypt it.

        corosync nodes without encryption cannot decrypt anything, so when encryption is being enabled, all
        reachable nodes must have switched first.
        """
        self._followed.add(sender)
        reachable = self.topology.reachable
        if self.keys.crypto is not None or all(
            any(link.address in self._followed for link in host.links.values()) for host in reachable
        ):
            self.use_key()

    def use_key(self) -> None:
        """Start sending with the most recently configured key, because all nodes have loaded it."""
        if self.keys.use():
            self.kept.clear()
            self._note_key()

    def retire_key(self, now: float) -> None:
        """Retire the old key, because all nodes send with the new one."""
        self.keys.retire(now)

    def _note_key(self) -> None:
        crypto = self.keys.crypto
        how = "none" if crypto is None else f"{crypto.model}/{crypto.cipher or 'none'}/{crypto.hash}"
        self.notes.append(Note(LOG_INFO, f"crypto: switched to the new key: {how}"))
        self.topology.note_payload()
