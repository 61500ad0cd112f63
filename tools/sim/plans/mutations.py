"""Planted faults in the code under test, which show that the checkers can fail.

Each is a plausible programming mistake, patched in for the duration of one run. Only `aisexec-sim --mutation`
and the tests use this module.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import Any

from aisexec.net.knet.retransmission import RetransmissionDetector
from aisexec.node import sync
from aisexec.node.arrival import Arrival
from aisexec.node.executive import Executive
from aisexec.node.exit.transfers import Transfers
from aisexec.services.base import newest_quorum
from aisexec.services.corosync.cpg import engine as cpg
from aisexec.services.corosync.votequorum import counting as votequorum_counting
from aisexec.services.corosync.votequorum import state as votequorum_state
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.msg.engine import Msg
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.fences import Fences
from aisexec.totem import commit, core, early_consensus, interrupted, operational, recovery, ring, stack, wire
from aisexec.totem._flow_control import FlowControl
from aisexec.totem._visit import token_arrived
from aisexec.totem.assembly import Assembly
from aisexec.totem.core import Core, State
from aisexec.totem.failure_detector import FailureDetector
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.packing import Packer
from aisexec.totem.sequence import MASK, following, lte
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.stack import Totem
from aisexec.totem.stall import StallDetector
from aisexec.totem.timers import Timer
from aisexec.totem.types import Configuration, Stall
from aisexec.turn import polling
from aisexec_ipc.layouts.cpg import Reason
from aisexec_ipc.server.connection import Connection
from aisexec_tools.sim.cluster.watched import WatchedExecutive
from aisexec_tools.sim.durable.mutations import MUTATIONS as DURABLE_MUTATIONS
from aisexec_tools.sim.edits.mutations import MUTATIONS as EDIT_MUTATIONS
from aisexec_tools.sim.guard.mutations import MUTATIONS as GUARD_MUTATIONS
from aisexec_tools.sim.operations.database_mutations import MUTATIONS as DATABASE_MUTATIONS
from aisexec_tools.sim.operations.mutations import MUTATIONS as OPERATOR_MUTATIONS
from aisexec_tools.sim.plans import ledger_faults, needless_faults
from aisexec_tools.sim.plans.mutation import Mutations, Patches
from aisexec_tools.sim.services.registry import SERVICES

MUTATIONS = Mutations()
mutation = MUTATIONS.add
for _service in SERVICES.values():
    MUTATIONS.update(_service.mutations)
MUTATIONS.update(ledger_faults.MUTATIONS)
MUTATIONS.update(needless_faults.MUTATIONS)
MUTATIONS.update(DURABLE_MUTATIONS)
MUTATIONS.update(GUARD_MUTATIONS)
MUTATIONS.update(OPERATOR_MUTATIONS)
MUTATIONS.update(DATABASE_MUTATIONS)
MUTATIONS.update(EDIT_MUTATIONS)


def _visited_by(change: Callable[[Core, wire.OrfToken], wire.OrfToken]) -> Patches:
    """Return a patch that lets `change` alter the token or the member's state when the token arrives."""

    def visit(member: Core, frame: bytes, sender: str) -> bool:
        return token_arrived(member, change(member, wire.read_orf_token(frame)).pack(), sender)

    return [(ring, "token_arrived", visit)]


@mutation("forgets-what-it-gave", "a node that lost its state directory skips no ring numbers",
          "ring ids", profile="crashes")  # fmt: skip
def _forgets_what_it_gave() -> Patches:
    return [(commit, "RING_SEQ_GAP", 1 << 62)]


@mutation("newcomer-knows-nothing", "a node serves clients before it has looked for other nodes", "newcomers",
          profile="msg")  # fmt: skip
def _newcomer_knows_nothing() -> Patches:
    return [(Arrival, "is_over", lambda self, members, serving, heard_since, now: True)]


@mutation("short-ones-first", "on a single-node ring, short messages overtake long ones", "agreed order",
          "self-delivery", profile="load")  # fmt: skip
def _short_ones_first() -> Patches:
    admitted = WatchedExecutive._admitted

    def overtaking(self: WatchedExecutive, head: bytes, requests: list[bytes]) -> None:
        admitted(self, head, requests)
        past_the_packets, self.core.loopback_queue = self.core.loopback_queue, []
        for group, message in past_the_packets:
            self._submit(group, [message])

    return [(WatchedExecutive, "_admitted", overtaking)]


