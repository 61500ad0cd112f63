"""Deliberate faults: see aisexec.sim.plans.mutations."""

from __future__ import annotations

from aisexec.services import lease, lost_nodes
from aisexec.services.lck import contested, engine, outbox, relocks
from aisexec.services.lck.contested import Contested
from aisexec.services.lck.leaving import Leaving
from aisexec.services.lck.numbers import Numbers
from aisexec.services.lck.requests import Requests
from aisexec.services.lck.table import Table
from aisexec.services.lost_nodes import Claim
from aisexec.sim.plans.mutation import Mutations, Patches
from aisexec.sim.services.lck.program import LckProgram
from aisexec_ipc.jobs import Job

MUTATIONS = Mutations("lck")
mutation = MUTATIONS.add


@mutation("lck-no-lease", "locks of lost nodes are free at once", "lock exclusion")
def _lck_no_lease() -> Patches:
    return [(lost_nodes, "lease", lambda context: 0.0), (lost_nodes, "STOPPING", 0.0)]


@mutation("lck-never-lost", "programs are not told that their locks are lost", "lock exclusion")
def _lck_never_lost() -> Patches:
    return [(lease.Lease, "_look", lambda self: None)]


@mutation("lck-quorum-ignored", "locks are granted whoever has quorum", "lock exclusion")
def _lck_quorum_ignored() -> Patches:
    return [(engine.Lck, "_claim", lambda self: Claim.EVERYTHING)]


@mutation("lck-never-safe", "locks are granted before all nodes know of it", "lock exclusion")
def _lck_never_safe() -> Patches:
    return [(outbox, "SAFE", frozenset())]


@mutation("lck-uncontested", "what a lost node had asked for it cannot have got", "lock exclusion")
def _lck_uncontested() -> Patches:
    return [(Contested, "bars", lambda self, lock, now: False)]


@mutation("lck-forgets-who-waits", "who waits is not served", "lock progress")
def _lck_forgets_who_waits() -> Patches:
    return [(Table, "_next", lambda self, resource: None)]


@mutation("lck-orphans-untold", "a merge needs no help with what programs have left behind", "lock orphans")
def _lck_orphans_untold() -> Patches:
    return [(engine.Lck, "_as_it_is_left", lambda self, lock: lock)]


@mutation("lck-command-outlives", "a wrapper that is killed takes its lock along, and leaves its command",
          "lock exclusion")  # fmt: skip
def _lck_command_outlives() -> Patches:
    return [(LckProgram, "want_kill", LckProgram.want_close)]


@mutation("lck-job-forgotten", "a job is done whenever its lock is free", "jobs once")
def _lck_job_forgotten() -> Patches:
    return [(Job, "is_of_another", lambda self, note, nodeid: False)]


@mutation("lck-nobody-stops", "what a merge drops nobody can use any more", "lock exclusion")
def _lck_nobody_stops() -> Patches:
    return [(contested, "STOPPING", 0.0)]


@mutation("lck-never-in-doubt", "nodes that know nothing grant locks at once", "lock exclusion")
def _lck_never_in_doubt() -> Patches:
    return [(lost_nodes.LostNodes, "doubt", lambda self, remembering, learnt: None)]


@mutation("lck-kept-for-ever", "a lock that was given back is had again at once", "lock exclusion")
def _lck_kept_for_ever() -> Patches:
    return [(relocks.Relocks, "is_free", _is_free)]


def _is_free(self: relocks.Relocks, last: relocks.Unlocked) -> bool:
    self._context.cancel_multicast([last.order])
    return True


@mutation("lck-lease-from-now", "a lease begins when a lock is granted, be that long ago", "lock exclusion")
def _lck_lease_from_now() -> Patches:
    watch = lease.Lease.watch

    def watch_from_now(self: lease.Lease) -> None:
        if not self.runs:
            self._since = self._context.now
        watch(self)

    return [
        (lease.Lease, "watch", watch_from_now),
        (engine.Lck, "_may_have", lambda self: self._leaving is None),
    ]


@mutation("lck-goodbye-at-once", "a node that is stopped gives its locks away first", "lock exclusion")
def _lck_goodbye_at_once() -> Patches:
    return [(Leaving, "_must_wait", False)]


@mutation("lck-granted-after-goodbye", "a node that is stopped gets locks until its end", "lock exclusion",
          "lock progress", "left behind")  # fmt: skip
def _lck_granted_after_goodbye() -> Patches:
    return [
        (Requests, "leave", Requests.tell_all_lost),
        (engine.Lck, "_may_have", lambda self: True),
    ]


@mutation("lck-ghosts", "what was taken back on its way is held all the same", "lock holders")
def _lck_ghosts() -> Patches:
    return [(Requests, "_not_wanted", lambda self, serial: None)]


@mutation("lck-nothing-reserved", "after an outage numbers of locks follow the clocks alone", "lock numbers")
def _lck_nothing_reserved() -> Patches:
    return [(Numbers, "see_to", lambda self, number: "")]


@mutation("lck-own-numbers", "a lock that is had again has a number of its own series", "lock numbers")
def _lck_own_numbers() -> Patches:
    def is_free(self: relocks.Relocks, last: relocks.Unlocked) -> bool:
        free = self._table.held(last.lock.key) is last.lock and self._may_have()
        return free and self._context.cancel_multicast([last.order])

    return [(relocks.Relocks, "is_free", is_free)]


@mutation("lck-lets-go", "with two_node a node loses its locks with its partner", "lock keeps")
def _lck_lets_go() -> Patches:
    return [
        (lost_nodes.LostNodes, "may_keep", lambda self: False),
        (engine.Lck, "_may_be_replaced", True),
    ]


@mutation("lck-takes-all", "with two_node both halves grant everything", "lock exclusion")
def _lck_takes_all() -> Patches:
    grant = Table.grant

    def grant_all(self: Table, time: int, *, allowed: bool, own: bool = False) -> None:
        grant(self, time, allowed=allowed)

    return [(Table, "grant", grant_all)]
