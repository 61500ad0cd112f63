"""Inject forged frames into three simulated nodes in a given Totem state, then let them recover.

No exception may be raised and no structure may exceed its limit. Afterwards the nodes must form a ring and
deliver messages.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import replace
from enum import IntFlag
from typing import TYPE_CHECKING, Final

from aisexec.totem import wire
from aisexec.totem.core import Core, State
from aisexec.totem.limits import (
    ANOMALY_SENDERS_MAX,
    ASSEMBLY_SIZE_MAX,
    OWN_FRAMES_MAX,
    PROCESSOR_COUNT_MAX,
    RECOVERY_QUEUE_SIZE,
    RING_SEQ_STEP,
    SORT_QUEUE_SIZE,
)
from aisexec.totem.types import RingId
from aisexec.totem.wire import FrameType
from tests.fuzz.captured import frames
from tests.fuzz.frames import FIXED, any_frame, fields, frame_type
from tests.fuzz.records import Mutation, Step, join, mutation_of, steps
from tests.harness.simulated import FAST, Cluster, formed

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

MEMBERS: Final = (1, 2, 3)
FORGER: Final = "10.0.0.66"
RECOVERY_TIMEOUT: Final = 60.0
"""Virtual seconds within which the ring must recover: dozens of its timeouts."""
DELIVERY_TIMEOUT: Final = 3.0
"""Virtual seconds within which a message must reach all members."""
SETTINGS: Final = replace(FAST, fail_recv_const=30)
"""A forged token can refer to messages that no node has. fail_recv_const ends the retransmit requests for
them, and its default of 2500 token visits would take minutes on an idle ring.
"""


class How(IntFlag):
    """Flags in Step.what that control a step. The two lowest bits select the receiver; 0 means all nodes."""

    RING = 4
    """Put the receiver's ring id into the frame."""
    NUMBERS = 8
    """Treat the frame's sequence numbers as small offsets from the receiver's."""
    MEMBER = 16
    """Make the frame come from the member that Step.where selects."""
    SUBMIT = 32
    """Have the receiver send a message instead of injecting a frame."""
    PASS_TIME = 64
    """Advance time by Step.where hundredths of a second instead of injecting a frame."""


def _small(value: int) -> int:
    return ((value + 128) & 0xFF) - 128


def adapt(frame: bytes, step: Step, core: Core) -> bytes:
    kind = frame_type(frame)
    layout = FIXED.get(kind)
    if layout is None or len(frame) < layout.size:
        return frame
    how = How(step.what & 0x7C)
    data = bytearray(frame)
    if How.MEMBER in how:
        _from_member(data, kind, MEMBERS[step.where % len(MEMBERS)])
    if How.RING in how:
        _of_ring(data, kind, core)
    if How.NUMBERS in how:
        _near(data, kind, core)
    return bytes(data)


def _from_member(data: bytearray, kind: int, member: int) -> None:
    layout = FIXED[kind]
    struct.pack_into("<I", data, wire.NODEID_OFFSET, member)
    for name in ("system_from", "node_id"):
        if any(field.name == name for field in layout.fields):
            struct.pack_into("<I", data, layout.offset_of(name), member)


def _of_ring(data: bytearray, kind: int, core: Core) -> None:
    layout = FIXED[kind]
    ring = core.ring_id
    if kind == FrameType.JOIN:
        struct.pack_into("<Q", data, layout.offset_of("ring_seq"), ring.seq)
        return
    if kind == FrameType.COMMIT_TOKEN and core.state in (State.OPERATIONAL, State.GATHER):
        ring = RingId(min(core.believed_alive(), default=core.me), core.token_ring_seq + RING_SEQ_STEP)
    struct.pack_into("<IQ", data, layout.offset_of("ring_id"), *ring)
    if kind == FrameType.ORF_TOKEN:
        for at in range(layout.size, len(data) - wire.RTR_ITEM.size + 1, wire.RTR_ITEM.size):
            struct.pack_into("<IQ", data, at, *ring)


def _near(data: bytearray, kind: int, core: Core) -> None:
    layout = FIXED[kind]
    bases: dict[str, int] = {}
    if kind == FrameType.ORF_TOKEN:
        bases = {"seq": core.my_high_seq, "token_seq": core.my_token_seq, "aru": core.my_aru}
    elif kind == FrameType.MCAST:
        bases = {"seq": core.my_high_seq}
    elif kind == FrameType.JOIN:
        parsed = wire.JOIN.unpack(data)
        proc, failed = tuple(core.proc), tuple(core.failed)
        data[:] = wire.Join(parsed.header.nodeid, parsed.system_from, proc, failed, parsed.ring_seq).pack()
    elif kind == FrameType.COMMIT_TOKEN:
        _near_commit(data, core)
    for name, base in bases.items():
        at = layout.offset_of(name)
        (value,) = struct.unpack_from("<I", data, at)
        struct.pack_into("<I", data, at, (base + _small(value)) & 0xFFFFFFFF)


def _near_commit(data: bytearray, core: Core) -> None:
    """Set a commit token's address list to the members that the receiver expects, and keep its entries."""
    alive = tuple(sorted(core.new_memb if core.state is not State.GATHER else core.believed_alive()))
    entries = data[wire.COMMIT_TOKEN.size + 4 * len(alive) :]
    need = wire.COMMIT_ENTRY.size * len(alive)
    fixed = wire.COMMIT_TOKEN.unpack(bytes(data))
    index = len(alive)
    if core.state is State.GATHER and core.me in alive:
        index = alive.index(core.me)
    fixed = fixed._replace(addr_entries=len(alive), memb_index=index)
    body = bytes(entries[:need]).ljust(need, b"\0")
    data[:] = wire.COMMIT_TOKEN.pack(fixed) + struct.pack(f"<{len(alive)}I", *alive) + body


