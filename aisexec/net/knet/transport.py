"""The knet transport, which connects the knet core to one socket for each link."""

from __future__ import annotations

import errno
import os
import select
import socket
import time
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import gevent

from aisexec.net import loss
from aisexec.net._datagrams import send, send_batches
from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.addresses import raw, sockaddr
from aisexec.net.base import LinkChange, Log, NetError, NetStats, Received, Transport
from aisexec.net.hints import QUEUE_FULL_ERRORS
from aisexec.net.knet import icmp
from aisexec.net.knet._single_frames import SingleFrames
from aisexec.net.knet.core import UNDECRYPTABLE, Burst, Core, split
from aisexec.net.knet.limits import TIMER_SLACK
from aisexec.net.knet.link import Link
from aisexec.net.knet.link_sockets import LinkSocket, LinkSockets
from aisexec.net.knet.settings import KnetSettings, LinkSettings
from aisexec.net.knet.view import KnetLinks
from aisexec.net.limits import (
    OWN_FRAMES_MAX,
    OWN_FRAMES_PAUSE,
    RECEIVE_SIZE_MAX,
    TURN_WAIT,
)
from aisexec.net.path_probe import Path, PathProbes
from aisexec.net.reports import Reports
from aisexec.net.segmentation import REFUSALS, GsoFallback
from aisexec.net.settings import NetworkSettings
from aisexec.net.sockets import set_receive_timeout
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, LOG_WARNING
from aisexec.totem.wire import HEADER, FrameType

if TYPE_CHECKING:
    from aisexec.net.knet._incoming import Other
    from aisexec.net.knet._outgoing import Batch

_READABLE: Final = 1  # libev's EV_READ

_TYPE: Final = HEADER.offset_of("type")
_TOKEN: Final = bytes([FrameType.ORF_TOKEN])

NO_ROUTE_ERRORS: Final = frozenset(
    {errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENETDOWN, errno.ENODEV, errno.ENXIO, errno.EADDRNOTAVAIL}
)
"""The errnos which mean that a link's interface or route is gone."""


