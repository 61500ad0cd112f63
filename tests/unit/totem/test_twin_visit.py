"""Tests that a ring behaves identically with the compiled token visit and with its Python twin."""

from __future__ import annotations

import random
from typing import Any

import pytest

from aisexec.totem import ring, wire
from aisexec.totem._state import CoreState
from aisexec.totem._visit import send_early, token_arrived
from aisexec.totem.core import Core
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from tests.harness.shared.unit.totem import GROUP, NODES, Member, Upper, sent_frames
from tests.twins import visit

pytestmark = pytest.mark.tier("test")


COMPARED_OTHERWISE = {"timers", "stats", "effects", "flow", "budget"}
NOT_COMPARED = {
    "on_join_from",
    *COMPARED_OTHERWISE,
    "settings",
    "user",
    "anomalies",
    "connectivity",
    "staging",
    "change_report",
    "cut_message",
    "has_room",
    "widen",
    "adapt",
    "keeps_token",
    "schedule_merge_detect",
    "note_running",
    "restart_pause_check",
    "resend_delay",
    "visit_max",
    "window",
    "assembly",
    "deliver",
    "deliver_packet",
    "slots_free",
    "wants_staged",
    "visit",
    "on_frame",
    "on_ring_lost",
    "take_own_frames",
}


def state(totem: Totem) -> dict[str, Any]:
    core: Core = totem.core
    names = {*vars(core), *(name for name in vars(CoreState) if not name.startswith("__"))}
    found = {name: getattr(core, name) for name in names - NOT_COMPARED}
    found["regular_q"], found["recovery_q"] = core.regular_q.frames, core.recovery_q.frames
    found["misses"] = core.regular_q.miss_count
    found["retransmits"] = vars(core.retransmits)
    found["interrupted"] = core.interrupted.packets
    found["interrupted_trans"] = core.interrupted_trans.packets
    return found | {
        "timers": core.timers.armed,
        "stats": repr(core.stats),
        "flow": (core.flow.sent_last_visit, core.flow.queued_last_visit),
        "budget": (core.budget.limit, core.budget.spent_last_visit, core.budget.shortest_rotation),
        "consensus": sorted(core.consensus),
    }


