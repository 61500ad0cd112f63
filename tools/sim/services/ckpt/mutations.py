"""Planted faults in checkpoints and durable state: see aisexec_tools.sim.plans.mutations."""

from __future__ import annotations

from collections import Counter
from typing import Any

from aisexec.services.data.ckpt import codec, discards, expiry, merge, partition, persistence
from aisexec.services.data.ckpt import engine as ckpt
from aisexec.services.data.ckpt.follower import Follower
from aisexec.services.data.ckpt.missing import Missing
from aisexec.services.data.ckpt.ops import DONE, OPERATIONS
from aisexec.services.data.ckpt.reading import Reading
from aisexec.services.data.ckpt.redirection import Redirection
from aisexec.services.data.ckpt.requests import Requests
from aisexec.services.data.ckpt.scheduler import Scheduler
from aisexec.services.data.ckpt.state import includes
from aisexec.services.data.ckpt.uploading import Uploading
from aisexec.services.data.ckpt.user import Handle
from aisexec.services.durable import agreement, view_change
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CKPT_OVERWRITE_REQUEST, CkptRequest
from aisexec_tools.sim.plans.mutation import Mutations, Patches
from aisexec_tools.sim.services.ckpt.program import LONG

MUTATIONS = Mutations("ckpt")
mutation = MUTATIONS.add


@mutation("ckpt-write-lost", "overwrites are acknowledged but not applied", "checkpoint durability")
def _ckpt_write_lost() -> Patches:
    return [(ckpt, "OPERATIONS", {**OPERATIONS, CkptRequest.OVERWRITE: lambda *operation: DONE})]


