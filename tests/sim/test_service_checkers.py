"""Each checker of the services other than CPG accepts a correct history and rejects corrupted ones."""

from __future__ import annotations

import pytest

from aisexec.services.ledger.charter import Voters
from aisexec_ipc.layouts.sa import TIME_END
from aisexec_tools.sim.checkers import (
    ledger_progress,
    left_behind,
    one_moment,
)
from aisexec_tools.sim.checkers.registry import ALL, Checker
from aisexec_tools.sim.cluster.history import (
    Answered,
    Called,
    Connected,
    History,
    Notified,
    ProgramEnded,
    ProgramView,
    Record,
    Regular,
    Snapshot,
    Started,
    Synchronised,
    Transitional,
    Violation,
)
from aisexec_tools.sim.cluster.ledger_snapshot import LedgerSnapshot
from aisexec_tools.sim.services import amf, ckpt, lck, msg
from aisexec_tools.sim.services.ckpt import failover
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot, SectionSnapshot, ServiceSnapshot
from aisexec_tools.sim.services.evs.snapshot import GroupsSnapshot
from tests.harness.shared.sim.bad_service_histories import (
    ATTRIBUTES,
    BAD,
    CHECKPOINT,
    CKPT_END,
    DEMOTED,
    ENDS,
    EVENT,
    EVT_END,
    GOT,
    GOT_NEXT,
    HANDED_OVER,
    HAS_STOPPED,
    HEARD,
    IN_STEP,
    LAST,
    LCK_END,
    LEFT_BY_A,
    LEFT_BY_B,
    LOCK,
    LONE,
    MESSAGES,
    MSG_END,
    NOTHING_LEFT,
    OK,
    PAIR,
    PROMOTED,
    PROMOTED_NEXT,
    READ,
    REPLICA_ENDS,
    REPLIED,
    RUNS,
    RUNS_NEXT,
    SCORES,
    SECOND,
    TAKEN,
    TOLD,
    TOLD_ACTIVE,
    TOLD_NEXT,
    USED,
    VIEW_OF_B,
    WENT_SAFE,
    WRITTEN,
    A,
    B,
    Corruption,
    adding,
    after_a_power_cut,
    call,
    checkpoints,
    cut_off,
    dead_reader_of,
    failed_over,
    followed,
    holding,
    instead,
    known,
    left,
    locked_with_quorum,
    paused_holder,
    queues,
    sent,
    together,
    under_quorum,
    unlinking,
    view,
    worker,
)

SAFE = Called(2.2, A, 50, 2, "evs.send", ("safe", 6))


