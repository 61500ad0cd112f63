"""A token visit fits the speed of the line, on a virtual clock."""

from __future__ import annotations

import heapq
import itertools
import random

import pytest

from aisexec.config.limits import KNET_PACKET_MAX
from aisexec.totem import wire
from aisexec.totem._visit_budget import VisitBudget
from aisexec.totem.limits import VISIT_BYTES_MIN
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import Broadcast, Broadcasts
from tests.harness.shared.unit.totem import GROUP, NODES, Member, Upper, sent_frames
from tests.twins.visit_budget import next_limit

pytestmark = pytest.mark.tier("ci")

TOKEN = 0.7
SETTINGS = Settings(token=TOKEN, token_retransmit=0.17, hold=0.05, net_mtu=KNET_PACKET_MAX, parks_token=True)
VALUE = bytes(900_000)


class Ring:
    """Three members, each behind a line with a limited rate and a queue that never overflows."""

    def __init__(self, mbit, delay=0.001):
        self.mbit = mbit
        self.delay = delay
        self.now = 0.0
        self.visits = []
        """The number of frames of each visit that sent any."""
        self.uppers = {nodeid: Upper() for nodeid in NODES}
        self.nodes = {nodeid: Totem(SETTINGS, nodeid, 0, self.uppers[nodeid]) for nodeid in NODES}
        self._free_at = dict.fromkeys(NODES, 0.0)
        self._flights = []
        self._order = itertools.count()
        for nodeid, node in self.nodes.items():
            self.uppers[nodeid].totem = node
            node.start(self.now)
        self.run_until(lambda: all(node.core.memb == NODES for node in self.nodes.values()))

    @property
    def tokens_lost(self):
        return max(node.core.stats.operational_token_lost for node in self.nodes.values())

    def multicast(self, senders):
        wanted = len(self.uppers[1].delivered) + len(senders)
        for nodeid in senders:
            self.nodes[nodeid].core.now = self.now
            assert self.nodes[nodeid].submit(GROUP, [VALUE])
        uppers = self.uppers.values()
        self.run_until(lambda: self.tokens_lost or all(len(upper.delivered) == wanted for upper in uppers))

    def run_until(self, condition):
        while not condition():
            assert self.now < 60
            for nodeid in NODES:
                self._send(nodeid)
            due, nodeid = min((node.next_timer(), nodeid) for nodeid, node in self.nodes.items())
            if self._flights and self._flights[0][0] <= due:
                self.now, _, target, frame = heapq.heappop(self._flights)
                self.nodes[target].receive([(frame, "sender")], self.now)
            else:
                self.now = max(self.now, due)
                self.nodes[nodeid].handle_timer(self.now)

    def _send(self, nodeid):
        effects = self.nodes[nodeid].take_effects()
        self.visits += [len(effect.frames) for effect in effects if isinstance(effect, Broadcasts)]
        for target, frame in sent_frames(nodeid, effects):
            self._free_at[nodeid] = max(self.now, self._free_at[nodeid]) + len(frame) * 8e-6 / self.mbit
            arrival = self.now if target == nodeid else self._free_at[nodeid] + self.delay
            heapq.heappush(self._flights, (arrival, next(self._order), target, frame))


@pytest.mark.parametrize("mbit", [5, 10, 30])
def test_narrow_line_loses_no_token(mbit):
    ring = Ring(mbit)
    # Each member measures the line alone, and then all begin at once.
    for senders in ([1], [2], [3], NODES):
        ring.multicast(senders)
    assert ring.tokens_lost == 0


@pytest.mark.parametrize("delay", [0.0001, 0.005, 0.08])
def test_fast_line_reaches_full_visits_at_any_distance(delay):
    ring = Ring(mbit=1000, delay=delay)
    ring.multicast([1] * 4)
    assert ring.visits[:6] == [1, 2, 4, 8, 16, SETTINGS.max_messages]


def test_visits_shrink_when_the_line_slows_down():
    ring = Ring(mbit=1000)
    for mbit in (1000, 40, 10):
        ring.mbit = mbit
        ring.multicast([1] * 3)
    assert ring.tokens_lost == 0


def test_new_ring_measures_again():
    ring = Ring(mbit=1000)
    ring.multicast([1])
    core = ring.nodes[1].core
    old = core.ring_id
    assert core.budget.limit > VISIT_BYTES_MIN
    ring.nodes[1].force_gather(ring.now)
    ring.run_until(lambda: core.ring_id != old)
    assert core.budget.limit == VISIT_BYTES_MIN


def member_with_long_frames(count, *, wide):
    member = Member(SETTINGS)
    member.core.widen(wide)
    member.queue(*[50_000] * count)
    return member


def test_early_sends_count_towards_the_limit():
    member = member_with_long_frames(1, wide=True)
    assert member.totem.send_early(member.token(1), 0, 1.0)
    member.totem.deliver()
    member.queue(50_000)
    assert not member.totem.send_early(member.token(1), 0, 1.0)
    member.totem.receive([(member.token(1), "sender")], 1.0)
    assert len(member.sent()[0]) == 1


@pytest.mark.parametrize(("wide", "resent"), [(True, 1), (False, 3)])
def test_retransmissions_count_towards_the_limit_unless_a_member_runs_corosync(wide, resent):
    member = member_with_long_frames(3, wide=False)
    member.totem.receive([(member.token(1), "sender")], 1.0)
    assert len(member.sent()[0]) == 3
    member.core.widen(wide)
    requests = tuple(wire.RtrItem(member.core.ring_id, seq) for seq in (1, 2, 3))
    member.totem.receive([(member.token(3, 3, aru=0, aru_addr=2, fcc=3, rtr_list=requests), "sender")], 1.01)
    assert sum(isinstance(effect, Broadcast) for effect in member.totem.take_effects()) == resent


def limit_after(budget, sent, rotation):
    budget.spend(sent)
    budget.end_visit()
    budget.on_rotation(rotation, TOKEN)
    return budget.limit


def test_member_that_waits_for_a_cpu_costs_at_most_half_of_one_visit():
    budget, full = VisitBudget(), 1_000_000
    assert limit_after(budget, full, rotation=0.001) >= full
    assert limit_after(budget, full, rotation=0.1) >= full
    assert limit_after(budget, 100, rotation=0.6) >= full
    assert limit_after(budget, full, rotation=0.6) == full // 2
    assert limit_after(budget, full // 2, rotation=0.01) == full


def test_compiled_rule_agrees_with_its_twin():
    draw, budget, rotations = random.Random(1), VisitBudget(), []
    for _ in range(300):
        sent = draw.choice((0, budget.limit, draw.randrange(budget.limit)))
        rotations.append(draw.expovariate(10))
        expected = next_limit(budget.limit, sent, rotations, TOKEN)
        assert limit_after(budget, sent, rotations[-1]) == expected