# Clusters in each Totem state.


def started():
    net = Cluster(MEMBERS, 2, SETTINGS)
    for node in net.nodes.values():
        node.start()
    return net


def first_in(net, state):
    """Run the cluster until some node is in `state`."""
    assert net.wait(lambda: any(net.totem(n).core.state is state for n in MEMBERS), RECOVERY_TIMEOUT), state
    return net


def operational():
    """Return an idle ring that has delivered some messages."""
    net = formed(MEMBERS, 2, settings=SETTINGS)
    for nodeid in MEMBERS:
        net.say(nodeid, bytes(3000))
    net.pass_time(0.5)
    return net


def gather():
    """Return a cluster in GATHER after a token loss, with messages that only some nodes have."""
    net = operational()
    _scatter(net)
    net.drop = lambda source, target, frame: frame[3] == FrameType.ORF_TOKEN
    first_in(net, State.GATHER)
    net.heal()
    return net


def commit():
    """Return a cluster whose commit token is on its first rotation."""
    return first_in(gather(), State.COMMIT)


def recovery():
    """Return a cluster that is recovering the messages of the old ring."""
    return first_in(commit(), State.RECOVERY)


def _scatter(net):
    net.drop = lambda source, target, frame: frame[3] == FrameType.MCAST and target != source % 3 + 1
    for nodeid in MEMBERS:
        for number in range(6):
            net.say(nodeid, bytes([number]) * 700)
    net.pass_time(0.005)  # fewer token visits than fail_recv_const


def attack(make, data):
    """Run all steps on a cluster from `make`, then check the limits and delivery."""
    net = make()
    for step in steps(data):
        _take(net, step)
    check_bounds(net)
    net.heal()
    _check_delivery(net)
    check_bounds(net)


def _take(net, step):
    if step.what & How.SUBMIT and not step.what & How.PASS_TIME:
        for nodeid in receivers(step):
            net.say(nodeid, bytes(step.where * 20))
    else:
        disturb(net, step)


def receivers(step: Step) -> Sequence[int]:
    """Return the nodes to which a step applies."""
    return [step.what & 3] if step.what & 3 else MEMBERS


def disturb(net, step):
    """Inject a step's frame, or advance time."""
    if step.what & How.PASS_TIME:
        net.pass_time(step.where / 100)
        return
    for nodeid in receivers(step):
        net.hear(nodeid, adapt(step.data, step, net.totem(nodeid).core), sender=FORGER)


def check_bounds(net):
    """Assert that no list, queue or buffer of any node exceeds its limit."""
    for nodeid in net.nodes:
        totem = net.totem(nodeid)
        core = totem.core
        for ids in (core.proc, core.failed, core.memb, core.new_memb, core.leavers, core.consensus):
            assert len(ids) <= PROCESSOR_COUNT_MAX
        for queue in (core.regular_q, core.recovery_q):
            assert len(queue) <= SORT_QUEUE_SIZE
            assert queue.miss_count <= SORT_QUEUE_SIZE
        assert len(core.q_retrans) <= RECOVERY_QUEUE_SIZE
        assert len(core.q_new) + len(core.q_trans) <= 2 * core.queue_slots
        assert len(core.own_frames) <= OWN_FRAMES_MAX
        assert len(core.anomalies.limit) <= ANOMALY_SENDERS_MAX
        for assembly in (totem._regular, totem._transitional):
            assert len(assembly.open_sizes) <= PROCESSOR_COUNT_MAX
            assert all(size <= ASSEMBLY_SIZE_MAX for size in assembly.open_sizes.values())
        assert len(core.effects) == 0


def _check_delivery(net):
    """Assert that new messages reach all nodes. Retry, because forged frames may split the ring once more."""
    deadline = net.now + RECOVERY_TIMEOUT
    attempt = 0
    while net.now < deadline:
        attempt += 1
        net.settle(MEMBERS, within=RECOVERY_TIMEOUT)
        want = {(n, f"attempt {attempt} of node {n} to be heard".encode()) for n in MEMBERS}
        for nodeid, text in want:
            assert net.say(nodeid, text), f"node {nodeid} has no room to send"
        if net.wait(
            lambda want=want: all(want <= set(net.delivered[n][-200:]) for n in MEMBERS), DELIVERY_TIMEOUT
        ):
            return
    raise AssertionError("the ring does not deliver")


# Inputs.


def seeds() -> list[bytes]:
    """Return captured frames, both unchanged and adapted to the simulated ring."""
    found = []
    adapted = How.RING | How.NUMBERS | How.MEMBER
    by_type: dict[tuple[int, int], list[bytes]] = {}
    for frame in frames():
        by_type.setdefault((frame[3], frame[4]), []).append(frame)
    for sort in by_type.values():
        for frame in sort[:: max(1, len(sort) // 3)][:4]:
            found.append(join([Step(1, 0, frame)]))
            later = Step(How.PASS_TIME, 5, b"")
            found.append(join([Step(1 | adapted, 1, frame), later, Step(adapted, 2, frame)]))
    variety = [frames_[0] for frames_ in by_type.values()]
    found.append(join(Step(n % 4 | adapted, n, frame) for n, frame in enumerate(variety)))
    found.append(join([Step(How.SUBMIT, 200, b""), *(Step(adapted, n, f) for n, f in enumerate(variety))]))
    return found


_SEEDS = seeds()
mutate: Mutation = mutation_of(lambda step: fields(step.data), _SEEDS)


def inputs() -> SearchStrategy[bytes]:
    """Return a strategy for generated frames, adapted or not, and for corrupted captured frames."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import damaged, mixed, step, step_lists

    return mixed(step_lists(step(st.integers(0, 127), any_frame())), damaged(_SEEDS, mutate))