def good() -> History:
    """Return a history in which two nodes merge, and clients use each service and exit."""
    records: list[Record] = []
    for incarnation in (A, B):
        lone = LONE[incarnation]
        records += [
            Started(0.0, incarnation, 0),
            Transitional(0.1, incarnation, lone, ()),
            Regular(0.1, incarnation, lone, (incarnation[0],), (), (incarnation[0],)),
            Synchronised(0.2, incarnation, lone),
            Snapshot(0.2, incarnation, "clm", "in step", lone, view(5, incarnation[0])),
        ]
    records += [LEFT_BY_A, LEFT_BY_B]
    for incarnation in (A, B):
        records += [
            Transitional(1.0, incarnation, PAIR, (incarnation[0],)),
            Regular(1.0, incarnation, PAIR, (1, 2), (), (3 - incarnation[0],)),
            Synchronised(1.1, incarnation, PAIR),
            VIEW_OF_B._replace(incarnation=incarnation),
            IN_STEP[incarnation],
            Snapshot(1.1, incarnation, "evt", "in step", PAIR, NOTHING_LEFT["evt"]),
        ]
    records += [Connected(2.0, A, 50, "evs"), Notified(2.0, A, 50, "configuration", (False, PAIR, (1, 2)))]
    records += [
        *call(2.1, A, 50, 1, "evs.join", "g"),
        SAFE,
        WENT_SAFE,
        *sent(2.2, A, 6, safe=True)[1:],
        HEARD,
    ]
    records += [Connected(2.0, A, 60, "clm"), *call(2.0, A, 60, 1, "clm.track", "changes"), TOLD]
    records += [Connected(3.0, A, 70, "ckpt"), *call(3.0, A, 70, 1, "ckpt.open", 1, "db", 5 * SECOND)]
    records += [Called(3.1, A, 70, 2, "ckpt.overwrite", (1, "db", b"a", 2)), WRITTEN]
    records += [Called(3.2, A, 70, 3, "ckpt.read", (1, "db", b"a")), READ]
    records += [Connected(4.0, A, 80, "evt"), *call(4.0, A, 80, 1, "evt.open", 1, "news")]
    records += [Connected(4.0, B, 81, "evt"), *call(4.0, B, 81, 1, "evt.open", 1, "news")]
    records += call(4.1, B, 81, 2, "evt.subscribe", 1, "news", 1)
    records += call(4.2, A, 80, 2, "evt.publish", 1, "news", 3, 5 * SECOND, result=(EVENT,))
    records += [*sent(4.3, A, 3), Called(4.4, B, 81, 3, "evt.take", ()), TAKEN]
    records += [Connected(4.5, A, 90, "lck"), *call(4.5, A, 90, 1, "lck.open", 1, "job")]
    records += [Connected(4.5, B, 91, "lck"), *call(4.5, B, 91, 1, "lck.open", 1, "job")]
    records += [*call(4.55, A, 90, 2, "lck.lock", *LOCK, result=(1, 10)), USED]
    records += [Called(4.6, B, 91, 2, "lck.lock", LOCK), *call(4.7, A, 90, 4, "lck.unlock", *LOCK[:3])]
    records += [HANDED_OVER, Answered(4.8, A, 90, 3, OK, ())]
    own = LCK_END.content._replace(handles={(90, 1): "job"})
    records += [LCK_END._replace(incarnation=A, content=own), LCK_END]
    records += [Connected(4.9, B, 96, "msg"), *call(4.9, B, 96, 1, "msg.open", 1, "jobs", True)]
    records += [Connected(4.9, A, 95, "msg")]
    for number, message in enumerate((1, 2, 3), 1):
        records += call(4.91, A, 95, number, "msg.send", "jobs", message, 0)
    records += [Called(4.92, B, 96, 2, "msg.get", (1, "jobs")), GOT]
    records += [Called(4.93, B, 96, 3, "msg.get", (1, "jobs")), GOT_NEXT]
    records += [Called(4.94, A, 95, 5, "msg.ask", ("jobs", 5, 0))]
    records += [*call(4.95, B, 96, 4, "msg.reply", 4, 5), REPLIED]
    records += [MSG_END._replace(incarnation=A, content=queues(4)), MSG_END]
    records += [RUNS, ENDS, RUNS_NEXT, TOLD_ACTIVE, HAS_STOPPED, TOLD_NEXT]
    records += [*SCORES.values(), PROMOTED, DEMOTED, REPLICA_ENDS, PROMOTED_NEXT]
    for incarnation in (A, B):
        records += [
            Snapshot(6.0, incarnation, "clm", "end", PAIR, view(9, 1, 2)),
            CKPT_END[incarnation],
            EVT_END[incarnation],
        ]
        records.append(Snapshot(6.0, incarnation, "evs", "end", PAIR, GroupsSnapshot(1, 1)))
    users = ((A, 50), (A, 60), (A, 70), (A, 80), (B, 81), (A, 90), (B, 91), (A, 95), (B, 96))
    records += [ProgramEnded(6.1, incarnation, pid, "exit") for incarnation, pid in users]
    records += [
        Snapshot(8.0, incarnation, name, "rest", PAIR, left)
        for incarnation in (A, B)
        for name, left in NOTHING_LEFT.items()
    ]
    return History(
        records=records, messages=MESSAGES, healed_at=4.5, settled_at=5.0, must_settle_by=20.0, ended_at=9.0,
        alive=(1, 2),
    )  # fmt: skip


OVERDUE = CheckpointSnapshot("db", False, ATTRIBUTES._replace(retention_duration=TIME_END), {}, True,
                         {b"a": SectionSnapshot(b"", SECOND)})  # fmt: skip


def test_correct_history_passes() -> None:
    for check in ALL:
        if check in {bad[1] for bad in BAD}:
            check(good())


EXCUSED: list[tuple[str, Checker, Corruption]] = [
    ("paused without a fence", lck.exclusion.check, paused_holder),
    ("two charters while the files differ", ledger_progress.check,
     left("ledger", LedgerSnapshot(charters=2, configured=Voters(((2, 1),))))),
    ("the checkpoint was unlinked", ckpt.power.check, unlinking("db")),
    ("the queue's reader died", msg.once.check, dead_reader_of("jobs")),
    ("a later command reverses it", amf.commands.check,
     together(locked_with_quorum, adding(Called(7.0, A, 98, 2, "amf.order", ("unlock", "node2"))))),
    ("the service is locked", amf.repaired.check,
     left("amf", known(active=0)._replace(suspended=frozenset({"one"})))),
]  # fmt: skip


@pytest.mark.parametrize(("check", "change"), [one[1:] for one in EXCUSED], ids=[one[0] for one in EXCUSED])
def test_what_is_not_promised_passes(check: Checker, change: Corruption) -> None:
    history = good()
    change(history)
    check(history)


