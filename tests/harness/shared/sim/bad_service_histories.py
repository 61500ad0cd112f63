"""The records of a valid history of the services, and the table of corruptions that checkers must reject."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from aisexec.icmap import text
from aisexec.services.failover.amf.messages import EntryKind, SnapshotEntry
from aisexec.services.history.entries import Entry
from aisexec.services.ledger.charter import Use
from aisexec.totem.types import RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.history import EventKind
from aisexec_ipc.layouts.ckpt import CkptAttributes
from aisexec_ipc.layouts.clm import NO_NODE, ClmChange
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from aisexec_ipc.status.health import Health, ServiceHealth
from aisexec_tools.sim.checkers import (
    answers,
    bad_lines,
    ledger_progress,
    left_behind,
    newcomers,
    next_steps,
    notices,
    references,
    true_health,
)
from aisexec_tools.sim.checkers.guard_rules import CHECKERS as GUARD_CHECKERS
from aisexec_tools.sim.checkers.registry import Checker
from aisexec_tools.sim.cluster import notifier
from aisexec_tools.sim.cluster.agents import COMMITTED, DETACHED, FOLLOWS, HAS_ROWS, OLD_PARAMETERS
from aisexec_tools.sim.cluster.components import IN_MAINTENANCE
from aisexec_tools.sim.cluster.data_witness import GIVEN_UP, Loss
from aisexec_tools.sim.cluster.database import FIRST_ROW
from aisexec_tools.sim.cluster.history import (
    Answered,
    Called,
    Connected,
    Delivered,
    Ended,
    Forecast,
    History,
    Incarnation,
    Notified,
    ProgramEnded,
    QuorumState,
    Record,
    Regular,
    Snapshot,
    Started,
    Submitted,
    Transitional,
)
from aisexec_tools.sim.cluster.ledger_snapshot import LedgerSnapshot
from aisexec_tools.sim.cluster.notice_sample import NOTICES, Level
from aisexec_tools.sim.cluster.programs import BREACH
from aisexec_tools.sim.cluster.stall_sample import STALLS, LineSample
from aisexec_tools.sim.operations.logbook import Command, Forced, Outage, Refusal
from aisexec_tools.sim.plans.plan import Votes
from aisexec_tools.sim.services import amf, ckpt, clm, evs, evt, lck, msg
from aisexec_tools.sim.services.amf import held_rows, kept_rows, least_loss
from aisexec_tools.sim.services.amf.cluster import DISK_KEY, FILES, WITH_UNIT
from aisexec_tools.sim.services.amf.snapshot import AmfSnapshot
from aisexec_tools.sim.services.ckpt import failover
from aisexec_tools.sim.services.ckpt.snapshot import CheckpointSnapshot, SectionSnapshot, ServiceSnapshot
from aisexec_tools.sim.services.clm.snapshot import ViewSnapshot
from aisexec_tools.sim.services.evs.snapshot import GroupsSnapshot
from aisexec_tools.sim.services.evt.snapshot import ChannelSnapshot, EventsSnapshot
from aisexec_tools.sim.services.lck.snapshot import LocksSnapshot, ResourceSnapshot
from aisexec_tools.sim.services.msg.keys import PARTITION
from aisexec_tools.sim.services.msg.snapshot import DelayedJob, QueueSnapshot, QueuesSnapshot

A, B = (1, 0), (2, 0)
LONE = {A: RingId(1, 5), B: RingId(2, 5)}
PAIR, LAST = RingId(1, 9), RingId(2, 13)
SECOND = 10**9
MESSAGES = [b"message %d " % number for number in range(1, 9)]
ATTRIBUTES = CkptAttributes(1000, 10 * SECOND, 100, 10, 1, 10)
CHECKPOINT = (1, 100)
EVENT = 5000
CHANNEL = ("news", 0)

OK = CsError.OK


def call(
    at: float,
    incarnation: Incarnation,
    pid: int,
    number: int,
    what: str,
    *about: Any,
    result: tuple[Any, ...] = (),
) -> list[Record]:
    """Return the records of a successful call."""
    return [
        Called(at, incarnation, pid, number, what, about),
        Answered(at + 0.01, incarnation, pid, number, OK, result),
    ]


def sent(at: float, incarnation: Incarnation, message: int, *, safe: bool = False) -> list[Record]:
    """Return the records of a Totem message that is sent and delivered on both nodes."""
    delivered: list[Record] = [Delivered(at + 0.001, to, incarnation[0], message) for to in (A, B)]
    return [Submitted(at, incarnation, message, safe), *delivered]


def checkpoints(
    data: int, opens: dict[int, int], handles: dict[tuple[int, int], tuple[int, int] | None], clock: int = 0
) -> ServiceSnapshot:
    """Return a snapshot with one checkpoint, whose only section holds a workload message."""
    section = SectionSnapshot(MESSAGES[data], TIME_END)
    held = CheckpointSnapshot("db", False, ATTRIBUTES, opens, True, {b"a": section})
    return ServiceSnapshot({CHECKPOINT: held}, handles, clock)


def events(handles: dict[tuple[int, int], tuple[str, int]], *, users: tuple[int, ...]) -> EventsSnapshot:
    """Return a snapshot with one channel and one retained event."""
    return EventsSnapshot({CHANNEL: ChannelSnapshot(True, frozenset(users))}, {EVENT: CHANNEL}, handles, 0, 0)


def view(number: int, *members: int) -> ViewSnapshot:
    """Return a snapshot of the cluster membership service."""
    return ViewSnapshot(
        number,
        {n: NO_NODE._replace(nodeid=n, boot_timestamp=1, name=pack_name(b"host%d" % n)) for n in members},
    )


PROMOTIONS = tuple(
    Entry(nodeid, EventKind.ACTION, "", unit="safApp=db", nodeid=nodeid, step="replica", action="promote")
    for nodeid in (1, 2)
)


def known(active: int = 1, unit: int = 0, standby: int = 1) -> AmfSnapshot:
    """Return an AMF snapshot in which service `one` is assigned to `unit` and has `active` active units."""
    given = SnapshotEntry(EntryKind.ASSIGNMENT, unit, 0, 1, 3, 7)
    actives, failed = {"one": active, "two": 1, "three": 1}, {"one": 0, "two": 0}
    return AmfSnapshot(
        (given,), frozenset({1, 2}), True, actives, failed, usable={"three": 2}, standby={"three": standby}
    )._replace(history=PROMOTIONS)


RUNS, ENDS, RUNS_NEXT = (
    Notified(at, incarnation, 0, what, (f"safComp=cleanup,safSu=node{incarnation[0]},safSg=one,safApp=one",))
    for at, incarnation, what in ((5.0, A, "runs"), (5.2, A, "ended"), (5.3, B, "runs"))
)

TOLD_ACTIVE, HAS_STOPPED, TOLD_NEXT = (
    Notified(
        at,
        incarnation,
        97,
        event,
        (*role, f"safComp=member,safSu=node{incarnation[0]},safSg=three,safApp=three"),
    )
    for at, incarnation, event, *role in (
        (5.0, A, "role", "active"),
        (5.2, A, "stopped"),
        (5.3, B, "role", "active"),
    )
)

SCORES = {
    incarnation: Called(
        1.0, incarnation, 98, 1, "amf.score", (score, f"safComp=replica,safSu=node{incarnation[0]}")
    )
    for incarnation, score in ((A, 9), (B, 5))
}
PROMOTED, DEMOTED, REPLICA_ENDS, PROMOTED_NEXT = (
    Notified(at, incarnation, 0, what, (f"safComp=replica,safSu=node{incarnation[0]},safSg=db,safApp=db",))
    for at, incarnation, what in (
        (5.0, A, "promoted"),
        (5.2, A, "demoted"),
        (5.2, A, "ended"),
        (5.3, B, "promoted"),
    )
)
FOLLOWING = Notified(5.1, B, 0, FOLLOWS, (*PROMOTED_NEXT.content, "node1"))

NOTHING_LEFT = {
    "amf": known(),
    "evs": GroupsSnapshot(0, 0),
    "clm": view(9, 1, 2),
    "ckpt": ServiceSnapshot({}, {}, 0),
    "evt": EventsSnapshot({CHANNEL: ChannelSnapshot(True, frozenset())}, {}, {}, 0, 0),
    "lck": LocksSnapshot({}, {}),
    "ledger": LedgerSnapshot(),
    "msg": QueuesSnapshot({}, {}, frozenset(), {}, ()),
}

LEFT_BY_B = Snapshot(0.9, B, "ckpt", "leaving", LONE[B], ServiceSnapshot({}, {}, 0))
LEFT_BY_A = Snapshot(0.9, A, "ckpt", "leaving", LONE[A], checkpoints(1, {}, {}))

WENT_SAFE = Submitted(2.2, A, 6, True)
HEARD = Notified(2.2, A, 50, "message", (1, 6))
TOLD = Notified(
    2.0,
    A,
    60,
    "view",
    (9, 2, (1, NO_NODE, ClmChange.NO_CHANGE), (2, NO_NODE, ClmChange.JOINED)),
)
WRITTEN = Answered(3.11, A, 70, 2, OK, ())
READ = Answered(3.21, A, 70, 3, OK, (MESSAGES[2],))
TAKEN = Answered(4.41, B, 81, 3, OK, ((1, 1, EVENT, 1, 3),))
IN_STEP = {
    incarnation: Snapshot(1.1, incarnation, "ckpt", "in step", PAIR, checkpoints(1, {1: 1}, {}))
    for incarnation in (A, B)
}
CKPT_END = {
    A: Snapshot(6.0, A, "ckpt", "end", PAIR, checkpoints(2, {1: 1}, {(70, 1): CHECKPOINT})),
    B: Snapshot(6.0, B, "ckpt", "end", PAIR, checkpoints(2, {1: 1}, {})),
}
EVT_END = {
    A: Snapshot(6.0, A, "evt", "end", PAIR, events({(80, 1): CHANNEL}, users=(1, 2))),
    B: Snapshot(6.0, B, "evt", "end", PAIR, events({(81, 1): CHANNEL}, users=(1, 2))),
}
LOCK = (1, "job", 1, "exclusive")
USED = Called(4.6, A, 90, 3, "lck.use", LOCK[:3])
HANDED_OVER = Answered(4.8, B, 91, 2, OK, (1, 11))
LCK_END = Snapshot(
    6.0, B, "lck", "end", PAIR,
    LocksSnapshot({"job": ResourceSnapshot(frozenset({(1, 5), (2, 6)}), {(2, 8): 11})}, {(91, 1): "job"}),
)  # fmt: skip


def queues(*messages: int, **more: Any) -> QueuesSnapshot:
    """Return a snapshot with one queue, which node 2 has open and which holds the given messages."""
    queue = QueueSnapshot("jobs", True, True, (2, 9), messages, (0, 0, 0, 0))
    return QueuesSnapshot({(2, 9): queue}, {}, frozenset(), **{"handles": {}, "read": ()} | more)


GOT = Answered(4.92, B, 96, 2, OK, (1, 1, 0))
GOT_NEXT = Answered(4.93, B, 96, 3, OK, (2, 1, 0))
REPLIED = Answered(4.99, A, 95, 5, OK, (4, 2, 0))
MSG_END = Snapshot(
    6.0, B, "msg", "end", PAIR, queues(4, handles={(96, 1): "jobs"}, read=("jobs",))
)
VIEW_OF_B = Snapshot(1.1, B, "clm", "in step", PAIR, view(9, 1, 2))

Corruption = Callable[[History], None]


def instead(record: Record, *others: Record) -> Corruption:
    """Return a change that replaces one record with others."""

    def change(history: History) -> None:
        place = history.records.index(record)
        history.records[place : place + 1] = others

    return change


def holding(record: Snapshot, content: Any) -> Corruption:
    """Return a change that replaces the content of a snapshot."""
    return instead(record, record._replace(content=content))


def refused_and(*, is_writable: bool) -> Corruption:
    """Return a change after which a durable checkpoint contains a write that was refused."""

    def change(history: History) -> None:
        instead(WRITTEN, WRITTEN._replace(error=CsError.NOT_EXIST))(history)
        for place, record in enumerate(history.records):
            if isinstance(record, Snapshot) and record.service == "ckpt":
                content = record.content
                durable = {ident: one._replace(durable=True) for ident, one in content.checkpoints.items()}
                content = content._replace(checkpoints=durable, is_writable=is_writable)
                history.records[place] = record._replace(content=content)
        if is_writable:
            instead(READ)(history)

    return change


def left(name: str, content: Any) -> Corruption:
    """Return a change after which a node retains state when all clients have exited."""
    return holding(Snapshot(8.0, B, name, "rest", PAIR, NOTHING_LEFT[name]), content)


def left_on_purpose(history: History) -> None:
    """Make the first lock an orphan lock that all nodes know of and that is never released."""
    asked = Called(4.55, A, 90, 2, "lck.lock", LOCK)
    instead(asked, asked._replace(about=(*LOCK[:3], "orphan")))(history)
    instead(Called(4.7, A, 90, 4, "lck.unlock", LOCK[:3]), *sent(4.65, A, 1))(history)


def later_first(history: History) -> None:
    """Swap two messages that a client receives."""
    instead(GOT, GOT._replace(result=GOT_NEXT.result))(history)
    instead(GOT_NEXT, GOT_NEXT._replace(result=GOT.result))(history)


def failed_over(message: int) -> Corruption:
    """Return a change in which node 1 crashes after its acknowledged write, and node 2 keeps `message`."""

    def change(history: History) -> None:
        history.records[history.records.index(WRITTEN) + 1 :] = [
            ProgramEnded(3.3, A, 70, "node"),
            Ended(3.3, A, "crash"),
            Snapshot(5.0, B, "ckpt", "leaving", PAIR, checkpoints(message, {1: 1}, {})),
            Transitional(5.0, B, LAST, (2,)),
            Regular(5.0, B, LAST, (2,), (), ()),
        ]
        history.keys = failover.guarantee(0)

    return change


def under_quorum(message: int) -> Corruption:
    """Return a change in which node 1 writes with quorum, and the section finally holds `message`."""

    def change(history: History) -> None:
        place = history.records.index(IN_STEP[A])
        history.records.insert(place, QuorumState(1.1, A, PAIR, (1, 2), True, False))
        holding(CKPT_END[A], checkpoints(message, {1: 1}, {(70, 1): CHECKPOINT}))(history)
        history.keys = failover.guarantee(0)

    return change


def after_a_power_cut(message: int) -> Corruption:
    """Return a change in which checkpoints are durable, and the section finally holds `message`."""

    def change(history: History) -> None:
        held = checkpoints(message, {1: 1}, {(70, 1): CHECKPOINT})
        durable = {ident: one._replace(durable=True) for ident, one in held.checkpoints.items()}
        holding(CKPT_END[A], held._replace(checkpoints=durable, is_writable=True))(history)
        history.keys = {"ckpt.durable": text("*")}

    return change


def emptied_by_a_power_cut(history: History) -> None:
    """Make queues durable, and leave node 2 without messages at the end."""
    holding(MSG_END, queues(is_writable=True))(history)
    history.keys = {msg.power.DURABLE: text("*")}


def queues_without_quorum(history: History) -> None:
    """Make node 2 inquorate while its client reads."""
    instead(VIEW_OF_B, VIEW_OF_B, QuorumState(1.1, B, PAIR, (1, 2), False, False))(history)
    history.keys = {PARTITION: text("wait")}


def cut_off(history: History) -> None:
    """Configure fencing, and isolate node 2 before it starts the service that node 1 ran."""
    history.records.insert(history.records.index(RUNS_NEXT), Regular(5.25, B, LAST, (2,), (1,), ()))
    history.keys = amf.fenced.keys(0)


def left_alone(history: History) -> None:
    """Crash node 1 while node 2 runs a service, and leave that service inactive at the end."""
    history.votes, history.alive = Votes(two_node=1.0), (2,)
    history.records.insert(history.records.index(RUNS_NEXT) + 1, Ended(5.4, A, "crash"))
    left("amf", known(active=0))(history)


def restarted_at_the_threshold(history: History) -> None:
    health = ServiceHealth("two", Health.HEALTHY, active=("node1",), standby=("node2",))
    sample = Snapshot(20.0, A, "amf", "sample", PAIR, amf.snapshot.StatusSample(True, 1, (health,), 1))
    crash = Notified(20.1, A, 0, "ended", ("safComp=program,safSu=node1,safSg=two,safApp=two", "by itself"))
    history.records += [sample, crash, crash._replace(at=20.2, event="runs"), sample._replace(at=20.5)]


def not_restarted(history: History) -> None:
    """Let one step of a service die, and keep its other step running."""
    service = next(iter(amf.cluster.STEPS))
    first, second = (f"safComp={step},safSg={service}" for step in ("mount", "run"))
    history.records = [
        Started(0.0, A, 0, 1.0),
        Notified(1.0, A, 0, "runs", (first,)),
        Notified(1.1, A, 0, "runs", (second,)),
        Notified(2.0, A, 0, "ended", (second, "by itself")),
        Ended(9.0, A, "crash"),
    ]


def later_than_predicted(history: History) -> None:
    """Let a service fail over a second after the time that `what-if` has given."""
    service = next(iter(amf.cluster.ON_ONE))
    history.records = [Started(0.0, B, 0, 1.0), Notified(8.0, B, 0, "runs", (f"safSg={service}",))]
    history.disturbances = [(5.0, 5.0)]
    history.forecasts = [Forecast(5.0, B, A[0], service, 2.0, 0.0, until=9.0)]


def lost_for_nobody(history: History) -> None:
    """Make the surviving node of a two-node cluster revoke its client's lock."""
    history.votes = Votes(provider=1.0, two_node=1.0)
    history.records.insert(history.records.index(USED), Notified(4.57, A, 90, "lost", LOCK[:2]))


