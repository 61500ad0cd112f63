"""The durable-state service: it lets other services keep state across a power cut of all nodes.

A service reports each of its durable changes here. All nodes apply the changes in the same order, so a
position names the same change everywhere. Each node writes them to its journal (aisexec.journal), many per
sync, and multicasts its disk progress. A client is answered when its change is committed, which means that no
partition can resume without it. The package's docstring has the protocol.

    view_change             the rules: which nodes may resume, and when a change is committed
    states                  which state a forced resume keeps
    origins                 which journals count after the restore of a backup
    agreement               the replicated state of one ring
    loader, writer          this node's journal
    progress                multicasts how far that journal has come
    reporter                tells operators why durable state is unavailable
    owner                   the interface of a service with durable state
    messages, codec         the messages and their encodings
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import ClassVar, Final, TypeVar, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import Change
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.services.base.machine import Writes
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.replicas import Replicas
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.votequorum.view import KEYS as VOTER_KEYS
from aisexec.services.durable import codec
from aisexec.services.durable.agreement import Agreement
from aisexec.services.durable.loader import Loader
from aisexec.services.durable.messages import SERVICE, DiskProgress, Function, Status
from aisexec.services.durable.missing_state import MissingState
from aisexec.services.durable.origins import Origins
from aisexec.services.durable.owner import Owner
from aisexec.services.durable.progress import ProgressSender
from aisexec.services.durable.reporter import Reporter
from aisexec.services.durable.states import NO_STATE, Contents
from aisexec.services.durable.view_change import NO_NODES, ReplicaStatus, View, ViewNumber
from aisexec.services.durable.voters import current_voters
from aisexec.services.durable.writer import Writer
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import UNLISTED
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.limits import STANDSTILL_MAX
from aisexec_ipc.state_keys import COPYING, FORCE_RESUME_KEY, LOADING, WAITING_TO_WRITE

REPLY_INTERVAL: Final = 1.0
"""The seconds for which a non-member waits for the members' disks before it sends READY, and between tries.
"""

COMMIT_TIMEOUT: Final = 20.0
"""The seconds for which a change that has been applied waits for its commit while too few disks work."""

_Content = TypeVar("_Content")


class Durable(Service):
    """The durable-state service of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec durable state"
    subsystem: ClassVar[str] = "DURABLE"
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context, ledger: Ledger) -> None:
        super().__init__(context)
        self._ledger = ledger
        ledger.subscribe(self._on_ledger_changed)
        ledger.fences.race.durable = self
        self._owners: list[Owner] = []
        self._writer = Writer(context, self._owners, self._on_disk_progress, self._on_disk_changed)
        self._loader = Loader(context, self._owners, self._writer, self._rejoin_later)
        self._missing = MissingState(context.machine)
        self.is_loading = False
        """True if the journal was still loading when this ring began."""
        self._was_writable = False
        self.behind = NO_NODES
        """The nodes that this node has seen loading or copying, and not as members of a view since."""
        self._agreement = Agreement(0, NO_NODES, {}, 0, self._on_view)
        self._statuses: dict[int, Status] = {}
        self._ring_seq = 0
        self._lineage: int | None = None
        """The ledger's lineage when this node last was a member of a committed view."""
        self._status_in_flight = 0
        self._wanted = False
        self._forced = False
        """True from `aisctl state go-on` on this node until the next view or ring change."""
        self._journal_contents: Contents | None = None
        """The size of the journal's state, while the memory has a state with another origin."""
        self._sent_status: Status | None = None
        """The last status that this node multicast."""
        self._status_pending = False
        """True if a newer status is waiting for room in the send queue."""
        self._sync_sent = False
        self._progress = ProgressSender(context, self._ring_seq)
        self._probed_ring_seq: int | None = None
        """The last ring in which `_send_ready` has started a test write, which syncs the ring's number."""
        self._hang = ""
        """A description of the journal's write that hangs, if there is one."""
        self._commit_alarm: Alarm | None = None
        """Runs while `_lacks_disks` is True."""
        self.reporter = Reporter(context, ledger)
        self._writable_until = 0.0
        self._resumed_at = 0.0
        self._synchronised_at = 0.0
        self._synchronised = False
        self._is_leaving = False

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service | None:
        """Return None without a quorum provider, because no node could then tell which state is the newest.
        """
        return cls(context, cast("Ledger", others[Ledger.id])) if context.options.votequorum else None

    # ------------------------------------------------------------- interface for other services

    def join(self, owner: Owner) -> None:
        """Register a service that has durable state."""
        self._owners.append(owner)

    def want(self) -> None:
        """Announce that a client wants to create durable state."""
        self._wanted = True
        self._send_status()

    @property
    def is_writable(self) -> bool:
        """True if durable state may change. All nodes agree on this at each point in the total order."""
        return self._agreement.view is not None

    @property
    def waited_until(self) -> float:
        """Report an interruption of durable writes, as for a fence, on behalf of all owners.

        It can also last until an operator acts, and hung programs must not be safe for all that time.
        Without quorum, writes are refused instead, and each owner reports its refusals.
        """
        is_interrupted = self._resumed_at > 0 and (not self.is_writable or self.awaits_second_disk)
        until = self.context.now if is_interrupted else self._resumed_at
        return until if self.context.quorate and until <= self._synchronised_at + STANDSTILL_MAX else 0.0

    @property
    def _present_owners(self) -> list[Owner]:
        return [owner for owner in self._owners if not (owner.merges and self.is_loading)]

    def _pause_retention(self) -> None:
        """Extend retention timers by the time durable state was unavailable. Runs before sync and on resume.
        """
        for owner in self._present_owners:
            owner.pause_retention(self._writable_until)
        self._writable_until = self.context.now

    def _note_writable(self) -> None:
        if self._synchronised and self.is_writable:
            self._writable_until = self.context.now

    @property
    def is_unavailable(self) -> bool:
        """True if durable state is in use but unavailable, because another node may have newer state."""
        return self._agreement.wanted and not self.is_writable

    @property
    def accepts_changes(self) -> bool:
        """True if this node may accept durable changes from its clients now."""
        return self._agreement.has_disk_quorum and self.context.quorate

    @property
    def awaits_second_disk(self) -> bool:
        """True if no change is committed until a node that is catching up has become a member of the view."""
        return self._agreement.awaits_second_disk

    @property
    def is_source(self) -> bool:
        """True if the state that this node brought into the ring is authoritative."""
        return not self._agreement.sources or self.context.nodeid in self._agreement.sources

    @property
    def sources(self) -> frozenset[int]:
        """The nodes whose state is authoritative. If the set is empty, every node's state is."""
        return self._agreement.sources

    @property
    def follows_restore(self) -> bool:
        """True if a member may remember changes that a restore has undone. All aisexec members agree on this.
        """
        return self._agreement.origins.involves_restore and not self._agreement.unconfigured

    @property
    def nodes(self) -> frozenset[int]:
        """The members that take part in durable state in this ring. A loading node only follows it."""
        return frozenset(self._agreement.statuses)

    @property
    def needed_nodes(self) -> frozenset[int]:
        """The `nodes` that must have all data before it changes. Durable state must be writable.

        The others copy it in the background. After a power cut one node may be ahead of the other members,
        and it does not serve while only it has the data.
        """
        view = self._agreement.view
        assert view is not None
        return view.members if len(view.members) > 1 else view.members | (view.previous & self.nodes)

    @property
    def has_loading_members(self) -> bool:
        """True if a member of the ring is not among `nodes`, because it is loading its journal."""
        return bool(self._agreement.loading)

    @property
    def catching_up(self) -> frozenset[int]:
        """The members that are loading, or that are copying durable state to a disk that works."""
        return self._agreement.catching_up

    @property
    def view_number(self) -> ViewNumber:
        """The number of the current view. Durable state must be writable."""
        assert self._agreement.view is not None
        return self._agreement.view.number

    @property
    def view_members(self) -> frozenset[int]:
        """The nodes that have every committed change. Durable state must be writable."""
        assert self._agreement.view is not None
        return self._agreement.view.members

    @property
    def position(self) -> int:
        """Position of the last durable change."""
        return self._agreement.position

    @property
    def stored(self) -> int:
        """Position of the last committed change."""
        return self._agreement.stored

    @property
    def saved_by_others(self) -> int:
        """The highest position that all other `nodes` have reported in this ring as written."""
        agreement, here = self._agreement, self.context.nodeid
        position = agreement.position
        for nodeid in agreement.statuses:
            if nodeid != here:
                saved = agreement.saved.get(nodeid)
                position = min(position, saved.position) if saved is not None and saved.complete else 0
        return position

    @property
    def awaits_own_disk(self) -> bool:
        """True if this node is writing changes that are not committed yet."""
        agreement = self._agreement
        return agreement.position > agreement.stored and self._writer.is_behind

    def changed(self, is_awaited: bool = True) -> int:
        """Count a durable change that the owner has applied and written to the journal. Return its position.

        A change that no client awaits shares the next commit, if one begins within DEFERRAL_MAX.
        """
        self._agreement.position += 1
        position = self._agreement.position
        if not self.is_loading:
            self._writer.changed(position, is_awaited)
        return position

    def hurry(self) -> None:
        """Begin to commit all changes, because a client now waits for `position`."""
        self._writer.hurry()

    @property
    def is_writing_unawaited(self) -> bool:
        """True while this node's disk works, and lacks a change that no client has awaited."""
        return not self._hang and self._writer.is_writing_unawaited

    @property
    def journal(self) -> Writer | None:
        """The writer for this node's changes, or None while writing is paused (see `Owner.compare`)."""
        return self._writer if self._writer.writes else None

    @property
    def disk_writes(self) -> Writes:
        """The progress of the journal's writes. Without a view, a failed write is not repeated."""
        writes = self._writer.disk_writes
        return writes._replace(error="") if self._synchronised and not self.is_writable else writes

    def probe_disk(self) -> None:
        """Make a test write, if the journal is in use and idle."""
        self._writer.probe()

    def set_hang(self, description: str) -> None:
        """Note that a write of the journal hangs. An empty description means that none does."""
        if description != self._hang:
            self._hang = description
            self._on_disk_changed()

    @property
    def _disk_error(self) -> str:
        return self._writer.failure or self._hang

    @property
    def failing(self) -> frozenset[int]:
        """The members that cannot write their journals."""
        return self._agreement.failing

    def progress(self) -> None:
        """Report that an owner has received state that this node was missing."""
        self._writer.advance()
        self._publish_catching_up()

    # ------------------------------------------------------------- local events

    def restore(self) -> None:
        self._writable_until = self.context.now
        self._missing.load()
        self._loader.begin()
        self.is_loading = self._loader.is_loading

    def start(self) -> None:
        """Publish the status keys, and load the rest of a large journal."""
        self.reporter.start(is_loading=self.is_loading)
        if self.is_loading:
            self._loader.continue_later()
        self.context.map.track(FORCE_RESUME_KEY, self._on_go_on_key)
        for key in VOTER_KEYS:  # votes can change without a reload, and the journals have to record them
            self.context.map.track(key, self._on_voters_changed, prefix=True)

    def _rejoin_later(self) -> None:
        self.context.call_later(0.0, self._rejoin)

    def _rejoin(self) -> None:
        """Ask for a new ring if this node has gained or found missing some state since this one formed."""
        has_finished_loading = self.is_loading and not self._loader.is_loading
        has_news = self._loader.has_reloaded or has_finished_loading or self._missing.needs_new_ring
        if self._synchronised and has_news:
            self.context.form_new_ring()

    @property
    def _has_state(self) -> bool:
        return all(owner.is_complete for owner in self._owners)

    @property
    def _has_blocked_copy(self) -> bool:
        """True if this node has the view's state in memory, and waits for a bad disk before it stores it."""
        return self.context.nodeid in self._agreement.blocked and self._has_state

    @property
    def _unfinished_copies(self) -> frozenset[int]:
        """The blocked nodes that have yet to send COPIED."""
        return self._agreement.blocked - self._agreement.copied

    def _publish_catching_up(self) -> None:
        view = self._agreement.view
        is_behind = view is not None and self.context.nodeid not in self._agreement.holders
        # A node whose disk fails never becomes a member, but serves its clients from memory.
        is_copying = is_behind and not (self._disk_error and self._has_state)
        is_loading = self.is_loading or self._agreement.reloading == self.context.nodeid
        if is_loading:
            state = LOADING
        elif is_copying:
            state = WAITING_TO_WRITE if self._has_blocked_copy else COPYING
        else:
            state = ""
        self.reporter.publish_catching_up(state)

    def _on_voters_changed(self, change: Change) -> None:
        self.context.call_later(0.0, self._send_status)  # votequorum has yet to count the votes again

    def _on_go_on_key(self, change: Change) -> None:
        if self.reporter.take_go_on(self._agreement):
            self._forced = True
            self._send_status()

    def messages(self) -> Mapping[int, Message]:
        return {
            Function.STATUS: Message(self._on_status, codec.DURABLE_STATUS.size),
            Function.SAVED: Message(self._on_saved, codec.DURABLE_SAVED.size),
            Function.LEAVE: Message(self._on_leave, EXEC_HEADER.size),
            Function.READY: Message(self._on_ready, codec.DURABLE_REPLY.size),
            Function.RESIGN: Message(self._on_resign, codec.DURABLE_REPLY.size),
            Function.COPIED: Message(self._on_copied, codec.DURABLE_REPLY.size),
        }

    def replicas(self) -> Iterator[Replicas]:
        if self._agreement.wanted:
            receivers = self.catching_up | self._unfinished_copies
            yield Replicas("durable state", self._agreement.holders, receivers)

    @property
    def is_settling(self) -> bool:
        """True until the view is committed. Before that, a new member could not go on without this node."""
        return self.is_writable and not self._agreement.view_committed

    def may_be_behind(self, nodeid: int, peer: int) -> bool:
        """Return True if, as far as this node knows, `peer` may have current state that `nodeid` lacks."""
        awaits_view = nodeid == self.context.nodeid and self._agreement.wanted and self._lineage is None
        return (awaits_view or nodeid in self.behind) and peer not in self.behind

    def counters(self) -> Mapping[str, int]:
        agreement = self._agreement
        return {
            "waits_for_nodes": int(agreement.waits),
            "disk_failing": int(bool(self._disk_error)),
            "changes_unsaved": max(0, agreement.position - agreement.stored) if self.is_writable else 0,
            "bytes": self._writer.size,
        }

    def exit_waits(self, stage: Stage) -> Iterator[ExitWait]:
        if stage is Stage.TRANSFERRING and self.is_settling:
            yield ExitWait(Reason.VIEW)
        if stage is Stage.WRITING and self.is_writing_unawaited:
            yield ExitWait(Reason.JOURNAL)

    def on_leaving(self) -> bool:
        """Multicast LEAVE, so that the other nodes need not wait for this one."""
        self._is_leaving = True
        self._writer.stop_deferring()
        return self.context.multicast([codec.LEAVE])

    def _on_leave(self, nodeid: int, message: bytes) -> None:
        self._ledger.leave(nodeid, Use.DURABLE)

    def _on_ledger_changed(self) -> None:
        if self._synchronised:
            self._on_view_committed()
            self._send_status()
            self._report()

    def on_quorum_changed(self) -> None:
        self._send_status()

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Announce the voter set, which may have changed."""
        self._send_status()

    # ------------------------------------------------------------- sending

    def _own_status(self) -> Status:
        writer = self._writer
        decision = self._ledger.decision
        # No other node can have formed a view since this node's, and none can do so now.
        is_current = self._lineage == decision.lineage and decision.is_sole
        is_current &= not self._is_leaving  # the others may have resumed without this node
        off = frozenset(decision.absences) - {UNLISTED} if is_current else NO_NODES
        voters = current_voters(self.context)
        # The first status without a removed node must already say that its state is missing.
        awaits_view = self._agreement.wanted and self._agreement.view is None and writer.view is None
        self._missing.on_voters(voters.nodes, self.context.members, awaits_view=awaits_view)
        is_damaged = writer.view is None and (self._loader.found_damage or self._missing.is_set)
        replica = ReplicaStatus(writer.view, writer.complete, writer.position, is_current, off, is_damaged)
        in_memory = Contents(**{owner.counted: owner.count for owner in self._owners})
        return Status(
            replica=replica,
            voters=voters,
            time=self.context.wall_time // 1_000_000_000,
            quorate=self.context.quorate,
            wanted=self._wanted or is_damaged or any(owner.needs_journal for owner in self._owners),
            forced=self._forced,
            failing=bool(self._disk_error),
            was_writable=self._was_writable,
            states=writer.states,
            contents=self._journal_contents or in_memory,
            origin=writer.origin,
            is_empty=writer.is_empty,
        )

    def _send_status(self) -> None:
        """Multicast this node's status if it has changed. During a sync, `sync_process` sends it instead."""
        if not self._synchronised or self.is_loading:
            return
        own = self._own_status()
        if self._missing.needs_new_ring:  # until then, the previous status keeps the members waiting
            self._status_pending = False
            self._rejoin_later()
            return
        self._status_pending = self._sent_status is None or _comparable(own) != _comparable(self._sent_status)
        if self._status_pending and self.context.multicast([codec.pack_status(self._ring_seq, own)]):
            self._status_pending = False
            self._sent_status = own
            self._status_in_flight += 1
        elif self._status_pending:
            self.context.want_token()

    def _on_disk_progress(self, saved: DiskProgress) -> None:
        self._missing.on_view_recorded()
        self._progress.unsent = saved
        self._send_progress()

    def _on_disk_changed(self) -> None:
        """Publish that the disk has started or stopped failing."""
        self.reporter.publish_disk_error(self._disk_error)
        if self._synchronised:
            self._publish_catching_up()
        self._send_status()

    def _reply_to(self, view: View, *, has_waited: bool = True) -> None:
        """While the view leaves this node out, send READY, RESIGN or COPIED as a bad disk requires."""
        agreement = self._agreement
        nodeid = self.context.nodeid
        if agreement.view is not view or not self._synchronised:
            return
        if not agreement.view_committed and nodeid in agreement.may_resign - agreement.resigned:
            self.context.multicast([codec.pack_reply(Function.RESIGN, self._ring_seq, view.number)])
        elif has_waited and not self._writer.members_recorded and self._has_state:
            # After a power cut, a member without any view would count as a lost disk.
            is_suitable = self._writer.view is not None and not self._disk_error
            if (is_suitable or view.members <= agreement.failing) and agreement.may_promote(nodeid):
                self._send_ready(view)
        if nodeid in self._unfinished_copies and self._has_state:
            self.context.multicast([codec.pack_reply(Function.COPIED, self._ring_seq, view.number)])
        self.context.call_later(REPLY_INTERVAL, lambda: self._reply_to(view))

    def _send_ready(self, view: View) -> None:
        """Send READY if the ring's number is on this disk. Otherwise have it synced for the next try."""
        machine = self.context.machine
        if any(writes.is_busy or writes.error for writes in machine.writes()):
            return
        if self._probed_ring_seq == self._ring_seq:
            self.context.multicast([codec.pack_reply(Function.READY, self._ring_seq, view.number)])
        else:
            self._probed_ring_seq = self._ring_seq
            machine.probe_disk()

    def _send_progress(self) -> None:
        if self._synchronised:
            self._progress.send(self._agreement)

    @property
    def wants_token(self) -> bool:
        return self._synchronised and (self._status_pending or self._progress.unsent is not None)

    def on_token_passed(self) -> None:
        if self.wants_token:
            self._send_progress()
            self._send_status()

    # ------------------------------------------------------------- receiving

    def _on_status(self, nodeid: int, message: bytes) -> None:
        ring_seq, status = codec.unpack_status(message)
        if ring_seq != self._ring_seq:
            return
        if self._synchronised:
            if nodeid == self.context.nodeid and self._status_in_flight > 0:
                self._status_in_flight -= 1
            self._note_writable()
            self._apply(self._agreement.on_status, nodeid, ring_seq, status)
            if self._agreement.failing:
                self._send_status()  # as in `_apply`
            self._report()
        else:
            self._statuses[nodeid] = status

    def _on_saved(self, nodeid: int, message: bytes) -> None:
        ring_seq, progress = codec.unpack_saved(message)
        self._apply(self._agreement.on_saved, nodeid, ring_seq, progress)

    def _on_ready(self, nodeid: int, message: bytes) -> None:
        self._apply(self._agreement.on_ready, nodeid, *codec.unpack_reply(message))

    def _on_resign(self, nodeid: int, message: bytes) -> None:
        self._apply(self._agreement.on_resign, nodeid, *codec.unpack_reply(message))

    def _on_copied(self, nodeid: int, message: bytes) -> None:
        self._apply(self._agreement.on_copied, nodeid, *codec.unpack_reply(message))

    def _apply(
        self, handler: Callable[[int, _Content], None], nodeid: int, ring_seq: int, content: _Content
    ) -> None:
        """Give a message of this ring to a handler of the agreement, and act on what that changes."""
        if ring_seq != self._ring_seq or not self._synchronised:
            return
        agreement = self._agreement
        stored_before = agreement.stored
        promoted_before = agreement.promoted
        was_view_committed = agreement.view_committed
        had_disk_quorum = agreement.has_disk_quorum
        handler(nodeid, content)
        if promoted_before:  # a promoted node may have finished writing its copy
            self._publish_catching_up()
        if agreement.view_committed and not was_view_committed:
            self._on_view_committed()
            if agreement.failing:
                self._send_status()  # rule SURVIVOR asks whether this node has kept quorum
            self._report()
        if not self._writer.members_recorded:
            self._check_members_recorded()
        # Calls that have waited for working disks are sent now, even if no change was outstanding.
        if agreement.stored > stored_before or (agreement.has_disk_quorum and not had_disk_quorum):
            self._progress.cancel_if_committed(agreement)
            for owner in self._owners:
                owner.on_committed()

    def _check_members_recorded(self) -> None:
        if not (self._writer.members_recorded or self.is_loading) and self._agreement.members_recorded:
            self._writer.on_members_recorded()

    def _on_view_committed(self) -> None:
        """Remember the ledger's lineage if this node is a member of the committed view."""
        view = self._agreement.view
        decision = self._ledger.decision
        is_member = view is not None and self.context.nodeid in view.members
        if is_member and self._agreement.view_committed and decision.term:
            self._lineage = decision.lineage

    def _on_view(self, view: View, resumes: bool) -> None:
        """Start writing for a new view. `resumes` is True if clients had to wait for it."""
        self._forced = False
        self._journal_contents = None
        self._loader.end_reload(applies=False)
        if self.context.nodeid not in view.members:
            self._lineage = None  # the members would not wait for this node
        self.behind = (self.behind | self.nodes) - view.members
        if not self.is_loading:
            waits = self.context.nodeid not in self._agreement.first_to_record
            if self.context.nodeid in self._agreement.replaced:
                self._writer.keep_files()
            self._writer.begin(view, self._agreement.position, self._agreement.origin, waits=waits)
            if self.context.nodeid not in view.members:
                self._reply_to(view, has_waited=False)
        self._publish_catching_up()
        if resumes:
            self._resumed_at = self.context.now
            self._pause_retention()
            for owner in self._present_owners:
                owner.on_resumed()

    @property
    def _lacks_disks(self) -> bool:
        """True if there is a view, but too many disks fail to commit a change in it."""
        return self.is_writable and bool(self.failing) and not self._agreement.has_disk_quorum

    def _watch_commits(self) -> None:
        """New changes are refused while too few disks work. Bound the wait of those that came earlier."""
        if self._lacks_disks:
            if self._commit_alarm is None:
                self._commit_alarm = self.context.call_later(COMMIT_TIMEOUT, self._on_commit_overdue)
        elif self._commit_alarm is not None:
            self._commit_alarm.cancel()
            self._commit_alarm = None

    def _on_commit_overdue(self) -> None:
        self._commit_alarm = None
        if self._synchronised and self._lacks_disks:
            for owner in self._present_owners:
                owner.on_commit_overdue()
        self._watch_commits()

    def _report(self) -> None:
        """Publish and log why durable state is unavailable, or that it is available again."""
        self._watch_commits()
        if self._ledger.decision.is_deciding or self._status_in_flight:
            return  # the ledger's decision may make the wait unnecessary
        self._publish_catching_up()
        if self._agreement.reloading == self.context.nodeid:
            self._loader.reload()
        self.reporter.publish_wait(self._agreement)

    # ------------------------------------------------------------- synchronisation

    def on_ring_lost(self) -> None:
        """Commit a deferred change, because nothing is written from the next configuration until a view."""
        self._writer.hurry()

    def on_configuration(self, change: Configuration) -> None:
        """Stop writing: from the transitional configuration on, members may deliver different messages."""
        self._note_writable()
        if self._synchronised:
            self._was_writable = self.is_writable
        self._synchronised = False
        self._forced = False  # the operator gave up the nodes that the old ring was waiting for
        self._writer.stop()
        if not change.transitional:
            self.is_loading = self._loader.is_loading

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._ring_seq = ring_id.seq
        has_reloaded = self._loader.has_reloaded
        self._loader.end_reload(applies=True)
        if has_reloaded:
            self._lineage = None  # like a restarted node, this one knows only what is on its disk
            self._journal_contents = None
            is_chosen = self._agreement.chosen == self.context.nodeid
            self._forced = is_chosen and self._writer.states.on_disk != NO_STATE
        # Statuses and disk progress count only in the ring in which they were sent.
        self._statuses = {}
        self._missing.needs_new_ring = False
        self._sync_sent = False
        self._sent_status = None
        self._status_in_flight = 0
        self._progress = ProgressSender(self.context, self._ring_seq)
        self._pause_retention()

    def sync_process(self) -> bool:
        """Multicast this node's status once. A loading node sends none, and so counts as absent."""
        if self.is_loading:
            return True
        own = self._own_status()
        if not self._sync_sent and self.context.multicast([codec.pack_status(self._ring_seq, own)]):
            self._sync_sent = True
            self._sent_status = own
        return self._sync_sent

    def sync_activate(self) -> None:
        """Decide whose state is authoritative. The services that synchronise after this one depend on it."""
        position = max((status.replica.position for status in self._statuses.values()), default=0)
        with_service = self.context.members_with(SERVICE)
        unconfigured = self.context.aisexec_members - with_service
        loading = with_service - self._statuses.keys()  # a loading node sends no status
        present = frozenset(self.context.members) - loading
        origins = Origins(self._statuses)
        statuses = origins.counted_statuses()
        self._agreement = Agreement(
            self._ring_seq, present, statuses, position, self._on_view, unconfigured, loading, origins
        )
        self.behind |= loading
        if self._writer.view is None and not self.is_loading:
            self._missing.on_views_seen(status.replica.view for status in self._statuses.values())
        self._agreement.choose_sources()
        self._forced = self._forced and self._agreement.statuses[self.context.nodeid].forced
        if self.context.nodeid in origins.excluded:
            self._journal_contents = self._statuses[self.context.nodeid].contents
            self._writer.replaced(self._writer.position)  # positions of two origins cannot be compared
        elif not (self.is_source or self.is_loading):
            self._writer.replaced(position)
        elif not (self.sources or self.is_loading):
            self._writer.merged()

    def on_synchronised(self) -> None:
        """Start a view if the ring may resume."""
        self._synchronised = True
        self._synchronised_at = self.context.now
        self._agreement.evaluate()
        self._report()
        self._send_status()
        if self.is_loading:
            self._rejoin_later()
        if self._is_leaving:
            self.on_leaving()  # rejoining the ring cancelled the earlier LEAVE


def _comparable(status: Status) -> Status:
    """Return a status without the fields whose change needs no announcement."""
    replica = ReplicaStatus(kept_quorum=status.replica.kept_quorum, off=status.replica.off)
    flags = status.quorate, status.wanted, status.forced, status.failing, status.was_writable
    return Status(replica, status.voters, 0, *flags)
