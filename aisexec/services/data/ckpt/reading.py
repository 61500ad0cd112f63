"""Serves the requests that the local copy answers: reads, iterations and reports of changes.

With quorum, a read of a durable checkpoint waits only for the changes that came before it, so continuous
writes cannot starve it. <!-- promise: ckpt-reads-finish -->
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt import queries
from aisexec.services.data.ckpt.following import Following
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.data.ckpt.pins import Pins
from aisexec.services.data.ckpt.queries import requested_checkpoint
from aisexec.services.data.ckpt.scheduler import Handler, Scheduler
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.user import Answer, Iteration, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHANGES_REQUEST,
    CKPT_FOLLOW_RESPONSE,
    CKPT_IDENTIFY_RESPONSE,
    CKPT_ITERATION_INITIALIZE_REQUEST,
    CKPT_ITERATION_REQUEST,
    CKPT_VECTORS_REQUEST,
    CkptFollowResponse,
    CkptIdentifyResponse,
    CkptOpenFlag,
    CkptRequest,
    unpack_vectors,
)

Query = Callable[[User, Checkpoint, bytes], Answer]
IterationStep = Callable[[Iteration, Checkpoint, int], Answer]


class Reading:
    """The handlers of the requests that change no checkpoint."""

    def __init__(self, context: Context, scheduler: Scheduler, following: Following, outbox: Outbox) -> None:
        self._context = context
        self._scheduler = scheduler
        self._following = following
        self._outbox = outbox
        self.pins = Pins()

    def handlers(self) -> dict[int, Handler]:
        """Return the handlers by request id."""
        return {
            CkptRequest.STATUS_GET: self._query(queries.status, requested_checkpoint),
            CkptRequest.FIRST_SECTION: self._query(queries.first_section, requested_checkpoint),
            CkptRequest.ITERATION_INITIALIZE: self._query(
                queries.iteration_initialize,
                lambda message: CKPT_ITERATION_INITIALIZE_REQUEST.unpack(message).checkpoint,
            ),
            CkptRequest.ITERATION_NEXT: self._iteration_step(queries.iteration_next),
            CkptRequest.ITERATION_READ: self._iteration_step(queries.iteration_read),
            CkptRequest.ITERATION_FINALIZE: self._iteration_finalize,
            CkptRequest.READ: self._query(queries.read, _checkpoint_of_vectors, CkptOpenFlag.READ),
            CkptRequest.PIN: self._query(self._pin, _checkpoint_of_vectors, CkptOpenFlag.READ),
            CkptRequest.READ_PINNED: self._read_pinned,
            CkptRequest.UNPIN: self._unpin,
            CkptRequest.IDENTIFY: self._identify,
            CkptRequest.FOLLOW: self._follow,
            CkptRequest.CHANGES: self._changes,
            CkptRequest.READ_SECTIONS: self._query(
                queries.read_sections, requested_checkpoint, CkptOpenFlag.READ
            ),
        }

    def _identify(self, user: User, message: bytes) -> None:
        handle = user.handles.get(requested_checkpoint(message))
        if handle is None:
            self._scheduler.refuse(user, message, CsError.BAD_HANDLE)
            return
        handle.is_identified = True
        layout = CKPT_IDENTIFY_RESPONSE
        response = CkptIdentifyResponse(CkptRequest.IDENTIFY, layout.size, CsError.OK, handle.id.serial)
        self._context.respond(user.id, layout.pack(response))

    def refuse_waiting(self, client: int) -> None:
        """End the deferred request of a client that has lost its right. Its checkpoints stay open."""
        user = self._scheduler.users[client]
        self._following.end(client)
        if user.deferred:
            message, user.deferred, user.held = user.deferred, b"", None
            self._scheduler.refuse(user, message, CsError.ACCESS)
            self._scheduler.serve_queued(user)

    # Sections.

    def _query(self, query: Query, number: Callable[[bytes], int], flags: int = 0) -> Handler:
        def handle(user: User, message: bytes) -> None:
            checkpoint = self._scheduler.opened(user, message, number(message), flags)
            if checkpoint is not None:
                self._scheduler.answer(user, checkpoint, message, query(user, checkpoint, message))

        return handle

    def _iteration_step(self, step: IterationStep) -> Handler:
        flags = CkptOpenFlag.READ if step is queries.iteration_read else 0

        def handle(user: User, message: bytes) -> None:
            request = CKPT_ITERATION_REQUEST.unpack(message)
            iteration = user.iterations.get(request.iteration)
            if iteration is None:
                self._scheduler.refuse(user, message, CsError.BAD_HANDLE)
                return
            checkpoint = self._scheduler.opened(user, message, iteration.checkpoint, flags)
            if checkpoint is not None:
                answer = step(iteration, checkpoint, request.section_count)
                self._scheduler.answer(user, checkpoint, message, answer)

        return handle

    def _iteration_finalize(self, user: User, message: bytes) -> None:
        known = user.iterations.pop(CKPT_ITERATION_REQUEST.unpack(message).iteration, None)
        self._scheduler.refuse(user, message, CsError.OK if known is not None else CsError.BAD_HANDLE)

    # Long reads.

    def _pin(self, user: User, checkpoint: Checkpoint, message: bytes) -> Answer:
        """Pin sections. Like that of a read, the answer waits until their versions are committed."""
        count = CKPT_VECTORS_REQUEST.unpack(message).vector_count
        vectors, _ = unpack_vectors(message, CKPT_VECTORS_REQUEST.size, count)
        keys = [key for _, key in vectors] or None
        if checkpoint.inactive:
            error = CsError.NOT_EXIST
        elif self.pins.pin(user.id, checkpoint, keys, self._context.now):
            error = CsError.OK
        else:
            error = CsError.TRY_AGAIN
        return Answer(pack_response(CkptRequest.PIN, error), lambda: self.pins.unpin(user.id))

    def _read_pinned(self, user: User, message: bytes) -> None:
        sections = self.pins.use(user.id, self._context.now)
        if sections is None:
            self._scheduler.refuse(user, message, CsError.INTERRUPT)
            return
        head, *data = queries.read_response(CkptRequest.READ_PINNED, sections.get, message)
        if len(data) == 1:
            self._context.respond_with(user.id, bytes(head), data[0])
        else:
            self._context.respond(user.id, b"".join((head, *data)))

    def _unpin(self, user: User, message: bytes) -> None:
        self.pins.unpin(user.id)
        self._scheduler.refuse(user, message, CsError.OK)

    # Followers.

    def _follow(self, user: User, message: bytes) -> None:
        handle = user.handles.get(requested_checkpoint(message))
        if handle is None:
            self._scheduler.refuse(user, message, CsError.BAD_HANDLE)
        elif not handle.flags & CkptOpenFlag.READ:
            self._scheduler.refuse(user, message, CsError.ACCESS)
        elif (follower := self._following.add(handle)) is None:
            self._scheduler.refuse(user, message, CsError.NO_RESOURCES)
        else:
            size = CKPT_FOLLOW_RESPONSE.size
            response = CkptFollowResponse(CkptRequest.FOLLOW, size, CsError.OK, follower.ticket)
            self._context.respond(user.id, CKPT_FOLLOW_RESPONSE.pack(response))

    def _changes(self, user: User, message: bytes) -> None:
        """Report changes under the conditions of a read, even if there are none."""
        request, following = CKPT_CHANGES_REQUEST.unpack(message), self._following
        following.begin(user.id, request)
        handle = following.handles.get(request.ticket)
        checkpoint = self._scheduler.usable(user, message, handle, CkptOpenFlag.READ, complete=True)
        if checkpoint is not None and checkpoint.inactive:
            self._scheduler.refuse(user, message, CsError.NOT_EXIST)
        elif checkpoint is not None:
            # During a ring change, this node does not know yet whether its copy is the newest.
            is_synchronised = not (self._outbox.transitional or self._outbox.closed)
            answer = following.answer(user.id, request) if is_synchronised else None
            if answer is None:
                user.busy, user.deferred = True, message
            else:
                self._scheduler.answer(user, checkpoint, message, answer)
        if not user.busy:
            following.end(user.id)


def _checkpoint_of_vectors(message: bytes) -> int:
    return CKPT_VECTORS_REQUEST.unpack(message).checkpoint
