"""State that survives the death of a program and of its node: the checkpoint service (SA Forum B.01.01).

    with ckpt.Handle(retry_for=60) as handle, handle.mapping("state") as state:
        state["position"] = b"42"

A checkpoint is a named set of sections, each some bytes, that every node holds.  `Handle.mapping` shows one
as a dictionary, `Handle.open` with all that the specification offers.
Failures are exceptions of `libais.errors`, one class per SaAisErrorT.

Threads, greenlets and fork: as with `libais.cpg`.  For asyncio the calls have twins with an `a` before their
names.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_CHECKPOINT_REQUEST,
    CKPT_OPEN_EVENT,
    CKPT_OPEN_REQUEST,
    CKPT_SYNCHRONIZE_EVENT,
    CKPT_UNLINK_REQUEST,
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
from libais._call_thread import awaitable
from libais._ckpt_checkpoint import Checkpoint
from libais._ckpt_mapping import DEFAULT, Mapping
from libais._ckpt_types import Attributes, Section, Status
from libais._opening import OpeningHandle
from libais._sa_types import Name, packed_name
from libais._types import Dispatch
from libais.errors import CsException, InvalidParamError, LibraryError, from_code

__all__ = [
    "Attributes",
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

CreationFlag = CkptCreationFlag
OpenFlag = CkptOpenFlag
SectionState = CkptSectionState
SectionsChosen = CkptSectionsChosen

READ_WRITE = OpenFlag.READ | OpenFlag.WRITE


@dataclass(frozen=True, slots=True)
class Opened:
    """What came of `Handle.open_async`: the checkpoint, or the exception that `open` would have raised."""

    invocation: int
    checkpoint: Checkpoint | None
    error: CsException | None


@dataclass(frozen=True, slots=True)
class Synchronized:
    """What came of `Checkpoint.synchronize_async`; error: None when every replica has everything."""

    invocation: int
    error: CsException | None


Event = Opened | Synchronized
OpenedCallback = Callable[["Handle", Opened], object]
SynchronizedCallback = Callable[["Handle", Synchronized], object]


class Handle(OpeningHandle[Event, Checkpoint]):
    """A connection to the checkpoint service.  saCkptInitialize.

    opened, synchronized: callbacks of `dispatch`, called with the handle and the event; `events` and
    `aevents` need none of them.
    retry_for, connect_timeout, waiter: as in `libais.cpg.Handle`.
    Raises LibraryError when no executive runs, NotSupportedError when it is corosync, TryAgainError when it
    is not ready yet, AccessError.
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
        """Open a checkpoint.  saCkptCheckpointOpen.

        attributes: create it with these unless it exists; flags: what is to be done with it.
        durable: from now on it outlives a power cut of all nodes.  Then calls raise TryAgainError, after
        `retry_for`, while a newer state may be on nodes that are off, and NotSupportedError without a quorum
        provider.
        Raises NotExistError, ExistError when it was created with other attributes (retention_duration does
        not count), InvalidParamError, NoResourcesError beyond the limits in section ckpt of corosync.conf.
        """
        what = "saCkptCheckpointOpen"
        identifier = CkptRequest.CHECKPOINT_OPEN
        flags |= _durable(durable)
        return self._open(
            what, name, lambda number: _open_request(what, identifier, 0, number, name, attributes, flags)
        )

    def open_async(
        self,
        invocation: int,
        name: Name,
        attributes: Attributes | None = None,
        flags: OpenFlag = READ_WRITE,
        *,
        durable: bool = False,
    ) -> None:
        """`open` without waiting: an `Opened` event with this number tells what came of it.

        saCkptCheckpointOpenAsync.  Raises what is wrong with the arguments.
        """
        what = "saCkptCheckpointOpenAsync"
        identifier = CkptRequest.CHECKPOINT_OPEN_ASYNC
        flags |= _durable(durable)
        self._open_async(
            what,
            name,
            lambda number: _open_request(what, identifier, invocation, number, name, attributes, flags),
        )

    async def aopen(
        self,
        name: Name,
        attributes: Attributes | None = None,
        flags: OpenFlag = READ_WRITE,
        *,
        durable: bool = False,
    ) -> Checkpoint:
        """`open` for asyncio; when it is cancelled nothing stays open."""
        return await self._aopen(lambda: self.open(name, attributes, flags, durable=durable))

    def mapping(self, name: Name, attributes: Attributes = DEFAULT, *, durable: bool = False) -> Mapping:
        """A dictionary that all nodes share, see `Mapping`; by default kept until `unlink`.

        durable: see `open`.
        """
        return Mapping(self.open(name, attributes, durable=durable))

    def unlink(self, name: Name) -> None:
        """Free the name; the checkpoint lives on until its last user closes it.  saCkptCheckpointUnlink.

        Raises NotExistError.
        """
        what = "saCkptCheckpointUnlink"
        request = CkptUnlinkRequest(
            CkptRequest.CHECKPOINT_UNLINK, CKPT_UNLINK_REQUEST.size, packed_name(what, name)
        )
        self._request(what, CKPT_UNLINK_REQUEST.pack(request))

    aunlink = awaitable(unlink)

    def _made(self, number: int, name: bytes) -> Checkpoint:
        return Checkpoint(self, self.call_thread, number, name)

    def _give_up(self, number: int) -> None:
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
            failure = None
            if done.error != CsError.OK:
                failure = from_code(done.error, "saCkptCheckpointSynchronizeAsync")
            return Synchronized(done.invocation, failure)
        raise LibraryError(f"the executive sent an event of unknown kind {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, Opened):
            if self.opened is not None:
                self.opened(self, event)
        elif self.synchronized is not None:
            self.synchronized(self, event)


def _durable(wanted: bool) -> OpenFlag:
    return OpenFlag.DURABLE if wanted else OpenFlag(0)


def _open_request(
    what: str,
    identifier: CkptRequest,
    invocation: int,
    number: int,
    name: Name,
    attributes: Attributes | None,
    flags: OpenFlag,
) -> bytes:
    if attributes is not None:
        flags |= OpenFlag.CREATE
    elif flags & OpenFlag.CREATE:
        raise InvalidParamError(f"{what} of {name!r}: creating it needs attributes")
    request = CkptOpenRequest(
        id=identifier,
        size=CKPT_OPEN_REQUEST.size,
        invocation=invocation,
        attributes=(attributes or Attributes()).pack(),
        checkpoint=number,
        open_flags=flags,
        name=packed_name(what, name),
    )
    return CKPT_OPEN_REQUEST.pack(request)
