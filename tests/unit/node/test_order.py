"""In a single-node ring, long messages bypass packing. These tests check that the order is kept."""

from __future__ import annotations

import random

import pytest

from aisexec.node.effects import Events
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.messages import EXEC_HEADER, GROUP_SERVICES, ExecHeader, exec_id
from aisexec.services.base.service import Message
from aisexec.services.corosync.pload import Pload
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


class SingleNode:
    """An executive in a single-node ring. The token may arrive before its effects are carried out."""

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
            self.executive.connections.open(client, "cpg", 100 + client, 0, 0)
            self.executive.intake.take(client, [join_request(GROUP, 100 + client)], 0)
        self.settle()

    def carry_out(self) -> bool:
        """Carry out all effects, but only queue the tokens. Return True if there were any effects."""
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
        """Return a request that multicasts from a shared buffer."""
        self.memory.buffers[client, 1] = bytes(cpg.ZC_MCAST_OFFSET) + mcast_request(message)
        return pack(cpg.ZC_EXECUTE_REQUEST, cpg.CpgRequest.ZC_EXECUTE, cpg.ZC_EXECUTE_REQUEST.size, 1)

    def token(self) -> None:
        """Deliver the queued tokens without carrying out the pending effects of the services."""
        made = self.executive.totem.take_effects()
        self.tokens += [(effect.frame, "self") for effect in made if isinstance(effect, Unicast)]
        tokens, self.tokens = self.tokens, []
        self.executive.receive(tokens, self.now)

    def settle(self) -> None:
        while self.carry_out() or self.tokens:
            self.token()


def test_service_that_answers_itself_for_ever_does_not_hang_the_node(monkeypatch) -> None:
    question = EXEC_HEADER.pack(ExecHeader(exec_id(Pload.id, 0), EXEC_HEADER.size))
    delivered = []

    def send(number: int) -> None:
        assert side.executive.outgoing.multicast([question, b"%d" % number], safe=False)

    def on_message(nodeid: int, message: bytes) -> None:
        delivered.append(int(message[len(question) :]))
        assert len(delivered) < 100_000, "the node hangs"
        send(delivered[-1] + 2)

    monkeypatch.setattr(Pload, "messages", lambda self: {0: Message(on_message, len(question))})
    side = SingleNode()
    send(0)
    send(1)
    side.carry_out()
    in_a_turn = len(delivered)
    side.executive.intake.take(1, [mcast_request(b"1 0 ")], 0)
    for _ in range(5):
        side.token()
        side.carry_out()
    assert _numbers(side.events[2]) == [(1, 0)]
    assert len(delivered) > in_a_turn
    assert delivered == list(range(len(delivered)))


@pytest.mark.parametrize("seed", range(5))
def test_messages_of_each_sender_arrive_in_order(seed: int) -> None:
    rng = random.Random(seed)
    side = SingleNode()
    sent: dict[int, int] = dict.fromkeys(PROGRAMS, 0)
    for _ in range(ROUNDS):
        side.executive.admission.begin(rng.random() < 0.8)  # Sometimes clients are lagging.
        client = rng.choice(PROGRAMS)
        if side.executive.admission.has_room(side.executive.core, SIZES[-1]) and rng.random() < 0.1:
            text = b"%d %d " % (client, sent[client])
            sent[client] += 1
            request = side.zero_copy_request(client, text.ljust(rng.choice(SIZES), b"."))
            assert side.executive.intake.take(client, [request], 0) == 1
        requests = []
        for _ in range(rng.randint(1, 4)):
            text = b"%d %d " % (client, sent[client])
            sent[client] += 1
            size = rng.choice(SIZES)
            if rng.random() < 0.2:  # Fragments are taken one at a time.
                requests.append(fragment_request(cpg.PartialType.FIRST, text.ljust(size, b"."), size))
            else:
                guarantee = rng.choice((Guarantee.AGREED, Guarantee.SAFE))
                requests.append(mcast_request(text.ljust(size, b"."), guarantee))
        taken = 0
        while taken < len(requests):
            taken += side.executive.intake.take(client, requests, taken)
            if taken < len(requests):  # The send queue is full.
                rng.choice((side.token, side.carry_out))()
        for _ in range(rng.randint(0, 2)):
            rng.choice((side.token, side.carry_out, side.settle))()
    side.settle()
    delivered = {client: _numbers(events) for client, events in side.events.items()}
    assert delivered[1] == delivered[2] == delivered[3]
    for client in PROGRAMS:
        assert [number for sender, number in delivered[1] if sender == client] == list(range(sent[client]))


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


def test_long_message_that_bypasses_packing_keeps_its_place() -> None:
    side = SingleNode()
    side.executive.admission.begin(True)
    requests = [mcast_request(b"1 0 ".ljust(20_000)), mcast_request(b"1 1 ")]
    assert side.executive.intake.take(1, requests, 0) == 2
    assert side.executive.core.loopback_queue[0][0] == GROUP_SERVICES
    while side.executive.core.my_high_delivered != side.executive.core.my_high_seq or (
        side.executive.totem.packer.staged
    ):
        side.token()
    side.carry_out()
    assert _numbers(side.events[2]) == [(1, 0), (1, 1)]