# Waiting for clients.


@mutation("sender-not-limited", "a client with many unread events may send without limit", "readers",
          profile="load")  # fmt: skip
def _sender_not_limited() -> Patches:
    return [(Connection, "limit_sender", lambda self: None)]


@mutation("waits-for-more", "the token waits far too long for a stream's next messages", "pacing",
          profile="load")  # fmt: skip
def _waits_for_more() -> Patches:
    return [(polling, "pause", lambda *visit: 0.05)]


@mutation("waits-without-end", "a token visit that waits for a stream never ends", "self-delivery",
          "liveness", profile="load")  # fmt: skip
def _waits_without_end() -> Patches:
    return [(polling, "pause", lambda *visit: 1e9)]


@mutation("waits-for-the-dead", "the token waits for a client that has disconnected", "pacing",
          profile="load")  # fmt: skip
def _waits_for_the_dead() -> Patches:
    waited = polling.ClientPolling.waited

    def hopeful(self: polling.ClientPolling, taken: int, since: float) -> bool:
        there = self._server.connections.keys()
        if vars(self).get("callers", set()) - there:
            self._environment.pause(0.05)
        vars(self)["callers"] = set(there)
        return waited(self, taken, since)

    return [(polling.ClientPolling, "waited", hopeful)]


@mutation("slow-reader-not-awaited", "the token never waits for a client that reads slowly",
          "readers", profile="load")  # fmt: skip
def _slow_reader_not_awaited() -> Patches:
    return [(polling.ClientPolling, "wait_for_readers", lambda self: None)]


@mutation("others-first", "a member sends nothing while other members are sending", "fairness", "liveness",
          "self-delivery", profile="load")  # fmt: skip
def _others_first() -> Patches:
    class Yielding(FlowControl):
        """Flow control that sends only while no other member does."""

        def allowance(self, fcc: int, *sizes: int) -> int:
            return super().allowance(fcc, *sizes) if fcc <= self.sent_last_visit else 0

    return [(core, "FlowControl", Yielding)]


# Order and delivery.


@mutation(
    "aru-off-by-one",
    "a member acknowledges one message more than it has",
    "virtual synchrony",
    "self-delivery",
    "liveness",
    "safe delivery",
    "agreed order",
)
def _aru_off_by_one() -> Patches:
    exact = SortQueue.contiguous_from

    def generous(self: SortQueue, aru: int) -> int:
        found = exact(self, aru)
        return found + 1 if len(self) and found < max(self.frames) else found

    return [(SortQueue, "contiguous_from", generous)]


@mutation(
    "lost-request",
    "a retransmission request is removed from the token unanswered",
    "liveness",
    "virtual synchrony",
    "self-delivery",
)
def _lost_request() -> Patches:
    def forget(member: Core, token: wire.OrfToken) -> wire.OrfToken:
        return token._replace(rtr_list=())

    return _visited_by(forget)


@mutation("across-a-hole", "messages after a missing one are delivered at once", "agreed order",
           "virtual synchrony", "self-delivery", "causal order")  # fmt: skip
def _across_a_hole() -> Patches:
    def deliver(self: Core, to: int, safe_only: bool) -> None:
        while self.my_high_delivered != to:
            seq = self.my_high_delivered = following(self.my_high_delivered)
            frame = self.regular_q.get(seq)
            if frame is not None:
                self.deliver_packet([frame])

    return [(Core, "deliver", deliver)]


@mutation("as-they-come", "messages are delivered in the order in which they arrive", "agreed order",
           "causal order", "virtual synchrony", profile="lossy")  # fmt: skip
def _as_they_come() -> Patches:
    def deliver(self: Core, to: int, safe_only: bool) -> None:
        done: set[int] = self.regular_q.__dict__.setdefault("delivered", set())
        seq, whole = self.my_high_delivered, True
        while seq != to:
            seq = following(seq)
            frame = self.regular_q.get(seq)
            if frame is not None and seq not in done:
                done.add(seq)
                self.deliver_packet([frame])
            whole = whole and frame is not None
            if whole:
                self.my_high_delivered = seq

    return [(Core, "deliver", deliver)]


