"""Serves TAKE_SECTION: deletes a section, and answers with the data that the deletion has removed.

The other nodes see an ordinary SECTION_DELETE. It takes effect only if this node has a complete copy, so this
node pins the section just before it applies that operation. The answer follows the rules of any deletion. If
a merge undoes the operation and it is sent again, the section is pinned again.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt import batches
from aisexec.services.data.ckpt.long_version import LongVersion
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.data.ckpt.pins import Pins
from aisexec.services.data.ckpt.scheduler import Scheduler
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.services.data.ckpt.user import Pending, User
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response, payload
from aisexec_ipc.layouts.ckpt import (
    CKPT_SECTION_REQUEST,
    DATA_MAX,
    SECTION_ID_MAX,
    CkptOpenFlag,
    CkptRequest,
    pack_contents,
)


class Taking:
    """The TAKE_SECTION requests of this node's clients."""

    def __init__(self, context: Context, scheduler: Scheduler, outbox: Outbox, pins: Pins) -> None:
        self._context = context
        self._scheduler = scheduler
        self._outbox = outbox
        self._pins = pins

    def take(self, user: User, message: bytes) -> None:
        """Submit the deletion, unless the pins have no room for the section's present data."""
        request = CKPT_SECTION_REQUEST.unpack(message)
        key = payload(message, CKPT_SECTION_REQUEST.size, request.section_id_size)
        if len(key) > SECTION_ID_MAX:
            raise BadMessageError(f"a section id of {len(key)} bytes, limit {SECTION_ID_MAX}")
        flags = CkptOpenFlag.READ | CkptOpenFlag.WRITE
        checkpoint = self._scheduler.opened(user, message, request.checkpoint, flags)
        if checkpoint is None:
            return
        if not self._pins.pin(user.id, checkpoint, [key], self._context.now):
            self._scheduler.refuse(user, message, CsError.TRY_AGAIN)
            return
        user.busy, user.taking = True, key
        self._outbox.submit(Pending(user, CkptRequest.SECTION_DELETE, checkpoint, batches.deletion(key)))

    def before_deletion(self, serial: int, checkpoint: Checkpoint) -> None:
        """Pin the section that an operation of this node is about to delete, if its client wants the data."""
        pending = self._outbox.sent.get(serial)
        user = None if pending is None else pending.user
        if user is not None and user.taking is not None and not user.has_left:
            self._pins.keep_deleted(user.id, checkpoint, user.taking)

    def finish(self, user: User, error: CsError) -> bytes:
        """Return the response. Data that is too long for it stays pinned."""
        key, user.taking = user.taking, None
        assert key is not None
        if error is not CsError.OK:
            self._pins.unpin(user.id)
            return pack_response(CkptRequest.TAKE_SECTION, error)
        data = self._pins.by_client[user.id].sections[key]
        if isinstance(data, LongVersion) or len(data) > DATA_MAX:
            return pack_contents(CkptRequest.TAKE_SECTION, 1, [key], [b""], ends_with_long=True)
        self._pins.unpin(user.id)
        return pack_contents(CkptRequest.TAKE_SECTION, 1, [key], [data], ends_with_long=False)