def unknown_to_a_newcomer(history: History) -> None:
    """Make newly started node 2 return NOT_EXIST for a queue that node 1 has."""
    history.records = [
        Started(0.0, A, 0, 1.0),
        Regular(0.1, A, LONE[A], (1,), (), (1,)),
        Connected(1.0, A, 70, "msg"),
        *call(1.0, A, 70, 1, "msg.open", 1, "jobs", True),
        Started(5.0, B, 0, 1.0),
        Regular(5.01, B, LONE[B], (2,), (), (2,)),
        Connected(5.02, B, 80, "msg"),
        Called(5.02, B, 80, 1, "msg.send", ("jobs", 1, 0)),
        Answered(5.03, B, 80, 1, CsError.NOT_EXIST),
    ]


def with_votes(votes: Votes, change: Corruption) -> Corruption:
    """Return `change`, applied to a cluster with these quorum settings."""

    def both(history: History) -> None:
        change(history)
        history.votes = votes

    return both


def together(*changes: Corruption) -> Corruption:
    """Return a change that applies all the given ones."""

    def every(history: History) -> None:
        for change in changes:
            change(history)

    return every


def mounted_twice(history: History) -> None:
    history.keys = {**history.keys, DISK_KEY: "mount"}
    history.records += [Notified(9.0, one, 0, "runs", (f"safComp=disk,safApp={FILES}",)) for one in (A, B)]