def run_trace(seed: int) -> list[object]:
    """Run three nodes with random events, and return their effects and state after each event."""
    draw = random.Random(seed)
    settings = Settings(
        token=1.0,
        token_retransmit=0.238,
        hold=0.18,
        consensus=1.2,
        seqno_unchanged_const=draw.choice((3, 30)),
        window_size=draw.choice((50, 5)),
        max_messages=draw.choice((17, 3)),
        miss_count_const=draw.choice((5, 2)),
        fail_recv_const=draw.choice((2500, 30)),
        token_warning=draw.choice((75, 0)),
        heartbeat_failures_allowed=draw.choice((0, 2)),
        cancel_token_hold_on_retransmit=draw.random() < 0.5,
        accelerated_window=draw.choice((0, 0, 2, 60)),
        widest_visit=draw.choice((0, 100)),
        parks_token=seed % 2 == 0,
    )
    loss = draw.choice((0.0, 0.01, 0.1))
    uppers = {nodeid: Upper() for nodeid in NODES}
    nodes = {nodeid: Totem(settings, nodeid, 0, uppers[nodeid]) for nodeid in NODES}
    for nodeid, upper in uppers.items():
        upper.totem = nodes[nodeid]
    flights: list[tuple[int, bytes]] = []
    trace: list[object] = []
    now = 0.0

    def happened(nodeid: int) -> None:
        effects = nodes[nodeid].take_effects()
        trace.append((nodeid, effects, state(nodes[nodeid]), len(uppers[nodeid].delivered)))
        flights.extend(sent_frames(nodeid, effects))

    for nodeid in NODES:
        nodes[nodeid].start(now)
        happened(nodeid)
    for _ in range(1200):
        what, nodeid = draw.random(), draw.choice(NODES)
        if what < 0.03:
            head = draw.choice((b"answer ", b"quiet "))
            nodes[nodeid].submit(GROUP, [head, bytes(draw.choice((5, 400, 5000)))], safe=draw.random() < 0.2)
            happened(nodeid)
        elif what < 0.04:
            nodes[nodeid].call_when_token_passed()
            happened(nodeid)
        elif flights and what < 0.97:
            late = draw.random() < 0.05
            target, frame = flights.pop(draw.randrange(len(flights)) if late else 0)
            if draw.random() >= loss:
                while draw.random() < 0.2 and nodes[target].send_early(frame, 4, now):
                    nodes[target].deliver()
                    happened(target)
                    nodes[target].submit(GROUP, [b"more ", bytes(draw.choice((5, 2000)))])
                nodes[target].receive([(frame, "sender")], now)
                happened(target)
                if draw.random() < 0.01:
                    flights.append((target, frame))
        elif flights:
            now += draw.choice((0.0001, 0.001))
        else:
            now = max(now, min(node.next_timer() or now for node in nodes.values()))
        for nodeid in NODES:
            if (nodes[nodeid].next_timer() or now + 1) <= now:
                nodes[nodeid].handle_timer(now)
                happened(nodeid)
    trace.append([upper.delivered for upper in uppers.values()])
    return trace


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", range(15))
def test_compiled_and_python_visits_give_the_same_trace(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    ours = run_trace(seed)
    visits = [0, 0]

    def counted(core: Core, frame: bytes, sender: str) -> bool:
        token_reclaimed = visit.token_arrived(core, frame, sender)
        visits[token_reclaimed] += 1
        return token_reclaimed

    monkeypatch.setattr(ring, "token_arrived", counted)
    theirs = run_trace(seed)
    for number, (mine, other) in enumerate(zip(ours, theirs, strict=False)):
        assert mine == other, f"event {number}"
    assert len(ours) == len(theirs)
    assert visits[1] > 100


@pytest.mark.parametrize("size", [0, 3, 56])
def test_truncated_token_is_rejected(size: int) -> None:
    core = Totem(Settings(), 1, 0, Upper()).core
    head = wire.header(wire.FrameType.ORF_TOKEN, 2)
    token = wire.OrfToken(head, 0, 1, 0, 0, core.ring_id, 0, 0, 0, ()).pack()
    with pytest.raises(ValueError, match="not a token"):
        token_arrived(core, token[:size], "sender")


def test_messages_sent_early_count_as_part_of_the_visit() -> None:
    """Frames, token and state equal those of a node that had all messages queued from the start."""
    one, other = Member(), Member()
    one.queue(2000, 3000, 100)
    one.totem.receive([(one.token(1), "sender")], 1.0)
    frames_at_once, token_at_once = one.sent()
    early: list[bytes] = []
    token = other.token(1)
    for size in (2000, 3000):
        other.queue(size)
        assert other.totem.send_early(token, 4, 1.0)
        frames, passed_on = other.sent()
        assert frames
        assert passed_on is None
        other.totem.deliver()
        assert other.upper.delivered[-1] == bytes(size)
        early += frames
    other.queue(100)
    other.totem.receive([(token, "sender")], 1.0)
    frames, passed_on = other.sent()
    assert [*early, *frames] == frames_at_once
    assert passed_on == token_at_once
    assert state(one.totem) == state(other.totem) | {"sent_early_with": 0}
    assert one.upper.delivered == other.upper.delivered == [bytes(2000), bytes(3000), bytes(100)]


def test_early_sends_leave_room_in_the_window_for_another_visit() -> None:
    member = Member()
    token = member.token(1)
    sent = 0
    for _ in range(20):
        member.queue(2500)
        if not member.totem.send_early(token, 4, 1.0):
            break
        sent += len(member.sent()[0])
        member.totem.deliver()
    assert sent == 28  # the limit is 50 - 17, and two more would leave fewer than four
    member.queue(*[2500] * 10)
    member.totem.receive([(token, "sender")], 1.0)
    frames, passed_on = member.sent()
    assert not frames  # a normal visit could have sent only 17
    assert passed_on is not None
    assert passed_on.fcc == passed_on.seq == 28


def test_safe_message_sent_early_is_not_delivered_early() -> None:
    member = Member()
    member.queue(10, safe=True)
    assert member.totem.send_early(member.token(1), 4, 1.0)
    member.totem.deliver()
    assert member.upper.delivered == []
    for number, seq in ((1, 0), (3, 1)):
        assert member.upper.delivered == []
        member.totem.receive([(member.token(number, seq), "sender")], 1.0)
    assert member.upper.delivered == [bytes(10)]


def test_safe_message_after_an_early_one_can_be_left_to_the_visit() -> None:
    member = Member()
    member.queue(10)
    assert member.totem.send_early(member.token(1), 4, 1.0)
    member.queue(10, safe=True)
    assert not send_early(member.core, member.token(1), 4, only_agreed=True)
    assert member.core.stats.mcast_tx == 1
    member.totem.receive([(member.token(1), "sender")], 1.0)
    assert (member.core.stats.mcast_tx, member.core.passed_on) == (2, 2)


@pytest.mark.parametrize("fields", [{"fcc": 1}, {"backlog": 1}, {"seq": 5}, {"token_seq": 2**32 - 1}])
def test_no_early_send_when_other_members_are_sending(fields: dict[str, int]) -> None:
    """The same applies when messages are missing or the token is a duplicate."""
    member = Member()
    member.queue(10)
    assert not member.totem.send_early(member.token(1, **fields), 4, 1.0)
    assert member.sent() == ([], None)
    assert member.totem.send_early(member.token(1), 4, 1.0)


def test_early_send_count_is_reset_when_the_ring_is_lost() -> None:
    member = Member()
    member.queue(10)
    assert member.totem.send_early(member.token(1), 4, 1.0)
    assert member.core.sent_early == 1
    member.totem.force_gather(1.0)
    assert member.core.sent_early == 0
