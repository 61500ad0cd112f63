"""Authenticates peers: decides which sealed frames are accepted, and verifies that their sessions are live.

Each executive draws a random session id at start and numbers the frames that it seals. A receiver accepts a
session's frames only after the session has answered the receiver's challenge, and only those sealed after the
answer. Recorded frames are therefore useless, even across a restart of the sender or the receiver. A session
that has been silent for long must answer again. No state is kept for unverified sessions: the challenge is
recomputed to check its answer. See docs/protocol/encryption.md.

This module does no I/O. It takes bytes and the time, and returns frames and replies.
"""

from __future__ import annotations

import hmac
import struct
from collections import deque
from collections.abc import Callable, Iterable
from enum import Enum
from typing import Final

from aisexec.net._frame_cipher import FrameCipher
from aisexec.net._replay_window import ReplayWindow
from aisexec.net.keys import Keys, SessionKeys
from aisexec.net.limits import (
    CHALLENGE_LIFETIME,
    CLOSED_SESSIONS_MAX,
    DERIVATION_INTERVAL,
    DERIVATIONS_MAX,
    HANDSHAKE_INTERVAL,
    KEEPALIVE_AFTER,
    KEEPALIVE_CHECK_INTERVAL,
    REPEATED_AGE_MAX,
    SILENCE_MAX,
)
from aisexec.net.sealed_frame import (
    CHALLENGE_SIZE,
    HANDSHAKE,
    HEADER,
    HEADER_SIZE,
    MAGIC,
    NOTHING,
    OVERHEAD,
    SESSION_SIZE,
    TO_ALL,
    VERSION,
    Handshake,
    Purpose,
    SealedHeader,
)
from aisexec.totem.limits import LEARNED_NODES_MAX
from aisexec_ipc.ratelimit import RateLimit


class Verdict(Enum):
    """Why a datagram yielded no frame. The values are statistics keys."""

    FOREIGN = "foreign"
    """The datagram is not sealed, or uses another version of the format."""
    ALGORITHM = "algorithm"
    """The datagram is sealed with a different algorithm from this node's."""
    UNKNOWN_NODE = "stranger"
    """The sender's nodeid is not in the nodelist, or there is none and the limit of sessions is reached."""
    REFLECTED = "reflected"
    """The sender's nodeid is this node's own."""
    MISDIRECTED = "misdirected"
    """The datagram is addressed to another node."""
    REPLAYED = "replayed"
    """The datagram was accepted before, or is too old for the replay window."""
    OUTDATED = "outdated"
    """The datagram belongs to a session that a later session of the same node has replaced."""
    INVALID = "invalid"
    """The datagram is sealed with a different key."""
    ALTERED = "altered"
    """The datagram fails authentication, although its session is known to have the right key."""
    UNPROVEN = "unproven"
    """The datagram is authentic, but its session has not answered a challenge yet or must do so again."""
    HANDSHAKE = "handshake"
    """The datagram is an authentic handshake, which this layer consumes."""
    UNREAD = "unread"
    """The datagram needs a new key, and the rate limit for key derivations has been reached."""


class _Peer:
    """The session state of another node."""

    __slots__ = ("closed", "generation", "keys", "window")

    def __init__(self) -> None:
        self.keys: SessionKeys | None = None
        """The keys of the node's most recently verified session."""
        self.window = ReplayWindow(0, _LONG_AGO)
        self.generation = 0
        """The number of verifications so far. Each one invalidates all earlier challenges."""
        self.closed: deque[bytes] = deque(maxlen=CLOSED_SESSIONS_MAX)

    def trusts(self, session: bytes, now: float) -> bool:
        """Return whether `session` is verified and has not been silent for too long."""
        keys = self.keys
        return keys is not None and keys.session == session and not self.window.is_silent(now)


_LONG_AGO: Final = float("-inf")
_HEAD: Final = HEADER.struct
_CHALLENGED: Final = struct.Struct("<IQq")
_PERIODS_VALID: Final = 2


