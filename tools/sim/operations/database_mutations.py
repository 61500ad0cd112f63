"""Planted faults for the checkers of replicated databases. Each takes out one rule about positions."""

from __future__ import annotations

from aisexec.services.failover.amf.cluster.keeping_up import KeepingUp
from aisexec.services.failover.amf.positions import mariadb
from aisexec.services.failover.amf.table import elections, last_position
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("database")
mutation = MUTATIONS.add

HELD_ROWS = "held rows"


@mutation("backlog-not-awaited", "a replica gets post-demote before it has applied its relay log", HELD_ROWS)
def _backlog_not_awaited() -> Patches:
    return [(last_position, "_is_exempt", lambda table, unit: True)]


@mutation("lag-stays-current", "a replica that receives nothing stays current", HELD_ROWS)
def _lag_stays_current() -> Patches:
    return [(KeepingUp, "_has_fallen", lambda *about, **more: False)]


@mutation("restarted-replica-elected", "a replica that has lost its relay log is promoted", HELD_ROWS)
def _restarted_replica_elected() -> Patches:
    return [(elections._Electorate, "_has_restarted", lambda self, unit: False)]


@mutation("election-awaits-stale", "the last primary waits for absent stale replicas", "needless stops")
def _election_awaits_stale() -> Patches:
    usual = elections._Electorate._missing

    def missing(self: elections._Electorate) -> elections.Election | None:
        absent = tuple(unit for unit in self._units if unit not in (*self._running, *self._current))
        return elections.Election(cause=elections.Cause.MISSING, units=absent) if absent else usual(self)

    return [(elections._Electorate, "_missing", missing)]


@mutation("advice-ignores-losses", "the status offers the replicas in the order of their nodes", "least loss")
def _advice_ignores_losses() -> Patches:
    return [(mariadb, "lacking", lambda position, goal: 0)]


@mutation("score-outranks-offset", "the Redis replica with the best score wins although it lags", HELD_ROWS)
def _score_outranks_offset() -> Patches:
    return [(elections, "_behind", lambda table, group, candidates: set())]
