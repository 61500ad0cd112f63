"""Tests of how a node without a nodelist learns and authenticates the other nodes."""

from __future__ import annotations

import os

import pytest

from aisexec.net import crypto
from aisexec.net.crypto import Sealer, Verdict
from aisexec.net.crypto_models import cipher_maker
from aisexec.net.keys import Keys
from aisexec.net.sealed_frame import Algorithm
from aisexec.node.learning import with_sender
from aisexec.totem.limits import LEARNED_NODES_MAX
from aisexec.totem.wire import FrameError


def test_a_node_has_one_address_and_an_address_one_node() -> None:
    known = {1: "a", 2: "b"}
    assert with_sender(known, 1, 2, "c") == {1: "a", 2: "c"}
    assert with_sender(known, 1, 3, "b") == {1: "a", 3: "b"}
    with pytest.raises(FrameError, match="own address"):
        with_sender(known, 1, 3, "a")


def test_beyond_the_limit_only_known_nodes_may_move() -> None:
    full = {nodeid: str(nodeid) for nodeid in range(1, LEARNED_NODES_MAX + 1)}
    assert with_sender(full, 1, 2, "moved")[2] == "moved"
    with pytest.raises(FrameError, match=f"{LEARNED_NODES_MAX} nodes, which is the limit"):
        with_sender(full, 1, 5000, "new")


def sealer(nodeid: int, key: bytes = b"right") -> Sealer:
    return Sealer(Keys(key, cipher_maker(Algorithm.HMAC_SHA256)), nodeid, (), os.urandom)


def shake_hands(receiver: Sealer, sender: Sealer) -> None:
    receiver.open(sender.seal(b"join", 0.0), 0.0)
    while receiver.replies or sender.replies:
        for source, target in ((receiver, sender), (sender, receiver)):
            replies, source.replies = source.replies, []
            for _, datagram in replies:
                target.open(datagram, 0.0)


def test_only_the_handshake_admits_a_sender(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(crypto, "LEARNED_NODES_MAX", 1)
    here, recorded, other, late = sealer(1), sealer(4), sealer(2), sealer(3)
    assert here.open(sealer(5, b"wrong").seal(b"join", 0.0), 0.0) is Verdict.INVALID
    assert here.open(recorded.seal(b"join", 0.0), 0.0) is Verdict.UNPROVEN
    here.replies.clear()
    shake_hands(here, other)  # neither of the first two has taken the only place
    assert here.open(other.seal(b"frame", 0.0), 0.0) == b"frame"
    assert here.open(late.seal(b"join", 0.0), 0.0) is Verdict.UNKNOWN_NODE
    here.set_members(())  # a reload
    assert here.open(other.seal(b"frame", 0.0), 0.0) == b"frame"