def come_late(moment: str) -> History:
    """Return a history in which node 2's snapshot lacks a write that node 1 has just acknowledged."""
    history = good()
    after_a_power_cut(2)(history)
    before = checkpoints(1, {1: 1}, {})._replace(is_writable=True)
    instead(WRITTEN, WRITTEN, Snapshot(3.15, B, "ckpt", moment, PAIR, before))(history)
    return history


def test_sync_snapshot_may_lag_behind_other_nodes() -> None:
    ckpt.power.check(come_late("in step"))
    with pytest.raises(Violation):
        ckpt.power.check(come_late("end"))


@pytest.mark.parametrize(("check", "corrupt"), [bad[1:] for bad in BAD], ids=[bad[0] for bad in BAD])
def test_corrupted_history_is_rejected(check: Checker, corrupt: Corruption) -> None:
    history = good()
    corrupt(history)
    with pytest.raises(Violation):
        check(history)


def test_freshly_started_node_need_not_fence_an_unknown_node() -> None:
    history = good()
    cut_off(history)
    alone = next(at for at, one in enumerate(history.records) if one.at == 5.25)
    history.records.insert(alone, Started(5.24, B, 0, 1.0))
    amf.fenced.check(history)


def test_fenced_node_counts_as_stopped_even_after_it_restarts() -> None:
    history = good()
    cut_off(history)
    alone = next(at for at, one in enumerate(history.records) if one.at == 5.25)
    history.records[alone:alone] = [Notified(5.2, A, 0, "off", ()), Regular(5.21, A, LONE[A], (1,), (), (1,))]
    amf.fenced.check(history)


def test_dependant_may_start_just_after_its_dependency_has_died() -> None:
    program, user = (f"safComp={name},safSu=node1,safSg=two,safApp=two" for name in ("program", "user"))
    history = History()
    history.records += [
        Notified(1.0, A, 0, "runs", (program,)),
        Notified(2.0, A, 0, "ended", (program, "by itself")),
        Notified(2.002, A, 0, "runs", (user,)),
    ]
    amf.in_order.check(history)
    history.records[-1] = history.records[-1]._replace(at=2.1)
    with pytest.raises(Violation, match="without program"):
        amf.in_order.check(history)


def test_write_that_survives_on_another_node_passes() -> None:
    history = good()
    failed_over(2)(history)
    failover.check(history)


def test_surviving_quorate_write_passes() -> None:
    history = good()
    under_quorum(2)(history)
    ckpt.quorum.check(history)


def test_follower_that_reads_what_is_named_passes() -> None:
    history = good()
    followed((b"a",))(history)
    ckpt.following.check(history)


def test_surviving_durable_write_passes() -> None:
    history = good()
    after_a_power_cut(2)(history)
    ckpt.power.check(history)


def test_section_is_a_leak_only_when_expired_on_every_clock() -> None:
    history = good()
    for record in [
        r for r in history.records if isinstance(r, Snapshot) and (r.service, r.moment) == ("ckpt", "rest")
    ]:
        holding(record, ServiceSnapshot({CHECKPOINT: OVERDUE}, {}, 2 * SECOND))(history)
    left_behind.check(history)
    history.index = None
    for record in [
        r for r in history.records if isinstance(r, Snapshot) and (r.service, r.moment) == ("ckpt", "rest")
    ]:
        holding(record, record.content._replace(clock=3 * SECOND))(history)
    with pytest.raises(Violation, match="after it should have ended"):
        left_behind.check(history)


def test_event_queued_in_a_broken_ring_may_be_delivered_in_the_next() -> None:
    """The ring with node 2 is never synchronised, so its view may arrive once the next ring is."""
    history = History()
    came = ProgramView(3.0, A, 1001, ((1, 1001), (2, 1002)), (), ((2, 1002, 1),))
    history.records += [Regular(1.0, A, PAIR, (1, 2), (), (2,)), Regular(2.0, A, LAST, (1,), (2,), ()), came]
    with pytest.raises(Violation, match="before the services are synchronised"):
        one_moment.check(history)
    history.records.insert(2, Synchronised(2.5, A, LAST))
    one_moment.check(history)


def test_job_may_be_early_only_by_what_the_clock_gains_when_it_is_read() -> None:
    def early_by(seconds: float) -> History:
        history = good()
        worker(A, "delayed", 4.0, 0.2 + seconds, 7)(history)
        worker(B, "job", 1, 7, (1, 100), 1)(history)
        return history

    msg.not_early.check(early_by(0.000003))
    with pytest.raises(Violation, match="gets a job at"):
        msg.not_early.check(early_by(0.002))
