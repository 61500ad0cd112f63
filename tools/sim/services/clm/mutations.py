"""Planted bugs in the membership service that the checkers must find; see `plans.mutations`."""

from __future__ import annotations

from typing import Any

from aisexec.services.data.clm import engine as clm
from aisexec.services.data.clm.view import next_view
from aisexec_ipc.layouts.clm import ClmChange
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("clm")
mutation = MUTATIONS.add


@mutation("clm-forgotten", "a view has two members at most", "cluster views")
def _clm_forgotten() -> Patches:
    exact = next_view
    return [(clm, "next_view", lambda number, members, *rest: exact(number, members[:2], *rest))]


@mutation("clm-silent-leave", "clients are notified of joins but not of leaves",
          "cluster tracking")  # fmt: skip
def _clm_silent_leave() -> Patches:
    tell = clm.Clm._notify_changes

    def forget(self: clm.Clm, notifications: Any) -> None:
        if any(item.change == ClmChange.JOINED for item in notifications):
            tell(self, notifications)

    return [(clm.Clm, "_notify_changes", forget)]
