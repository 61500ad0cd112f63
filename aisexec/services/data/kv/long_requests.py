"""Joins the requests that clients send in parts, because they exceed the ring of their connection."""

from __future__ import annotations

from functools import partial
from typing import Final, NamedTuple

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc.kv import CALL_TIMEOUT, Error, RefusedError
from aisexec_ipc.kv_codec import ENCODED_BYTES_MAX
from aisexec_ipc.layouts.calls import BadMessageError

INCOMPLETE_MAX: Final = 40
"""The requests of all clients whose last part has not arrived. Together they have about 64 MiB at most."""


class _Incomplete(NamedTuple):
    total: int
    body: bytearray
    expiry: Alarm


class LongRequests:
    """The incomplete requests. Only a last part is answered, so a client may abandon one without a word."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._incomplete: dict[Caller, _Incomplete] = {}

    def __len__(self) -> int:
        return len(self._incomplete)

    def take(self, caller: Caller, total: int, offset: int, part: bytes) -> bytes | None:
        """Return the request that this part completes, if any.

        Raises RefusedError at the last part of one that has found no room or has expired.
        """
        if not offset + len(part) <= total <= ENCODED_BYTES_MAX:
            raise BadMessageError(f"a part of {len(part)} bytes at {offset} of a request of {total}")
        if offset == 0:
            self._drop(caller)
            if len(self._incomplete) < INCOMPLETE_MAX:
                expiry = self._context.call_later(CALL_TIMEOUT, partial(self._drop, caller))
                self._incomplete[caller] = _Incomplete(total, bytearray(), expiry)
        begun = self._incomplete.get(caller)
        if begun is not None:
            if (total, offset) != (begun.total, len(begun.body)):
                raise BadMessageError(f"a part at {offset} of {total} does not continue its request")
            begun.body.extend(part)
        if offset + len(part) < total:
            return None
        if begun is None:
            raise RefusedError(Error.TOO_MANY_REQUESTS)
        self._drop(caller)
        return bytes(begun.body)

    def forget(self, client: int) -> None:
        """Drop the requests of a client that has disconnected."""
        for caller in [one for one in self._incomplete if one.client == client]:
            self._drop(caller)

    def _drop(self, caller: Caller) -> None:
        if (begun := self._incomplete.pop(caller, None)) is not None:
            begun.expiry.cancel()