@mutation("ckpt-never-safe", "changes are acknowledged before all nodes have them",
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


@mutation("ckpt-refused-but-done", "sections are created, and then refused", "checkpoint changes once")
def _ckpt_refused_but_done() -> Patches:
    exact = OPERATIONS[CkptRequest.SECTION_CREATE]

    def refuse(*operation: Any) -> Any:
        exact(*operation)
        return CsError.NO_SPACE, b""

    return [(ckpt, "OPERATIONS", {**OPERATIONS, CkptRequest.SECTION_CREATE: refuse})]


@mutation("ckpt-discard-unreported", "no client learns that a merge has discarded its changes",
          "checkpoint discards")  # fmt: skip
def _ckpt_discard_unreported() -> Patches:
    return [(discards, "report_discarded", lambda *_: None)]


@mutation("ckpt-kept-section", "nodes with odd ids do not delete sections", "checkpoint agreement")
def _ckpt_kept_section() -> Patches:
    content = ckpt.Ckpt._section_handler

    def version_only(checkpoint: Any, message: bytes, nodeid: int, serial: int, time: int) -> Any:
        checkpoint.changed(nodeid, serial, time)
        return DONE

    def keep(self: ckpt.Ckpt, function: int, operation: Any) -> Any:
        odd = function == CkptRequest.SECTION_DELETE and self.context.nodeid % 2
        return content(self, function, version_only if odd else operation)

    return [(ckpt.Ckpt, "_section_handler", keep)]


@mutation("ckpt-never-closed", "the checkpoints of dead clients are never closed", "references",
          "left behind")  # fmt: skip
def _ckpt_never_closed() -> Patches:
    return [(Requests, "disconnected", lambda self, client: self.users.pop(client.id))]


@mutation("ckpt-no-clock", "the expiry timer does nothing", "left behind")
def _ckpt_no_clock() -> Patches:
    return [(expiry.Expiry, "_on_alarm", lambda self: None)]


@mutation("ckpt-in-a-hurry", "checkpoints are deleted at the last close, ignoring their retention",
          "checkpoint retention")  # fmt: skip
def _ckpt_in_a_hurry() -> Patches:
    return [(expiry, "_idle_until", lambda checkpoint: checkpoint.idle_since)]


@mutation("ckpt-oldest-wins", "a merge keeps the older version of a checkpoint",
          "checkpoint merging", "checkpoint agreement")  # fmt: skip
def _ckpt_oldest_wins() -> Patches:
    def is_newer(candidate: Any, other: Any) -> bool:
        return candidate is not other and includes(candidate.head.version, other.head.version)

    return [(merge, "_is_older", is_newer)]


@mutation("ckpt-names-first", "in a merge, a deleted checkpoint takes the name from its successor",
          "checkpoint merging", profile="merges")  # fmt: skip
def _ckpt_names_first() -> Patches:
    return [(merge, "_nameless", lambda *known: set())]


@mutation("ckpt-quorum-ignored", "a merge ignores which partition had quorum",
          "checkpoint quorum", profile="merges")  # fmt: skip
def _ckpt_quorum_ignored() -> Patches:
    return [(merge, "with_newest", lambda versions, change_of: list(versions))]


@mutation("ckpt-goes-on", "a node without quorum acknowledges changes", "checkpoint quorum", profile="merges")
def _ckpt_goes_on() -> Patches:
    return [(partition, "read_partition", lambda map: False)]


@mutation("ckpt-answers-at-the-break", "changes are acknowledged in a transitional configuration",
          "checkpoint quorum", profile="merges")  # fmt: skip
def _ckpt_answers_at_the_break() -> Patches:
    return [(ckpt.Ckpt, "on_configuration", lambda self, change: self._quorum.end())]


@mutation("ckpt-changes-unreported", "followers do not learn of changed sections",
          "checkpoint following", profile="power")  # fmt: skip
def _ckpt_changes_unreported() -> Patches:
    return [(Follower, "note", lambda self, key: None)]


@mutation("ckpt-no-reset", "followers do not learn that a merge has replaced the checkpoint",
          "checkpoint following", profile="power")  # fmt: skip
def _ckpt_no_reset() -> Patches:
    exact = Follower.attach

    def attach(self: Follower, checkpoint: Any) -> None:
        changed = self._changed
        exact(self, checkpoint)
        self._changed = changed

    return [(Follower, "attach", attach)]


@mutation("ckpt-upload-in-place", "the first piece of an upload replaces the section", "checkpoint atomicity")
def _ckpt_upload_in_place() -> Patches:
    exact = ckpt.Ckpt._on_upload

    def on_upload(self: ckpt.Ckpt, nodeid: int, message: bytes) -> None:
        exact(self, nodeid, message)
        piece = codec.unpack_upload(message)
        for checkpoint in self.registry.table:
            if piece.offset == 0 and (section := checkpoint.sections.get(LONG)) is not None:
                data = bytes(piece.data[CKPT_OVERWRITE_REQUEST.size + len(LONG) :])
                checkpoint.used += len(data) - section.size
                section.data, section.size = data, len(data)

    return [(ckpt.Ckpt, "_on_upload", on_upload)]


@mutation("ckpt-read-unpinned", "each piece of a long read shows the newest version", "checkpoint atomicity")
def _ckpt_read_unpinned() -> Patches:
    exact = Reading._read_pinned

    def read_pinned(self: Reading, user: Any, message: bytes) -> None:
        for handle in user.handles.values():
            if handle.checkpoint is not None and handle.checkpoint.incoming is None:
                self.pins.pin(user.id, handle.checkpoint, [LONG], self._context.now)
        exact(self, user, message)

    return [(Reading, "_read_pinned", read_pinned)]


@mutation("ckpt-upload-kept", "the pieces of a dead client are never freed", "left behind")
def _ckpt_upload_kept() -> Patches:
    return [(Uploading, "abort", lambda self, client: None)]


@mutation("ckpt-handle-stays-dead", "a handle is not attached again when its checkpoint returns",
          "checkpoint handles")  # fmt: skip
def _ckpt_handle_stays_dead() -> Patches:
    exact = Handle.move_to

    def move_to(self: Handle, checkpoint: Any) -> None:
        exact(self, None if self.checkpoint is None else checkpoint)

    return [(Handle, "move_to", move_to)]


@mutation("ckpt-missing-is-empty", "a node answers for a checkpoint that it lacks as for a missing section",
          "durable checkpoints", "checkpoint handles", profile="power")  # fmt: skip
def _ckpt_missing_is_empty() -> Patches:
    exact = Scheduler.usable

    def usable(self: Scheduler, user: Any, message: bytes, handle: Any, *more: Any, **options: Any) -> Any:
        if handle is None or handle.checkpoint is not None:
            return exact(self, user, message, handle, *more, **options)
        self.refuse(user, message, CsError.NOT_EXIST)
        return None

    return [(Scheduler, "usable", usable)]


@mutation("ckpt-missing-is-lost", "calls do not wait for a checkpoint that an absent node has",
          "checkpoint handles")  # fmt: skip
def _ckpt_missing_is_lost() -> Patches:
    return [(Missing, "_is_lost", lambda self, absence, has_quorum: True)]


@mutation("ckpt-missing-name-free", "an open replaces a checkpoint that an absent node has",
          "checkpoint handles")  # fmt: skip
def _ckpt_missing_name_free() -> Patches:
    return [(Missing, "refuses_name", lambda self, name: False)]


@mutation("ckpt-waiting-not-open", "a handle that waits for its checkpoint does not count as open",
          "references")  # fmt: skip
def _ckpt_waiting_not_open() -> Patches:
    return [(Redirection, "count_detached", lambda self: Counter())]


@mutation("durable-answers-early", "durable changes are acknowledged before they are on any disk",
          "durable checkpoints", profile="power")  # fmt: skip
def _durable_answers_early() -> Patches:
    return [(persistence.Persistence, "wait", lambda self, one, error=CsError.OK: self._answer(one, error))]


@mutation("durable-anybody-goes-on", "durable state resumes without waiting for absent nodes",
          "durable checkpoints", profile="power")  # fmt: skip
def _durable_anybody_goes_on() -> Patches:
    decide = view_change.decide
    return [(agreement, "decide", lambda *arguments: decide(*arguments)._replace(may_resume=True))]
