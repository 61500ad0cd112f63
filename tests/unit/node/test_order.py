"""On a ring of one long messages go past the packets, and stay in their place among those that do not."""

from __future__ import annotations

import random

import pytest

from aisexec.node.effects import Events
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base import Message
from aisexec.services.messages import EXEC_HEADER, GROUP_SERVICES, ExecHeader, exec_id
from aisexec.services.pload import Pload
from aisexec.totem.types import Unicast
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.cpg import Guarantee
from tests.harness.requests import Memory, fragment_request, join_request, mcast_request, pack
from tests.harness.simulated import FAST

PROGRAMS = (1, 2, 3)
GROUP = b"mixed"
ROUNDS = 300
SIZES = (20, 500, 3000, 17_000, 60_000)


class Alone:
    """An executive in a ring of its own, whose token may come before its effects are carried out."""

    def __init__(self) -> None:
        self.memory = Memory()
        self.executive = Executive(FAST, 1, 0, ExecutiveOptions(), self.memory)
        self.now = 0.0
        self.tokens: list[tuple[bytes, str]] = []
        self.events: dict[int, list[bytes]] = {client: [] for client in PROGRAMS}
        self.executive.start(self.now)
        while not self.executive.ready:
            self.settle()
            self.now = max(self.now, self.executive.next_timer() or 0.0)
            self.executive.handle_timer(self.now)
        for client in PROGRAMS:
            self.executive.client_opened(client, "cpg", 100 + client, 0, 0)
            self.executive.client_requests(client, [join_request(GROUP, 100 + client)], 0, self.now)
        self.settle()

    def carry_out(self) -> bool:
        """All effects but tokens, which wait; were there any?"""
        effects = self.executive.take_effects()
        for effect in effects:
            if isinstance(effect, Unicast):
                self.tokens.append((effect.frame, "self"))
            elif isinstance(effect, EventBatch):
                for clients, first, last in effect.runs():
                    for client in clients:
                        self.events[client] += [effect.event(index) for index in range(first, last)]
            elif isinstance(effect, Events):
                for client in effect.clients:
                    self.events[client].append(b"".join(effect.parts))
        return bool(effects)

    def zero_copy_request(self, client: int, message: bytes) -> bytes:
        """To send out of a buffer that is shared."""
        self.memory.buffers[client, 1] = bytes(cpg.ZC_MCAST_OFFSET) + mcast_request(message)
        return pack(cpg.ZC_EXECUTE_REQUEST, cpg.CpgRequest.ZC_EXECUTE, cpg.ZC_EXECUTE_REQUEST.size, 1)

    def token(self) -> None:
        """As a turn that was called by the network, with what others have left behind not yet carried out."""
        made = self.executive.totem.take_effects()
        self.tokens += [(effect.frame, "self") for effect in made if isinstance(effect, Unicast)]
        tokens, self.tokens = self.tokens, []
        self.executive.receive(tokens, self.now)

    def settle(self) -> None:
        while self.carry_out() or self.tokens:
            self.token()


def test_a_service_that_answers_itself_without_end_does_not_hold_up_the_node(monkeypatch) -> None:
    question = EXEC_HEADER.pack(ExecHeader(exec_id(Pload.id, 0), EXEC_HEADER.size))
    heard = []

    def say(number: int) -> None:
        assert side.executive.multicast([question, b"%d" % number], safe=False)

    def hear(nodeid: int, message: bytes) -> None:
        heard.append(int(message[len(question) :]))
        assert len(heard) < 100_000, "the node hangs"
        say(heard[-1] + 2)

    monkeypatch.setattr(Pload, "messages", lambda self: {0: Message(hear, len(question))})
    side = Alone()
    say(0)
    say(1)
    side.carry_out()
    in_a_turn = len(heard)
    side.executive.client_requests(1, [mcast_request(b"1 0 ")], 0, side.now)
    for _ in range(5):
        side.token()
        side.carry_out()
    assert _numbers(side.events[2]) == [(1, 0)]
    assert len(heard) > in_a_turn
    assert heard == list(range(len(heard)))


@pytest.mark.parametrize("seed", range(5))
def test_each_sender_is_heard_in_his_order(seed: int) -> None:
    rng = random.Random(seed)
    side = Alone()
    sent: dict[int, int] = dict.fromkeys(PROGRAMS, 0)
    for _ in range(ROUNDS):
        side.executive.admission.begin(rng.random() < 0.8)  # also while programs lag behind
        client = rng.choice(PROGRAMS)
        if side.executive.admission.has_room(side.executive.core, SIZES[-1]) and rng.random() < 0.1:
            text = b"%d %d " % (client, sent[client])
            sent[client] += 1
            request = side.zero_copy_request(client, text.ljust(rng.choice(SIZES), b"."))
            assert side.executive.client_requests(client, [request], 0, side.now) == 1
        requests = []
        for _ in range(rng.randint(1, 4)):
            text = b"%d %d " % (client, sent[client])
            sent[client] += 1
            size = rng.choice(SIZES)
            if rng.random() < 0.2:  # in fragments, which are taken one by one
                requests.append(fragment_request(cpg.PartialType.FIRST, text.ljust(size, b"."), size))
            else:
                guarantee = rng.choice((Guarantee.AGREED, Guarantee.SAFE))
                requests.append(mcast_request(text.ljust(size, b"."), guarantee))
        taken = 0
        while taken < len(requests):
            taken += side.executive.client_requests(client, requests, taken, side.now)
            if taken < len(requests):  # no room
                rng.choice((side.token, side.carry_out))()
        for _ in range(rng.randint(0, 2)):
            rng.choice((side.token, side.carry_out, side.settle))()
    side.settle()
    heard = {client: _numbers(events) for client, events in side.events.items()}
    assert heard[1] == heard[2] == heard[3]
    for client in PROGRAMS:
        assert [number for sender, number in heard[1] if sender == client] == list(range(sent[client]))


def _numbers(events: list[bytes]) -> list[tuple[int, int]]:
    found = []
    for event in events:
        head = cpg.DELIVER_EVENT.size
        if event[:4] == cpg.CpgEvent.PARTIAL_DELIVER.to_bytes(4, "little"):
            head = cpg.PARTIAL_DELIVER_EVENT.size
        elif event[:4] != cpg.CpgEvent.DELIVER.to_bytes(4, "little"):
            continue
        sender, number, *_ = event[head:].split(b" ", 2)
        found.append((int(sender), int(number)))
    return found


def test_what_went_past_the_packets_comes_before_what_is_in_them() -> None:
    side = Alone()
    side.executive.admission.begin(True)
    requests = [mcast_request(b"1 0 ".ljust(20_000)), mcast_request(b"1 1 ")]
    assert side.executive.client_requests(1, requests, 0, side.now) == 2
    assert side.executive.core.loopback_queue[0][0] == GROUP_SERVICES
    while side.executive.core.my_high_delivered != side.executive.core.my_high_seq or (
        side.executive.totem.packer.staged
    ):
        side.token()
    side.carry_out()
    assert _numbers(side.events[2]) == [(1, 0), (1, 1)]
