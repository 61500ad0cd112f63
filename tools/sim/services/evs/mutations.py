"""Planted bugs in the EVS service that the checkers must find; see aisexec_tools.sim.plans.mutations."""

from __future__ import annotations

from typing import Any

from aisexec.services.data.evs import engine as evs
from aisexec.totem.types import Configuration
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("evs")
mutation = MUTATIONS.add


@mutation("evs-never-safe", "safe multicasts are sent as agreed", "evs sending")
def _evs_never_safe() -> Patches:
    multicast, changed = evs.Evs._multicast, evs.Evs._changed

    def one_by_one(self: evs.Evs, *arguments: Any) -> None:
        changed(self, *arguments)
        self.heads.clear()

    return [(evs.Evs, "_multicast", lambda self, head, body, guarantee: multicast(self, head, body, 2)),
            (evs.Evs, "_changed", one_by_one)]  # fmt: skip


@mutation("evs-first-only", "only the first client in a group receives its messages", "evs events")
def _evs_first_only() -> Patches:
    receivers = evs.Evs.receivers
    return [(evs.Evs, "receivers", lambda self, keys: receivers(self, keys)[:1])]


@mutation("evs-no-transitional", "clients receive only regular configurations", "evs events")
def _evs_no_transitional() -> Patches:
    tell = evs.Evs.on_configuration

    def skip(self: evs.Evs, change: Configuration) -> None:
        if not change.transitional:
            tell(self, change)

    return [(evs.Evs, "on_configuration", skip)]


@mutation("evs-answers-twice", "joins and leaves are answered twice", "answers")
def _evs_answers_twice() -> Patches:
    changed = evs.Evs._changed

    def again(self: evs.Evs, client: evs.EvsClient, request: Any, error: Any) -> None:
        changed(self, client, request, error)
        changed(self, client, request, error)

    return [(evs.Evs, "_changed", again)]