def adding(*records: Record) -> Corruption:
    """Return a change that appends records."""
    return lambda history: history.records.extend(records)


def setting(**keys: str) -> Corruption:
    """Return a change that sets configuration keys, whose names have `_` for the first dot."""

    def change(history: History) -> None:
        history.keys = {
            **history.keys,
            **{key.replace("_", ".", 1): text(word) for key, word in keys.items()},
        }

    return change


def paused_holder(history: History) -> None:
    """Pause node 1 until just before its client uses a lock that node 2's client has got meanwhile."""
    instead(HANDED_OVER, HANDED_OVER._replace(at=4.595))(history)
    history.pauses.append((4.57, 4.599, 1))


def dead_reader_of(queue: str) -> Corruption:
    """Return a change that loses a message of the queue `jobs`, and kills a reader of `queue` in a get."""
    reader = Connected(4.9, B, 97, "msg"), Called(4.9, B, 97, 1, "msg.get", (1, queue))
    lost = instead(GOT, GOT._replace(error=CsError.TIMEOUT, result=()))
    return together(lost, adding(*reader, ProgramEnded(4.95, B, 97, "exit")))


def followed(keys: tuple[bytes, ...]) -> Corruption:
    """Return a change in which a standby copies a section before it is written, and is then told `keys`."""
    records = [Connected(3.0, B, 71, "ckpt"), *call(3.0, B, 71, 1, "ckpt.open", 1, "db", 5 * SECOND)]
    records += call(3.02, B, 71, 2, "ckpt.changes", 1, "db", result=(None,))
    records += call(3.04, B, 71, 3, "ckpt.copy", 1, "db", b"a", result=(MESSAGES[1],))
    records += call(3.5, B, 71, 4, "ckpt.overwrite", 1, "db", b"active", 3)
    records += call(3.6, B, 71, 5, "ckpt.changes", 1, "db", result=(keys,))
    for number, key in enumerate(keys, 6):
        records += call(3.7, B, 71, number, "ckpt.copy", 1, "db", key, result=(MESSAGES[2],))
    return together(after_a_power_cut(2), adding(*records))