class KnetTransport(SingleFrames, Transport):
    """The knet transport. `log` receives corosync's TOTEM messages, and `knet_log` its KNET messages."""

    def __init__(
        self,
        settings: KnetSettings,
        log: Log,
        knet_log: Log,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.settings = settings
        self.stats = NetStats()
        self._own_address = settings.links[0].addresses[settings.nodeid]
        self._log = log
        self._knet_log = knet_log
        self.clock = clock
        self._reports = Reports(knet_log, clock)
        self.other_keys = self._reports.other_keys
        self._gso_fallback = GsoFallback()
        self._path_probes = PathProbes("knet_mtu", log, clock)
        self._loss = loss.TestLoss.from_environment(os.environ)
        self.buffer = bytearray(RECEIVE_SIZE_MAX + 1)
        self._sockets = LinkSockets(log, self._accepts)
        self._ready = select.epoll()
        self._raw: dict[Link, bytes] = {}
        self.routes, self.only_socket = {}, None
        self.use_core(Core(settings, {}, clock(), os.urandom))
        self.links = KnetLinks(lambda: self.core, clock)
        self._watchers: dict[int, Any] = {}
        self._errors: dict[socket.AddressFamily, tuple[socket.socket, Any]] = {}
        """The ICMP socket and its watcher for each address family."""
        self._timer: Any = None
        self.timer_at = float("inf")
        self._own_timer: Any = None
        self._on_ready: Callable[[], None] | None = None

    # Opening and closing

    def start(self, on_ready: Callable[[], None]) -> None:
        self._log(LOG_NOTICE, "Initializing transport (Kronosnet).")
        self._on_ready = on_ready
        try:
            for link in self.settings.links:
                self._watch(self._sockets.open(self.settings, link, retry=True))
            self._watch_errors()
        except BaseException:
            self.close()
            raise
        self.descriptor = self._ready.fileno()
        device_mtus = self._sockets.device_mtus()
        self.use_core(Core(self.settings, device_mtus, self.clock(), os.urandom, time.perf_counter_ns))
        self._arm()

    def _watch(self, opened: LinkSocket) -> None:
        watcher = gevent.get_hub().loop.io(opened.fd, _READABLE)
        watcher.start(self._socket_ready)
        self._watchers[opened.link.number] = watcher
        self._ready.register(opened.fd, select.EPOLLIN)
        set_receive_timeout(opened.socket, TURN_WAIT)
        self._on_sockets_changed()

    def _on_sockets_changed(self) -> None:
        sources = [(number, opened.source) for number, opened in self._sockets.by_link.items()]
        self.only_socket = sources[0] if len(sources) == 1 and self._loss is None else None
        self.routes.clear()

    def _watch_errors(self) -> None:
        for family in {opened.socket.family for opened in self._sockets.by_link.values()} - set(self._errors):
            errors = icmp.error_socket(family)
            if errors is not None:
                watcher = gevent.get_hub().loop.io(errors.fileno(), _READABLE)
                watcher.start(self._undelivered, errors)
                self._errors[family] = errors, watcher

    def _undelivered(self, errors: socket.socket) -> None:
        for source, source_port, destination, port in icmp.read(errors):
            self.core.control.undelivered((source, source_port), (destination, port), self.clock())
        self.flush()

    def _close_link(self, number: int) -> None:
        watcher = self._watchers.pop(number)
        watcher.stop()
        watcher.close()
        self._ready.unregister(self._sockets.by_link[number].fd)
        self._sockets.close(number)
        self._on_sockets_changed()

    def reconfigure(self, settings: NetworkSettings | KnetSettings) -> list[str]:
        """Apply new settings. A new key is only loaded; `links.use_key()` switches to it."""
        assert isinstance(settings, KnetSettings)
        failures = self._change_sockets(settings)
        self._watch_errors()
        self._sockets.forget_senders()
        self._raw.clear()
        self.routes.clear()
        device_mtus, now = self._sockets.device_mtus(), self.clock()
        try:
            late = self.core.reconfigure(settings, device_mtus, now)
        except LibcryptoError as error:
            failures.append(f"The encryption settings were not changed: {error}. Fix that, and reload.")
            settings = replace(settings, crypto=self.core.settings.crypto)
            late = self.core.reconfigure(settings, device_mtus, now)
        self.settings = self.core.settings
        if late:
            self.own_frames += late
            self._wake_up_for_own_frames()
        self.flush()
        return failures

    def _change_sockets(self, settings: KnetSettings) -> list[str]:
        """Open and close sockets to match the links. Return a message for each that could not be opened."""
        failures = []
        wanted = {link.number: link for link in settings.links}
        for number, opened in list(self._sockets.by_link.items()):
            new = wanted.get(number)
            if new is None or _own(settings, new) != _own(settings, opened.link):
                self._close_link(number)
        for number, link in wanted.items():
            if number not in self._sockets.by_link:
                try:
                    self._watch(self._sockets.open(settings, link, retry=False))
                except NetError as error:
                    failures.append(f"Link {number} is not used: {error.text} Then reload again.")
        return failures

    def close(self) -> None:
        for number in list(self._watchers):
            self._close_link(number)
        for errors, watcher in self._errors.values():
            watcher.stop()
            watcher.close()
            errors.close()
        self._errors.clear()
        for timer in self._timer, self._own_timer:
            if timer is not None:
                timer.stop()
                timer.close()
        self._timer = self._own_timer = self._on_ready = None
        self._path_probes.close()
        self.own_frames.clear()
        self.descriptor = -1
        self._ready.close()

    # Receiving

    def _socket_ready(self) -> None:
        if self._on_ready is not None:
            self._on_ready()

    def receive_any(self, until_token: bool, wait: bool) -> list[Received]:
        if wait and not self._ready.poll(TURN_WAIT):
            return []
        frames: list[Received] = []
        for number, opened in self._sockets.by_link.items():
            found = self._read(number, opened, until_token=until_token)
            frames = messages_first(frames + found) if frames and found else frames or found
        self.flush()
        if self._loss is not None:
            kept = [received for received in frames if not self._loss.loses()]
            self.stats.test_dropped += len(frames) - len(kept)
            frames = kept
        return frames + self.take_own() if self.own_frames else frames

    def _read(self, number: int, opened: LinkSocket, *, until_token: bool) -> list[Received]:
        core, stats = self.core, self.stats
        receiver = core.receiver
        others: list[Other] = []
        frames = receiver.receive(
            opened.source, self.buffer, number, core.keys.opening, others, until_token=until_token
        )
        stats.received_frames, stats.received_bytes = receiver.count, receiver.size
        stats.receive_errors += receiver.errnum != 0
        return frames + core.received(number, others, self.clock())

    def _accepts(self, address: str, port: int) -> bool:
        if self.core.knows(address):
            return True
        self.stats.rejected_unlisted += 1
        if self.settings.block_unlisted_ips:
            text = f"rx: Packet rejected from {address}:{port}"
            self._reports.report("unlisted", address, LOG_WARNING, text)
        return False

    # Sending

    def broadcast_any(self, frames: list[bytes]) -> None:
        self._send_all(self.core.send(list(frames), self.clock()))

    def unicast_any(self, nodeid: int, frames: list[bytes]) -> None:
        if nodeid == self.settings.nodeid:
            self._queue_own(frames)
        else:
            self._send_all(self.core.send(list(frames), self.clock(), nodeid))

    def broadcast_and_pass_any(self, frames: list[bytes], nodeid: int, token: bytes) -> None:
        if nodeid == self.settings.nodeid:
            self.broadcast_any(frames)
            self._queue_own([token])
            return
        self._send_all(self.core.send_and_pass(list(frames), nodeid, token, self.clock()))

    def _send_all(self, bursts: list[Burst]) -> None:
        for burst in bursts:
            self._send(burst)
        self.flush()

    def flush(self) -> None:
        """Send the core's control packets, write its log records and re-arm the timer."""
        core = self.core
        if core.packets:
            packets, core.packets = core.packets, []
            for burst in packets:
                self._send(burst)
        if core.notes:
            for note in core.notes:
                if note.kind == UNDECRYPTABLE:
                    self._reports.other_keys.add(note.subject)
                if note.kind:
                    self._reports.report(note.kind, note.subject, note.priority, note.text)
                else:
                    self._knet_log(note.priority, note.text)
            core.notes.clear()
        if not -TIMER_SLACK < self.timer_at - core.next_timer <= 0:
            self._arm()

    def _address(self, link: Link) -> bytes:
        address = self._raw.get(link)
        if address is None:
            opened = self._sockets.by_link[link.number]
            address = raw(sockaddr(link.address, opened.link.port, opened.interface))
            self._raw[link] = address
        return address

    def _send(self, burst: Burst) -> None:
        link, batches = burst
        opened = self._sockets.by_link.get(link.number)
        if opened is None:
            return  # closed: the ring's leave message may come later
        stats, address, done = self.stats, self._address(link), 0
        if not self._gso_fallback or self._gso_fallback.accepts_gso(address, self.clock):
            done, count, size, errnum = send_batches(opened.fd, batches, address)
            if done:
                stats.sent_bytes += size
                stats.sent_frames += count
                stats.continuous_send_failures = 0
            if not errnum:
                if self.settings.mode == "passive" and self.settings.compression is None:
                    self.routes[link] = opened.fd, address
                return
        self.send_rest(link, batches[done:])

    def send_rest(self, link: Link, batches: list[Batch]) -> None:
        """Send datagrams with error handling, one by one if the destination rejects GSO batches."""
        self.routes.pop(link, None)
        fd, address = self._sockets.by_link[link.number].fd, self._address(link)
        stats, start, datagrams = self.stats, 0, split(batches)
        in_runs = len(datagrams) > 1 and self._gso_fallback.accepts_gso(address, self.clock)
        while start < len(datagrams):
            end, size, errnum, count = send(fd, datagrams, start, address, in_runs)
            stats.sent_bytes += size
            stats.sent_frames += end - start
            if end > start:
                stats.continuous_send_failures = 0
            if not errnum:
                return
            if count > 1 and errnum in REFUSALS:
                self._gso_fallback.refused(address, self.clock())
                in_runs = False
                start = end
            else:
                self._send_failed(link, errnum, datagrams[end:])
                return

    def _send_failed(self, link: Link, number: int, datagrams: list[bytes]) -> None:
        """Handle a send error on a link. If it has no route, resend at once on the other active links."""
        now, control = self.clock(), self.core.control
        if number == errno.EMSGSIZE:
            control.refused(link, len(datagrams[0]), now)
            self._gso_fallback = GsoFallback()  # a GSO batch may have been rejected only for its size
            return
        link.stats.tx_data_errors += len(datagrams)
        self.stats.continuous_send_failures += len(datagrams)
        text = f"tx: host: {link.nodeid} link: {link.number}: {os.strerror(number)} ({number})"
        self._reports.report(f"send {number}", str(link.nodeid), LOG_DEBUG, text)
        if number in QUEUE_FULL_ERRORS:
            self.stats.send_dropped += len(datagrams)
            return
        self.stats.send_errors += len(datagrams)
        if number in NO_ROUTE_ERRORS and link.heartbeat.up:
            control.unreachable(link, now)
            for other in self.core.topology.active_links(link.nodeid):
                if other is not link:
                    self._send(Burst(other, [(each, len(each)) for each in datagrams]))

    # Timers

    def _arm(self) -> None:
        if self._on_ready is None:
            return
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
        self.timer_at = self.core.next_timer
        self._timer = gevent.get_hub().loop.timer(max(0.0, self.timer_at - self.clock()))
        self._timer.start(self._tick, update=True)

    def _tick(self) -> None:
        """Run the core's timers. Read pending pongs first, so our own delay does not take a link down."""
        if self._ready.poll(0):
            self._socket_ready()
        if self._on_ready is not None:
            self.core.handle_timer(self.clock())
            self.timer_at = float("inf")
            self.flush()

    # Frames to this node itself

    def _queue_own(self, frames: list[bytes]) -> None:
        room = OWN_FRAMES_MAX - len(self.own_frames)
        self.stats.send_dropped += max(0, len(frames) - room)
        self.core.looped.tx_data_packets += len(frames)
        self.core.looped.tx_data_bytes += sum(map(len, frames))
        self.own_frames += [(frame, self._own_address) for frame in frames[:room]]
        self._wake_up_for_own_frames()

    def _wake_up_for_own_frames(self) -> None:
        if self._on_ready is None:
            return
        if self._own_timer is None:
            self._own_timer = gevent.get_hub().loop.timer(OWN_FRAMES_PAUSE)
        if not self._own_timer.active:
            self._own_timer.start(self._own_frames_ready)

    def _own_frames_ready(self) -> None:
        if self._on_ready is not None and self.own_frames:
            self._on_ready()

    # The rest of the interface

    def check_path(self, nodeid: int, *, suspected: bool = False) -> None:
        """Probe the path MTU if `knet_mtu` is set. Otherwise path MTU discovery runs all the time."""
        for link in self.settings.links if self.settings.mtu else ():
            opened, address = self._sockets.by_link.get(link.number), link.addresses.get(nodeid)
            if opened is not None and address:
                local = sockaddr(link.addresses[self.settings.nodeid], 0, opened.interface)
                remote = sockaddr(address, 0, opened.interface)
                self._path_probes.probe(
                    Path(nodeid, address, opened.device_mtu, suspected), local, remote
                )

    def check(self) -> LinkChange:
        """Report no change: knet monitors its links with pings, not by interface state."""
        return LinkChange.NONE


def messages_first(frames: list[Received]) -> list[Received]:
    """Sort tokens last. A token from one link must not request messages that wait on another link."""
    return sorted(frames, key=lambda received: received[0][_TYPE : _TYPE + 1] == _TOKEN)


def _own(settings: KnetSettings, link: LinkSettings) -> tuple[str, int]:
    return link.addresses[settings.nodeid], link.port