@mutation("token-twice", "a duplicate token is accepted as a new one", "agreed order", "virtual synchrony",
           "liveness", "self-delivery", "delivered once")  # fmt: skip
def _token_twice() -> Patches:
    def forget(member: Core, token: wire.OrfToken) -> wire.OrfToken:
        if token.ring_id == member.ring_id and lte(token.token_seq, member.my_token_seq):
            # Go back as many hops as the largest ring has members, so that the second-token check passes too.
            member.my_token_seq = (token.token_seq - PROCESSOR_COUNT_MAX) & MASK
        return token

    return _visited_by(forget)


@mutation(
    "safe-at-once", "safe messages are delivered like agreed ones", "safe delivery", profile="load"
)
def _safe_at_once() -> Patches:
    exact = Core.deliver

    def deliver(self: Core, to: int, safe_only: bool) -> None:
        exact(self, to, safe_only=False)

    return [(Core, "deliver", deliver)]


@mutation("dropped-message", "every fiftieth message that a node sends is dropped", "self-delivery",
           "liveness", "group delivery", "delivered once")  # fmt: skip
def _dropped_message() -> Patches:
    dropped: dict[int, int] = defaultdict(int)

    def drop(member: Core, token: wire.OrfToken) -> wire.OrfToken:
        if member.send_queue and member.stats.mcast_tx // 49 > dropped[member.me]:
            dropped[member.me] += 1
            member.send_queue.popleft()
        return token

    return _visited_by(drop)


@mutation(
    "one-sender", "fragments of different senders share one buffer", "delivered once", "self-delivery"
)
def _one_sender() -> Patches:
    class OneSlot(Assembly):
        """Reassembly that uses one buffer for all senders, and remembers the current frame's sender."""

        def __init__(self, deliver: Any, on_malformed: Any) -> None:
            super().__init__(lambda _, message: deliver(self.sender, message), on_malformed)
            self.sender = 0

        def frames(self, frames: list[bytes], start: int = 0) -> int:
            self.sender = wire.mcast_nodeid(frames[start])
            self.packet(1, frames[start][wire.MCAST_SIZE :])
            return start + 1

    class NoSink:
        """Disables the compiled sink, which would be given the wrong sender."""

        def __set__(self, instance: object, value: object) -> None:
            pass

    OneSlot.sink = NoSink()  # type: ignore[assignment]
    return [(stack, "Assembly", OneSlot)]


@mutation("no-restart", "a fragmented message interrupted by a join is not restarted", "self-delivery",
           "virtual synchrony", "agreed order", profile="load")  # fmt: skip
def _no_restart() -> Patches:
    return [(interrupted.InterruptedMessage, "restart", lambda self: [])]


@mutation("queue-lost-at-join", "the send queue is cleared when a node joins", "self-delivery",
           "group delivery", "delivered once")  # fmt: skip
def _queue_lost_at_join() -> Patches:
    tell = Totem.configuration

    def forget(self: Totem, change: Configuration) -> None:
        tell(self, change)
        if change.joined:
            self.core.q_new.clear()

    return [(Totem, "configuration", forget)]


@mutation("never-released", "stable messages are never released", "boundedness", "self-delivery",
           "liveness")  # fmt: skip
def _never_released() -> Patches:
    return [(SortQueue, "release", lambda self, first, last: None)]


@mutation("last-first", "the last submitted message is sent first", "self-delivery", "agreed order",
           "delivered once", "group delivery")  # fmt: skip
def _last_first() -> Patches:
    def jumping(net_mtu: int, core: Core) -> Packer:
        return Packer(net_mtu, lambda *packet: core.send_queue.appendleft(packet))

    return [(stack, "Packer", jumping)]


@mutation("throttled", "a member never subtracts its messages from the token's fcc", "liveness",
           "self-delivery", "fairness")  # fmt: skip
def _throttled() -> Patches:
    class Throttled(FlowControl):
        """Flow control that adds to fcc but never subtracts."""

        def allowance(self, fcc: int, backlog: int, queued: int, window_size: int, max_messages: int) -> int:
            return max(0, min(max_messages, window_size - fcc))

        def account_sent(self, fcc: int, sent: int) -> int:
            return fcc + sent

    return [(core, "FlowControl", Throttled)]