def unlinking(name: str) -> Corruption:
    """Return a change that loses a durable write to the checkpoint `db`, and unlinks `name`."""
    return together(after_a_power_cut(1), adding(*call(3.5, A, 70, 99, "ckpt.unlink", name)))


def locked_with_quorum(history: History) -> None:
    """Let node 1 accept a lock command that both nodes receive, and that no final table shows."""
    place = history.records.index(IN_STEP[A])
    history.records.insert(place, QuorumState(1.1, A, PAIR, (1, 2), True, False))
    history.records += [Connected(6.0, A, 98, "amf"), *call(6.0, A, 98, 1, "amf.order", "lock", "node2")]
    history.records += sent(6.0, A, 1)


def runs(at: float, service: str) -> Notified:
    """Return the record of a service's program starting on node 1."""
    return Notified(at, A, 0, "runs", (f"safComp=program,safSu=node1,safSg={service},safApp={service}",))


def left_on_an_unfit_node(history: History) -> None:
    """Let a service stay on node 1 after its link has failed, although nothing keeps it from moving."""
    for place, record in enumerate(history.records):
        if isinstance(record, Snapshot) and (record.service, record.moment) == ("amf", "rest"):
            history.records[place] = record._replace(content=known())
    history.records += [runs(6.0, "two"), Notified(6.1, A, 0, "unfit", ("two",))]


