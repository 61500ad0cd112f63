"""Fuzz the knet transport with unencrypted pings, probes and frame fragments."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from aisexec.net.knet.limits import FRAME_BYTES_MAX, JOINS_MAX
from aisexec.net.knet.wire import DATA, PING, PROBE, PacketType
from tests.fuzz.hostile import Leaf, leaves
from tests.fuzz.records import Step, join, mutation_of, steps
from tests.unit.net.knet.simulated import Wires, address, frame

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0

PACKET, TIME, HONEST = range(3)
"""Values of Step.what. Step.where selects the link on which a packet arrives."""

TIME_STEP: Final = 0.1
ANSWERS_MAX: Final = 2
"""The most packets that a node may send in response to one received packet."""


def fuzz(data: bytes) -> None:
    """Assert that memory stays bounded and that frames from a restarted peer still arrive."""
    wires = Wires(links=2, crypto=None)
    wires.run(1.0)
    core = wires.cores[1]
    for step in steps(data):
        match step.what % 3:
            case 0:
                link = step.where % 2
                for received, _ in core.receive(link, [(step.data, address(link, 2))], wires.now):
                    assert len(received) <= FRAME_BYTES_MAX
                assert len(core.packets) <= ANSWERS_MAX
                core.packets.clear()
            case 1:
                wires.run(TIME_STEP * (step.where % 16))
            case _:
                wires.send(2, [frame(step.data)])
        host = core.topology.hosts[2]
        assert len(host.incoming.joining) <= JOINS_MAX
        assert 0 < core.topology.payload <= FRAME_BYTES_MAX
        assert len(core.notes) < 100
        core.notes.clear()
    _restart_peer(wires)


def _restart_peer(wires: Wires) -> None:
    fresh = Wires(links=2, crypto=None)
    fresh.now = wires.now
    wires.cores[2] = fresh.cores[2]
    wires.cores[2].control.next_timer = wires.now
    wires.run(2.0)
    wires.received[1].clear()
    wires.send(2, [frame(b"anew")])
    assert wires.received[1] == [frame(b"anew")]


def _fields(step: Step) -> Sequence[Leaf]:
    kind = step.data[1] if len(step.data) > 1 else 0
    layouts = {PacketType.PING: PING, PacketType.PONG: PING, PacketType.DATA: DATA}
    return tuple(leaves(layouts.get(PacketType(kind), PROBE) if kind in set(PacketType) else DATA))


@cache
def seeds() -> Sequence[bytes]:
    """Return the packets that two nodes exchange on connecting, and fragmented and unfragmented frames."""
    captured: list[bytes] = []
    wires = Wires(links=2, crypto=None)
    core = wires.cores[1]
    receive = core.receive

    def recorded(number: int, datagrams: list[tuple[bytes, str]], now: float) -> list[tuple[bytes, str]]:
        captured.extend(datagram for datagram, _ in datagrams)
        return receive(number, datagrams, now)

    core.receive = recorded  # type: ignore[method-assign, assignment]
    wires.run(1.0)
    wires.send(2, [frame(b"short"), frame(bytes(3000))])
    packets = [Step(PACKET, 0, datagram) for datagram in captured]
    found = [packets[start : start + 16] for start in range(0, len(packets), 16)]
    found += [[Step(HONEST, 0, bytes(4000)), Step(TIME, 15, b""), *packets[-4:]], packets[-1:] * 20]
    return [join(parts) for parts in found]


def mutate(data: bytes, rng: random.Random) -> bytes:
    return mutation_of(_fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    packet = followed(structure(DATA) | structure(PING) | structure(PROBE), st.binary(max_size=60))
    any_step = step(st.integers(0, 2), cut(packet) | st.binary(max_size=4))
    return mixed(step_lists(any_step, 12), damaged(seeds(), mutate))
