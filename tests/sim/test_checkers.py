"""Each Totem and CPG checker accepts a correct hand-written history and rejects corrupted ones."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from aisexec.totem.types import RingId
from aisexec_ipc.layouts.cpg import Reason
from aisexec_tools.sim.checkers import (
    agreed_order,
    boundedness,
    causal_order,
    configuration_agreement,
    delivered_once,
    fairness,
    false_exclusion,
    group_agreement,
    group_delivery,
    group_views,
    liveness,
    minority_first,
    one_moment,
    pacing,
    quorum,
    readers,
    ring_ids,
    safe_delivery,
    self_delivery,
    short_outages,
    synchronisation,
    transitional_configuration,
    virtual_synchrony,
)
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.cluster.history import (
    Delivered,
    Ended,
    History,
    NetworkFault,
    Notified,
    ProgramDelivered,
    ProgramEnded,
    ProgramJoined,
    ProgramSent,
    ProgramView,
    QuorumState,
    Reached,
    Record,
    Regular,
    RequestDelayed,
    SendStarved,
    Sizes,
    Started,
    Stored,
    Submitted,
    Synchronised,
    TokenHeld,
    Transitional,
    Violation,
)
from aisexec_tools.sim.plans.plan import Votes
from tests.harness.shared.sim.bad_kv_histories import BAD as OF_STORE
from tests.harness.shared.sim.bad_service_histories import BAD as OF_SERVICES
from tests.harness.shared.sim.bad_transition_histories import PAIRS

A, B, C = (1, 0), (2, 0), (3, 0)
LONE = {A: RingId(1, 5), B: RingId(2, 5), C: RingId(3, 5)}
ALL3, PAIR = RingId(1, 9), RingId(1, 13)
SIZES = dict.fromkeys(
    ("send queue", "retransmission queue", "misses", "own frames", "assembly", "assemblies", "failed"), 0
) | {"sort queue": 3}


def install(
    incarnation: tuple[int, int], ring: RingId, members: tuple[int, ...], came: tuple[int, ...]
) -> list[Record]:
    """Return the records of a node's installing and synchronising a ring."""
    joined = tuple(n for n in members if n not in came)
    return [
        Stored(0.5, incarnation, ring.seq),
        Transitional(1.0, incarnation, ring, came),
        Regular(1.0, incarnation, ring, members, (), joined),
        Reached(1.0, incarnation, ring, False),
        Synchronised(1.1, incarnation, ring),
        QuorumState(1.1, incarnation, ring, members, len(members) >= 2),
        Reached(1.1, incarnation, ring, True),
    ]


def good() -> History:
    """Return a history in which three nodes form a ring and send, and then node 3 crashes."""
    records: list[Record] = []
    for incarnation in (A, B, C):
        records.append(Started(0.0, incarnation, 0))
        records += install(incarnation, LONE[incarnation], (incarnation[0],), ())
    for incarnation in (A, B, C):
        records += install(incarnation, ALL3, (1, 2, 3), (incarnation[0],))
    records += joining(A, 10) + joining(B, 20)
    records += [
        ProgramView(2.0, A, 10, ((1, 10),), (), ((1, 10, Reason.JOIN),)),
        ProgramView(2.0, A, 10, ((1, 10), (2, 20)), (), ((2, 20, Reason.JOIN),)),
        ProgramView(2.0, B, 20, ((1, 10), (2, 20)), (), ((2, 20, Reason.JOIN),)),
        Submitted(3.0, A, 0, False),
        ProgramSent(3.0, A, 10, b"g", 5),
    ]
    records += [Delivered(3.1, incarnation, 1, 0) for incarnation in (A, B, C)]
    records += [ProgramDelivered(3.1, A, 10, (1, 10), 5), ProgramDelivered(3.1, B, 20, (1, 10), 5)]
    records.append(Submitted(3.2, B, 1, True))
    records += [Delivered(3.3, incarnation, 2, 1) for incarnation in (A, B)]
    records += [Submitted(3.4, A, 2, False), Ended(4.0, C, "crash")]
    for incarnation in (A, B):
        records += [
            Stored(5.0, incarnation, 13),
            Delivered(5.0, incarnation, 1, 2),
            Transitional(5.0, incarnation, PAIR, (1, 2)),
            Regular(5.0, incarnation, PAIR, (1, 2), (), ()),
            Reached(5.0, incarnation, PAIR, False),
            Synchronised(5.1, incarnation, PAIR),
            QuorumState(5.1, incarnation, PAIR, (1, 2), True),
            Reached(5.1, incarnation, PAIR, True),
        ]
    records += [Submitted(6.0, B, 3, False), Delivered(6.1, A, 2, 3), Delivered(6.1, B, 2, 3)]
    records.append(TokenHeld(6.1, A, 0.01))
    records += [Sizes(9.0, incarnation, SIZES) for incarnation in (A, B)]
    return History(
        records=records,
        messages=[b"message %d " % n for n in range(1, 7)],
        limits=dict.fromkeys(SIZES, 100),
        healed_at=4.5,
        settled_at=6.5,
        must_settle_by=20.0,
        ended_at=9.0,
        alive=(1, 2),
    )


