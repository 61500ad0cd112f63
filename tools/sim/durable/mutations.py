"""Planted faults in the catch-up of durable state."""

from __future__ import annotations

from aisexec.journal.journal import Journal
from aisexec.services.durable import agreement, loader
from aisexec.services.durable.states import NO_STATE
from aisexec.services.durable.writer import Record
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("power")


@MUTATIONS.add("durable-copy-in-place", "a node overwrites its old state in parts", "complete state")
def _copy_in_place() -> Patches:
    return [(Journal, "begin_transaction", lambda self: None)]


@MUTATIONS.add("durable-old-state-unread", "a node that crashed during a copy starts empty", "go-on bound")
def _old_state_unread() -> Patches:
    record_of = loader.record_of

    def without_old_state(record: Record) -> Record:
        return record if record.complete else record._replace(state=NO_STATE)

    return [(loader, "record_of", lambda entries: without_old_state(record_of(entries)))]


@MUTATIONS.add("durable-one-disk", "one disk of three commits while a second catches up", "two disks")
def _one_disk() -> Patches:
    return [(agreement, "needs_second_disk", lambda *_: False)]
