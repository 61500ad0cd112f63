"""Joins the requests that clients send in parts, because they exceed the ring of their connection."""

from __future__ import annotations

from functools import partial
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc.kv import CALL_TIMEOUT, Error, RefusedError
from aisexec_ipc.kv_codec import ENCODED_BYTES_MAX
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.structure import NamedTuple

INCOMPLETE_MAX: Final = 40
"""The clients with a request whose last part has not arrived. These have about 64 MiB at most."""


class _Incomplete(NamedTuple):
    caller: Caller
    total: int
    body: bytearray
    expiry: Alarm


class LongRequests:
    """The incomplete request of each client.

    Only a last part is answered, so a client may abandon a request without a word. Its next one replaces it.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._incomplete: dict[int, _Incomplete] = {}

    def __len__(self) -> int:
        return len(self._incomplete)

    def take(self, caller: Caller, total: int, offset: int, part: bytes) -> bytes | None:
        """Return the request that this part completes, if any.

        Raises RefusedError at the last part of one that has found no room, has expired or was replaced.
        """
        if not offset + len(part) <= total <= ENCODED_BYTES_MAX:
            raise BadMessageError(f"a part of {len(part)} bytes at {offset} of a request of {total}")
        if offset == 0:
            self.forget(caller.client)
            if len(self._incomplete) < INCOMPLETE_MAX:
                expiry = self._context.call_later(CALL_TIMEOUT, partial(self.forget, caller.client))
                self._incomplete[caller.client] = _Incomplete(caller, total, bytearray(), expiry)
        begun = self._incomplete.get(caller.client)
        if begun is not None and begun.caller != caller:
            begun = None
        if begun is not None:
            if (total, offset) != (begun.total, len(begun.body)):
                raise BadMessageError(f"a part at {offset} of {total} does not continue its request")
            begun.body.extend(part)
        if offset + len(part) < total:
            return None
        if begun is None:
            raise RefusedError(Error.TOO_MANY_REQUESTS)
        self.forget(caller.client)
        return bytes(begun.body)

    def forget(self, client: int) -> None:
        """Drop the incomplete request of a client, if it has one."""
        if (begun := self._incomplete.pop(client, None)) is not None:
            begun.expiry.cancel()