# Configurations.


@mutation(
    "no-transitional", "no transitional configuration is delivered", "transitional configuration"
)
def _no_transitional() -> Patches:
    tell = Totem.configuration

    def skip(self: Totem, change: Configuration) -> None:
        if not change.transitional:
            tell(self, change)

    return [(Totem, "configuration", skip)]


@mutation("wrong-transitional", "any former member counts as a transitional member",
           "transitional configuration", "virtual synchrony", profile="load")  # fmt: skip
def _wrong_transitional() -> Patches:
    enter = recovery.enter_recovery

    def generous(member: Core, token: wire.CommitToken) -> None:
        enter(member, token)
        member.trans_memb = tuple(n for n in member.memb if n in member.new_memb)

    return [(ring, "enter_recovery", generous)]


@mutation(
    "early-transitional",
    "a node delivers the transitional configuration before the last old messages",
    "virtual synchrony",
    "safe delivery",
    profile="load",
)
def _early_transitional() -> Patches:
    deliver = Core.deliver

    def late(self: Core, to: int, safe_only: bool) -> None:
        if not (self.state is State.RECOVERY and safe_only and self.me % 2):
            deliver(self, to, safe_only=safe_only)

    return [(Core, "deliver", late)]


@mutation("ring-id-again", "a new ring reuses the last ring's sequence number", "ring ids",
           "configuration agreement", "transitional configuration")  # fmt: skip
def _ring_id_again() -> Patches:
    return [(commit, "RING_SEQ_STEP", 0)]


@mutation("not-stored", "ring sequence numbers are not written to disk", "ring ids")
def _not_stored() -> Patches:
    enter = commit.enter_commit

    def forget(member: Core, token: wire.CommitToken) -> None:
        enter(member, token)
        member.effects = [effect for effect in member.effects if type(effect).__name__ != "StoreRingId"]

    from aisexec.totem import consensus

    return [(ring, "enter_commit", forget), (consensus, "enter_commit", forget)]


@mutation("drops-the-slow", "early consensus drops every node that has not answered, silent or not",
          "no false exclusion", profile="silences")  # fmt: skip
def _drops_the_slow() -> Patches:
    def missing(core: Core, detector: FailureDetector, candidates: set[int], answered: set[int]) -> set[int]:
        return candidates - answered if detector.silent(core.now) & candidates else set()

    return [(early_consensus, "missing_nodes", missing)]


@mutation("minority-waits", "only a majority uses early consensus", "minority first", profile="silences")
def _minority_waits() -> Patches:
    missing_nodes = early_consensus.missing_nodes

    def missing(core: Core, detector: FailureDetector, candidates: set[int], answered: set[int]) -> set[int]:
        is_majority = 2 * len(answered) > len(detector.members)
        return missing_nodes(core, detector, candidates, answered) if is_majority else set()

    return [(early_consensus, "missing_nodes", missing)]


@mutation("begins-at-zero", "a node that lost its state numbers rings from 0, as in corosync",
          "ring ids", profile="crashes")  # fmt: skip
def _begins_at_zero() -> Patches:
    from aisexec_tools.sim.cluster.network import Network

    return [(Network, "begin_ring_seq", lambda self: 0)]


@mutation("all-joined", "all members are reported as having joined", "configuration agreement")
def _all_joined() -> Patches:
    tell = Totem.configuration

    def generous(self: Totem, change: Configuration) -> None:
        tell(self, change if change.transitional else change._replace(joined=change.members))

    return [(Totem, "configuration", generous)]


@mutation("forgotten-member", "the representative omits the last member", "configuration agreement",
           "transitional configuration")  # fmt: skip
def _forgotten_member() -> Patches:
    tell = Totem.configuration

    def overlook(self: Totem, change: Configuration) -> None:
        if len(change.members) > 2 and not change.transitional and self.core.i_am_rep:
            last = change.members[-1]
            joined = tuple(n for n in change.joined if n != last)
            change = change._replace(members=change.members[:-1], joined=joined)
        tell(self, change)

    return [(Totem, "configuration", overlook)]


# Recovery.


@mutation("nothing-recovered", "survivors do not resend old messages in recovery", "virtual synchrony",
           "self-delivery", "safe delivery")  # fmt: skip
