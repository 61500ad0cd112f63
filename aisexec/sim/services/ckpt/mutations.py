"""Deliberate faults: see aisexec.sim.plans.mutations."""

from __future__ import annotations

from typing import Any

from aisexec.services.ckpt import engine as ckpt
from aisexec.services.ckpt import expiry, keeping, merge
from aisexec.services.ckpt.ops import DONE, OPERATIONS
from aisexec.services.ckpt.requests import Requests
from aisexec.services.ckpt.state import includes
from aisexec.services.durable import agreement, succession
from aisexec.sim.plans.mutation import Mutations, Patches
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CkptRequest

MUTATIONS = Mutations("ckpt")
mutation = MUTATIONS.add


@mutation("ckpt-write-lost", "overwrites are answered and not done", "checkpoint durability")
def _ckpt_write_lost() -> Patches:
    return [(ckpt, "OPERATIONS", {**OPERATIONS, CkptRequest.OVERWRITE: lambda *operation: DONE})]


@mutation("ckpt-never-safe", "programs are answered before all nodes have their changes",
          "checkpoint failover")  # fmt: skip
def _ckpt_never_safe() -> Patches:
    return [(ckpt, "read_guarantee", lambda map: False)]


@mutation("ckpt-twice", "sections without an id are created twice", "checkpoint changes once")
def _ckpt_twice() -> Patches:
    exact = OPERATIONS[CkptRequest.SECTION_CREATE]

    def again(*operation: Any) -> Any:
        exact(*operation)
        return exact(*operation)

    return [(ckpt, "OPERATIONS", {**OPERATIONS, CkptRequest.SECTION_CREATE: again})]


@mutation("ckpt-kept-section", "nodes with odd numbers do not delete sections", "checkpoint agreement")
def _ckpt_kept_section() -> Patches:
    content = ckpt.Ckpt._content

    def only_said(checkpoint: Any, message: bytes, nodeid: int, serial: int, time: int) -> Any:
        checkpoint.changed(nodeid, serial, time)
        return DONE

    def keep(self: ckpt.Ckpt, function: int, operation: Any) -> Any:
        odd = function == CkptRequest.SECTION_DELETE and self.context.nodeid % 2
        return content(self, function, only_said if odd else operation)

    return [(ckpt.Ckpt, "_content", keep)]


@mutation("ckpt-never-closed", "checkpoints that dead programs had open stay open", "references",
          "left behind")  # fmt: skip
def _ckpt_never_closed() -> Patches:
    return [(Requests, "disconnected", lambda self, client: self.users.pop(client.id))]


@mutation("ckpt-no-clock", "nobody looks whose time has come", "left behind")
def _ckpt_no_clock() -> Patches:
    return [(expiry.Expiry, "_look", lambda self: None)]


@mutation("ckpt-in-a-hurry", "checkpoints end with the last close, whatever their retention duration",
          "checkpoint retention")  # fmt: skip
def _ckpt_in_a_hurry() -> Patches:
    return [(expiry, "_idle_until", lambda checkpoint: checkpoint.idle_since)]


@mutation("ckpt-oldest-wins", "when nodes meet, the older version of a checkpoint is kept",
          "checkpoint merging", "checkpoint agreement")  # fmt: skip
def _ckpt_oldest_wins() -> Patches:
    def is_newer(candidate: Any, other: Any) -> bool:
        return candidate is not other and includes(candidate.head.version, other.head.version)

    return [(merge, "_is_older", is_newer)]


@mutation("ckpt-names-first", "a checkpoint that one side has deleted takes the name of its successor",
          "checkpoint merging", profile="merges")  # fmt: skip
def _ckpt_names_first() -> Patches:
    return [(merge, "_nameless", lambda *known: set())]


@mutation("ckpt-quorum-ignored", "checkpoints that nodes have changed apart are chosen whoever had quorum",
          "checkpoint quorum", profile="merges")  # fmt: skip
def _ckpt_quorum_ignored() -> Patches:
    return [(merge, "with_newest", lambda versions, change_of: list(versions))]


@mutation("ckpt-answers-at-the-break", "changes are answered though the ring has just broken",
          "checkpoint quorum", profile="merges")  # fmt: skip
def _ckpt_answers_at_the_break() -> Patches:
    return [(ckpt.Ckpt, "configuration", lambda self, change: self._quorum.end())]


@mutation("durable-answers-early", "changes of durable checkpoints are answered before they are on any disk",
          "durable checkpoints", profile="power")  # fmt: skip
def _durable_answers_early() -> Patches:
    return [(keeping.Keeping, "wait", lambda self, one, error=CsError.OK: self._answer(one, error))]


@mutation("durable-anybody-goes-on", "nodes go on with the durable state that they have, whoever is missing",
          "durable checkpoints", profile="power")  # fmt: skip
def _durable_anybody_goes_on() -> Patches:
    decide = succession.decide
    return [(agreement, "decide", lambda *told: decide(*told)._replace(may_go_on=True))]
