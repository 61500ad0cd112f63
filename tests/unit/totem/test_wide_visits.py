"""Tests adaptive token visits and retransmission timeouts on rings in which all members run aisexec."""

from __future__ import annotations

import pytest

from aisexec.totem import wire
from aisexec.totem.limits import RESEND_MIN, WIDE_ROTATION
from aisexec.totem.settings import Settings
from aisexec.totem.types import Broadcast, RingId
from tests.harness.shared.unit.totem import Member

USUAL = 17
WIDEST = 20


class Sender(Member):
    """A member that always has more to send than a visit allows."""

    def __init__(self, *, wide: bool = True) -> None:
        super().__init__()
        self.core.settings = Settings(widest_visit=WIDEST)
        self.core.widen(wide)
        self.visits = 0
        self.seq = 0
        self.now = 1.0

    def visit(self, *, lost: int = 0, after: float = 0.001) -> int:
        """Run a token visit and return how many messages it sends.

        `lost` of the last visit's messages are missing elsewhere, and `after` seconds have passed since then.
        """
        self.queue(*[1000] * (2 * WIDEST - len(self.core.send_queue)))
        self.visits += 1
        aru = {"aru": self.seq - lost, "aru_addr": 2 if lost else 0}
        fcc = self.core.flow.sent_last_visit
        token = self.token(self.visits * len(self.core.memb), self.seq, fcc=fcc, **aru)
        self.now += after
        self.totem.receive([(token, "sender")], self.now)
        frames, passed_on = self.sent()
        assert passed_on is not None
        self.seq = passed_on.seq
        return len(frames)


def test_visits_grow_while_nothing_is_lost() -> None:
    sender = Sender()
    assert [sender.visit() for _ in range(6)] == [USUAL, USUAL + 1, USUAL + 2, WIDEST, WIDEST, WIDEST]


def test_message_loss_shrinks_visits() -> None:
    sender = Sender()
    while sender.visit() < WIDEST:
        pass
    assert sender.visit(lost=1) == USUAL + (WIDEST - USUAL) // 2
    assert sender.visit(lost=5) == USUAL
    assert sender.visit(lost=5) == USUAL
    assert sender.visit() == USUAL + 1


def test_slow_rotations_shrink_visits() -> None:
    sender = Sender()
    while sender.visit() < WIDEST:
        pass
    too_long = 1.1 * WIDE_ROTATION * len(sender.core.memb)
    late = [sender.visit(after=too_long) for _ in range(4)]
    assert late == [WIDEST - 1, WIDEST - 2, USUAL, USUAL]


def test_visits_do_not_grow_when_the_queue_is_emptied() -> None:
    sender = Sender()
    sender.queue = lambda *sizes: Member.queue(sender, *sizes[:3])  # type: ignore[method-assign]
    assert [sender.visit() for _ in range(5)] == [3] * 5
    assert sender.core.grown == 0
    assert sender.core.window() == Settings().window_size


def test_visits_do_not_grow_on_a_ring_with_corosync() -> None:
    sender = Sender(wide=False)
    assert [sender.visit() for _ in range(4)] == [USUAL] * 4


def test_new_settings_reset_the_visit_size() -> None:
    sender = Sender()
    while sender.visit() < WIDEST:
        pass
    sender.core.settings = Settings()
    assert [sender.visit() for _ in range(3)] == [USUAL] * 3


def test_lost_token_is_retransmitted_early_with_back_off() -> None:
    sender = Sender()
    for _ in range(3):
        sender.visit()
    delays = []
    for _ in range(8):
        due = sender.totem.next_timer()
        assert due is not None
        delays.append(due - sender.now)
        sender.now = due
        sender.totem.handle_timer(due)
        frames, token = sender.sent()
        assert (frames, token and token.seq) == ([], sender.seq)
    assert delays[0] == pytest.approx(RESEND_MIN)
    assert delays == sorted(delays)
    assert delays[-1] <= Settings().token_retransmit


def test_one_slow_rotation_does_not_raise_the_retransmission_timeout() -> None:
    sender = Sender()
    sender.visit()
    sender.visit()
    sender.visit(after=0.1)
    assert sender.core.resend_delay() == RESEND_MIN
    sender.visit(after=0.1)
    assert sender.core.resend_delay() == pytest.approx(4 * 0.1)


