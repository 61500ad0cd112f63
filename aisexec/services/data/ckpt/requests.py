"""Validates client requests, then answers them locally or submits them as operations.

The requests of one connection are served one at a time, in order.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from aisexec.services.base.calls import request_table, with_client_state
from aisexec.services.base.service import Client, Context, Request
from aisexec.services.data.ckpt import batches, queries
from aisexec.services.data.ckpt.following import Following
from aisexec.services.data.ckpt.limits import CKPT_QUEUE_BYTES_MAX, CKPT_QUEUE_MAX, Limits
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.data.ckpt.persistence import Persistence
from aisexec.services.data.ckpt.queries import requested_checkpoint
from aisexec.services.data.ckpt.registry import Registry, check_attributes
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.user import Answer, Batch, Handle, Held, Iteration, Pending, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.ckpt import (
    CALLS,
    CKPT_CHANGES_REQUEST,
    CKPT_CHECKPOINT_REQUEST,
    CKPT_FOLLOW_RESPONSE,
    CKPT_ITERATION_INITIALIZE_REQUEST,
    CKPT_ITERATION_REQUEST,
    CKPT_OPEN_EVENT,
    CKPT_OPEN_REQUEST,
    CKPT_OVERWRITE_REQUEST,
    CKPT_RETENTION_REQUEST,
    CKPT_SECTION_CREATE_REQUEST,
    CKPT_SECTION_CREATE_RESPONSE,
    CKPT_SECTION_REQUEST,
    CKPT_SECTIONS_REQUEST,
    CKPT_SYNCHRONIZE_EVENT,
    CKPT_SYNCHRONIZE_REQUEST,
    CKPT_UNLINK_REQUEST,
    CKPT_VECTORS_REQUEST,
    CKPT_WRITE_RESPONSE,
    DATA_MAX,
    ONE_VECTOR,
    STORE_SECTIONS_MAX,
    CkptCreationFlag,
    CkptEvent,
    CkptFollowResponse,
    CkptOpenEvent,
    CkptOpenFlag,
    CkptRequest,
    CkptSectionCreateResponse,
    CkptSynchronizeEvent,
    CkptWriteResponse,
    unpack_strings,
    unpack_vectors,
)
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.sa import SaName, name_of

Handler = Callable[[User, bytes], None]
Query = Callable[[User, Checkpoint, bytes], Answer]
IterationStep = Callable[[Iteration, Checkpoint, int], Answer]

OPEN_FLAGS = int(CkptOpenFlag.READ | CkptOpenFlag.WRITE | CkptOpenFlag.CREATE | CkptOpenFlag.DURABLE)
"""All valid open flags. This is an int, because the complement of an IntFlag omits unknown bits."""

_DONE = {number: pack_response(number, CsError.OK) for number in CkptRequest}
_overwrite_head = CKPT_OVERWRITE_REQUEST.struct.unpack_from
_one_vector = ONE_VECTOR.unpack_from
_ONE_SIZE = ONE_VECTOR.size
_WRITE = int(CkptOpenFlag.WRITE)  # an int is faster than the flag


class Requests:
    """Serves the requests of all local clients."""

    def __init__(self, context: Context, registry: Registry, outbox: Outbox, limits: Limits) -> None:
        self._context = context
        self._registry = registry
        self._outbox = outbox
        self.limits = limits
        self.users: dict[int, User] = {}
        self.on_client_waiting: Callable[[], None] = lambda: None
        """Called when a client starts waiting for a checkpoint that is being transferred to this node."""
        self.persistence: Persistence | None = None
        """The persistence layer, or None if this node does not support durable checkpoints."""
        self.deferred = 0
        self._following = Following(context, self.retry)
        self._handlers: dict[int, Handler] = {
            CkptRequest.CHECKPOINT_OPEN: self._open,
            CkptRequest.CHECKPOINT_OPEN_ASYNC: self._open,
            CkptRequest.CHECKPOINT_CLOSE: self._close,
            CkptRequest.CHECKPOINT_UNLINK: self._unlink,
            CkptRequest.RETENTION_DURATION_SET: self._retention_duration_set,
            CkptRequest.ACTIVE_REPLICA_SET: self._active_replica_set,
            CkptRequest.STATUS_GET: self._query(queries.status, requested_checkpoint),
            CkptRequest.SECTION_CREATE: self._section_create,
            CkptRequest.SECTION_DELETE: self._section_change,
            CkptRequest.EXPIRATION_TIME_SET: self._section_change,
            CkptRequest.ITERATION_INITIALIZE: self._query(
                queries.iteration_initialize,
                lambda message: CKPT_ITERATION_INITIALIZE_REQUEST.unpack(message).checkpoint,
            ),
            CkptRequest.ITERATION_NEXT: self._iteration_step(queries.iteration_next),
            CkptRequest.ITERATION_READ: self._iteration_step(queries.iteration_read),
            CkptRequest.ITERATION_FINALIZE: self._iteration_finalize,
            CkptRequest.WRITE: self._write,
            CkptRequest.OVERWRITE: self._overwrite,
            CkptRequest.READ: self._query(
                queries.read,
                lambda message: CKPT_VECTORS_REQUEST.unpack(message).checkpoint,
                CkptOpenFlag.READ,
            ),
            CkptRequest.SYNCHRONIZE: self._synchronize,
            CkptRequest.SYNCHRONIZE_ASYNC: self._synchronize,
            CkptRequest.FOLLOW: self._follow,
            CkptRequest.CHANGES: self._changes,
            CkptRequest.READ_SECTIONS: self._query(
                queries.read_sections, requested_checkpoint, CkptOpenFlag.READ
            ),
            CkptRequest.STORE_SECTIONS: self._store_sections,
        }

    # Queueing.

    def table(self) -> Mapping[int, Request]:
        """Return the handlers of all saCkpt calls."""
        served = {
            number: with_client_state(self._context, self.users.__getitem__, self._serialised(handler))
            for number, handler in self._handlers.items()
        }
        return request_table(served, CALLS)

    def _serialised(self, handler: Handler) -> Handler:
        """Wrap a handler so that a request is queued while the connection's previous one is in progress."""

        def handle(user: User, message: bytes) -> None:
            if user.busy:
                self._queue(user, message)
            else:
                handler(user, message)

        return handle

    def _queue(self, user: User, message: bytes) -> None:
        user.queue.append(message)
        user.queued_bytes += len(message)
        if len(user.queue) > CKPT_QUEUE_MAX or user.queued_bytes > CKPT_QUEUE_BYTES_MAX:
            user.queue.clear()
            reason = f"more than {CKPT_QUEUE_MAX} requests or {CKPT_QUEUE_BYTES_MAX} bytes are unanswered"
            self._context.close(user.id, reason)

    def _serve(self, user: User, message: bytes) -> None:
        try:
            self._handlers[REQUEST_HEADER.unpack(message).id](user, message)
        except (BadMessageError, ShortBufferError) as error:
            self._context.close(user.id, f"bad request: {error}")

    def _serve_queued(self, user: User) -> None:
        """Finish the connection's current request and serve its queued ones."""
        user.busy = False
        while user.queue and not user.busy and user.id in self.users:
            message = user.queue.popleft()
            user.queued_bytes -= len(message)
            self._serve(user, message)

    def _refuse(self, user: User, message: bytes, error: CsError) -> None:
        request = REQUEST_HEADER.unpack(message).id
        if request == CkptRequest.WRITE:
            self._context.respond(user.id, _write_response(error, 0))
        else:
            self._context.respond(user.id, pack_response(request, error))

    def _defer(self, user: User, checkpoint: Checkpoint, message: bytes) -> None:
        """Defer a request until the checkpoint has been transferred to this node."""
        user.busy, user.deferred = True, message
        checkpoint.waiting.add(user.id)
        self.deferred += 1
        self.on_client_waiting()

    def retry(self, users: list[int]) -> None:
        """Serve the deferred requests of the given clients again."""
        for number in users:
            user = self.users.get(number)
            if user is not None and user.deferred:
                message, user.deferred = user.deferred, b""
                held, user.held = user.held, None
                if held is not None and held.answer.undo is not None:
                    held.answer.undo()
                user.busy = False
                self._serve(user, message)
                if not user.busy:
                    self._serve_queued(user)

    def resume(self, users: list[int], committed: int) -> None:
        """Continue the reads of the given clients, after a commit up to the position `committed`."""
        for number in users:
            user = self.users.get(number)
            if user is None or user.held is None:
                self.retry([number])
            elif user.held.position <= committed:
                self._context.respond(number, user.held.answer.response)
                self._following.end(number)
                user.held = None
                user.deferred = b""
                self._serve_queued(user)

    def _answer(self, user: User, checkpoint: Checkpoint, message: bytes, answer: Answer) -> None:
        """Send the answer to a read, as soon as all that it shows is committed."""
        persistence = self.persistence if checkpoint.durable else None
        if persistence is not None and persistence.holds(checkpoint, user.id):
            user.busy, user.deferred = True, message
            user.held = Held(checkpoint.changed_at, answer)
        else:
            self._context.respond(user.id, answer.response)

    # Clients.

    def connected(self, client: Client) -> None:
        self.users[client.id] = User(client.id)

    def disconnected(self, client: Client) -> None:
        """Forget a connection and close the checkpoints that it had open."""
        user = self.users.pop(client.id)
        self._following.end(user.id)
        for handle in user.handles.values():
            self._following.remove(handle)
            self._release(None, handle.checkpoint)

    def _release(self, user: User | None, checkpoint: Checkpoint | None) -> None:
        if checkpoint is not None:
            self._outbox.submit(Pending(user, CkptRequest.CHECKPOINT_CLOSE, checkpoint, b""))

    # Checkpoints.

    def _open(self, user: User, message: bytes) -> None:
        request = CKPT_OPEN_REQUEST.unpack(message)
        name = _name(request.name)
        error = self._check_open(user, request.open_flags, request.checkpoint, name)
        if error is CsError.OK and name and self._is_durable(name, request.open_flags):
            error = self._check_durable(name)
            request = request._replace(open_flags=request.open_flags | CkptOpenFlag.DURABLE)
            message = CKPT_OPEN_REQUEST.pack(request)
        if error is CsError.OK and request.open_flags & CkptOpenFlag.CREATE:
            error = check_attributes(request.attributes)
        if error is not CsError.OK:
            self._refuse(user, message, error)
            return
        user.opening.add(request.checkpoint)
        if request.id == CkptRequest.CHECKPOINT_OPEN_ASYNC:
            self._context.respond(user.id, _DONE[CkptRequest.CHECKPOINT_OPEN_ASYNC])
        else:
            user.busy = True
        self._outbox.submit(Pending(user, request.id, None, message, request.checkpoint))

    def _is_durable(self, name: bytes, flags: int) -> bool:
        if flags & CkptOpenFlag.DURABLE:
            return True
        known = self._registry.table.named(name)
        return self.persistence is not None and (
            (known is not None and known.durable) or self.persistence.is_durable(name)
        )

    def _check_durable(self, name: bytes) -> CsError:
        if self.persistence is None:
            return CsError.NOT_SUPPORTED
        return CsError.OK if self.persistence.may_open(name) else CsError.TRY_AGAIN

    def _check_open(self, user: User, flags: int, number: int, name: bytes | None) -> CsError:
        if flags & ~OPEN_FLAGS:
            return CsError.BAD_FLAGS
        if name is None or number in user.handles or number in user.opening:
            return CsError.INVALID_PARAM
        if len(user.handles) + len(user.opening) >= self.limits.opens:
            return CsError.NO_RESOURCES
        registry = self._registry
        is_new = flags & CkptOpenFlag.CREATE and registry.table.named(name) is None
        if is_new and len(registry.table) >= self.limits.checkpoints:
            return CsError.NO_RESOURCES
        return CsError.OK

    def _close(self, user: User, message: bytes) -> None:
        number = requested_checkpoint(message)
        handle = user.handles.pop(number, None)
        if handle is None:
            self._refuse(user, message, CsError.BAD_HANDLE)
            return
        self._following.remove(handle)
        for ident in [ident for ident, one in user.iterations.items() if one.checkpoint == number]:
            del user.iterations[ident]
        if handle.checkpoint is None:
            self._context.respond(user.id, _DONE[CkptRequest.CHECKPOINT_CLOSE])
        else:
            user.busy = True
            self._release(user, handle.checkpoint)

    def _unlink(self, user: User, message: bytes) -> None:
        name = _name(CKPT_UNLINK_REQUEST.unpack(message).name)
        if name is None:
            self._refuse(user, message, CsError.INVALID_PARAM)
        else:
            user.busy = True
            self._outbox.submit(Pending(user, CkptRequest.CHECKPOINT_UNLINK, None, message))

    def _opened(
        self, user: User, message: bytes, number: int, flags: int = 0, *, complete: bool = True
    ) -> Checkpoint | None:
        """Return the checkpoint for a client's handle. Otherwise refuse or defer the request and return None.

        The handle must have been opened with all of `flags`. If `complete` is set, the request is deferred
        until the checkpoint's content has arrived.
        """
        return self._usable(user, message, user.handles.get(number), flags, complete)

    def _usable(
        self, user: User, message: bytes, handle: Handle | None, flags: int, complete: bool
    ) -> Checkpoint | None:
        if handle is None:
            self._refuse(user, message, CsError.BAD_HANDLE)
        elif flags & ~handle.flags:
            self._refuse(user, message, CsError.ACCESS)
        elif handle.checkpoint is None:
            self._refuse(user, message, CsError.NOT_EXIST)
        elif complete and handle.checkpoint.incoming is not None:
            self._defer(user, handle.checkpoint, message)
        elif not handle.checkpoint.durable or self._admits(user, handle.checkpoint, message, flags & _WRITE):
            return handle.checkpoint
        return None

    def _admits(self, user: User, checkpoint: Checkpoint, message: bytes, writes: int) -> bool:
        """Return True if a durable checkpoint may be used now. Otherwise refuse or defer the request."""
        persistence = self.persistence
        if persistence is None:
            return True
        if not (persistence.may_change() if writes else persistence.may_read()):
            self._refuse(user, message, CsError.TRY_AGAIN)
            return False
        if not writes and persistence.waits(checkpoint, user.id):
            user.busy, user.deferred = True, message
            return False
        return True

    def _submit(self, user: User, checkpoint: Checkpoint, message: bytes) -> None:
        user.busy = True
        self._outbox.submit(Pending(user, REQUEST_HEADER.unpack(message).id, checkpoint, message))

    def _retention_duration_set(self, user: User, message: bytes) -> None:
        request = CKPT_RETENTION_REQUEST.unpack(message)
        checkpoint = self._opened(user, message, request.checkpoint, complete=False)
        if checkpoint is not None:
            if request.retention_duration < 0:
                self._refuse(user, message, CsError.INVALID_PARAM)
            else:
                self._submit(user, checkpoint, message)

    def _active_replica_set(self, user: User, message: bytes) -> None:
        number = requested_checkpoint(message)
        checkpoint = self._opened(user, message, number, CkptOpenFlag.WRITE, complete=False)
        if checkpoint is not None:
            self._submit(user, checkpoint, message)

    def _synchronize(self, user: User, message: bytes) -> None:
        is_async = REQUEST_HEADER.unpack(message).id == CkptRequest.SYNCHRONIZE_ASYNC
        layout = CKPT_SYNCHRONIZE_REQUEST if is_async else CKPT_CHECKPOINT_REQUEST
        checkpoint = self._opened(user, message, layout.unpack(message).checkpoint, CkptOpenFlag.WRITE)
        if checkpoint is None:
            return
        if checkpoint.attributes.creation_flags & CkptCreationFlag.WR_ALL_REPLICAS:
            self._refuse(user, message, CsError.BAD_OPERATION)
        elif is_async:
            self._context.respond(user.id, _DONE[CkptRequest.SYNCHRONIZE_ASYNC])
            self._outbox.submit(Pending(user, CkptRequest.SYNCHRONIZE_ASYNC, checkpoint, message))
        else:
            self._submit(user, checkpoint, message)

    # Sections.

    def _query(self, query: Query, number: Callable[[bytes], int], flags: int = 0) -> Handler:
        def handle(user: User, message: bytes) -> None:
            checkpoint = self._opened(user, message, number(message), flags)
            if checkpoint is not None:
                self._answer(user, checkpoint, message, query(user, checkpoint, message))

        return handle

    def _iteration_step(self, step: IterationStep) -> Handler:
        flags = CkptOpenFlag.READ if step is queries.iteration_read else 0

        def handle(user: User, message: bytes) -> None:
            request = CKPT_ITERATION_REQUEST.unpack(message)
            iteration = user.iterations.get(request.iteration)
            if iteration is None:
                self._refuse(user, message, CsError.BAD_HANDLE)
                return
            checkpoint = self._opened(user, message, iteration.checkpoint, flags)
            if checkpoint is not None:
                self._answer(user, checkpoint, message, step(iteration, checkpoint, request.section_count))

        return handle

    def _iteration_finalize(self, user: User, message: bytes) -> None:
        known = user.iterations.pop(CKPT_ITERATION_REQUEST.unpack(message).iteration, None)
        self._refuse(user, message, CsError.OK if known is not None else CsError.BAD_HANDLE)

    def _grows(self, checkpoint: Checkpoint, key: bytes, size: int) -> bool:
        """Return True if growing a section to `size` would exceed the limit ckpt.bytes."""
        limit = self.limits.bytes
        if self._registry.bytes + size <= limit:
            return False
        section = checkpoint.sections.get(key)
        old = section.size if section is not None else 0
        return size > old and self._registry.bytes + size - old > limit

    def _overwrite(self, user: User, message: bytes) -> None:
        _, _, total, number, id_size, data_size = _overwrite_head(message)
        start = CKPT_OVERWRITE_REQUEST.size
        if start + id_size + data_size != len(message):
            raise BadMessageError(f"id size {id_size} and data size {data_size} do not match the request")
        checkpoint = self._opened(user, message, number, _WRITE)
        if checkpoint is None:
            return
        if self._grows(checkpoint, message[start : start + id_size], max(total, data_size)):
            self._refuse(user, message, CsError.NO_RESOURCES)
            return
        user.busy = True
        self._outbox.submit(Pending(user, CkptRequest.OVERWRITE, checkpoint, message))

    def _write(self, user: User, message: bytes) -> None:
        if len(message) >= _ONE_SIZE:
            _, _, number, count, offset, data_size, total, id_size = _one_vector(message)
            if count == 1 and _ONE_SIZE + id_size + data_size == len(message):
                checkpoint = self._opened(user, message, number, _WRITE)
                if checkpoint is not None:
                    end = offset + (total if total > data_size else data_size)
                    self._submit_write(
                        user, checkpoint, message, [(message[_ONE_SIZE : _ONE_SIZE + id_size], end)]
                    )
                return
        head = CKPT_VECTORS_REQUEST.unpack(message)
        vectors, at = unpack_vectors(message, CKPT_VECTORS_REQUEST.size, head.vector_count)
        if at + sum(vector.data_size for vector, _ in vectors) != len(message):
            raise BadMessageError(f"vector sizes do not match the request's size of {len(message)} bytes")
        checkpoint = self._opened(user, message, head.checkpoint, _WRITE)
        if checkpoint is not None:
            ends = [(key, v.data_offset + max(v.total_size, v.data_size)) for v, key in vectors]
            self._submit_write(user, checkpoint, message, ends)

    def _submit_write(
        self, user: User, checkpoint: Checkpoint, message: bytes, ends: list[tuple[bytes, int]]
    ) -> None:
        """Submit a write. `ends` has the section id and the end offset of each vector."""
        for index, (key, end) in enumerate(ends):
            if end <= checkpoint.attributes.max_section_size and self._grows(checkpoint, key, end):
                self._context.respond(user.id, _write_response(CsError.NO_RESOURCES, index))
                return
        user.busy = True
        self._outbox.submit(Pending(user, CkptRequest.WRITE, checkpoint, message))

    def _section_create(self, user: User, message: bytes) -> None:
        request = CKPT_SECTION_CREATE_REQUEST.unpack(message)
        if CKPT_SECTION_CREATE_REQUEST.size + request.section_id_size + request.data_size != len(message):
            raise BadMessageError(f"id and data sizes do not match the request's size, {len(message)} bytes")
        checkpoint = self._opened(user, message, request.checkpoint, CkptOpenFlag.WRITE)
        if checkpoint is None:
            return
        size = max(request.total_size, request.data_size)
        if request.expiration_time < 0:
            self._refuse(user, message, CsError.INVALID_PARAM)
        elif self._registry.sections >= self.limits.sections or (
            size <= checkpoint.attributes.max_section_size and self._grows(checkpoint, b"", size)
        ):
            self._refuse(user, message, CsError.NO_RESOURCES)
        else:
            self._submit(user, checkpoint, message)

    def _section_change(self, user: User, message: bytes) -> None:
        """Handle SECTION_DELETE and EXPIRATION_TIME_SET."""
        request = CKPT_SECTION_REQUEST.unpack(message)
        if CKPT_SECTION_REQUEST.size + request.section_id_size != len(message):
            raise BadMessageError(f"the id size does not match the request's size of {len(message)} bytes")
        checkpoint = self._opened(user, message, request.checkpoint, CkptOpenFlag.WRITE)
        if checkpoint is None:
            return
        if request.id == CkptRequest.EXPIRATION_TIME_SET and request.expiration_time < 0:
            self._refuse(user, message, CsError.INVALID_PARAM)
        else:
            self._submit(user, checkpoint, message)

    def _store_sections(self, user: User, message: bytes) -> None:
        request = CKPT_SECTIONS_REQUEST.unpack(message)
        if request.section_count > STORE_SECTIONS_MAX or len(message) > CKPT_SECTIONS_REQUEST.size + DATA_MAX:
            raise BadMessageError(f"more than {STORE_SECTIONS_MAX} sections or {DATA_MAX} bytes to store")
        keys, at = unpack_strings(message, CKPT_SECTIONS_REQUEST.size, request.section_count)
        values, _ = unpack_strings(message, at, request.section_count)
        checkpoint = self._opened(user, message, request.checkpoint, _WRITE)
        if checkpoint is None:
            return
        room = self.limits.sections - self._registry.sections, self.limits.bytes - self._registry.bytes
        operations = list(batches.operations(user, checkpoint, keys, values, *room))
        if not operations:
            self._context.respond(user.id, _stored_response(bytes(len(keys))))
            return
        user.busy = True
        user.batch = Batch(bytearray(len(keys)), len(operations))
        for pending in operations:
            self._outbox.submit(pending)

    def _on_part_applied(self, user: User, number: int, error: CsError) -> None:
        batch = user.batch
        assert batch is not None
        batch.stored[number - 1] = error is CsError.OK
        batch.unanswered -= 1
        if not batch.unanswered:
            user.batch = None
            self._context.respond(user.id, _stored_response(bytes(batch.stored)))
            self._serve_queued(user)

    # Followers.

    def _follow(self, user: User, message: bytes) -> None:
        handle = user.handles.get(requested_checkpoint(message))
        if handle is None:
            self._refuse(user, message, CsError.BAD_HANDLE)
        elif not handle.flags & CkptOpenFlag.READ:
            self._refuse(user, message, CsError.ACCESS)
        elif (follower := self._following.add(handle)) is None:
            self._refuse(user, message, CsError.NO_RESOURCES)
        else:
            size = CKPT_FOLLOW_RESPONSE.size
            response = CkptFollowResponse(CkptRequest.FOLLOW, size, CsError.OK, follower.ticket)
            self._context.respond(user.id, CKPT_FOLLOW_RESPONSE.pack(response))

    def _changes(self, user: User, message: bytes) -> None:
        """Report changes under the conditions of a read, even if there are none."""
        request, following = CKPT_CHANGES_REQUEST.unpack(message), self._following
        following.begin(user.id, request)
        handle = following.handles.get(request.ticket)
        checkpoint = self._usable(user, message, handle, CkptOpenFlag.READ, complete=True)
        if checkpoint is not None and checkpoint.inactive:
            self._refuse(user, message, CsError.NOT_EXIST)
        elif checkpoint is not None:
            # During a ring change, this node does not know yet whether its copy is the newest.
            is_synchronised = not (self._outbox.transitional or self._outbox.closed)
            answer = following.answer(user.id, request) if is_synchronised else None
            if answer is None:
                user.busy, user.deferred = True, message
            else:
                self._answer(user, checkpoint, message, answer)
        if not user.busy:
            following.end(user.id)

    # Responses.

    def on_applied(
        self, pending: Pending, error: CsError, detail: int | bytes = 0, opened: Checkpoint | None = None
    ) -> None:
        """Send an operation's result to its client. For an open, `opened` is the opened checkpoint."""
        user = pending.user
        if user is None:
            return
        if user.id not in self.users:
            self._release(None, opened)
            return
        function = pending.function
        if function in (CkptRequest.CHECKPOINT_OPEN, CkptRequest.CHECKPOINT_OPEN_ASYNC):
            user.opening.discard(pending.number)
            if opened is not None:
                flags = CKPT_OPEN_REQUEST.unpack(pending.request).open_flags
                user.handles[pending.number] = Handle(opened, flags)
        elif pending.number:
            self._on_part_applied(user, pending.number, error)
            return
        if function in _EVENTS:
            self._context.event(user.id, _EVENTS[function](pending, error))
            return
        self._context.respond(user.id, _response(function, error, detail))
        user.busy = False
        if user.queue:
            self._serve_queued(user)