def _nothing_recovered() -> Patches:
    return [(recovery, "_queue_old_messages", lambda member, entries: None)]


@mutation("recovered-in-vain", "messages resent in recovery are discarded", "virtual synchrony",
           "self-delivery", "safe delivery")  # fmt: skip
def _recovered_in_vain() -> Patches:
    return [(operational, "take_recovered_messages", lambda member: None)]


@mutation("delivered-again", "the last old message is delivered once more after recovery", "delivered once",
           "virtual synchrony")  # fmt: skip
def _delivered_again() -> Patches:
    deliver = Core.deliver

    def again(self: Core, to: int, safe_only: bool) -> None:
        if not safe_only and self.my_high_delivered > 0:
            self.my_high_delivered -= 1
        deliver(self, to, safe_only=safe_only)

    return [(Core, "deliver", again)]


# Membership.


@mutation("no-merge-detect", "representatives do not look for other rings", "liveness",
           profile="partitions")  # fmt: skip
def _no_merge_detect() -> Patches:
    timers = dict(ring._TIMERS)
    timers[Timer.MERGE] = lambda member: None
    return [(ring, "_TIMERS", timers)]


@mutation("held-for-ever", "the representative of an idle ring never releases the token", "liveness")
def _held_for_ever() -> Patches:
    def keep(member: Core) -> None:
        if not member.token_held:
            resend(member)

    resend = ring._TIMERS[Timer.TOKEN_RETRANSMIT]
    timers = {**ring._TIMERS, Timer.HOLD: lambda member: None, Timer.TOKEN_RETRANSMIT: keep}
    return [(ring, "_TIMERS", timers)]


@mutation("grudge", "a node excluded from one ring stays excluded forever", "liveness", "boundedness")
def _grudge() -> Patches:
    enter = operational.enter_operational

    def resent(member: Core) -> None:
        failed = member.failed
        enter(member)
        member.failed = failed

    return [(recovery, "enter_operational", resent)]


# Services.


@mutation(
    "barrier-skipped",
    "a node continues before all others have synchronised",
    "synchronisation",
    "group agreement",
    "group views",
    "liveness",
    "self-delivery",
    "virtual synchrony",
)
def _barrier_skipped() -> Patches:
    return [(sync.Sync, "_all_received", lambda self, nodeid: True)]


@mutation("never-in-step", "nodes with odd ids miss the last synchronisation barrier", "synchronisation",
           "liveness")  # fmt: skip
def _never_in_step() -> Patches:
    barrier = sync.Sync._on_barrier

    def deaf(self: sync.Sync, nodeid: int) -> None:
        if self._index + 1 < len(self._rounds) or not self._host.core.me % 2:  # type: ignore[attr-defined]
            barrier(self, nodeid)

    return [(sync.Sync, "_on_barrier", deaf)]


@mutation("joinlist-ignored", "processes on joining nodes are not announced", "group views",
           "group agreement")  # fmt: skip
def _joinlist_ignored() -> Patches:
    return [(cpg.Cpg, "_joinlist", lambda self, nodeid, message: None)]


@mutation("wrong-reason", "processes on failed nodes are reported as PROCDOWN", "group views")
def _wrong_reason() -> Patches:
    addresses = cpg._addresses

    def blame(processes: Any, reason: Any) -> Any:
        return addresses(processes, Reason.PROCDOWN if reason is Reason.NODEDOWN else reason)

    return [(cpg, "_addresses", blame)]


@mutation("silent-leave", "processes that leave stay in the group", "group views", "group agreement",
           "group delivery")  # fmt: skip
def _silent_leave() -> Patches:
    return [(cpg.Cpg, "_procleave", lambda self, nodeid, message: None)]


@mutation("dead-forever", "processes that die are not reported", "group views", "boundedness")
def _dead_forever() -> Patches:
    return [(cpg.Cpg, "_send_leaves", lambda self: self._pending_leaves.clear())]


@mutation("view-not-sent", "members are not notified of processes that left", "group views",
           "group agreement")  # fmt: skip
def _view_not_sent() -> Patches:
    tell = cpg.Cpg._notify_members

    def forget(self: cpg.Cpg, group: bytes, joined: Any, left: Any) -> None:
        if joined:
            tell(self, group, joined, left)

    return [(cpg.Cpg, "_notify_members", forget)]