def joining(incarnation: tuple[int, int], pid: int) -> list[Record]:
    return [ProgramJoined(1.5, incarnation, pid, b"g")]


def place(history: History, record: Record) -> int:
    return history.records.index(record)


def without(record: Record) -> Callable[[History], None]:
    return lambda history: history.records.remove(record)


def instead(record: Record, other: Record) -> Callable[[History], None]:
    def change(history: History) -> None:
        history.records[place(history, record)] = other

    return change


def before(record: Record, other: Record) -> Callable[[History], None]:
    return lambda history: history.records.insert(place(history, record), other)


def moved(record: Record, ahead_of: Record) -> Callable[[History], None]:
    def change(history: History) -> None:
        history.records.remove(record)
        history.records.insert(place(history, ahead_of), record)

    return change


def both(*changes: Callable[[History], None]) -> Callable[[History], None]:
    def change(history: History) -> None:
        for each in changes:
            each(history)

    return change


def never_settled(history: History) -> None:
    history.settled_at = None


def settled_late(history: History) -> None:
    history.settled_at = 21.0


def dropped_while_running(history: History) -> None:
    """Turn the crash of node 3 into an exclusion by early consensus."""
    history.early_consensus = True
    history.records.remove(Ended(4.0, C, "crash"))
    history.records[:] = [r._replace(token=0.5) if isinstance(r, Started) else r for r in history.records]


def cut_off(history: History) -> None:
    history.network_faults.append(NetworkFault(4.0, 9.0, {1: 0, 2: 0, 3: 1}))


def paused_briefly(history: History) -> None:
    """Pause node 2 for a fifth of its lease, once the cluster has settled."""
    history.votes, history.separate_lease, history.takeover_time = Votes(), 5.0, 5.0
    history.steps = [(0.0, "start", (nodeid,)) for nodeid in "123"] + [(5.0, "pause", ("2", "1.0"))]


FIRST = Delivered(6.1, A, 2, 3)
LAST = Transitional(5.0, B, PAIR, (1, 2))
PAIRED = Regular(5.0, B, PAIR, (1, 2), (), ())
SECOND_VIEW = ProgramView(2.0, A, 10, ((1, 10), (2, 20)), (), ((2, 20, Reason.JOIN),))
FULL = Sizes(9.0, B, SIZES | {"assembly": 101})
NOT_EMPTY = Sizes(9.0, B, SIZES | {"send queue": 1})
GROWN = Sizes(9.0, B, SIZES | {"sort queue": 90})