def _name(name: SaName) -> bytes | None:
    """Return the bytes of a name, or None if it is empty or too long."""
    try:
        return name_of(name) or None
    except ValueError:
        return None


def _write_response(error: CsError, index: int) -> bytes:
    return CKPT_WRITE_RESPONSE.pack(
        CkptWriteResponse(CkptRequest.WRITE, CKPT_WRITE_RESPONSE.size, error, index)
    )


def _stored_response(stored: bytes) -> bytes:
    size = RESPONSE_HEADER.size + len(stored)
    return RESPONSE_HEADER.pack(ResponseHeader(CkptRequest.STORE_SECTIONS, size, CsError.OK)) + stored


_WRITTEN = _write_response(CsError.OK, 0)


def _response(function: int, error: CsError, detail: int | bytes) -> bytes:
    if function == CkptRequest.WRITE:
        return _WRITTEN if error is CsError.OK else _write_response(error, int(detail))
    if function == CkptRequest.SECTION_CREATE and isinstance(detail, bytes):
        size = CKPT_SECTION_CREATE_RESPONSE.size + len(detail)
        head = CkptSectionCreateResponse(function, size, error, len(detail))
        return CKPT_SECTION_CREATE_RESPONSE.pack(head) + detail
    return _DONE[CkptRequest(function)] if error is CsError.OK else pack_response(function, error)


def _open_event(pending: Pending, error: CsError) -> bytes:
    invocation = CKPT_OPEN_REQUEST.unpack(pending.request).invocation
    size = CKPT_OPEN_EVENT.size
    event = CkptOpenEvent(CkptEvent.CHECKPOINT_OPEN, size, error, invocation, pending.number)
    return CKPT_OPEN_EVENT.pack(event)


def _synchronize_event(pending: Pending, error: CsError) -> bytes:
    invocation = CKPT_SYNCHRONIZE_REQUEST.unpack(pending.request).invocation
    event = CkptSynchronizeEvent(CkptEvent.SYNCHRONIZE, CKPT_SYNCHRONIZE_EVENT.size, error, invocation)
    return CKPT_SYNCHRONIZE_EVENT.pack(event)


_EVENTS: dict[int, Callable[[Pending, CsError], bytes]] = {
    CkptRequest.CHECKPOINT_OPEN_ASYNC: _open_event,
    CkptRequest.SYNCHRONIZE_ASYNC: _synchronize_event,
}
