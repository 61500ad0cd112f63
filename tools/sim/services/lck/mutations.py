"""Planted bugs in the lock service that the checkers must find; see aisexec_tools.sim.plans.mutations."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.base import lease
from aisexec.services.data.lck import engine, outbox, quarantine, relocks
from aisexec.services.data.lck.doubts import Doubts
from aisexec.services.data.lck.leaving import Leaving
from aisexec.services.data.lck.numbers import Numbers, TokenClock
from aisexec.services.data.lck.requests import Requests
from aisexec.services.data.lck.table import Table
from aisexec.services.ledger.decision import Claim, Decision
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.plans.ledger_faults import keeps_nothing, never_waits, no_lease, trusts_the_table
from aisexec_tools.sim.plans.mutation import Mutations, Patches
from aisexec_tools.sim.services.lck.program import LckProgram
from libais.lck._cron import Job

MUTATIONS = Mutations("lck")
mutation = MUTATIONS.add


@mutation("lck-no-lease", "locks of lost nodes are free at once", "lock exclusion")
def _lck_no_lease() -> Patches:
    return no_lease()


@mutation("lck-never-lost", "clients are not told that their locks are lost", "lock exclusion")
def _lck_never_lost() -> Patches:
    return [(lease.Lease, "_on_timer", lambda self: None)]


@mutation("lck-quorum-ignored", "locks are granted without quorum", "lock exclusion")
def _lck_quorum_ignored() -> Patches:
    return [(Decision, "claim", lambda self, use: Claim.EVERYTHING)]


@mutation("lck-never-safe", "locks are granted without safe delivery", "lock exclusion")
def _lck_never_safe() -> Patches:
    return [(outbox, "SAFE", frozenset())]


@mutation("lck-doubt-waiting", "a lost node's waiting request leaves a lock free", "lock exclusion")
def _lck_doubt_waiting() -> Patches:
    on_transitional = Doubts.on_transitional

    def only_held(self: Doubts, left: Iterable[int], stayed: Iterable[int]) -> None:
        on_transitional(self, left, stayed)
        self._requested = {one.name for one, lock in self._table if lock.number and lock.key.nodeid in left}

    return [(Doubts, "on_transitional", only_held)]


@mutation("lck-doubt-late", "a request in the transitional configuration leaves a lock free",
          "lock exclusion")  # fmt: skip
def _lck_doubt_late() -> Patches:
    return [(Doubts, "on_late_request", lambda self, nodeid, name: None)]


@mutation("lck-doubt-exclusive", "a shared holder rules out a grant to a lost node", "lock exclusion")
def _lck_doubt_exclusive() -> Patches:
    def is_held(self: Doubts, name: bytes) -> bool:
        resource = self._table.resources.get(name)
        return resource is not None and any(key.nodeid in self._stayed for key in resource.held)

    return [(Doubts, "_is_excluded", is_held)]


@mutation("lck-doubt-stayed", "a holder that was lost too rules out a grant", "lock exclusion")
def _lck_doubt_stayed() -> Patches:
    on_transitional = Doubts.on_transitional

    def all_stayed(self: Doubts, left: Iterable[int], stayed: Iterable[int]) -> None:
        on_transitional(self, left, [*left, *stayed])
        self._ungranted = set(self._requested)

    return [(Doubts, "on_transitional", all_stayed)]


@mutation("lck-doubt-sent", "a holder that has sent its release rules out a grant", "lock exclusion")
def _lck_doubt_sent() -> Patches:
    on_transitional = Doubts.on_transitional

    def decide_at_once(self: Doubts, left: Iterable[int], stayed: Iterable[int]) -> None:
        on_transitional(self, left, stayed)
        self._requested = {name for name in self._requested if not self._is_excluded(name)}

    return [(Doubts, "on_transitional", decide_at_once)]


@mutation("lck-doubt-dropped", "a lock that a merge has dropped is free", "lock exclusion")
def _lck_doubt_dropped() -> Patches:
    return [(Doubts, "on_merge", lambda self, dropped: None)]


@mutation("lck-joins-empty", "a node that joins keeps its own empty table", "lock exclusion")
def _lck_joins_empty() -> Patches:
    return [(Table, "replace", lambda self, resources: None)]


@mutation("lck-table-as-report", "a ring passes on the locks that its table shows", "lock exclusion")
def _lck_table_as_report() -> Patches:
    return trusts_the_table()


@mutation("lck-waits-for-nothing", "a ring with quorum never resumes granting", "lock progress")
def _lck_waits_for_nothing() -> Patches:
    return [(Table, "set_granting", lambda self, time, **_: None)]


@mutation("lck-forgets-who-waits", "waiting requests are never granted", "lock progress")
def _lck_forgets_who_waits() -> Patches:
    return [(Table, "_next", lambda self, resource: None)]


@mutation("lck-orphans-untold", "orphan flags are not adjusted for a merge", "lock orphans")
def _lck_orphans_untold() -> Patches:
    return [(engine.Lck, "_for_exchange", lambda self, lock: lock)]


@mutation("lck-command-outlives", "killing the wrapper releases the lock but not the command",
          "lock exclusion")  # fmt: skip
def _lck_command_outlives() -> Patches:
    return [(LckProgram, "want_kill", LckProgram.want_close)]


@mutation("lck-job-forgotten", "a job runs whenever its lock is free", "jobs once")
def _lck_job_forgotten() -> Patches:
    return [(Job, "was_run_elsewhere", lambda self, note, nodeid: False)]


@mutation("lck-nobody-stops", "holders dropped by a merge get no time to stop", "lock exclusion")
def _lck_nobody_stops() -> Patches:
    # The ledger gives the clients of a restarted daemon the same time, which would hide the fault.
    return [(quarantine, "STOPPING", 0.0), (Ledger, "wait_for_clients", lambda self, until: None)]


@mutation("lck-never-in-doubt", "restarted nodes grant locks without a grace period", "lock exclusion")
def _lck_never_in_doubt() -> Patches:
    return never_waits()


@mutation("lck-kept-for-ever", "a released lock can always be retaken locally", "lock exclusion")
def _lck_kept_for_ever() -> Patches:
    return [(relocks.Relocks, "try_retake", _try_retake)]


def _try_retake(self: relocks.Relocks, last: relocks.Unlocked) -> bool:
    self._context.cancel_multicast([last.encoded])
    return True


@mutation("lck-lease-from-now", "a lease starts when the grant is processed, however late", "lock exclusion")
def _lck_lease_from_now() -> Patches:
    watch = lease.Lease.start

    def watch_from_now(self: lease.Lease) -> None:
        if not self.is_running:
            self._since = self._context.now
        watch(self)

    return [
        (lease.Lease, "start", watch_from_now),
        (engine.Lck, "_can_rely_on_grants", lambda self: self._leaving is None),
    ]


@mutation("lck-goodbye-at-once", "a stopping node does not wait for its holders", "lock exclusion")
def _lck_goodbye_at_once() -> Patches:
    return [(Leaving, "_must_wait", False)]


@mutation("lck-granted-after-goodbye", "a stopping node still gets locks", "lock exclusion", "lock progress")
def _lck_granted_after_goodbye() -> Patches:
    return [
        (Requests, "leave", Requests.notify_all_lost),
        (engine.Lck, "_can_rely_on_grants", lambda self: True),
    ]


@mutation("lck-stays-after-leave", "the handles of a node that has left stay open", "left behind",
          "references")  # fmt: skip
def _lck_stays_after_goodbye() -> Patches:
    return [(Table, name, lambda self, nodeid, time: None) for name in ("leave", "expire")]


@mutation("lck-ghosts", "a request cancelled in flight still gets a holder", "lock holders")
def _lck_ghosts() -> Patches:
    return [(Requests, "_cancel", lambda self, serial: None)]


@mutation("lck-nothing-reserved", "fencing tokens are not reserved on disk", "lock numbers")
def _lck_nothing_reserved() -> Patches:
    return [(Numbers, "reserve", lambda self, number: "")]


@mutation("lck-lead-forgotten", "fencing tokens that are ahead of the clock ignore it", "lock numbers")
def _lck_lead_forgotten() -> Patches:
    return [(TokenClock, "read", lambda self, time: time // 1000)]


@mutation("lck-own-numbers", "a retaken lock ignores later fencing tokens", "lock numbers")
def _lck_own_numbers() -> Patches:
    def try_retake(self: relocks.Relocks, last: relocks.Unlocked) -> bool:
        free = self._table.held(last.lock.key) is last.lock and self._can_rely_on_grants()
        return free and self._context.cancel_multicast([last.encoded])

    return [(relocks.Relocks, "try_retake", try_retake)]


@mutation("lck-lets-go", "with two_node a node loses its locks when its peer is lost", "lock keeps")
def _lck_lets_go() -> Patches:
    return keeps_nothing()


@mutation("lck-takes-all", "with two_node both halves grant everything", "lock exclusion")
def _lck_takes_all() -> Patches:
    grant = Table.set_granting

    def grant_all(self: Table, time: int, *, allowed: bool, **restrictions: bool) -> None:
        grant(self, time, allowed=allowed)

    return [(Table, "set_granting", grant_all)]