BAD: list[tuple[str, Callable[[History], None], Callable[[History], None]]] = [
    ("an alien message", delivered_once.check, before(FIRST, Delivered(6.0, A, 2, 4))),
    ("twice", delivered_once.check, before(FIRST, Delivered(6.0, B, 1, 0))),
    ("of another sender", delivered_once.check, instead(FIRST, Delivered(6.1, A, 1, 3))),
    ("before it was sent", delivered_once.check, moved(FIRST, Submitted(6.0, B, 3, False))),
    ("an own message is lost", self_delivery.check, without(Delivered(6.1, B, 2, 3))),
    (
        "an own message is lost everywhere",
        self_delivery.check,
        both(without(Delivered(5.0, A, 1, 2)), without(Delivered(5.0, B, 1, 2))),
    ),
    ("a gap", self_delivery.check, without(Delivered(3.1, A, 1, 0))),
    ("a hole", agreed_order.check, without(Delivered(3.1, B, 1, 0))),
    ("another order", agreed_order.check, moved(Delivered(3.3, A, 2, 1), Delivered(3.1, A, 1, 0))),
    ("fewer messages than a peer", virtual_synchrony.check, without(Delivered(5.0, B, 1, 2))),
    ("T elsewhere", virtual_synchrony.check, moved(LAST, Delivered(5.0, B, 1, 2))),
    ("less in the last ring", virtual_synchrony.check, without(Delivered(6.1, A, 2, 3))),
    ("safe at one only", safe_delivery.check, without(Delivered(3.3, A, 2, 1))),
    ("no T", transitional_configuration.check, without(LAST)),
    ("T of another ring", transitional_configuration.check, instead(LAST, LAST._replace(ring=ALL3))),
    ("T too small", transitional_configuration.check, instead(LAST, LAST._replace(members=(2,)))),
    ("T too large", transitional_configuration.check, instead(LAST, LAST._replace(members=(1, 2, 3)))),
    ("two Ts", transitional_configuration.check, before(LAST, LAST)),
    ("other members", configuration_agreement.check, instead(PAIRED, PAIRED._replace(members=(1, 2, 3)))),
    ("not a member", configuration_agreement.check, instead(PAIRED, PAIRED._replace(incarnation=C))),
    ("wrongly joined", configuration_agreement.check, instead(PAIRED, PAIRED._replace(joined=(3,)))),
    (
        "effect before cause",
        causal_order.check,
        both(
            moved(Delivered(3.3, A, 2, 1), Delivered(3.1, A, 1, 0)),
            moved(Submitted(3.2, B, 1, True), Delivered(3.3, A, 2, 1)),
            moved(Delivered(3.1, B, 1, 0), Submitted(3.2, B, 1, True)),
        ),
    ),
    ("the id of before", ring_ids.check, instead(PAIRED, PAIRED._replace(ring=ALL3))),
    ("not on the disk", ring_ids.check, without(Stored(5.0, B, 13))),
    ("forgotten", ring_ids.check, before(FIRST, Started(6.0, (3, 1), 5))),
    ("a view out of nothing", group_views.check, without(SECOND_VIEW)),
    ("a wrong reason", group_views.check, before(FIRST, ProgramView(
        6.0, A, 10, ((1, 10),), ((2, 20, Reason.PROCDOWN),), ()))),
    ("node down that is up", group_views.check, before(FIRST, ProgramView(
        6.0, A, 10, ((1, 10),), ((2, 20, Reason.NODEDOWN),), ()))),
    ("a message of a non-member", group_views.check, before(FIRST, ProgramDelivered(6.0, A, 10, (3, 30), 5))),
    ("a ghost at the end", group_views.check, before(FIRST, ProgramEnded(6.0, B, 20, "exit"))),
    ("less than another member", group_agreement.check, without(ProgramDelivered(3.1, B, 20, (1, 10), 5))),
    ("own message lost", group_delivery.check, without(ProgramDelivered(3.1, A, 10, (1, 10), 5))),
    ("own message twice", group_delivery.check, before(FIRST, ProgramDelivered(6.0, A, 10, (1, 10), 5))),
    ("never sent", group_delivery.check, before(FIRST, ProgramDelivered(6.0, A, 10, (1, 10), 4))),
    ("event before sync", one_moment.check, before(FIRST, Notified(6.0, A, 10, "quorum", (True, 0x99)))),
    ("the token kept", pacing.check, before(FIRST, TokenHeld(6.0, A, 0.02))),
    ("cut off while it reads", readers.check, before(
        FIRST, ProgramEnded(3.2, B, 20, "does not read events: 70 events, 70000000 bytes wait"))),
    ("never its turn", fairness.check, before(FIRST, SendStarved(6.0, A, 5))),
    ("others first", fairness.check, before(FIRST, RequestDelayed(6.0, A, 10, 401, 2))),
    ("never together", liveness.check, never_settled),
    ("too late", liveness.check, settled_late),
    ("sync too late", synchronisation.check, moved(Synchronised(5.1, A, PAIR), Sizes(9.0, A, SIZES))),
    ("sync twice", synchronisation.check, before(FIRST, Synchronised(6.0, A, PAIR))),
    ("never synchronised", liveness.check, without(Synchronised(5.1, B, PAIR))),
    ("quorum alone", quorum.check, instead(
        QuorumState(1.1, C, LONE[C], (3,), False), QuorumState(1.1, C, LONE[C], (3,), True))),
    ("counts the dead", quorum.check, instead(
        QuorumState(1.1, C, LONE[C], (3,), False), QuorumState(1.1, C, LONE[C], (1, 3), False))),
    ("another opinion", quorum.check, instead(
        QuorumState(1.1, C, ALL3, (1, 2, 3), True), QuorumState(1.1, C, ALL3, (1, 2, 3), False))),
    ("a ring of some", liveness.check, lambda history: setattr(history, "alive", (1, 2, 3))),
    ("beyond a limit", boundedness.check, before(FIRST, FULL)),
    ("not empty at rest", boundedness.check, instead(Sizes(9.0, B, SIZES), NOT_EMPTY)),
    ("growth", boundedness.check, instead(Sizes(9.0, B, SIZES), GROWN)),
    ("dropped without a fault", false_exclusion.check, dropped_while_running),
    ("the minority keeps its ring", minority_first.check, both(dropped_while_running, cut_off)),
    ("stopped within its lease", short_outages.check, both(
        paused_briefly, before(FIRST, Notified(6.0, B, 0, "ended", ("safComp=program,safApp=web",))))),
    ("fenced within its lease", short_outages.check, both(
        paused_briefly, before(FIRST, Notified(6.0, B, 0, "off", ())))),
]  # fmt: skip


@pytest.mark.parametrize("check", ALL, ids=lambda check: check.__module__.rsplit(".", 1)[1])
def test_correct_history_passes(check: Callable[[History], None]) -> None:
    check(good())


@pytest.mark.parametrize(("check", "corrupt"), [b[1:] for b in BAD], ids=[b[0] for b in BAD])
def test_corrupted_history_is_rejected(
    check: Callable[[History], None], corrupt: Callable[[History], None]
) -> None:
    history = good()
    corrupt(history)
    with pytest.raises(Violation):
        check(history)


def test_each_checker_has_bad_histories() -> None:
    others = {bad[0].check for bad in (*OF_STORE.values(), *PAIRS.values())}
    assert {bad[1] for bad in BAD} | {bad[1] for bad in OF_SERVICES} | others == set(ALL)


def test_only_limits_are_checked_after_corrupted_frames() -> None:
    history = good()
    never_settled(history)
    history.records.remove(LAST)
    history.corrupted = True
    for check in ALL:
        check(history)
    history.records.append(FULL)
    history.index = None
    with pytest.raises(Violation):
        boundedness.check(history)
