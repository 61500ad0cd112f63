"""Tests of sealed frames: keys, sessions, replay, reflection, the handshake and its limits."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aisexec.config import security
from aisexec.net._replay_window import ReplayWindow
from aisexec.net.crypto import Verdict
from aisexec.net.limits import (
    CHALLENGE_LIFETIME,
    CLOSED_SESSIONS_MAX,
    DERIVATION_INTERVAL,
    DERIVATIONS_MAX,
    HANDSHAKE_INTERVAL,
    KEEPALIVE_AFTER,
    KEY_FRAMES_BITS,
    LATENESS_MAX,
    REPEATED_AGE_MAX,
    REPLAY_WINDOW,
    SILENCE_MAX,
)
from aisexec.net.sealed_frame import HEADER, HEADER_SIZE, OVERHEAD, Purpose
from tests.unit.net.crypto_support import Nodes, keys


@pytest.fixture
def nodes() -> Nodes:
    made = Nodes()
    made.connect_all()
    return made


def test_config_overhead_matches_frame_format() -> None:
    assert security.OVERHEAD == OVERHEAD


# Frames.


@pytest.mark.parametrize("size", [0, 1, 45, 1400, 65000])
def test_frame_round_trip(nodes: Nodes, size: int) -> None:
    frame = random.Random(size).randbytes(size)
    datagram = nodes[1].seal(frame, nodes.now)
    assert len(datagram) == size + OVERHEAD
    assert size < 16 or frame not in datagram
    assert nodes[2].open(datagram, nodes.now) == frame
    assert nodes[3].open(datagram, nodes.now) == frame


def test_any_flipped_bit_is_detected(nodes: Nodes) -> None:
    datagram = nodes[1].seal(b"a frame of some length", nodes.now)
    for position in range(len(datagram)):
        for bit in range(8):
            changed = bytearray(datagram)
            changed[position] ^= 1 << bit
            assert isinstance(nodes[2].open(bytes(changed), nodes.now), Verdict), (position, bit)
    assert nodes[2].open(datagram, nodes.now) == b"a frame of some length"


def test_truncated_or_extended_frame_is_detected(nodes: Nodes) -> None:
    datagram = nodes[1].seal(b"a frame of some length", nodes.now)
    for size in range(len(datagram)):
        assert isinstance(nodes[2].open(datagram[:size], nodes.now), Verdict)
    assert nodes[2].open(datagram + b"\0", nodes.now) is Verdict.ALTERED


@given(st.binary(max_size=200), st.binary(min_size=0, max_size=60))
@settings(max_examples=200, deadline=None)
def test_arbitrary_bytes_are_rejected_without_exception(head: bytes, tail: bytes) -> None:
    nodes = Nodes((1, 2))
    prefix = nodes[1].seal(b"", nodes.now)[: len(head) % (HEADER_SIZE + 1)]
    for datagram in (head, prefix + tail, prefix + head + tail):
        assert isinstance(nodes[2].open(datagram, nodes.now), Verdict)
    assert not nodes[2].replies


@given(st.binary(max_size=120))
@settings(max_examples=100, deadline=None)
def test_arbitrary_handshake_content_is_tolerated(content: bytes) -> None:
    """A later version may send handshake messages that this one does not know."""
    nodes = Nodes((1, 2))
    for known in (False, True):
        if known:
            nodes.connect_all()
        datagram = nodes[1]._seal(Purpose.HANDSHAKE, 2, nodes[2].session + content)
        assert isinstance(nodes[2].open(datagram, nodes.now), Verdict)
        assert bool(nodes.proven) is known
        nodes[2].replies = []


def test_nonces_never_repeat_within_a_session_and_sessions_differ() -> None:
    nodes = Nodes((1, 2))
    seen: set[bytes] = set()
    sessions = set()
    for _ in range(50):
        sealer = nodes.start(1)
        sessions.add(sealer.session)
        for number in range(1, 21):
            head = HEADER.unpack(sealer.seal(b"x", nodes.now, number % 3))
            assert head.counter == number
            seen.add(head.session + head.counter.to_bytes(8, "big"))
    assert len(sessions) == 50
    assert len(seen) == 50 * 20


def test_same_frame_gives_different_ciphertexts(nodes: Nodes) -> None:
    bodies = {nodes[1].seal(bytes(64), nodes.now)[HEADER_SIZE:] for _ in range(100)}
    assert len(bodies) == 100


def test_wrong_key_is_distinguished_from_corrupt_frame() -> None:
    nodes = Nodes((1, 2, 3), make_keys=lambda nodeid: keys(bytes(256)) if nodeid == 3 else keys())
    assert nodes.send(1, 2) is Verdict.UNPROVEN
    assert nodes.send(1, 2) == b"frame"
    for _ in range(5):
        nodes.now += 1
        assert nodes.send(3, 1) is Verdict.INVALID
        assert nodes.send(1, 3) is Verdict.INVALID
    datagram = nodes[1].seal(b"x", nodes.now)
    assert nodes[2].open(datagram[:-1] + bytes([datagram[-1] ^ 1]), nodes.now) is Verdict.ALTERED
    assert not [proof for proof in nodes.proven if 3 in proof]


def test_algorithm_mismatch_is_detected() -> None:
    nodes = Nodes((1, 2), make_keys=lambda nodeid: keys(algorithm="aes128" if nodeid == 1 else "sha256"))
    assert nodes.send(1, 2) is Verdict.ALGORITHM
    assert nodes.send(2, 1) is Verdict.ALGORITHM


@pytest.mark.parametrize("datagram", [b"", b"\x70\xc0\x03" + bytes(80), b"\xfe\xfe" + bytes(80), bytes(80)])
def test_foreign_formats_are_rejected(nodes: Nodes, datagram: bytes) -> None:
    assert nodes[1].open(datagram, nodes.now) is Verdict.FOREIGN


def test_other_format_version_is_rejected(nodes: Nodes) -> None:
    datagram = bytearray(nodes[1].seal(b"x", nodes.now))
    datagram[2] += 1
    assert nodes[2].open(bytes(datagram), nodes.now) is Verdict.FOREIGN


def test_node_outside_nodelist_is_rejected() -> None:
    nodes = Nodes((1, 2))
    outsider = Nodes((1, 2, 9))
    assert nodes[1].open(outsider[9].seal(b"x", nodes.now), nodes.now) is Verdict.UNKNOWN_NODE


def test_reflected_frames_are_rejected(nodes: Nodes) -> None:
    assert nodes[1].open(nodes[1].seal(b"x", nodes.now), nodes.now) is Verdict.REFLECTED
    old = nodes[1].seal(b"x", nodes.now)
    assert nodes.start(1).open(old, nodes.now) is Verdict.REFLECTED


def test_unicast_frame_is_rejected_by_other_nodes(nodes: Nodes) -> None:
    datagram = nodes[1].seal(b"token", nodes.now, 2)
    assert nodes[3].open(datagram, nodes.now) is Verdict.MISDIRECTED
    for target in (0, 3):
        head = HEADER.unpack(datagram)._replace(target=target)
        assert nodes[3].open(HEADER.pack(head) + datagram[HEADER_SIZE:], nodes.now) is Verdict.ALTERED
    assert nodes[2].open(datagram, nodes.now) == b"token"


def test_keys_rotate_at_frame_limit(nodes: Nodes) -> None:
    edge = 1 << KEY_FRAMES_BITS
    nodes[1].counter = edge - 4
    datagrams = [nodes[1].seal(bytes([number]), nodes.now) for number in range(8)]
    order = [0, 5, 1, 4, 2, 3, 7, 6]  # includes frames with the old key after frames with the new key
    assert [nodes[2].open(datagrams[n], nodes.now) for n in order] == [bytes([n]) for n in order]
    nodes[1].counter = 7 * edge
    for number in range(3):
        assert nodes.send(1, 2, bytes([number])) == bytes([number])
    nodes.now += KEEPALIVE_AFTER + 1
    nodes[2].challenge_silent(nodes.now)
    nodes.pass_replies()  # handshakes use separate keys
    sides = (nodes[1]._keys, nodes[2]._peers[1].keys)
    assert all(side is not None and len(side._ciphers) <= 4 for side in sides)
    one, other = (nodes[1]._all_keys.cipher(Purpose.FRAME, 1, bytes(16), epoch) for epoch in (0, 1))
    assert one.seal(bytes(12), b"x", b"") != other.seal(bytes(12), b"x", b"")


def test_derived_key_depends_on_whole_context() -> None:
    """Otherwise two nodes, or two sessions of one node, would reuse nonces with the same key."""
    made = keys()
    contexts = [(1, 1, bytes(16), 0), (2, 1, bytes(16), 0), (1, 2, bytes(16), 0)]
    contexts += [(1, 1, bytes([*bytes(15), 1]), 0), (1, 1, bytes(16), 1)]
    sealed = {made.cipher(*context).seal(bytes(12), b"data", b"") for context in contexts}
    sealed.add(keys(bytes(128)).cipher(*contexts[0]).seal(bytes(12), b"data", b""))
    sealed.add(keys(algorithm="aes128").cipher(*contexts[0]).seal(bytes(12), b"data", b""))
    assert len(sealed) == 7


def test_forged_counters_do_not_cache_keys(nodes: Nodes) -> None:
    head = HEADER.unpack(nodes[1].seal(b"x", nodes.now))
    for epoch in range(1, 200):
        forged = head._replace(counter=epoch << KEY_FRAMES_BITS)
        assert nodes[2].open(HEADER.pack(forged) + bytes(20), nodes.now) is Verdict.ALTERED
        nodes.now += 2 * DERIVATION_INTERVAL
    session = nodes[2]._peers[1].keys
    assert session is not None
    assert {epoch for _, epoch in session._ciphers} == {0}


# Replay.


def test_each_frame_is_accepted_once_in_any_order(nodes: Nodes) -> None:
    datagrams = [nodes[1].seal(bytes([number]), nodes.now) for number in range(200)]
    rng = random.Random(3)
    taken: Counter[bytes] = Counter()
    for datagram in rng.sample(datagrams * 4, len(datagrams) * 4):
        result = nodes[2].open(datagram, nodes.now)
        if isinstance(result, bytes):
            taken[result] += 1
        else:
            assert result is Verdict.REPLAYED
    assert taken == Counter({bytes([number]): 1 for number in range(200)})


def test_frame_older_than_window_is_rejected(nodes: Nodes) -> None:
    late = [nodes[1].seal(b"late", nodes.now) for _ in range(2)]
    for _ in range(REPLAY_WINDOW - 2):
        nodes[2].open(nodes[1].seal(b"x", nodes.now), nodes.now)
    assert nodes[2].open(late[1], nodes.now) == b"late"
    nodes[2].open(nodes[1].seal(b"x", nodes.now), nodes.now)
    assert nodes[2].open(late[0], nodes.now) is Verdict.REPLAYED


def test_withheld_frames_expire(nodes: Nodes) -> None:
    """An attacker records frames that we missed and replays them once we receive from the sender again."""
    held = [nodes[1].seal(b"held", nodes.now) for _ in range(10)]
    for _ in range(3):
        assert nodes.send(1, 2) == b"frame"
        nodes.now += LATENESS_MAX
    assert nodes.send(1, 2) == b"frame"
    assert {nodes[2].open(datagram, nodes.now) for datagram in held} == {Verdict.REPLAYED}


@given(
    st.lists(st.tuples(st.integers(1, 3 * REPLAY_WINDOW), st.floats(0, 3)), max_size=60),
    st.integers(0, 50),
)
@settings(max_examples=300, deadline=None)
def test_replay_window_matches_set_model(steps: list[tuple[int, float]], floor: int) -> None:
    window = ReplayWindow(floor, 0.0)
    seen: set[int] = set()
    now = 0.0
    for counter, pause in steps:
        now += pause
        highest = max([floor, *seen])
        if window.is_new(counter, now):
            assert counter not in seen
            assert counter > max(floor, highest - REPLAY_WINDOW)
            window.mark(counter, now)
            seen.add(counter)
            assert not window.is_new(counter, now)
        else:
            assert counter in seen or counter <= highest
        assert window.is_new(max([floor, *seen]) + 1, now)


# Sessions.


def test_first_frame_of_session_only_starts_handshake() -> None:
    nodes = Nodes((1, 2))
    assert nodes[2].open(nodes[1].seal(b"join", nodes.now), nodes.now) is Verdict.UNPROVEN
    nodes.pass_replies()
    # Challenge; response with a challenge, plus the resent frame; response.
    assert [HEADER.unpack(datagram).purpose for _, datagram in nodes.wire] == [2, 2, 1, 2]
    assert nodes.repeated == 1
    assert nodes.proven == [(2, 1, False), (1, 2, False)]
    assert nodes.send(1, 2) == b"frame"
    assert nodes.send(2, 1) == b"frame"


def test_frames_sealed_before_handshake_are_rejected() -> None:
    nodes = Nodes((1, 2))
    before = [nodes[1].seal(bytes([number]), nodes.now) for number in range(20)]
    nodes.connect_all()
    assert {nodes[2].open(datagram, nodes.now) for datagram in before} == {Verdict.REPLAYED}


@pytest.mark.parametrize("seed", range(20))
def test_handshake_completes_despite_loss(seed: int) -> None:
    nodes = Nodes((1, 2, 3), seed)
    rng = random.Random(seed)
    for _ in range(400):
        source, target = rng.sample((1, 2, 3), 2)
        nodes[target].open(nodes[source].seal(b"join", nodes.now), nodes.now)
        nodes.pass_replies(lambda target, datagram: rng.random() < 0.6)
        nodes.now += 0.05
    nodes.connect_all()


@pytest.mark.parametrize("seed", range(20))
def test_handshake_completes_despite_reordering(seed: int) -> None:
    nodes = Nodes((1, 2), seed)
    rng = random.Random(seed)
    in_flight: list[tuple[int, bytes]] = []
    for _ in range(100):
        for source, target in ((1, 2), (2, 1)):
            in_flight.append((target, nodes[source].seal(b"join", nodes.now)))
            in_flight += nodes[source].replies
            nodes[source].replies = []
        rng.shuffle(in_flight)
        for target, datagram in in_flight[: len(in_flight) // 2]:
            nodes[target].open(datagram, nodes.now)
        del in_flight[: len(in_flight) // 2]
        nodes.now += 0.05
    nodes.connect_all()
    assert sorted(nodes.proven) == [(1, 2, False), (2, 1, False)]


def test_restart_replaces_old_session(nodes: Nodes) -> None:
    former = nodes[1]
    late = former.seal(b"late", nodes.now)
    nodes.start(1)
    assert nodes[2].open(late, nodes.now) == b"late"  # node 2 does not know the new session yet
    assert nodes.send(1, 2) is Verdict.UNPROVEN
    assert nodes.send(1, 2) == b"frame"
    assert nodes.proven[-2:] == [(2, 1, True), (1, 2, False)]
    assert nodes[2].open(former.seal(b"x", nodes.now), nodes.now) is Verdict.OUTDATED
    assert nodes.pass_replies() == 0


def test_duplicate_nodeid_does_not_flap_between_sessions(nodes: Nodes) -> None:
    first = nodes[1]
    second = nodes.start(1)
    nodes.connect_all()
    proofs = len(nodes.proven)
    for _ in range(20):
        nodes.now += 1
        assert nodes[2].open(first.seal(b"x", nodes.now), nodes.now) is Verdict.OUTDATED
        assert nodes[2].open(second.seal(b"x", nodes.now), nodes.now) == b"x"
        nodes.pass_replies()
    assert len(nodes.proven) == proofs


def test_response_is_valid_for_one_session_only(nodes: Nodes) -> None:
    """A later session invalidates a delayed response."""
    first = nodes.start(1)
    nodes[2].open(first.seal(b"join", nodes.now), nodes.now)
    (_, challenge), = nodes[2].replies
    nodes[2].replies = []
    first.open(challenge, nodes.now)
    _, answer = first.replies[0]
    nodes.start(1)  # the node restarts before its response arrives
    assert nodes.send(1, 2) is Verdict.UNPROVEN
    assert nodes.send(1, 2) == b"frame"
    assert nodes[2].open(answer, nodes.now) is Verdict.HANDSHAKE
    nodes[2].replies = []
    assert nodes.send(1, 2) == b"frame"
    assert nodes[2].open(first.seal(b"x", nodes.now), nodes.now) is Verdict.UNPROVEN


def test_only_recent_frames_are_resent() -> None:
    nodes = Nodes((1, 2))
    nodes[2].open(nodes[1].seal(b"join", nodes.now), nodes.now)
    nodes.now += 2 * REPEATED_AGE_MAX
    nodes.pass_replies()
    assert nodes.proven
    assert nodes.repeated == 0


def test_unicast_frames_are_not_resent() -> None:
    nodes = Nodes((1, 2))
    nodes[2].open(nodes[1].seal(b"token", nodes.now, 2), nodes.now)
    nodes.pass_replies()
    assert nodes.repeated == 0


def test_challenge_depends_on_node_session_generation_and_time(nodes: Nodes) -> None:
    peer = nodes[1]._peers[2]
    sessions = (bytes(16), bytes([*bytes(15), 1]))
    made = {
        nodes[1]._challenge(peer, nodeid, session, period)
        for nodeid in (2, 3)
        for session in sessions
        for period in (7, 8)
    }
    peer.generation += 1
    made.add(nodes[1]._challenge(peer, 2, sessions[0], 7))
    made.add(nodes[2]._challenge(nodes[2]._peers[1], 2, sessions[0], 7))
    assert len(made) == 10


def test_challenge_for_old_session_is_ignored(nodes: Nodes) -> None:
    nodes[1].challenge_silent(nodes.now)
    nodes.now += KEEPALIVE_AFTER + 1
    nodes[1].challenge_silent(nodes.now)
    challenge = next(datagram for target, datagram in nodes[1].replies if target == 2)
    nodes[1].replies = []
    nodes.start(2)
    assert nodes[2].open(challenge, nodes.now) is Verdict.HANDSHAKE
    assert nodes[2].replies == []


def test_response_from_trusted_session_changes_nothing(nodes: Nodes) -> None:
    nodes.now += KEEPALIVE_AFTER + 1
    nodes[2].challenge_silent(nodes.now)
    before = nodes[1].seal(b"overtaken", nodes.now)
    assert nodes.pass_replies() >= 2
    assert nodes[2].open(before, nodes.now) == b"overtaken"


def test_challenges_expire() -> None:
    nodes = Nodes((1, 2))
    nodes[2].open(nodes[1].seal(b"join", nodes.now), nodes.now)
    (_, challenge), = nodes[2].replies
    nodes[2].replies = []
    nodes[1].open(challenge, nodes.now)
    _, answer = nodes[1].replies[0]
    nodes[1].replies = []
    nodes.now += 2 * CHALLENGE_LIFETIME
    nodes[2].open(answer, nodes.now)
    assert nodes.proven == []
    nodes[2].replies = []
    nodes.connect_all()


def test_replayed_traffic_is_rejected_after_restarts() -> None:
    """Replays every frame and handshake message ever sent, to every node, in random order."""
    nodes = Nodes((1, 2, 3))
    captured: list[bytes] = []

    def traffic() -> None:
        for number in range(30):
            for source in (1, 2, 3):
                datagram = nodes[source].seal(bytes([number]), nodes.now)
                captured.append(datagram)
                for target in {1, 2, 3} - {source}:
                    assert nodes[target].open(datagram, nodes.now) == bytes([number])
            nodes.now += 0.01

    rng = random.Random(4)
    for life in range(4):
        nodes.connect_all()
        traffic()
        if life < 3:
            nodes.start(1 + life % 3)
        replayed = captured + [datagram for _, datagram in nodes.wire]
        proofs = len(nodes.proven)
        for datagram in rng.sample(replayed, len(replayed)):
            for target in (1, 2, 3):
                assert isinstance(nodes[target].open(datagram, nodes.now), Verdict)
            nodes.pass_replies()
            nodes.now += 0.001
        # The only allowed effect of a replay is an earlier handshake with a live node.
        assert all(not replaces or nodeid != other for nodeid, other, replaces in nodes.proven[proofs:])
        assert len(nodes.proven) - proofs <= 4


def test_withheld_frames_of_dead_node_are_rejected(nodes: Nodes) -> None:
    """After SILENCE_MAX these frames need a handshake, which the dead node cannot complete."""
    held = [nodes[3].seal(b"held", nodes.now) for _ in range(3)]
    del nodes.sealers[3]
    nodes.now += SILENCE_MAX + 0.1
    for datagram in held:
        assert nodes[1].open(datagram, nodes.now) is Verdict.UNPROVEN
        nodes.pass_replies()
        nodes.now += 1


def test_keepalive_keeps_silent_session_trusted(nodes: Nodes) -> None:
    for _ in range(100):
        nodes.now += 1
        for sealer in nodes.sealers.values():
            sealer.challenge_silent(nodes.now)
        nodes.pass_replies()
    assert nodes.send(1, 2) == b"frame"
    # One challenge and one response per ordered pair, slightly more than KEEPALIVE_AFTER seconds apart.
    assert len(nodes.wire) < 6 * 2 * (100 / KEEPALIVE_AFTER + 1)


def test_long_silence_requires_new_handshake(nodes: Nodes) -> None:
    nodes.now += SILENCE_MAX + 1
    held = nodes[1].seal(b"held", nodes.now)
    proofs = list(nodes.proven)
    assert nodes.send(1, 2) is Verdict.UNPROVEN
    assert nodes.send(1, 2) == b"frame"
    assert nodes[2].open(held, nodes.now) is Verdict.REPLAYED
    assert nodes.proven == proofs  # the same session, so it is not reported again


# Limits.


def test_forged_sessions_have_no_effect(nodes: Nodes) -> None:
    rng = random.Random(9)
    head = HEADER.unpack(nodes[2].seal(b"x", nodes.now))
    verdicts: Counter[bytes | Verdict] = Counter()
    for _ in range(3000):
        forged = head._replace(
            session=rng.randbytes(16), counter=rng.getrandbits(64), purpose=rng.choice((1, 2, 77))
        )
        datagram = HEADER.pack(forged) + rng.randbytes(rng.randrange(16, 200))
        verdicts[nodes[1].open(datagram, nodes.now)] += 1
    # Only a few of them cause a key derivation. Authenticated sessions do not need one.
    assert verdicts == {Verdict.INVALID: DERIVATIONS_MAX, Verdict.UNREAD: 3000 - DERIVATIONS_MAX}
    assert nodes[1].replies == []
    assert set(nodes[1]._peers) == {2, 3}
    assert nodes.send(2, 1) == b"frame"
    nodes.now += 2 * DERIVATION_INTERVAL
    assert nodes[1].open(datagram, nodes.now) is Verdict.INVALID


def test_forged_counter_flood_does_not_break_session(nodes: Nodes) -> None:
    head = HEADER.unpack(nodes[1].seal(b"x", nodes.now))
    for epoch in range(1, 500):
        forged = head._replace(counter=epoch << KEY_FRAMES_BITS)
        assert isinstance(nodes[2].open(HEADER.pack(forged) + bytes(20), nodes.now), Verdict)
    assert nodes.send(1, 2) == b"frame"


def test_frames_that_reach_a_restarted_node_before_its_handshakes_are_no_flood(nodes: Nodes) -> None:
    nodes.start(1)
    busy_ring = [nodes[sender].seal(b"frame", nodes.now) for _ in range(DERIVATIONS_MAX) for sender in (2, 3)]
    assert {nodes[1].open(datagram, nodes.now) for datagram in busy_ring} == {Verdict.UNPROVEN}


def test_replayed_frames_cause_few_challenges() -> None:
    nodes = Nodes((1, 2))
    captured = [nodes[1].seal(b"join", nodes.now) for _ in range(1000)]
    started = nodes.now
    for datagram in captured * 3:
        assert nodes[2].open(datagram, nodes.now) is Verdict.UNPROVEN
        nodes.now += 0.0001
    assert 1 <= len(nodes[2].replies) <= (nodes.now - started) / HANDSHAKE_INTERVAL + 1
    # No amplification: never more bytes out than in.
    assert sum(len(datagram) for _, datagram in nodes[2].replies) <= sum(map(len, captured * 3))


def test_replayed_challenges_cause_few_responses(nodes: Nodes) -> None:
    former = nodes[1]
    nodes.start(1)
    nodes[1].open(nodes[2].seal(b"x", nodes.now), nodes.now)
    (_, challenge), = nodes[1].replies
    nodes[1].replies = []
    nodes.sealers[1] = former
    for _ in range(1000):
        nodes[2].open(challenge, nodes.now)
        nodes.now += 0.0001
    # Each time one response and one resent frame.
    assert 1 <= len(nodes[2].replies) <= 2 * (1000 * 0.0001 / HANDSHAKE_INTERVAL + 1)


def test_memory_does_not_grow_with_restarts() -> None:
    nodes = Nodes((1, 2))
    for _ in range(3 * CLOSED_SESSIONS_MAX):
        nodes.start(1)
        nodes.now += 1
        nodes.connect_all()
    peer = nodes[2]._peers[1]
    assert len(peer.closed) == CLOSED_SESSIONS_MAX
    assert len(nodes[2]._replies_limit._entries) <= 1024


def test_members_can_change_at_run_time(nodes: Nodes) -> None:
    outsider = Nodes((1, 2, 3, 9))
    outsider.now = nodes.now
    nodes.sealers[9] = outsider[9]
    assert nodes.send(9, 1) is Verdict.UNKNOWN_NODE
    nodes[1].set_members((1, 2, 3, 9))
    assert nodes.send(9, 1) is Verdict.UNPROVEN
    nodes.now += 1
    assert nodes.send(9, 1) == b"frame"
    assert nodes.send(2, 1) == b"frame"
    nodes[1].set_members((1, 2, 3))
    assert nodes.send(9, 1) is Verdict.UNKNOWN_NODE
    assert nodes.send(3, 1) == b"frame"