@mutation("first-program-only", "only the first local member of a group gets messages",
           "group agreement", "group delivery", "group views")  # fmt: skip
def _first_program_only() -> Patches:
    receivers = cpg.Cpg._receivers
    return [(cpg.Cpg, "_receivers", lambda self, nodeid, group: receivers(self, nodeid, group)[:1])]


@mutation("told-twice", "clients get each message twice", "group delivery", "group agreement")
def _told_twice() -> Patches:
    receivers = cpg.Cpg._receivers
    return [(cpg.Cpg, "_receivers", lambda self, nodeid, group: [*receivers(self, nodeid, group)] * 2)]


@mutation("dead-vote", "nodes that have left keep their votes", "quorum")
def _dead_vote() -> Patches:
    return [(votequorum_state.VoterList, "members", property(list))]


@mutation("device-vote-unnoticed", "lost nodes that may have had the device's vote are not awaited",
          "one active", "lock exclusion", profile="amf")  # fmt: skip
def _device_vote_unnoticed() -> Patches:
    return ledger_faults.never_waits()


@mutation("device-older-part-wins", "an older partition with the quorum device's vote may win",
          "one active", profile="amf")  # fmt: skip
def _device_older_part_wins() -> Patches:
    return [
        (newest_quorum.NewestQuorum, "epoch_offset", lambda self, ring_seq: 1),
        (Supervisor, "on_table_adopted", lambda self: None),
    ]


@mutation("admin-state-forgotten", "a new ring unlocks what operators have locked", "admin commands",
          profile="world")  # fmt: skip
def _admin_state_forgotten() -> Patches:
    synchronised = Amf.on_synchronised

    def forget(self: Amf) -> None:
        synchronised(self)
        self.table.admin.clear()

    return [(Amf, "on_synchronised", forget)]


@mutation("stop-never-waits", "a node stops with the only current copy", "rolling restart", profile="kv")
def _stop_never_waits() -> Patches:
    return [(Transfers, "must_wait", lambda self, now: False)]


@mutation("stop-drops-volatile", "a stop waits only for durable state", "rolling restart", profile="ckpt")
def _stop_drops_volatile() -> Patches:
    return [(service, "replicas", lambda self: ()) for service in (Ckpt, Msg)]


@mutation("restart-forgotten", "a new ring erases an announced restart", "rolling restart", profile="amf")
def _restart_forgotten() -> Patches:
    on_new_ring = Fences.on_new_ring

    def forget(self: Fences) -> None:
        on_new_ring(self)
        for nodeid in self.absent.select(lambda node: node.has_announced_restart):
            self.absent.on_joined(nodeid)

    return [(Fences, "on_new_ring", forget)]


@mutation("told-early", "clients see a membership before all services have synchronised", "one moment",
          profile="quorum")  # fmt: skip
def _told_early() -> Patches:
    return [(Executive, "emit_event", Executive.emit)]


@mutation("half-is-enough", "half of the votes counts as quorum", "quorum")
def _half_is_enough() -> Patches:
    exactly = votequorum_counting.Counting.needed

    def needed(self: Any, **how: Any) -> tuple[int, int]:
        quorum, total = exactly(self, **how)
        return max(1, quorum - 1), total

    return [(votequorum_counting.Counting, "needed", needed)]


@mutation("stall-only-logged", "the status does not show that delivery is stalled", "bad lines",
          profile="lines")  # fmt: skip
def _stall_only_logged() -> Patches:
    return [(StallDetector, "check", lambda self: None)]


@mutation("stall-blames-receiver", "the member that lacks a message is always blamed", "bad lines",
          profile="lines")  # fmt: skip
def _stall_blames_receiver() -> Patches:
    diagnose = StallDetector._diagnose

    def blame(self: StallDetector, behind: int, frame: bytes | None) -> Stall:
        return diagnose(self, behind, frame)._replace(faulty=behind)

    return [(StallDetector, "_diagnose", blame)]


@mutation("fragments-never-add-up", "knet sends each retransmission as a new frame", "bad lines",
          profile="lines")  # fmt: skip
def _fragments_never_add_up() -> Patches:
    return [(RetransmissionDetector, "find", lambda self, *frames: [])]
