"""Connects a transport to the `Sealer`: batching, counters, and logging of rejected frames."""

from __future__ import annotations

import os
from collections.abc import Callable

from aisexec.net._sealing import BatchSealer
from aisexec.net.base import Log, NetStats
from aisexec.net.crypto import Sealer, Verdict
from aisexec.net.crypto_models import ALGORITHMS, TITLES, CipherMaker, cipher_maker
from aisexec.net.keys import Keys
from aisexec.net.refusals import refusal
from aisexec.net.reports import Reports
from aisexec.net.settings import NetworkSettings, Security
from aisexec.totem.types import LOG_INFO, LOG_NOTICE, LOG_WARNING


class Sealing:
    """Seals and opens one transport's frames. The constructor raises NetError without a crypto library."""

    def __init__(
        self,
        settings: NetworkSettings,
        security: Security,
        stats: NetStats,
        reports: Reports,
        log: Log,
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._security = security
        self._stats = stats
        self._reports = reports
        self._log = log
        maker = cipher_maker(ALGORITHMS[security.algorithm], security.model)
        self._sealer = Sealer(
            Keys(security.key, maker), settings.nodeid, settings.members, os.urandom, self._proven
        )
        self.batches = BatchSealer(self._sealer, clock, self._open_one, self._challenge_silent)
        """The batch interface for the transport. Set `reply` before using it."""
        self.reply: Callable[[int, bytes], None] = lambda nodeid, datagram: None
        """The function that sends an already sealed datagram to a node."""
        self.reply_to_address: Callable[[str, bytes], None] = lambda address, datagram: None
        """The same for an address. Without a nodelist, addresses are learned only after the handshake."""
        self._announce(maker)

    def _announce(self, maker: CipherMaker) -> None:
        security = self._security
        self._log(
            LOG_NOTICE,
            f"Initializing transmit/receive security ({maker.model}) crypto: {security.algorithm}"
            f" ({TITLES[maker.algorithm]}, {maker.library}), key from {security.key_source}",
        )

    def _proven(self, nodeid: int, replaces: bool) -> None:
        again = " with a new session (it has restarted)" if replaces else ""
        self._log(LOG_INFO, f"Node {nodeid} authenticated{again}.")

    def reconfigure(self, settings: NetworkSettings) -> None:
        """Apply a new nodelist. The nodes that remain keep their sessions."""
        self._settings = settings
        self._sealer.set_members(settings.members)

    def _open_one(self, datagram: bytes, sender: str, now: float) -> bytes | None:
        frame = self._sealer.open(datagram, now)
        if not isinstance(frame, bytes):
            self._refused(frame, datagram, sender)
        self._send_replies(None if self._settings.members else sender)
        return frame if isinstance(frame, bytes) else None

    def _challenge_silent(self, now: float) -> float:
        next_time = self._sealer.challenge_silent(now)
        self._send_replies()
        return next_time

    def _send_replies(self, address: str | None = None) -> None:
        replies, self._sealer.replies = self._sealer.replies, []
        self._stats.handshakes_sent += len(replies)
        for nodeid, datagram in replies:
            if address is None:
                self.reply(nodeid, datagram)
            else:
                self.reply_to_address(address, datagram)

    def _refused(self, verdict: Verdict, datagram: bytes, sender: str) -> None:
        self._stats.refused[verdict.value] += 1
        if verdict in (Verdict.INVALID, Verdict.ALGORITHM):
            self._reports.other_keys.add(sender)
        text = refusal(verdict, datagram, sender, self._settings, self._security, self._sealer.session)
        if text is not None:
            self._reports.report(verdict.value, sender, LOG_WARNING, text)
