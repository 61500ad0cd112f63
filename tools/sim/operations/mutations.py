"""Planted faults for the operator's checkers. Each takes out the fix of a fault that real nodes have had."""

from __future__ import annotations

from dataclasses import replace
from importlib import import_module
from typing import Any

from aisexec.services.failover.amf.admin import what_if
from aisexec.services.failover.amf.health import observer, service_failed
from aisexec.services.failover.amf.table import elections
from aisexec.services.fencing.boot_wait import BootWait
from aisexec.services.ledger import changes, decision, terms
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.explanations import Explanations
from aisexec.services.ledger.facts import Facts, Wait
from aisexec_ipc.status.advice import Advice
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("operator")
mutation = MUTATIONS.add

NEXT_STEPS, TRUE_HEALTH = "next steps", "healthy fails over"


def _membership() -> Any:
    """Import `aisctl node remove` late, because other plans do not need the commands."""
    return import_module("aisexec_tools.aisctl.membership")


def forgets_removed_nodes() -> Patches:
    """Let `node remove` confirm nothing, and hide the removed nodes from the status and from confirm-off."""
    return [(_membership(), "_confirm_off", lambda *node: None), (Explanations, "missed", lambda self: set())]


@mutation("voter-releases-unfenced", "a member's own file says which nodes need a fence", "failover fences")
def _voter_releases_unfenced() -> Patches:
    unfenced = decision.unfenced

    def by_own_file(facts: Facts, wait: Wait) -> Use:
        return unfenced(facts, wait) & (Use.ALL if wait.nodeid in facts.services.hosts else ~Use.SERVICES)

    return [(decision, "unfenced", by_own_file)]


@mutation("voter-fences-in-maintenance", "a member's own table says which nodes are spared", "maintenance")
def _voter_fences_in_maintenance() -> Patches:
    def by_own_table(self: Facts, nodeid: int) -> bool:
        return not self.services.in_maintenance.isdisjoint((0, nodeid))

    return [(Facts, "is_in_maintenance", by_own_table)]


@mutation("one-lease-to-boot", "a booting node is fenced after one lease, as in 1.8.0", "time to boot")
def _one_lease_to_boot() -> Patches:
    return [(BootWait, "time_left", lambda self, nodeid: 0.0)]


@mutation("shutdown-counts-as-loss", "a node that was seen to shut down gets no time to boot", "time to boot")
def _shutdown_counts_as_loss() -> Patches:
    on_configuration = BootWait.on_configuration
    return [(BootWait, "on_configuration", lambda self, change, stopping: on_configuration(self, change, ()))]


@mutation("removed-majority-awaited", "the cluster waits for removed nodes that no command knows", NEXT_STEPS)
def _removed_majority_awaited() -> Patches:
    return forgets_removed_nodes()


@mutation("removed-peer-awaited", "a node that is removed before confirm-off keeps its services", NEXT_STEPS)
def _removed_peer_awaited() -> Patches:
    return forgets_removed_nodes()


@mutation("charter-needs-every-disk", "a full disk keeps maintenance in force, unnoticed", TRUE_HEALTH)
def _charter_needs_every_disk() -> Patches:
    def is_on_every_disk(facts: Facts, *_: object) -> bool:
        return all(status.stored == facts.ring.changes for status in facts.ring.statuses.values())

    return [(changes, "is_stored", is_on_every_disk), (observer, "disk_problems", lambda *known: ())]


@mutation("doubt-spreads", "one new disk makes a majority of intact ones need proof", NEXT_STEPS)
def _doubt_spreads() -> Patches:
    return [(terms, "are_intact", lambda facts, charters: False)]


@mutation("left-node-cannot-be-fenced", "the status has no way around a fence that fails", NEXT_STEPS)
def _left_node_cannot_be_fenced() -> Patches:
    return [(Explanations, "way_out", lambda self, nodeid: self.bring_back([nodeid]))]


@mutation("remove-keeps-timing", "two nodes keep the early_token of three", TRUE_HEALTH)
def _remove_keeps_timing() -> Patches:
    return [(_membership(), "_without_early_ring", lambda file, before: None)]


@mutation("what-if-trusts-broken-fence", "what-if counts on a fence that fails its test", TRUE_HEALTH)
def _what_if_trusts_broken_fence() -> Patches:
    return [(what_if, "_in_effect", lambda view, nodeid, release: release)]


@mutation("election-awaited-forever", "the status offers no way out of a wait for a primary", NEXT_STEPS)
def _election_awaited_forever() -> Patches:
    return [(service_failed, "awaits_election", lambda service: None)]


@mutation("election-among-fewer", "a primary is chosen without a current replica's position", "lost rows")
def _election_among_fewer() -> Patches:
    return [(elections._Electorate, "_missing", lambda self: None)]


@mutation("go-on-unmarked", "the status does not say that go-on can lose data", NEXT_STEPS)
def _go_on_unmarked() -> Patches:
    describe = Explanations.describe_durable_wait

    def unmarked(self: Explanations, *nodes: str) -> tuple[str, Advice]:
        reason, advice = describe(self, *nodes)
        plain = (tuple(replace(step, may_lose_data=False) for step in steps) for steps in advice.alternatives)
        return reason, Advice(tuple(plain))

    return [(Explanations, "describe_durable_wait", unmarked)]
