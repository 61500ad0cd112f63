"""The checkpoint service: replicated state that survives program and node failures (SA Forum B.02.02).

    with ckpt.Handle(retry_for=60) as handle, handle.mapping("state") as state:
        state["position"] = b"42"

A checkpoint is a named set of sections that is replicated on every node.  Each section holds bytes.
`Handle.mapping` presents a checkpoint as a dictionary, and `Handle.open` gives the full SA Forum API.
Errors are raised as exceptions from `libais.errors`, one class per SaAisErrorT.

For threads, greenlets and fork, see `libais.cpg`.  The blocking calls have an asyncio variant with the prefix
`a`.  A cancelled `aopen` leaves nothing open, and a cancelled `achanges` stops waiting.  A cancelled `aset`
may or may not take effect.  Any other call completes once it has started, even if its task is cancelled.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHECKPOINT_REQUEST,
    CKPT_OPEN_EVENT,
    CKPT_OPEN_REQUEST,
    CKPT_SYNCHRONIZE_EVENT,
    CKPT_UNLINK_REQUEST,
    OPEN_OMITS_RETENTION,
    SERVICE_NAME,
    CkptCheckpointRequest,
    CkptCreationFlag,
    CkptEvent,
    CkptOpenFlag,
    CkptOpenRequest,
    CkptRequest,
    CkptSectionsChosen,
    CkptSectionState,
    CkptUnlinkRequest,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.waiting import Waiter
from libais._common import set_public_module
from libais._common.call_thread import awaitable
from libais._common.changes import change
from libais._common.sa_types import Name, packed_name
from libais._common.types import Dispatch
from libais.ckpt._checkpoint import Checkpoint
from libais.ckpt._handle import CheckpointHandle
from libais.ckpt._mapping import DEFAULT, Mapping, with_max_keys
from libais.ckpt._types import Attributes, Changes, Section, Status, omits_retention
from libais.errors import (
    CheckpointLostError,
    CsException,
    ExistError,
    InvalidParamError,
    LibraryError,
    NotExistError,
    NotSupportedError,
    from_code,
)

__all__ = [
    "Attributes",
    "Changes",
    "Checkpoint",
    "CreationFlag",
    "Dispatch",
    "Event",
    "Handle",
    "Mapping",
    "OpenFlag",
    "Opened",
    "Section",
    "SectionState",
    "SectionsChosen",
    "Status",
    "Synchronized",
]
set_public_module(__name__)

CreationFlag = CkptCreationFlag
OpenFlag = CkptOpenFlag
SectionState = CkptSectionState
SectionsChosen = CkptSectionsChosen

READ_WRITE = OpenFlag.READ | OpenFlag.WRITE

_T = TypeVar("_T")

_NEEDS_PROVIDER = "durable state needs a quorum provider: add one to corosync.conf, or pass durable=False"


@dataclass(frozen=True, slots=True)
class Opened:
    """The result of `Handle.open_async`: the checkpoint, or the exception that `open` would have raised."""

    invocation: int
    checkpoint: Checkpoint | None
    error: CsException | None


@dataclass(frozen=True, slots=True)
class Synchronized:
    """The result of `Checkpoint.synchronize_async`.  `error` is None if every replica is up to date."""

    invocation: int
    error: CsException | None


Event = Opened | Synchronized
OpenedCallback = Callable[["Handle", Opened], object]
SynchronizedCallback = Callable[["Handle", Synchronized], object]


class Handle(CheckpointHandle[Event, Checkpoint]):
    """A connection to the checkpoint service (saCkptInitialize).

    opened, synchronized: called by `dispatch` with the handle and the event.  `events` and `aevents` need no
    callbacks.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, NotSupportedError if it is corosync, TryAgainError if it
    is not ready, and AccessError if the user may not connect.
    """

    _prefix = "saCkpt"

    def __init__(
        self,
        opened: OpenedCallback | None = None,
        synchronized: SynchronizedCallback | None = None,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self.opened = opened
        self.synchronized = synchronized
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    # --- opening -------------------------------------------------------------------------------

    def open(
        self,
        name: Name,
        attributes: Attributes | None = None,
        flags: OpenFlag = READ_WRITE,
        *,
        durable: bool = False,
    ) -> Checkpoint:
        """Open a checkpoint (saCkptCheckpointOpen).

        attributes: if given, the checkpoint is created with them unless it exists.
        flags: the access that is needed, READ, WRITE or both.
        durable: store the checkpoint on disk from now on, so that it survives a power failure of all nodes.
        A new checkpoint is then kept until `unlink`, unless `attributes` has a retention_duration.
        Calls then raise TryAgainError (after `retry_for`) while a node that is down may have newer state,
        NoQuorumError without quorum, and NotSupportedError if there is no quorum provider.
        Raises NotExistError, InvalidParamError, ExistError if the checkpoint has different attributes
        (ignoring retention_duration), and NoResourcesError at a limit in the ckpt section of corosync.conf.
        """
        what = "saCkptCheckpointOpen"
        request = _open_request(what, CkptRequest.CHECKPOINT_OPEN, 0, name, attributes, flags, durable)
        checkpoint = _send_open(self._open, what, name, request)
        if attributes is not None:
            checkpoint._note_attributes(attributes)
        return checkpoint

    def open_async(
        self,
        invocation: int,
        name: Name,
        attributes: Attributes | None = None,
        flags: OpenFlag = READ_WRITE,
        *,
        durable: bool = False,
    ) -> None:
        """Start opening a checkpoint (saCkptCheckpointOpenAsync).

        An `Opened` event with `invocation` reports the result.  Invalid arguments raise at once.
        """
        what = "saCkptCheckpointOpenAsync"
        identifier = CkptRequest.CHECKPOINT_OPEN_ASYNC
        request = _open_request(what, identifier, invocation, name, attributes, flags, durable)
        _send_open(self._open_async, what, name, request)

    async def aopen(
        self,
        name: Name,
        attributes: Attributes | None = None,
        flags: OpenFlag = READ_WRITE,
        *,
        durable: bool = False,
    ) -> Checkpoint:
        """Open a checkpoint from asyncio.  If the task is cancelled, the checkpoint does not stay open."""
        return await self._aopen(lambda: self.open(name, attributes, flags, durable=durable))

    def mapping(
        self,
        name: Name,
        attributes: Attributes = DEFAULT,
        *,
        durable: bool = False,
        max_keys: int | None = None,
    ) -> Mapping:
        """Open or create a checkpoint as a cluster-wide dictionary.  See `Mapping`.

        By default the checkpoint is kept until `unlink`.  For `durable`, see `open`.
        max_keys: the limit on keys, by default 16,000.  It cannot be changed later.
        With `attributes` or `max_keys`, an existing mapping that has other limits raises ExistError.
        Without them, it is opened whatever its limits.
        """
        return Mapping(self._open_mapping(name, attributes, durable, max_keys))

    def _open_mapping(
        self, name: Name, attributes: Attributes, durable: bool, max_keys: int | None
    ) -> Checkpoint:
        if max_keys is not None:
            attributes = with_max_keys(attributes, max_keys)
        while True:
            try:
                return self.open(name, attributes, durable=durable)
            except ExistError as error:
                if attributes is not DEFAULT:
                    advice = "the mapping exists with other limits: open it without any, or copy it"
                    raise ExistError(error.what, advice=advice) from None
            with contextlib.suppress(NotExistError):  # it has just been unlinked
                return self.open(name, durable=durable)

    async def amapping(
        self,
        name: Name,
        attributes: Attributes = DEFAULT,
        *,
        durable: bool = False,
        max_keys: int | None = None,
    ) -> Mapping:
        """Open a mapping from asyncio.  If the task is cancelled, the checkpoint does not stay open."""
        return Mapping(await self._aopen(lambda: self._open_mapping(name, attributes, durable, max_keys)))

    @change
    def unlink(self, name: Name) -> None:
        """Remove a checkpoint's name (saCkptCheckpointUnlink).  It is deleted when its last user closes it.

        Raises NotExistError if there is no such checkpoint.
        """
        what = "saCkptCheckpointUnlink"
        request = CkptUnlinkRequest(
            CkptRequest.CHECKPOINT_UNLINK, CKPT_UNLINK_REQUEST.size, packed_name(what, name)
        )
        self._request(what, CKPT_UNLINK_REQUEST.pack(request))

    aunlink = change(awaitable(unlink))

    def _wrap(self, number: int, name: bytes) -> Checkpoint:
        return Checkpoint(self, self.call_thread, number, name)

    def _cancel(self, number: int) -> None:
        head = CkptCheckpointRequest(CkptRequest.CHECKPOINT_CLOSE, CKPT_CHECKPOINT_REQUEST.size, number)
        self._request("saCkptCheckpointClose", CKPT_CHECKPOINT_REQUEST.pack(head))

    # --- events --------------------------------------------------------------------------------

    def _decode(self, message: bytes) -> Event:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == CkptEvent.CHECKPOINT_OPEN:
            event = CKPT_OPEN_EVENT.unpack(message)
            outcome = self._outcome("saCkptCheckpointOpenAsync", event.checkpoint, event.error)
            return Opened(event.invocation, *outcome)
        if identifier == CkptEvent.SYNCHRONIZE:
            done = CKPT_SYNCHRONIZE_EVENT.unpack(message)
            failure: CsException | None = None
            if done.error == CsError.BAD_HANDLE:
                failure = CheckpointLostError("saCkptCheckpointSynchronizeAsync")
            elif done.error != CsError.OK:
                failure = from_code(done.error, "saCkptCheckpointSynchronizeAsync")
            return Synchronized(done.invocation, failure)
        raise LibraryError(f"the daemon sent an event of unknown type {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, Opened):
            if self.opened is not None:
                self.opened(self, event)
        elif self.synchronized is not None:
            self.synchronized(self, event)


def _open_request(
    what: str,
    identifier: CkptRequest,
    invocation: int,
    name: Name,
    attributes: Attributes | None,
    flags: int,
    durable: bool,
) -> CkptOpenRequest:
    """Build an open request, which still lacks the number of its checkpoint."""
    if durable:
        flags |= OpenFlag.DURABLE
    if attributes is not None:
        flags |= OpenFlag.CREATE
        if omits_retention(attributes):
            flags |= OPEN_OMITS_RETENTION
    elif flags & OpenFlag.CREATE:
        raise InvalidParamError(f"{what} of {name!r}: creating it needs attributes")
    return CkptOpenRequest(
        id=identifier,
        size=CKPT_OPEN_REQUEST.size,
        invocation=invocation,
        attributes=(attributes or Attributes()).pack(durable=bool(flags & OpenFlag.DURABLE)),
        checkpoint=0,
        open_flags=flags,
        name=packed_name(what, name),
    )


def _send_open(
    send: Callable[[str, Name, Callable[[int], bytes]], _T], what: str, name: Name, request: CkptOpenRequest
) -> _T:
    try:
        return send(what, name, lambda number: CKPT_OPEN_REQUEST.pack(request._replace(checkpoint=number)))
    except NotSupportedError:
        raise NotSupportedError(what, advice=_NEEDS_PROVIDER) from None
