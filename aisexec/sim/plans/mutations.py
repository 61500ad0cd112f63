"""Deliberate faults in the code that is judged: they show that the checkers can fail.

Each is a mistake that somebody could make, put in from outside for the time of a run.  None is in the
code as it stands; nothing but `aisexec-sim --mutation` and the tests comes here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import Any

from aisexec.node import sync
from aisexec.node.arrival import Arrival
from aisexec.node.executive import Executive
from aisexec.services import lost_nodes, newest_quorum
from aisexec.services.cpg import engine as cpg
from aisexec.services.votequorum import counting as votequorum_counting
from aisexec.services.votequorum import state as votequorum_state
from aisexec.sim.cluster.watched import WatchedExecutive
from aisexec.sim.plans.mutation import Mutations, Patches
from aisexec.sim.services.registry import SERVICES
from aisexec.totem import commit, core, interrupted, operational, recovery, ring, stack, wire
from aisexec.totem._flow_control import FlowControl
from aisexec.totem._visit import token_arrived
from aisexec.totem.assembly import Assembly
from aisexec.totem.core import Core, State
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.packing import Packer
from aisexec.totem.sequence import MASK, following, lte
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.stack import Totem
from aisexec.totem.timers import Timer
from aisexec.totem.types import Configuration
from aisexec.turn import polling
from aisexec_ipc.layouts.cpg import Reason
from aisexec_ipc.server.connection import Connection

MUTATIONS = Mutations()
mutation = MUTATIONS.add
for _service in SERVICES.values():
    MUTATIONS.update(_service.mutations)


def _visited_by(change: Callable[[Core, wire.OrfToken], wire.OrfToken]) -> Patches:
    """Somebody meddles with the token, or with the member, when it arrives."""

    def visit(held: Core, frame: bytes, sender: str) -> bool:
        return token_arrived(held, change(held, wire.read_orf_token(frame)).pack(), sender)

    return [(ring, "token_arrived", visit)]


@mutation("forgets-what-it-gave", "who has lost its state directory counts on from others at once",
          "ring ids", profile="crashes")  # fmt: skip
def _forgets_what_it_gave() -> Patches:
    return [(commit, "RING_SEQ_GAP", 1 << 62)]


@mutation("newcomer-knows-nothing", "a node serves programs before it has looked for others", "newcomers",
          profile="msg")  # fmt: skip
def _newcomer_knows_nothing() -> Patches:
    return [(Arrival, "is_over", lambda self, members, serving, heard_since, now: True)]


@mutation("short-ones-first", "in a ring of one short messages overtake long ones", "agreed order",
          "self-delivery", profile="load")  # fmt: skip
def _short_ones_first() -> Patches:
    admitted = WatchedExecutive._admitted

    def overtaking(self: WatchedExecutive, head: bytes, requests: list[bytes]) -> None:
        admitted(self, head, requests)
        past_the_packets, self.core.loopback_queue = self.core.loopback_queue, []
        for group, message in past_the_packets:
            self._submit(group, [message])

    return [(WatchedExecutive, "_admitted", overtaking)]


# Waiting for programs.


@mutation("sender-not-limited", "who has much to read may send as much as it likes", "readers",
          profile="load")  # fmt: skip
def _sender_not_limited() -> Patches:
    return [(Connection, "limit_sender", lambda self: None)]


@mutation("waits-for-more", "the token waits far too long for a stream's next messages", "pacing",
          profile="load")  # fmt: skip
def _waits_for_more() -> Patches:
    return [(polling, "pause", lambda *visit: 0.05)]


@mutation("waits-without-end", "a visit of the token that waits for a stream never ends", "self-delivery",
          "liveness", profile="load")  # fmt: skip
def _waits_without_end() -> Patches:
    return [(polling, "pause", lambda *visit: 1e9)]


@mutation("waits-for-the-dead", "the token waits for the next call of a program that has gone", "pacing",
          profile="load")  # fmt: skip
def _waits_for_the_dead() -> Patches:
    take = polling.ClientPolling.take_requests

    def hopeful(self: polling.ClientPolling) -> int:
        there = self._server.connections.keys()
        if vars(self).get("callers", set()) - there:
            self._environment.pause(0.05)
        vars(self)["callers"] = set(there)
        return take(self)

    return [(polling.ClientPolling, "take_requests", hopeful)]


@mutation("slow-reader-not-awaited", "nobody waits for a program that takes its time with each message",
          "readers", profile="load")  # fmt: skip
def _slow_reader_not_awaited() -> Patches:
    return [(polling.ClientPolling, "wait_for_readers", lambda self: None)]


@mutation("others-first", "a member says nothing while others have something to say", "fairness", "liveness",
          "self-delivery", profile="load")  # fmt: skip
def _others_first() -> Patches:
    class Polite(FlowControl):
        """Waits until nobody else does."""

        def allowance(self, fcc: int, *sizes: int) -> int:
            return super().allowance(fcc, *sizes) if fcc <= self.sent_last_visit else 0

    return [(core, "FlowControl", Polite)]


# Order and delivery.


@mutation(
    "aru-off-by-one",
    "a member says that it has the message behind its last one",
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
    "a retransmission that was asked for is struck off the list unanswered",
    "liveness",
    "virtual synchrony",
    "self-delivery",
)
def _lost_request() -> Patches:
    def forget(held: Core, token: wire.OrfToken) -> wire.OrfToken:
        return token._replace(rtr_list=())

    return _visited_by(forget)


@mutation("across-a-hole", "messages behind a missing one are delivered at once", "agreed order",
           "virtual synchrony", "self-delivery", "causal order")  # fmt: skip
def _across_a_hole() -> Patches:
    def deliver(self: Core, to: int, safe_only: bool) -> None:
        while self.my_high_delivered != to:
            seq = self.my_high_delivered = following(self.my_high_delivered)
            frame = self.regular_q.get(seq)
            if frame is not None:
                self.hand_up([frame])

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
                self.hand_up([frame])
            whole = whole and frame is not None
            if whole:
                self.my_high_delivered = seq

    return [(Core, "deliver", deliver)]


@mutation("token-twice", "a copy of the token is taken for a new one", "agreed order", "virtual synchrony",
           "liveness", "self-delivery", "delivered once")  # fmt: skip
def _token_twice() -> Patches:
    def forget(held: Core, token: wire.OrfToken) -> wire.OrfToken:
        if token.ring_id == held.ring_id and lte(token.token_seq, held.my_token_seq):
            # As many passes later as the largest ring has members: it is not taken for a second token either.
            held.my_token_seq = (token.token_seq - PROCESSOR_COUNT_MAX) & MASK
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


@mutation("dropped-message", "each fiftieth message that a node sends goes nowhere", "self-delivery",
           "liveness", "group delivery", "delivered once")  # fmt: skip
def _dropped_message() -> Patches:
    dropped: dict[int, int] = defaultdict(int)

    def drop(held: Core, token: wire.OrfToken) -> wire.OrfToken:
        if held.send_queue and held.stats.mcast_tx // 49 > dropped[held.me]:
            dropped[held.me] += 1
            held.send_queue.popleft()
        return token

    return _visited_by(drop)


@mutation(
    "one-sender", "fragments of different senders are put together", "delivered once", "self-delivery"
)
def _one_sender() -> Patches:
    class OneSlot(Assembly):
        """Keeps everything under one name, and remembers who sent the frame at hand."""

        def __init__(self, deliver: Any, complain: Any) -> None:
            super().__init__(lambda _, message: deliver(self.sender, message), complain)
            self.sender = 0

        def frames(self, frames: list[bytes], start: int = 0) -> int:
            self.sender = wire.mcast_nodeid(frames[start])
            self.packet(1, frames[start][wire.MCAST_SIZE :])
            return start + 1

    class Deaf:
        """No compiled receiver: it would be told the one name."""

        def __set__(self, instance: object, value: object) -> None:
            pass

    OneSlot.sink = Deaf()  # type: ignore[assignment]
    return [(stack, "Assembly", OneSlot)]


@mutation("no-restart", "a message cut in two by a join is not started again", "self-delivery",
           "virtual synchrony", "agreed order", profile="load")  # fmt: skip
def _no_restart() -> Patches:
    return [(interrupted.InterruptedMessage, "restart", lambda self: [])]


@mutation("queue-lost-at-join", "what waits to be sent is forgotten when somebody joins", "self-delivery",
           "group delivery", "delivered once")  # fmt: skip
def _queue_lost_at_join() -> Patches:
    tell = Totem.configuration

    def forget(self: Totem, change: Configuration) -> None:
        tell(self, change)
        if change.joined:
            self.core.q_new.clear()

    return [(Totem, "configuration", forget)]


@mutation("never-released", "messages that everybody has are kept for ever", "boundedness", "self-delivery",
           "liveness")  # fmt: skip
def _never_released() -> Patches:
    return [(SortQueue, "release", lambda self, first, last: None)]


@mutation("last-first", "what was submitted last is sent first", "self-delivery", "agreed order",
           "delivered once", "group delivery")  # fmt: skip
def _last_first() -> Patches:
    def jumping(net_mtu: int, core: Core) -> Packer:
        return Packer(net_mtu, lambda *packet: core.send_queue.appendleft(packet))

    return [(stack, "Packer", jumping)]


@mutation("throttled", "what a member has sent is never taken out of the token's count", "liveness",
           "self-delivery", "fairness")  # fmt: skip
def _throttled() -> Patches:
    class Throttled(FlowControl):
        """Only ever adds."""

        def allowance(self, fcc: int, backlog: int, queued: int, window_size: int, max_messages: int) -> int:
            return max(0, min(max_messages, window_size - fcc))

        def account_sent(self, fcc: int, sent: int) -> int:
            return fcc + sent

    return [(core, "FlowControl", Throttled)]


# Configurations.


@mutation(
    "no-transitional", "regular configurations come without transitional ones", "transitional configuration"
)
def _no_transitional() -> Patches:
    tell = Totem.configuration

    def skip(self: Totem, change: Configuration) -> None:
        if not change.transitional:
            tell(self, change)

    return [(Totem, "configuration", skip)]


@mutation("wrong-transitional", "who was a member once is taken for somebody who comes along",
           "transitional configuration", "virtual synchrony", profile="load")  # fmt: skip
def _wrong_transitional() -> Patches:
    enter = recovery.enter_recovery

    def generous(held: Core, token: wire.CommitToken) -> None:
        enter(held, token)
        held.trans_memb = tuple(n for n in held.memb if n in held.new_memb)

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


@mutation("ring-id-again", "a new ring takes the number of the last one", "ring ids",
           "configuration agreement", "transitional configuration")  # fmt: skip
def _ring_id_again() -> Patches:
    return [(commit, "RING_SEQ_STEP", 0)]


@mutation("not-stored", "ring sequence numbers do not get to the disk", "ring ids")
def _not_stored() -> Patches:
    enter = commit.enter_commit

    def forget(held: Core, token: wire.CommitToken) -> None:
        enter(held, token)
        held.effects = [effect for effect in held.effects if type(effect).__name__ != "StoreRingId"]

    from aisexec.totem import consensus

    return [(ring, "enter_commit", forget), (consensus, "enter_commit", forget)]


@mutation("begins-at-zero", "who has lost its state directory counts its rings from 0 again, as in corosync",
          "ring ids", profile="crashes")  # fmt: skip
def _begins_at_zero() -> Patches:
    from aisexec.sim.cluster.network import Network

    return [(Network, "begin_ring_seq", lambda self: 0)]


@mutation("all-joined", "who came along is said to have joined", "configuration agreement")
def _all_joined() -> Patches:
    tell = Totem.configuration

    def generous(self: Totem, change: Configuration) -> None:
        tell(self, change if change.transitional else change._replace(joined=change.members))

    return [(Totem, "configuration", generous)]


@mutation("forgotten-member", "the representative does not see the last member", "configuration agreement",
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


@mutation("nothing-recovered", "survivors keep old messages to themselves", "virtual synchrony",
           "self-delivery", "safe delivery")  # fmt: skip
def _nothing_recovered() -> Patches:
    return [(recovery, "_queue_old_messages", lambda held, entries: None)]


@mutation("recovered-in-vain", "messages that ring mates sent again are thrown away", "virtual synchrony",
           "self-delivery", "safe delivery")  # fmt: skip
def _recovered_in_vain() -> Patches:
    return [(operational, "take_recovered_messages", lambda held: None)]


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
    timers[Timer.MERGE] = lambda held: None
    return [(ring, "_TIMERS", timers)]


@mutation("held-for-ever", "the representative of an idle ring does not let go of the token", "liveness")
def _held_for_ever() -> Patches:
    def keep(held: Core) -> None:
        if not held.token_held:
            resend(held)

    resend = ring._TIMERS[Timer.TOKEN_RETRANSMIT]
    timers = {**ring._TIMERS, Timer.HOLD: lambda held: None, Timer.TOKEN_RETRANSMIT: keep}
    return [(ring, "_TIMERS", timers)]


@mutation("grudge", "who was left out of a ring once is left out of all", "liveness", "boundedness")
def _grudge() -> Patches:
    enter = operational.enter_operational

    def resent(held: Core) -> None:
        failed = held.failed
        enter(held)
        held.failed = failed

    return [(recovery, "enter_operational", resent)]


# Services.


@mutation(
    "barrier-skipped",
    "a node goes on before all others are in step",
    "synchronisation",
    "group agreement",
    "group views",
    "liveness",
    "self-delivery",
    "virtual synchrony",
)
def _barrier_skipped() -> Patches:
    return [(sync.Sync, "_all_received", lambda self, nodeid: True)]


@mutation("never-in-step", "odd nodes do not hear that the last service is in step", "synchronisation",
           "liveness")  # fmt: skip
def _never_in_step() -> Patches:
    barrier = sync.Sync._barrier

    def deaf(self: sync.Sync, nodeid: int, message: Any) -> None:
        if self._index + 1 < len(self._order) or not self._out.core.me % 2:  # type: ignore[attr-defined]
            barrier(self, nodeid, message)

    return [(sync.Sync, "_barrier", deaf)]


@mutation("joinlist-ignored", "programs on nodes that join are not made known", "group views",
           "group agreement")  # fmt: skip
def _joinlist_ignored() -> Patches:
    return [(cpg.Cpg, "_joinlist", lambda self, nodeid, message: None)]


@mutation("wrong-reason", "programs of dead nodes are said to have died alone", "group views")
def _wrong_reason() -> Patches:
    addresses = cpg._addresses

    def blame(processes: Any, reason: Any) -> Any:
        return addresses(processes, Reason.PROCDOWN if reason is Reason.NODEDOWN else reason)

    return [(cpg, "_addresses", blame)]


@mutation("silent-leave", "programs that leave are not taken off the list", "group views", "group agreement",
           "group delivery")  # fmt: skip
def _silent_leave() -> Patches:
    return [(cpg.Cpg, "_procleave", lambda self, nodeid, message: None)]


@mutation("dead-forever", "programs that die are not told of", "group views", "boundedness")
def _dead_forever() -> Patches:
    return [(cpg.Cpg, "_send_leaves", lambda self: self._pending_leaves.clear())]


@mutation("view-not-sent", "members are not told of programs that have left", "group views",
           "group agreement")  # fmt: skip
def _view_not_sent() -> Patches:
    tell = cpg.Cpg._tell_members

    def forget(self: cpg.Cpg, group: bytes, joined: Any, left: Any) -> None:
        if joined:
            tell(self, group, joined, left)

    return [(cpg.Cpg, "_tell_members", forget)]


@mutation("first-program-only", "of several programs in a group on one node only the first gets messages",
           "group agreement", "group delivery", "group views")  # fmt: skip
def _first_program_only() -> Patches:
    receivers = cpg.Cpg._receivers
    return [(cpg.Cpg, "_receivers", lambda self, nodeid, group: receivers(self, nodeid, group)[:1])]


@mutation("told-twice", "programs get each message twice", "group delivery", "group agreement")
def _told_twice() -> Patches:
    receivers = cpg.Cpg._receivers
    return [(cpg.Cpg, "_receivers", lambda self, nodeid, group: [*receivers(self, nodeid, group)] * 2)]


@mutation("dead-vote", "nodes that have gone keep their votes", "quorum")
def _dead_vote() -> Patches:
    return [(votequorum_state.Roll, "members", property(list))]


@mutation("device-vote-unnoticed", "others may have had a quorum device's vote, and are not waited for",
          "one active", "lock exclusion", profile="amf")  # fmt: skip
def _device_vote_unnoticed() -> Patches:
    return [(lost_nodes.LostNodes, "_has_device", False)]


@mutation("device-older-part-wins", "of parts that had a device's vote in turn the older one may win",
          "one active", profile="amf")  # fmt: skip
def _device_older_part_wins() -> Patches:
    return [(newest_quorum.NewestQuorum, "ahead", lambda self, ring_seq: 1)]


@mutation("told-early", "programs hear of a membership as soon as one service knows it", "one moment",
          profile="quorum")  # fmt: skip
def _told_early() -> Patches:
    return [(Executive, "emit_event", Executive.emit)]


@mutation("half-is-enough", "half of the votes is quorum", "quorum")
def _half_is_enough() -> Patches:
    exactly = votequorum_counting.Counting.needed

    def needed(self: Any, **how: Any) -> tuple[int, int]:
        quorum, total = exactly(self, **how)
        return max(1, quorum - 1), total

    return [(votequorum_counting.Counting, "needed", needed)]
