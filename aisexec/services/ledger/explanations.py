"""Explains what a partition is waiting for, and what it would wait for if a member were lost.

This module decides nothing. Its texts are for operators, so they avoid the ledger's own terms.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from itertools import islice
from math import inf
from typing import Final

from aisexec.config.types.failover_time import BOOT_TIME_MS, Loss
from aisexec.icmap import text, u32
from aisexec.services.base.service import Context
from aisexec.services.corosync.votequorum.view import quorum_view
from aisexec.services.fencing.boot_wait import BOOT_TIME_KEY
from aisexec.services.fencing.messages import Departure
from aisexec.services.fencing.policy_warning import PolicyWarning
from aisexec.services.ledger import changes, settings
from aisexec.services.ledger.charter import Charters, Use, Voters, united
from aisexec.services.ledger.decision import Absence, Decision, judge
from aisexec.services.ledger.facts import UNLISTED, Facts, StopTimes, Wait
from aisexec.services.ledger.fences import Fences
from aisexec.services.ledger.terms import has_majority, removed, stays_witness, wait_for_member
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.status.advice import (
    NAMED_MAX,
    NO_ADVICE,
    WAIT,
    Act,
    Advice,
    Condition,
    Fact,
    Obstacle,
    Step,
    act,
    aisctl,
    bring_back,
    configure,
    confirm_off,
    power_off,
)
from aisexec_ipc.status.durable import describe_wait
from aisexec_ipc.status.health import Release

EXAMINED_MAX: Final = 8
"""How many other absent nodes the advice about one node considers. The status gives advice about each."""

WAITING_KEY: Final = "runtime.aisexec.waiting_for"
WAIT_FOR_ALL_KEY: Final = "runtime.votequorum.wait_for_all_status"
LEVEL_KEY: Final = "runtime.aisexec.protocol_level"


class Explanations:
    """Describes the ledger's state for the log and for the commands `status`, `why` and `what-if`."""

    def __init__(self, context: Context, facts: Facts, fences: Fences) -> None:
        self._context = context
        self._facts = facts
        self._fences = fences
        self._logged: object = None
        self._policy_warning = PolicyWarning(context)

    def publish(self, decision: Decision) -> None:
        """Update the cmap keys. If the ring has quorum but must wait, log the reason once."""
        context = self._context
        ring = self._facts.ring
        names = " ".join(map(self._fences.name_of, decision.awaited(Use.ALL))) if decision.term else "quorum"
        for key, value in ((WAITING_KEY, text(names)), (LEVEL_KEY, u32(context.protocol_level))):
            if context.map.get(key) != value:
                context.map.set(key, value)
        if not decision.is_deciding:
            policies = {nodeid: settings.fence_policy(status) for nodeid, status in ring.statuses.items()}
            members = {
                self._fences.name_of(nodeid): policies[nodeid] for nodeid in sorted(policies) if decision.term
            }
            self._policy_warning.update(policies.get(context.nodeid, set()), members)
        if decision.is_deciding or not context.quorate or self._logged == (ring.seq, decision.term):
            return
        if decision.term is None and (lacking := self._lacking()):
            self._logged = ring.seq, None
            context.log(LOG_NOTICE, f"Starting and granting nothing: waiting for {lacking}")
        elif decision.term is not None and (Use.LOCKS not in decision.settled or self._lasts(decision)):
            waits = ", and for ".join(self.waiting_for(Use.LOCKS))
            self._logged = ring.seq, decision.term
            context.log(LOG_NOTICE, f"Absent nodes may hold locks or services: waiting for {waits}")

    def _lasts(self, decision: Decision) -> bool:
        """Return True if locks wait until an absent node rejoins or is confirmed off.

        That is so if the node's locks need proof, but the node is in maintenance or has no fence device.
        """
        facts = self._facts
        fences = self._fences
        absences = decision.absences
        awaited = (
            nodeid for nodeid in decision.awaited(Use.LOCKS) if Use.LOCKS in absences[nodeid].needs_proof
        )
        return any(facts.is_in_maintenance(nodeid) or not fences.with_device([nodeid]) for nodeid in awaited)

    # What the partition waits for.

    def waiting_for(self, use: Use) -> list[str]:
        """Return the obstacles to a grant or takeover with their advice, to follow "waiting for"."""
        return [str(obstacle) for obstacle in self.obstacles(use)]

    def obstacles(self, use: Use) -> list[Obstacle]:
        """Return the obstacles to a grant or takeover on this node."""
        fences = self._fences
        decision = fences.decision
        context = self._context
        if not context.options.votequorum:
            return []
        if decision.term is None:
            return [self.obstacle_to_term()]
        waits = [self.describe_wait(nodeid, use) for nodeid in decision.awaited(use)]
        if not decision.may_hold:
            waits.append(self.describe_admission(context.nodeid))
        if use is Use.SERVICES:
            waits += map(fences.failed_stops.describe, sorted(fences.failed_stops.members))
            if fences.unfencing.problem or fences.unfencing.is_pending:
                waits.append(self.describe_unfencing())
        return waits

    def obstacle_to_term(self) -> Obstacle:
        """Describe what a ring without a term waits for."""
        context = self._context
        ring = self._facts.ring
        if self._fences.decision.is_deciding:
            return Obstacle("quorum")
        absent = sorted({*context.options.addresses, *context.options.learned} - ring.members)
        returns = self.bring_back(absent) if absent else Advice.of(act(Act.BRING_BACK))
        if context.quorate:  # but the coordinator is not
            name = self._fences.name_of(min(ring.statuses, default=context.nodeid))
            vote = Advice.of(act(Act.REPAIR_VOTE, name)) if quorum_view(context).device else NO_ADVICE
            return self._lacking() or Obstacle(
                f"quorum on {name}", returns | vote | self._lower_votes(absent)
            )
        if unseen := self._awaited_by_wait_for_all():
            return Obstacle("quorum", returns | confirm_off(*unseen))
        has_vote = not quorum_view(context).device or self._facts.voted_since < inf
        vote = NO_ADVICE if has_vote else Advice.of(act(Act.REPAIR_VOTE, *self._names(ring.members)))
        left = set(filter(self._may_be_rebooting, absent))
        if left and self._known_charters().is_majority(ring.members | left, with_device=False):
            # Nothing suggests that these nodes are gone, so the advice does not override their votes.
            return Obstacle("quorum", Advice.of(act(Act.START, *self._names(left))) | vote)
        return Obstacle("quorum", returns | vote | self._lower_votes(absent))

    def _may_be_rebooting(self, nodeid: int) -> bool:
        """Return True if an absent node has shut down cleanly within the last `amf.boot_time`."""
        fences = self._fences
        if fences.monitor.departures.get(nodeid) is not Departure.LEFT or self.is_removed(nodeid):
            return False
        lost_at = fences.absent.get(nodeid).lost_at
        boot_time = self._context.map.number(BOOT_TIME_KEY, BOOT_TIME_MS) / 1000
        return lost_at is not None and self._context.now < lost_at + boot_time

    def _known_charters(self) -> Charters:
        return united(memory.charters for memory in (self._facts.memory, *self._facts.ring.memories.values()))

    def _lacking(self) -> Obstacle | None:
        """Describe the nodes that a quorate ring still needs for a term, if it needs any."""
        facts = self._facts
        ring = facts.ring
        charters = self._known_charters()
        has_vote = facts.voted_since <= self._context.now
        if has_majority(facts, charters):
            return None
        absent = sorted(charters.nodes - ring.members)
        names = ", ".join(self._names(absent))
        what = f"more of the nodes {names}, which may have a majority without this partition"
        # The vote of a removed node counts for this ring once an operator has confirmed that the node is off.
        unconfirmed = [node for node in absent if self.is_removed(node) and node in self.missed()]
        if not unconfirmed:
            return Obstacle(what, self.bring_back(absent) | self._lower_votes(absent))
        suffices = charters.is_majority(charters.nodes.difference(unconfirmed), with_device=has_vote)
        returns = self.bring_back(absent if suffices else [])
        return Obstacle(what, returns | power_off(*self._names(unconfirmed)))

    def _lower_votes(self, absent: Iterable[int]) -> Advice:
        """Return the advice to let the members have quorum by themselves."""
        facts = self._facts
        quorum = quorum_view(self._context)
        votes = dict(quorum.votes)
        device_votes = quorum.device if facts.voted_since < inf else 0
        total = sum(votes.get(nodeid, 1) for nodeid in facts.ring.members) + device_votes
        gone = (Condition(Fact.GONE, tuple(self._names(absent))),)
        step = Step(
            Act.RUN, argv=("corosync-quorumtool", "-e", str(total)), requires=gone, may_lose_data=True
        )
        return Advice.of(step)

    def _awaited_by_wait_for_all(self) -> list[str]:
        """Name the absent nodes if only `wait_for_all` prevents quorum."""
        context = self._context
        ring = self._facts.ring
        quorum = quorum_view(self._context)
        is_waiting = context.map.number(WAIT_FOR_ALL_KEY) and not (context.quorate or ring.stage.has_term)
        if not (is_waiting and self._fences.accepts_confirmation):
            return []
        return self._names(nodeid for nodeid, _ in quorum.votes if nodeid not in ring.members | ring.off)

    def describe_wait_for_all(self) -> str:
        """Return a sentence that says so if only `wait_for_all` prevents quorum, and otherwise ""."""
        names = self._awaited_by_wait_for_all()
        absent = " and ".join(names)
        return absent and (
            f"This node has no quorum until {absent} has joined or is confirmed off, because it cannot know"
            f" whether {' or '.join(names)} is running services."
        )

    def describe_wait(self, nodeid: int, use: Use) -> Obstacle:
        """Describe what will release an absent node."""
        fences = self._fences
        now = self._context.now
        name = fences.name_of(nodeid)
        absence = fences.decision.absences.get(nodeid)
        if nodeid == UNLISTED:
            how = "lower expected_votes in corosync.conf on all nodes, and reload"
            gone = Condition(Fact.GONE)
            lower = Advice.of(Step(Act.CONFIGURE, subject=how, requires=(gone,), may_lose_data=True))
            what = "all nodes that expected_votes counts to join once"
            return Obstacle(what, Advice.of(act(Act.BRING_BACK)) | lower)
        if fences.is_restarting(nodeid):
            return Obstacle(f"the daemon on {name} to restart")
        if absence is None or use not in absence.needs_proof:
            seconds = 0.0 if absence is None else max(0.0, absence.ends_at(use) - now)
            if absence is None or absence.ends_at(use) == absence.wait.until:
                return Obstacle(f"the lease of {name} to expire, in {seconds:.1f} s")
            if absence.wait.times.reset_ms:
                return Obstacle(f"the watchdog to reset {name}, in {seconds:.1f} s")
            what = f"the lease and the stop timeouts of {name} to expire, within {seconds:.1f} s"
            return Obstacle(what, WAIT | confirm_off(name))
        if boot := self.describe_boot(nodeid):
            return Obstacle(boot, self.way_out(nodeid))
        may_fence = fences.with_device([nodeid]) and not absence.wait.is_cut_off
        if may_fence and not self._facts.is_in_maintenance(nodeid):
            seconds = fences.grace(nodeid)
            when = f", unless it returns within its lease, in {seconds:.1f} s" if seconds else ""
            return Obstacle(
                fences.fencing.progress(nodeid) or f"fencing of {name}{when}", self.way_out(nodeid)
            )
        cause = ", because its fence has cut no power" if absence.wait.is_cut_off else ""
        what = f"an operator to confirm that the removed node {name} is off"
        return Obstacle(what if self.is_removed(nodeid) else f"{name} to rejoin{cause}", self.way_out(nodeid))

    def describe_boot(self, nodeid: int) -> str:
        """Return a phrase to follow "waiting for" if a node is given time to boot, and otherwise ""."""
        fences = self._fences
        seconds = fences.boot_wait.time_left(nodeid)
        if seconds <= fences.grace(nodeid) or fences.fencing.progress(nodeid):
            return ""
        return f"{fences.name_of(nodeid)} to boot, or else its fencing in {seconds:.1f} s (amf.boot_time)"

    def describe_admission(self, nodeid: int) -> Obstacle:
        """Describe what a member waits for that may not yet hold locks or services."""
        ring = self._facts.ring
        name = self._fences.name_of(nodeid)
        what = f"all nodes to add {name} to their nodelist"
        if len({status.wish.voters for status in ring.statuses.values()}) > 1:
            return Obstacle(
                what, configure("give all nodes the same nodelist and quorum section, and reload")
            )
        absent = sorted(self._facts.memory.charters.nodes - ring.members)
        unconfirmed = [node for node in absent if not self._fences.decision.has_left(node, Use.ALL)]
        removed_nodes = self._names(filter(self.is_removed, unconfirmed))
        if removed_nodes:
            return Obstacle(what, power_off(*removed_nodes))
        listed = self._names(node for node in absent if not self.is_removed(node))
        gone = Condition(Fact.GONE, tuple(listed))
        removals = (aisctl("node", "remove", name, given=gone, risky=True) for name in listed)
        return Obstacle(what, bring_back(*listed) | Advice.of(*removals) or WAIT)

    def unadmitted(self) -> list[int]:
        """Return the members of the term that may not yet hold locks or services."""
        if self._fences.decision.term is None:
            return []
        charters = self._facts.memory.charters
        return [nodeid for nodeid in sorted(self._facts.ring.statuses) if not charters.lists(nodeid)]

    def describe_unfencing(self) -> Obstacle:
        """Describe why this node has no access to fenced storage."""
        fences = self._fences
        name = fences.name_of(self._context.nodeid)
        if not (problem := fences.unfencing.problem):
            return Obstacle(f"unfencing of {name}")
        repair = Advice.of(act(Act.REPAIR_FENCE, name))
        fencers = fences.possible_fencers()
        advice = self.way_out(fencers[0]) if fencers else repair
        return Obstacle(f"unfencing of {name}: {problem}", advice)

    def describe_durable_wait(self, absent: str, lost: str) -> tuple[str, Advice]:
        """Return why durable state waits, and what to do. See aisexec_ipc.status.durable."""
        reason, advice = describe_wait(absent, lost, self._fences.name_of, self.is_removed)
        # Proof that a node is off may end the wait with all data, so it comes before giving the node up.
        for nodeid in self._fences.decision.awaited(Use.DURABLE):
            if str(nodeid) in absent.split() and Use.DURABLE in self._if_lost(nodeid).needs_proof:
                return reason, self.way_out(nodeid)
        return reason, advice

    # Advice about absent nodes.

    def _names(self, nodes: Iterable[int]) -> list[str]:
        return [self._fences.name_of(nodeid) for nodeid in sorted(nodes)]

    def is_removed(self, nodeid: int) -> bool:
        """Return True if no member's nodelist has an absent node, so that the node cannot return."""
        listed = self._context.options.addresses
        facts = self._facts
        is_unlisted = bool(listed) and nodeid not in (UNLISTED, *listed, *facts.ring.members)
        return is_unlisted and bool(removed(facts, [nodeid]))

    def missed(self) -> set[int]:
        """Return the absent nodes that the ring waits for, whether or not a nodelist has them."""
        decision = self._fences.decision
        ring = self._facts.ring
        if decision.term is not None or decision.is_deciding or not self._context.options.votequorum:
            return {*decision.awaited(Use.ALL)} - {UNLISTED}
        charters = self._known_charters()
        return {*charters.nodes} - ring.members - ring.off - removed(self._facts, charters.removed)

    def bring_back(self, nodes: Iterable[int]) -> Advice:
        """Return the advice to bring back those of these absent nodes that have not been removed."""
        return bring_back(*self._names(nodeid for nodeid in nodes if not self.is_removed(nodeid)))

    def way_out(self, nodeid: int) -> Advice:
        """Return the ways to end the wait for an absent node that only proof releases.

        A takeover waits for all absent nodes, so the advice includes others that need an operator as well.
        Advice that replaces this node's fence also includes the others that wait for theirs.
        """
        fences = self._fences
        name = fences.name_of(nodeid)
        awaited = (node for node in fences.decision.awaited(Use.SERVICES) if node not in (nodeid, UNLISTED))
        included = {Release.OPERATOR, self.release_of(nodeid)} - {Release.TIME}
        others = (node for node in islice(awaited, EXAMINED_MAX) if self.release_of(node) in included)
        nodes = [nodeid, *islice(others, NAMED_MAX - 1)]
        repair = Advice.of(act(Act.REPAIR_FENCE, name)) if fences.tests.is_failing(nodeid) else NO_ADVICE
        names = self._names(nodes)
        confirmation = power_off(*names) if any(map(self.is_removed, nodes)) else confirm_off(*names)
        is_booting = self.describe_boot(nodeid) and fences.with_device([nodeid])
        fence_now = Advice.of(aisctl("node", "fence", name, purpose="if it is not booting"))
        fence = repair or (fence_now if is_booting else NO_ADVICE)
        return self.bring_back(nodes) | fence | (confirmation if fences.accepts_confirmation else NO_ADVICE)

    # Maintenance.

    @property
    def can_lift_leases(self) -> bool:
        """True if the term could commit a new charter now.

        Entering maintenance mode needs such a commit, because only a charter can exempt a node's services
        from their lease.
        """
        facts = self._facts
        decision = self._fences.decision
        if not self._context.options.votequorum:
            return True
        wanted = changes.wanted_charter(facts, decision) if decision.term else None
        return wanted is not None and changes.may_commit(facts, decision, wanted)

    @property
    def peers_that_may_fence(self) -> list[int]:
        """The absent nodes that may have quorum by themselves and fence this node, as with `two_node`."""
        decision = self._fences.decision
        is_exposed = decision.is_fenced_first and not decision.may_be_replaced(Use.SERVICES)
        if not is_exposed:
            return []
        return [nodeid for nodeid in decision.awaited(Use.SERVICES) if nodeid != UNLISTED]

    def is_unleased(self, nodeid: int) -> bool:
        """Return True if the charters exempt a member's services from the lease, as in maintenance.

        Also return True for a member without a ledger, so that the command to enter maintenance does not wait
        for that member.
        """
        ring = self._facts.ring
        charters = self._facts.memory.charters
        is_known = ring.stage.is_synchronised or not self._context.options.votequorum
        return (is_known and nodeid not in ring.statuses) or Use.SERVICES in charters.unleased_for(nodeid)

    # Forecasts.

    def would_have_term(self, survivors: Set[int], quorate: bool) -> bool:
        """Return True if these members could act without the others, given votequorum's forecast for them."""
        if not self._context.options.votequorum:
            return True
        return quorate and self._facts.memory.charters.is_majority(survivors, with_device=True)

    def pending_voters(self) -> Voters | None:
        """Return the voters of a change whose commit waits only for the members' disks and old leases."""
        facts = self._facts
        decision = self._fences.decision
        if decision.term is None or not facts.memory.charters.is_changing:
            return None
        wanted = changes.wanted_charter(facts, decision)
        return wanted.voters if wanted and changes.may_commit(facts, decision, wanted) else None

    def needed_for_restart(self) -> str:
        """Name the absent nodes if a daemon restart without them would cost this node its lease, else "".

        After a restart, the lease is renewed in time only if the next term continues the current term, or has
        no absent node to wait for.
        """
        facts = self._facts
        decision = self._fences.decision
        members = facts.ring.members
        if decision.term is None or Use.SERVICES in decision.unleased:
            return ""
        voters = [
            charter.voters for charter in (*facts.memory.charters.each, facts.wish) if charter is not None
        ]
        others = members - {facts.nodeid}
        has_vote = facts.voted_since <= self._context.now
        if others and all(voter_set.has_most_votes(others, with_device=has_vote) for voter_set in voters):
            return ""
        # The other members are too few witnesses to continue the term, so this node must stay a witness by
        # handing its memory over to its next daemon. The members must then be a majority without the quorum
        # device, because the restart interrupts the device's vote. `wait_for_all` also applies again.
        is_witness = stays_witness(facts.memory.charters, bool(others))
        has_quorum = not (others and self._context.options.quorum.wait_for_all)
        are_enough = all(voter_set.has_most_votes(members, with_device=False) for voter_set in voters)
        if is_witness and has_quorum and are_enough:
            return ""
        return " and ".join(map(self._fences.name_of, sorted(facts.memory.charters.nodes - members)))

    def _if_lost(self, nodeid: int) -> Absence:
        """Return an absent node's `Absence`. For a member, return the one that its loss now would cause."""
        known = self._fences.decision.absences.get(nodeid)
        return known or judge(self._facts, wait_for_member(self._facts, nodeid, self._context.now))

    def stop_digest(self, nodeid: int) -> int:
        """Return the digest of a node's stop times that counts if the node is lost, or 0."""
        return self._if_lost(nodeid).wait.times.digest

    def release_of(self, nodeid: int) -> Release:
        """Return what must happen before a node's services can be taken over. A member is assumed lost."""
        return self._release(self._if_lost(nodeid)) if self._context.options.votequorum else Release.TIME

    def release_in_fresh_term(self, nodeid: int) -> Release:
        """Return what an absent node needs again if the members lose their majority or restart.

        The term that follows cannot rule out that the node has run meanwhile, so no earlier proof counts.
        """
        if not self._context.options.votequorum:
            return Release.TIME
        needs_proof = self._facts.memory.charters.proof_for(nodeid)
        return self._release(judge(self._facts, Wait(nodeid, self._context.now, needs_proof, StopTimes())))

    def _release(self, absence: Absence) -> Release:
        fences = self._fences
        facts = self._facts
        nodeid = absence.wait.nodeid
        if Use.SERVICES not in absence.needs_proof:
            return Release.TIME
        # A storage fence satisfies `fence_required`. If the charter itself demands proof, only a power fence
        # is enough.
        needs_power_off = Use.SERVICES in absence.wait.needs_proof or facts.memory.charters.is_proof_only
        config = fences.fencing.config
        is_enough = config.has_power_switch(nodeid) if needs_power_off else config.can_fence(nodeid)
        has_fencer = any(
            status.can_fence for member, status in facts.ring.statuses.items() if member != nodeid
        )
        is_spared = absence.wait.is_cut_off or facts.is_in_maintenance(nodeid)
        may_fence = is_enough and has_fencer and not is_spared
        return Release.FENCE if may_fence else Release.OPERATOR

    def disk_release_of(self, nodeid: int) -> Release:
        """Return what must happen before a node's exclusive disks can be taken over. See `release_of`."""
        if self._if_lost(nodeid).wait.times.reset_ms:
            return self.release_of(nodeid)
        may_fence = self._fences.with_device([nodeid]) and not self._facts.is_in_maintenance(nodeid)
        return max(self.release_of(nodeid), Release.FENCE if may_fence else Release.OPERATOR)

    def loss_of(self, nodeid: int, lost: Set[int], target: int, stop_time: float | None, digest: int) -> Loss:
        """Return the timing inputs for a failover from `nodeid` to `target`, if the `lost` members fail now.

        `stop_time` is the service's stop time, or None for the node's slowest service. For `digest`, see
        `Decision.stopped_at`.
        """
        context = self._context
        facts = self._facts
        charters = facts.memory.charters
        survivors = frozenset(context.members) - lost
        keys = (f"runtime.config.totem.{name}" for name in ("token", "consensus", "hold"))
        token, consensus, hold = (context.map.number(key) / 1000 for key in keys)
        loss = Loss(token, consensus, hold, len(survivors), awaits_lease=False)
        if not context.options.votequorum:
            return loss
        loss = loss._replace(
            device_timeout=max(charter.device_ms for charter in charters.each) / 1000,
            needs_device=not charters.is_majority(survivors, with_device=False),
            lease=charters.awaited_lease,
            early_token=context.early_token,
            fence_awaits_lease=self._fences.waits_for_lease(nodeid),
        )
        absence = self._if_lost(nodeid)
        if Use.SERVICES in absence.needs_proof:
            delay = self._fences.boot_wait.time_left(nodeid) + self._fences.race_delay(target, nodeid)
            loss = loss._replace(fence_delay=delay)
            absence = judge(facts, absence.wait._replace(is_cut_off=True))
            # After a fence that leaves the node running, its lease still has to expire.
            if Use.SERVICES in absence.needs_proof or self._fences.fencing.config.always_powers_off(nodeid):
                return loss
        seconds = inf if stop_time is None else stop_time
        stopped_at = Decision(absences={nodeid: absence}).stopped_at(nodeid, seconds, digest)
        return loss._replace(
            awaits_lease=True,
            stop_time=stopped_at - absence.wait.until,
            reset_time=absence.wait.times.reset_ms / 1000,
        )
