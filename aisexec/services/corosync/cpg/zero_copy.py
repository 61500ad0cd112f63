"""Zero-copy CPG multicasts from memory shared with a client: cpg_zcb_alloc(3), cpg_zcb_mcast_joined(3)."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context
from aisexec.services.corosync.cpg.client import CpgClient
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.cpg import (
    DELIVER_MAX,
    MCAST_REQUEST,
    ZC_ALLOC_REQUEST,
    ZC_EXECUTE_REQUEST,
    ZC_FREE_REQUEST,
    ZC_MCAST_OFFSET,
    ZC_PAYLOAD_OFFSET,
    CpgResponse,
)

Multicast = Callable[[CpgClient, bytes, int], bool]
"""Multicasts a client's message with the given guarantee; returns False if there is no room."""


class ZeroCopy:
    """Handlers for zero-copy buffer requests. The Context owns the memory mappings."""

    def __init__(self, context: Context, multicast: Multicast) -> None:
        self._context = context
        self._multicast = multicast

    def allocate(self, cpg: CpgClient, message: bytes) -> None:
        """Map a buffer that the client has created."""
        request = ZC_ALLOC_REQUEST.unpack(message)
        path = request.path_to_file.split(b"\0")[0].decode("utf-8", "surrogateescape")
        try:
            self._context.open_buffer(cpg.client.id, path, request.map_size)
        except OSError as error:
            # libcpg ignores an error response and would use a buffer that is never read.
            self._context.close(cpg.client.id, f"zero-copy buffer refused: {error}")
            return
        self._answer(cpg, CpgResponse.ZC_ALLOC, CsError.OK)

    def free(self, cpg: CpgClient, message: bytes) -> None:
        """Unmap a client's buffer."""
        request = ZC_FREE_REQUEST.unpack(message)
        try:
            self._context.release_buffer(cpg.client.id, request.server_address)
        except KeyError:
            self._context.close(cpg.client.id, "zero-copy buffer freed that was never allocated")
            return
        self._answer(cpg, CpgResponse.ZC_FREE, CsError.OK)

    def execute(self, cpg: CpgClient, message: bytes) -> None:
        """Multicast the message that is in a client's buffer."""
        cookie = ZC_EXECUTE_REQUEST.unpack(message).server_address
        client = cpg.client.id
        try:
            head = self._context.read_buffer(client, cookie, ZC_MCAST_OFFSET, MCAST_REQUEST.size)
            request = MCAST_REQUEST.unpack(head)
            if request.msglen > DELIVER_MAX:
                self._answer(cpg, CpgResponse.ZC_EXECUTE, CsError.TOO_BIG)
                return
            body = self._context.read_buffer(client, cookie, ZC_PAYLOAD_OFFSET, request.msglen)
        except (KeyError, ValueError, OSError) as error:
            self._context.close(client, f"bad zero-copy message: {error}")
            return
        error_code = CsError.NOT_EXIST
        if cpg.may_send():
            error_code = CsError.OK if self._multicast(cpg, body, request.guarantee) else CsError.TRY_AGAIN
        self._answer(cpg, CpgResponse.ZC_EXECUTE, error_code)

    def _answer(self, cpg: CpgClient, response: int, error: CsError) -> None:
        self._context.respond(cpg.client.id, pack_response(response, error))