ALERT = Notified(6.0, A, 0, notifier.BEGINS, ("alert=page", "1", "node_lost", "", "node3", "It is lost."))
RESTARTS = adding(Started(4.0, (3, 0), 0, 1.0), Ended(4.57, (3, 0), "crash"))
OTHER_TAKER = Answered(4.41, B, 81, 3, OK, ())
NOT_WHOLE = ServiceSnapshot(
    {CHECKPOINT: CKPT_END[B].content.checkpoints[CHECKPOINT]._replace(complete=False)}, {}, 0
)

TWICE = ServiceSnapshot(
    {
        CHECKPOINT: CKPT_END[B].content.checkpoints[CHECKPOINT]._replace(
            sections=dict.fromkeys((b"a", b"b"), SectionSnapshot(MESSAGES[2], TIME_END))
        )
    },
    {},
    0,
)


def worker(incarnation: Incarnation, event: str, *content: Any, queue: str = "chores") -> Corruption:
    """Add a client that opens a work queue, asks for a job and then records one event."""

    def add(history: History) -> None:
        records = [Connected(4.0, incarnation, 111, "msg")]
        records += call(4.0, incarnation, 111, 1, "msg.work", queue, 30, 0, 1, 5.0)
        records += call(4.1, incarnation, 111, 2, "msg.want")
        records.append(Notified(4.2, incarnation, 111, event, content))
        place = next(at for at, one in enumerate(history.records) if one.at > 4.2)
        history.records[place:place] = records

    return add


def two_workers(history: History) -> None:
    for incarnation in (A, B):
        worker(incarnation, "job", 1, 7, (1, 100), 1)(history)


def failed_job_without_backoff(history: History) -> None:
    worker(A, "job", 1, 7, (1, 100), 2)(history)
    worker(B, "job", 1, 7, (1, 100), 3)(history)


def early_job(history: History) -> None:
    worker(A, "delayed", 4.0, 5.0, 7)(history)
    worker(B, "job", 1, 7, (1, 100), 1)(history)


def late_job(history: History) -> None:
    """Let a job that was delayed for 5 s at 4.2 s wait for 30 s more at 6 s."""
    worker(A, "delayed", 4.0, 5.0, 7, queue="jobs")(history)
    history.records.append(Notified(4.2, A, 111, "queued", (7,)))
    holding(MSG_END, MSG_END.content._replace(is_writable=True, delayed=(DelayedJob(8, 30.0),)))(history)


def noted(entry) -> Corruption:
    """Return a change that adds an entry to the simulated operator's logbook."""
    return lambda history: history.logbook.append(entry)


def copy_is_stopped(history: History) -> None:
    """Let a copy end that an operator has started long after the service was added."""
    history.steps.append((1.0, "edit", ()))
    events = ((30.0, amf.copies.BY_HAND), (40.0, amf.copies.COPY_ENDED))
    history.records += [runs(6.0, WITH_UNIT), *(Notified(at, B, 0, event, ()) for at, event in events)]


def stopped_in_its_maintenance(history: History) -> None:
    program = runs(20.0, "two")
    user = program._replace(content=(program.content[0].replace("program", "user"),))
    order = call(21.0, A, 99, 1, "amf.order", "maintenance_on", amf.left_alone.instance_name("two"))
    history.records += [Connected(19.0, A, 99, "amf"), program, user, *order]
    history.records.append(user._replace(at=23.0, event="ended"))


