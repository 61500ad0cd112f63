"""Planted faults for the checkers of edited clusters."""

from __future__ import annotations

from aisexec.config.types.resources import ResourceKey
from aisexec.services.failover.amf.runner import waits
from aisexec.services.failover.amf.table.data_sets import DataSet
from aisexec_tools.sim.edits import newest_data, one_holder, undisturbed, unrelated
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("edits")


@MUTATIONS.add("edit-trusts-spelling", "a new step waits only for an equal key", one_holder.PROPERTY)
def _trusts_spelling() -> Patches:
    return [(ResourceKey, "family", property(lambda key: key))]


@MUTATIONS.add("edit-waits-for-all", "a new step waits for leftovers of every kind", unrelated.PROPERTY)
def _waits_for_all() -> Patches:
    return [(ResourceKey, "family", property(lambda key: ()))]


@MUTATIONS.add("edit-ignores-dependent", "a change restarts a dependent in maintenance", undisturbed.PROPERTY)
def _ignores_dependent() -> Patches:
    return [(waits, "may_change", lambda unit: None)]


@MUTATIONS.add("edit-record-by-name", "a renamed service gets a new record of replicas", newest_data.PROPERTY)
def _record_by_name() -> Patches:
    return [(DataSet, "may_be", DataSet.has_name_of)]