def test_configured_timeout_applies_with_corosync_and_on_an_idle_ring() -> None:
    beside = Sender(wide=False)
    beside.visit()
    assert beside.core.resend_delay() == Settings().token_retransmit
    sender = Sender()
    for _ in range(3):
        sender.visit()
    sender.core.token_held = True
    assert sender.core.resend_delay() == Settings().token_retransmit


def test_token_is_retransmitted_soon_during_synchronisation_until_corosync_shows() -> None:
    sender = Sender(wide=False)
    sender.core.waiting_trans_ack = True
    sender.core.set_fast_resend_in_sync(True)
    assert max(sender.visit() for _ in range(3)) <= USUAL
    assert sender.core.resend_delay() == RESEND_MIN
    sender.core.set_fast_resend_in_sync(False)
    sender.visit()
    assert sender.core.resend_delay() == Settings().token_retransmit


def test_hold_cancel_is_repeated_until_the_token_arrives() -> None:
    sender = Sender()
    sender.core.ring_id = RingId(2, 4)  # the other one holds the token
    sender.visit()
    sender.core.token_held = True
    sender.totem.wake()
    asked = 0
    for _ in range(3):
        asked += sum(isinstance(effect, Broadcast) for effect in sender.totem.take_effects())
        due = sender.totem.next_timer()
        assert due is not None
        assert due - sender.now < 10 * RESEND_MIN
        sender.now = due
        sender.totem.handle_timer(due)
    assert asked == 3
    sender.visit()
    sender.totem.handle_timer(sender.now + 2 * RESEND_MIN)
    assert not any(isinstance(effect, Broadcast) for effect in sender.totem.take_effects())


def test_second_hold_cancel_retransmits_the_token() -> None:
    sender = Sender()
    sender.core.ring_id = RingId(2, 4)
    sender.visit()
    ask = wire.HOLD_CANCEL.pack(
        wire.HoldCancelFrame(wire.header(wire.FrameType.HOLD_CANCEL, 2), sender.core.ring_id)
    )
    sender.totem.receive([(ask, "sender")], sender.now)
    assert sender.sent() == ([], None)
    sender.totem.receive([(ask, "sender")], sender.now)
    _, token = sender.sent()
    assert token is not None
    assert token.seq == sender.seq


def test_requested_token_is_retransmitted_beyond_the_limit_for_hold_cancels() -> None:
    sender = Sender()
    sender.core.ring_id = RingId(2, 4)
    for _ in range(3):
        sender.visit()
    sender.core.token_held = True
    sender.core.arm_token_timers()
    ask = wire.HOLD_CANCEL.pack(
        wire.HoldCancelFrame(wire.header(wire.FrameType.HOLD_CANCEL, 2), sender.core.ring_id)
    )
    sender.totem.receive([(ask, "sender")] * 10, sender.now)
    sender.totem.take_effects()
    for factor in (1, 2, 4):
        due = sender.totem.next_timer()
        assert due is not None
        assert due - sender.now == pytest.approx(factor * RESEND_MIN)
        sender.now = due
        sender.totem.handle_timer(due)
        assert sender.sent()[1] is not None


def test_slow_rotation_before_parking_does_not_count_twice() -> None:
    sender = Sender()
    for after in (0.01, 0.01, 0.25):
        sender.visit(after=after)
    sender.core.parking = 2
    sender.visit(after=0.5)
    assert sender.core.resend_delay() == pytest.approx(4 * 0.01)


def test_packets_fit_one_datagram_on_a_ring_with_corosync() -> None:
    """In rr and active link modes, libknet loses frames that need several datagrams."""
    sender = Sender(wide=False)
    sender.core.settings = Settings(own_mtu=1400, uncut_packet=500)
    sizes = {}
    for wide in (False, True, False):
        sender.core.widen(wide)
        sender.queue(*[2000] * 5)
        sizes[wide] = max(len(packet) for packet, _ in sender.core.send_queue)
        sender.core.send_queue.clear()
    assert sizes == {False: 500, True: 1400}