class Sealer:
    """Seals the frames that this node sends and opens those that it receives.

    `members` are the nodeids in the nodelist. Without any, every node that completes the handshake is
    admitted. `draw` returns random bytes, like os.urandom. `proven` is called with the nodeid of each newly
    verified session and whether it replaces an earlier one.
    """

    def __init__(
        self,
        keys: Keys,
        nodeid: int,
        members: Iterable[int],
        draw: Callable[[int], bytes],
        proven: Callable[[int, bool], object] = lambda nodeid, replaces: None,
    ) -> None:
        self.nodeid = nodeid
        self.session = draw(SESSION_SIZE)
        self.replies: list[tuple[int, bytes]] = []
        """The (nodeid, datagram) pairs that the caller must send before it opens another datagram."""
        self._all_keys = keys
        self._keys = SessionKeys(keys, nodeid, self.session)
        self.counter = 0
        """The counter of the last sealed frame. `_sealing` advances it too."""
        self._peers: dict[int, _Peer] = {}
        self._unverified: dict[int, SessionKeys] = {}
        """The keys of each node's last session that has sent an authentic frame before it was verified.

        A restarted daemon gets a busy ring's frames before its handshakes end, and they are no flood.
        """
        self.fast_path: dict[bytes, tuple[FrameCipher, ReplayWindow]] = {}
        """The cipher and window for each header that `_sealing` may open, with the key's first counter."""
        self.set_members(members)
        self._challenge_key = draw(CHALLENGE_SIZE)
        self._replies_limit = RateLimit(HANDSHAKE_INTERVAL)
        self._next_keepalive_check = _LONG_AGO
        self.last_to_all = b"", _LONG_AGO
        """The last frame sent to all nodes, and when it was sent."""
        self._proven = proven
        self._derivations = 0
        self._derivations_since = float("-inf")

    def set_members(self, members: Iterable[int]) -> None:
        """Apply a new nodelist, keeping the sessions of the nodes that remain."""
        known, listed = self._peers, list(members)
        self._admits_any = not listed
        self._peers = {one: known.get(one) or _Peer() for one in listed or known if one != self.nodeid}
        self._renew_fast_path()

    # Sending.

    def seal(self, frame: bytes, now: float, target: int = TO_ALL) -> bytes:
        """Return the frame as a sealed datagram for `target`, or for all nodes."""
        if target == TO_ALL:
            self.last_to_all = frame, now
        return self._seal(Purpose.FRAME, target, frame)

    def _seal(self, purpose: Purpose, target: int, data: bytes) -> bytes:
        self.counter = counter = self.counter + 1
        header = self._header(purpose, self.nodeid, target, self.session, counter)
        return self._keys.seal(purpose, counter, header, data)

    def _header(self, purpose: Purpose, sender: int, target: int, session: bytes, counter: int) -> bytes:
        return _HEAD.pack(
            MAGIC, VERSION, self._all_keys.algorithm, purpose, sender, target, session, counter
        )

    def frame_key(self, counter: int) -> tuple[bytes, FrameCipher] | None:
        """Return the header and cipher for sealing with `counter`, or None if `_sealing` cannot use it."""
        cipher = self._keys.cipher(Purpose.FRAME, counter)
        if not isinstance(cipher, FrameCipher):
            return None
        return self._header(Purpose.FRAME, self.nodeid, TO_ALL, self.session, counter), cipher

    # Receiving.

    def open(self, datagram: bytes, now: float) -> bytes | Verdict:
        """Return the frame in a datagram, or the reason why there is none. This may add to `replies`."""
        if len(datagram) < OVERHEAD:
            return Verdict.FOREIGN
        header = datagram[:HEADER_SIZE]
        magic, version, algorithm, purpose, sender, target, session, counter = _HEAD.unpack(header)
        if magic != MAGIC or version != VERSION:
            return Verdict.FOREIGN
        if algorithm != self._all_keys.algorithm:
            return Verdict.ALGORITHM
        peer = self._peers.get(sender)
        if peer is None:
            if sender == self.nodeid:
                return Verdict.REFLECTED
            if not self._admits_any or sender == TO_ALL or len(self._peers) >= LEARNED_NODES_MAX:
                return Verdict.UNKNOWN_NODE
            peer = _Peer()  # `_prove` keeps it, so a sender without the key leaves no state
        if target not in (TO_ALL, self.nodeid):
            return Verdict.MISDIRECTED
        keys = peer.keys
        if keys is None or keys.session != session:
            return self._open_unknown(peer, HEADER.unpack(header), datagram, now)
        window = peer.window
        if not window.is_new(counter, now):
            return Verdict.REPLAYED
        key_is_new = not keys.has_key(purpose, counter)
        if key_is_new and not self._may_derive(now):
            return Verdict.UNREAD
        data = keys.open(purpose, counter, header, datagram[HEADER_SIZE:])
        if data is None:
            return Verdict.ALTERED
        if window.is_silent(now):
            return self._unproven(peer, HEADER.unpack(header), keys, data, now)
        window.mark(counter, now)
        if key_is_new:
            self._renew_fast_path()
        if purpose == Purpose.FRAME:
            return data
        return self._handshake(peer, HEADER.unpack(header), keys, data, now)

    def _open_unknown(self, peer: _Peer, head: SealedHeader, datagram: bytes, now: float) -> Verdict:
        if head.session in peer.closed:
            return Verdict.OUTDATED
        keys = self._unverified.get(head.sender)
        if keys is None or keys.session != head.session:
            keys = SessionKeys(self._all_keys, head.sender, head.session)
        if not keys.has_key(head.purpose, head.counter) and not self._may_derive(now):
            return Verdict.UNREAD
        data = keys.open(head.purpose, head.counter, datagram[:HEADER_SIZE], datagram[HEADER_SIZE:])
        if data is None:
            return Verdict.INVALID
        if head.sender in self._peers or len(self._unverified) < LEARNED_NODES_MAX:
            self._unverified[head.sender] = keys
        return self._unproven(peer, head, keys, data, now)

    def _may_derive(self, now: float) -> bool:
        """Rate-limit key derivation, the most expensive work that an unauthenticated sender can cause."""
        if now - self._derivations_since >= DERIVATION_INTERVAL:
            self._derivations_since = now
            self._derivations = 0
        self._derivations += 1
        return self._derivations <= DERIVATIONS_MAX

    def _unproven(
        self, peer: _Peer, head: SealedHeader, keys: SessionKeys, data: bytes, now: float
    ) -> Verdict:
        if head.purpose == Purpose.HANDSHAKE:
            return self._handshake(peer, head, keys, data, now)
        if self._may_reply("challenge", head, now):
            self._reply(peer, head, NOTHING, now)
        return Verdict.UNPROVEN

    # The handshake.

    def _handshake(
        self, peer: _Peer, head: SealedHeader, keys: SessionKeys, data: bytes, now: float
    ) -> Verdict:
        """Verify the answer in a handshake, and answer its challenge.

        Unverified sessions get an answer too. It reveals nothing and changes no state, and the two sides then
        need not wait for each other.
        """
        if len(data) < HANDSHAKE.size:
            return Verdict.ALTERED
        handshake = HANDSHAKE.unpack(data)
        if handshake.session != self.session:
            return Verdict.HANDSHAKE  # addressed to an earlier session of this node
        if not peer.trusts(head.session, now) and self._answers(peer, head, handshake.answer, now):
            self._prove(peer, head, keys, now)
        if handshake.challenge != NOTHING and self._may_reply("answer", head, now):
            self._reply(peer, head, handshake.challenge, now)
            self._repeat_last(head.sender, now)
        return Verdict.HANDSHAKE

    def _repeat_last(self, nodeid: int, now: float) -> None:
        """Resend the last broadcast to a challenging node, which has dropped it; usually it is the first
        JOIN.

        Totem tolerates duplicates, and would otherwise have to wait for the next JOIN.
        """
        frame, sent_at = self.last_to_all
        if now - sent_at <= REPEATED_AGE_MAX:
            self.replies.append((nodeid, self._seal(Purpose.FRAME, nodeid, frame)))

    def _prove(self, peer: _Peer, head: SealedHeader, keys: SessionKeys, now: float) -> None:
        """Mark a session as verified, accepting the frames that it sealed after its answer."""
        before = peer.keys
        keys.cipher(Purpose.FRAME, head.counter)  # derive it now, so that a flood cannot block it
        peer.keys = keys
        self._unverified.pop(head.sender, None)
        self._peers[head.sender] = peer
        peer.window = ReplayWindow(head.counter, now)
        peer.generation += 1
        self._renew_fast_path()
        if before is None or before.session != head.session:
            if before is not None:
                peer.closed.append(before.session)
            self._proven(head.sender, before is not None)

    def _renew_fast_path(self) -> None:
        """Rebuild `fast_path` after a change of members, sessions or keys."""
        self.fast_path.clear()
        for nodeid, peer in self._peers.items():
            if peer.keys is None:
                continue
            for first, cipher in peer.keys.ciphers(Purpose.FRAME):
                if isinstance(cipher, FrameCipher):
                    for target in (TO_ALL, self.nodeid):
                        header = self._header(Purpose.FRAME, nodeid, target, peer.keys.session, first)
                        self.fast_path[header] = cipher, peer.window

    def _may_reply(self, what: str, head: SealedHeader, now: float) -> bool:
        return self._replies_limit.allow((what, head.sender, head.session), now) is not None

    def _reply(self, peer: _Peer, head: SealedHeader, answer: bytes, now: float) -> None:
        """Send a handshake with `answer`, and with a challenge if the other session is not verified."""
        challenge = NOTHING
        if not peer.trusts(head.session, now):
            challenge = self._challenge(peer, head.sender, head.session, _period(now))
        self._send_handshake(head.sender, Handshake(head.session, challenge, answer))

    def challenge_silent(self, now: float) -> float:
        """Challenge the sessions that have been silent for a while. Return when to call this again.

        On an idle ring most nodes exchange no frames. Without this, their sessions would expire, and the
        first frame after the pause would be dropped and only cause a challenge.
        """
        if now < self._next_keepalive_check:
            return self._next_keepalive_check
        self._next_keepalive_check = now + KEEPALIVE_CHECK_INTERVAL
        for nodeid, peer in self._peers.items():
            keys = peer.keys
            if keys is None or not KEEPALIVE_AFTER < now - peer.window.heard_at <= SILENCE_MAX:
                continue
            challenge = self._challenge(peer, nodeid, keys.session, _period(now))
            self._send_handshake(nodeid, Handshake(keys.session, challenge, NOTHING))
        return self._next_keepalive_check

    def _send_handshake(self, nodeid: int, content: Handshake) -> None:
        datagram = self._seal(Purpose.HANDSHAKE, nodeid, HANDSHAKE.pack(content))
        self.replies.append((nodeid, datagram))

    def _answers(self, peer: _Peer, head: SealedHeader, answer: bytes, now: float) -> bool:
        return any(
            hmac.compare_digest(
                answer, self._challenge(peer, head.sender, head.session, _period(now) - age)
            )
            for age in range(_PERIODS_VALID)
        )

    def _challenge(self, peer: _Peer, nodeid: int, session: bytes, period: int) -> bytes:
        """Return an unpredictable challenge that is valid for one session only."""
        text = session + _CHALLENGED.pack(nodeid, peer.generation, period)
        return hmac.digest(self._challenge_key, text, "sha256")[:CHALLENGE_SIZE]


def _period(now: float) -> int:
    return int(now // CHALLENGE_LIFETIME)