BAD: list[tuple[str, Checker, Corruption]] = [
    ("no answer", answers.check, instead(WRITTEN)),
    ("two answers", answers.check, instead(WRITTEN, WRITTEN, WRITTEN._replace(call=0))),
    ("not safe", evs.sending.check, instead(WENT_SAFE, WENT_SAFE._replace(safe=False))),
    ("not sent", evs.sending.check, instead(WENT_SAFE)),
    ("sent twice", evs.sending.check, instead(WENT_SAFE, WENT_SAFE, WENT_SAFE)),
    ("not heard", evs.events.check, instead(HEARD)),
    ("heard twice", evs.events.check, instead(HEARD, HEARD, HEARD)),
    ("of another node", evs.events.check, instead(HEARD, HEARD._replace(content=(2, 6)))),
    ("another view", clm.views.check, holding(VIEW_OF_B, view(13, 1, 2))),
    ("a stale node", clm.views.check, holding(VIEW_OF_B, view(9, 1, 2, 3))),
    ("a wrong count", clm.tracking.check, instead(TOLD, TOLD._replace(content=(9, 3, *TOLD.content[2:])))),
    ("not told", clm.tracking.check, instead(TOLD, TOLD._replace(content=(5, 1, TOLD.content[2])))),
    ("other bytes", ckpt.agreement.check, holding(CKPT_END[B], checkpoints(3, {1: 1}, {}))),
    ("other references", ckpt.agreement.check, holding(CKPT_END[B], checkpoints(2, {}, {}))),
    ("none there", ckpt.agreement.check, holding(CKPT_END[B], ServiceSnapshot({}, {}, 0))),
    ("never complete", ckpt.agreement.check, holding(CKPT_END[B], NOT_WHOLE)),
    ("a write is not read", ckpt.durability.check, instead(READ, READ._replace(result=(MESSAGES[1],)))),
    ("a write is lost", ckpt.durability.check,
     holding(CKPT_END[A], checkpoints(1, {1: 1}, {(70, 1): CHECKPOINT}))),
    ("lost with its node", failover.check, failed_over(1)),
    ("forgotten", ckpt.quorum.check, under_quorum(1)),
    ("gone with the power", ckpt.power.check, after_a_power_cut(1)),
    ("a follower is not told", ckpt.following.check, followed(())),
    ("a reader is told of discarded changes", ckpt.discards.check,
     adding(Connected(3.0, B, 71, "ckpt"), *call(3.0, B, 71, 1, "ckpt.open", 1, "db", 5 * SECOND),
            *call(3.1, B, 71, 2, "ckpt.identify", 1, "db"), Notified(3.6, B, 71, "discarded", (1,)))),
    ("a part of a long value", ckpt.atomicity.check,
     adding(*call(3.5, A, 70, 99, "ckpt.overwrite", 1, "db", b"long", 3),
            Notified(3.6, A, 70, "downloaded", ("db", MESSAGES[3][:5])))),
    ("refused and done", ckpt.once.check, instead(WRITTEN, WRITTEN._replace(error=CsError.NOT_EXIST))),
    ("refused and read", ckpt.once.check, refused_and(is_writable=False)),
    ("refused but stored durably", ckpt.once.check, refused_and(is_writable=True)),
    ("done twice", ckpt.once.check, holding(CKPT_END[B], TWICE)),
    ("made up", ckpt.merging.check, holding(IN_STEP[B], checkpoints(4, {}, {}))),
    ("replaced before", ckpt.merging.check,
     instead(LEFT_BY_A, LEFT_BY_A._replace(at=0.5), LEFT_BY_A._replace(content=checkpoints(5, {}, {})),
             LEFT_BY_B._replace(content=LEFT_BY_A.content))),
    ("a dead handle", ckpt.handles.check,
     together(holding(IN_STEP[A], checkpoints(1, {1: 1}, {(70, 1): CHECKPOINT})),
              holding(CKPT_END[A], checkpoints(2, {1: 1}, {(70, 1): None})))),
    ("gone too soon", ckpt.retention.check, holding(CKPT_END[A], ServiceSnapshot({}, {}, 0))),
    ("never published", evt.delivery.check, instead(TAKEN, TAKEN._replace(result=((1, 1, EVENT, 1, 4),)))),
    ("an event twice", evt.delivery.check, instead(TAKEN, TAKEN._replace(result=TAKEN.result * 2))),
    ("no event", evt.subscribers.check, instead(TAKEN, OTHER_TAKER)),
    ("retained in vain", evt.retention.check, instead(TAKEN, OTHER_TAKER)),
    ("retained at one only", evt.retention.check, holding(EVT_END[B], NOTHING_LEFT["evt"])),
    ("used when others have it", lck.exclusion.check,
     instead(HANDED_OVER, HANDED_OVER._replace(at=4.595))),
    ("a number twice", lck.numbers.check, instead(HANDED_OVER, HANDED_OVER._replace(result=(1, 10)))),
    ("a holder that does not exist", lck.holders.check,
     holding(LCK_END, LCK_END.content._replace(relied_on=frozenset({(2, 9)})))),
    ("taken though nobody may have it", lck.keeps.check, lost_for_nobody),
    ("left behind, and given away", lck.orphans.check, left_on_purpose),
    ("an orphan, and an unrelated exit", lck.orphans.check, together(left_on_purpose, RESTARTS)),
    ("a command works on, and an unrelated exit", lck.exclusion.check,
     together(RESTARTS, adding(Notified(HANDED_OVER.at + 0.001, A, 90, "works", LOCK[2:3])))),
    ("paused, but not fenced", lck.exclusion.check, together(paused_holder, setting(amf_fence="fence_sim"))),
    ("forgotten with a device", ckpt.quorum.check, with_votes(Votes(device=1.0), under_quorum(1))),
    ("forgotten with two_node", ckpt.quorum.check, with_votes(Votes(two_node=1.0), under_quorum(1))),
    ("gone, and another checkpoint unlinked", ckpt.power.check, unlinking("other")),
    ("gone, and another section deleted", ckpt.power.check,
     together(after_a_power_cut(1), adding(*call(3.5, A, 70, 99, "ckpt.delete", 1, "db", b"b")))),
    ("lost, and another queue's reader dead", msg.once.check, dead_reader_of("other")),
    ("durable state waits with all nodes present", answers.check,
     together(instead(WRITTEN), setting(ckpt_durable="*"))),
    ("nobody is active, and another service is locked", amf.repaired.check,
     left("amf", known(active=0)._replace(suspended=frozenset({"two"})))),
    ("nobody is active, and all nodes claim to wait", amf.repaired.check,
     left("amf", known(active=0)._replace(may_assign=False))),
    ("a lock that no operator has set", amf.commands.check,
     left("amf", known()._replace(settings=frozenset({("locked", "node2")})))),
    ("a node claims that it may not grant", lck.progress.check,
     left("lck", LocksSnapshot({}, {}, grants=False))),
    ("all nodes claim to have other definitions", amf.repaired.check,
     together(*(holding(Snapshot(8.0, one, "amf", "rest", PAIR, known()), known()._replace(digest=0))
                for one in (A, B)))),
    ("a command is undone", amf.commands.check, locked_with_quorum),
    ("a job twice", lck.jobs_once.check,
     instead(USED, Notified(4.6, A, 90, "job", (1,)), Notified(4.6, B, 91, "job", (1,)))),
    ("free, and waited for", lck.progress.check,
     holding(LCK_END, LocksSnapshot({"job": ResourceSnapshot(frozenset({(2, 6)}), {(2, 8): 0})}, {}))),
    ("other locks", lck.progress.check, holding(LCK_END, LocksSnapshot({}, {}))),
    ("no term", ledger_progress.check, left("ledger", LedgerSnapshot(has_term=False))),
    ("waits with all nodes present", ledger_progress.check, left("ledger", LedgerSnapshot(clear=Use.LOCKS))),
    ("is never listed", ledger_progress.check, left("ledger", LedgerSnapshot(may_hold=False))),
    ("two charters", ledger_progress.check, left("ledger", LedgerSnapshot(charters=2))),
    ("a doubt that lasts", ledger_progress.check, left("ledger", LedgerSnapshot(is_doubted=True))),
    ("a lock", left_behind.check, left("lck", LCK_END.content)),
    ("twice at a time", amf.one_active.check, instead(ENDS)),
    ("a disk on two nodes", amf.one_mount.check, mounted_twice),
    *((one.rule, one, adding(Notified(9.0, A, 0, BREACH, (one.rule, "text")))) for one in GUARD_CHECKERS),
    ("ended in maintenance", amf.maintained.check,
     instead(ENDS, ENDS._replace(content=(*ENDS.content, IN_MAINTENANCE, "9")))),
    ("without what it needs", amf.in_order.check,
     instead(RUNS, RUNS._replace(content=(RUNS.content[0].replace("cleanup", "mount"),)))),
    ("another unit", amf.agreement.check, left("amf", known(unit=1))),
    ("nobody is active", amf.repaired.check, left("amf", known(active=0))),
    ("a broken invariant", amf.invariants.check,
     adding(Snapshot(9.0, A, amf.invariants.BROKEN, "sample", PAIR, ("a stuck node has no fault",)))),
    ("nobody is standby", amf.repaired.check, left("amf", known(standby=0))),
    ("ended without need", amf.kept.check, left_alone),
    ("held but not restarted", amf.supervised.check, not_restarted),
    ("restarted at its threshold", amf.moved.check, restarted_at_the_threshold),
    ("an advised command fails", next_steps.check,
     noted(Refusal(Command(9.0, 9.1, 1, ("aisctl", "node", "confirm-off", "2"), 1, "", "there is no node")))),
    ("nearly full without a notice", notices.check,
     adding(Snapshot(9.0, A, NOTICES, "sample", PAIR, (Level("store", 0.8, False, False),)))),
    ("a stall without a cause", bad_lines.check,
     adding(Snapshot(0.0, A, STALLS, "sample", PAIR, (LineSample(1, True, True, ()),)))),
    ("a notice without a cause", notices.check,
     adding(Snapshot(9.0, A, NOTICES, "sample", PAIR, (Level("store", 0.5, True, True),)))),
    ("a short outage stops a service", true_health.check, noted(Outage(5.0, 6.0, 1, 1.5))),
    ("a parameter is never reloaded", amf.changed.check,
     adding(Notified(9.0, A, 0, OLD_PARAMETERS, ("db",)))),
    ("a probe stops a copy", amf.copies.check, copy_is_stopped),
    ("stopped in its own maintenance", amf.left_alone.check, stopped_in_its_maintenance),
    ("a start is not in the history", amf.explained.check, adding(runs(4.0, "one"))),
    ("slower than what-if", amf.predicted.check, later_than_predicted),
    ("no node was fenced", amf.fenced.check, cut_off),
    ("two are active", amf.roles.check, instead(HAS_STOPPED)),
    ("continues after a pause, although replaced", amf.roles.check,
     together(instead(HAS_STOPPED, HAS_STOPPED._replace(event="frozen")),
              instead(TOLD_NEXT, TOLD_NEXT, HAS_STOPPED._replace(event="thawed")))),
    ("two are promoted", amf.promoted.check, instead(DEMOTED)),
    ("a replaced primary continues after a pause", amf.promoted.check,
     together(instead(DEMOTED, DEMOTED._replace(event="frozen")), instead(REPLICA_ENDS),
              instead(PROMOTED_NEXT, PROMOTED_NEXT, DEMOTED._replace(at=5.4, event="thawed"),
                      DEMOTED._replace(at=5.5)))),
    ("promoted with a relay log", amf.relay_log.check, instead(PROMOTED, PROMOTED, FOLLOWING)),
    ("detached from a running primary", amf.relay_log.check,
     instead(PROMOTED, PROMOTED, FOLLOWING, FOLLOWING._replace(event=DETACHED))),
    ("promoted without a replicated row", kept_rows.check,
     adding(Notified(8.0, A, 0, COMMITTED, ("db", "row", True, True)),
            Notified(9.0, A, 0, HAS_ROWS, ("db", frozenset())))),
    ("promoted without a row of a relay log", held_rows.check,
     adding(Notified(9.0, A, 0, GIVEN_UP, ("db", "mariadb", (Loss(FIRST_ROW, (2,), True, False, False),))))),
    ("promoted without an old row", held_rows.check,
     adding(Notified(9.0, A, 0, GIVEN_UP, ("db", "redis", (Loss(FIRST_ROW, (), False, True, False),))))),
    ("promoted without a row of a sound primary", held_rows.check,
     adding(Notified(9.0, A, 0, GIVEN_UP, ("db", "redis", (Loss(FIRST_ROW, (2,), False, False, True),))))),
    ("promoted without a row of a level replica", held_rows.check,
     adding(Notified(9.0, A, 0, GIVEN_UP,
                     ("db", "redis", (Loss(FIRST_ROW, (2,), False, False, False, is_at_hand=True),))))),
    ("the advice gives up too much", least_loss.check, noted(Forced(9.0, nodeid=1, lacking={1: 5, 2: 4}))),
    ("two actions at once", amf.one_action.check,
     instead(DEMOTED, DEMOTED, *[DEMOTED._replace(event="acted")] * 2)),
    ("promoted after it was off", amf.current.check,
     instead(PROMOTED, Notified(4.9, B, 0, "off", ()), Regular(4.95, A, LONE[A], (1,), (2,), ()), PROMOTED)),
    ("runs without unfencing", amf.unfenced.check, setting(amf_fence_levels="disk")),
    ("stays on an unfit node", amf.fittest.check, left_on_an_unfit_node),
    ("an alert is sent twice", amf.alerted.check, adding(ALERT, ALERT._replace(event=notifier.ENDS), ALERT)),
    ("healthy, but runs nowhere", amf.truthful.check,
     left("amf", known()._replace(quorate=True, health=(ServiceHealth("two", Health.HEALTHY),)))),
    ("not kept apart", amf.placed.check, adding(runs(6.0, "left"), runs(6.1, "right"))),
    ("not the best", amf.promoted.check, instead(SCORES[A], SCORES[A]._replace(about=(1, "")))),
    ("stops without having begun", amf.roles.check,
     instead(TOLD_NEXT, TOLD_NEXT._replace(content=("quiesced", TOLD_NEXT.content[1])))),
    ("other messages", msg.agreement.check, holding(MSG_END, queues(3))),
    ("never whole", msg.agreement.check, holding(MSG_END, queues(0))),
    ("messages gone with the power", msg.power.check, emptied_by_a_power_cut),
    ("a message twice", msg.once.check, instead(GOT_NEXT, GOT_NEXT._replace(result=GOT.result))),
    ("a message that nobody sent", msg.once.check, instead(GOT, GOT._replace(result=(4, 1, 0)))),
    ("a message without quorum", msg.waiting.check, queues_without_quorum),
    ("a lost message", msg.once.check, instead(GOT, GOT._replace(error=CsError.TIMEOUT, result=()))),
    ("the later one first", msg.order.check, later_first),
    ("a job that is gone", msg.jobs_kept.check, worker(A, "queued", 7)),
    ("a job with two workers", msg.one_worker.check, two_workers),
    ("a failed job at once", msg.failed_jobs.check, failed_job_without_backoff),
    ("a job before its time", msg.not_early.check, early_job),
    ("a job long after its time", msg.not_late.check, late_job),
    ("another's answer", msg.answers.check, instead(REPLIED, REPLIED._replace(result=(3, 2, 0)))),
    ("a queue", left_behind.check, left("msg", queues())),
    ("no queue yet", newcomers.check, unknown_to_a_newcomer),
    ("open without a program", references.check,
     holding(CKPT_END[A], checkpoints(2, {1: 1}, {(70, 1): CHECKPOINT, (70, 2): CHECKPOINT}))),
    ("not counted", references.check, holding(CKPT_END[B], checkpoints(2, {}, {}))),
    ("a channel in use", references.check,
     holding(EVT_END[A], events({(80, 1): CHANNEL}, users=(1,)))),
    ("groups", left_behind.check, left("evs", GroupsSnapshot(1, 1))),
    ("a checkpoint", left_behind.check, left("ckpt", checkpoints(2, {}, {}))),
    ("an open checkpoint", left_behind.check, left("ckpt", checkpoints(2, {1: 1}, {}))),
    ("an event", left_behind.check, left("evt", events({}, users=()))),
]  # fmt: skip
