"""The server side of libqb 2.0.6's handshake: one request with credentials, and one response."""

from __future__ import annotations

import socket
import struct
from typing import Final

from aisexec_ipc.layouts.headers import (
    CONNECT_ID,
    CONNECT_REQUEST,
    CONNECT_RESPONSE,
    CONNECTION_TYPE_SHM,
    KEEPS_BACKLOGS,
    ConnectRequest,
    ConnectResponse,
)
from aisexec_ipc.limits import MESSAGE_SIZE_MIN
from aisexec_ipc.ring_sizes import RingSizes, requested_sizes
from aisexec_ipc.ringset import Credentials, RingSet

CREDENTIALS: Final = struct.Struct("iII")
# There is room for credentials only, so the kernel drops any descriptors that a client passes.
ANCILLARY_BYTES: Final = socket.CMSG_SPACE(CREDENTIALS.size)


class HandshakeError(Exception):
    """The peer disconnected or violated the protocol.  The socket is closed without a response."""


class Handshake:
    """An accepted socket that waits for its set-up request.  `deadline` is a time.monotonic() value."""

    __slots__ = ("_creds", "_data", "deadline", "fd", "service", "sock")

    def __init__(self, sock: socket.socket, service: str, deadline: float) -> None:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.sock = sock
        self.fd = sock.fileno()
        self.service = service
        self.deadline = deadline
        self._data = b""
        self._creds: Credentials | None = None

    def receive(self) -> tuple[ConnectRequest, Credentials] | None:
        """Return the request and its credentials, or None while it is incomplete.  Raises HandshakeError."""
        missing = CONNECT_REQUEST.size - len(self._data)
        try:
            data, ancillary, _, _ = self.sock.recvmsg(missing, ANCILLARY_BYTES)
        except BlockingIOError:
            return None
        except OSError as error:
            raise HandshakeError(f"cannot receive: {error.strerror}") from error
        if not data:
            raise HandshakeError("closed before its set-up request")
        self._data += data
        for level, kind, payload in ancillary:
            whole = len(payload) >= CREDENTIALS.size
            if level == socket.SOL_SOCKET and kind == socket.SCM_CREDENTIALS and whole:
                self._creds = Credentials(*CREDENTIALS.unpack_from(payload))
        if len(self._data) < CONNECT_REQUEST.size:
            return None
        request = CONNECT_REQUEST.unpack(self._data)
        if request.id != CONNECT_ID:
            raise HandshakeError(f"set-up request has id {request.id}, not {CONNECT_ID}")
        if self._creds is None:
            raise HandshakeError("no credentials came with the set-up request")
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 0)
        return request, self._creds

    def ring_sizes(self, max_msg_size: int) -> RingSizes | None:
        """Return the ring sizes for a complete request, or None if all rings are to have `max_msg_size`."""
        sizes = requested_sizes(self._data)
        return None if sizes is None else sizes.within(max_msg_size)

    def answer(self, response: ConnectResponse) -> None:
        """Send the response with one send, because the client reads only once.  Raises HandshakeError."""
        data = CONNECT_RESPONSE.pack(response)
        try:
            sent = self.sock.send(data, socket.MSG_NOSIGNAL | socket.MSG_DONTWAIT)
        except OSError as error:
            raise HandshakeError(f"cannot answer: {error.strerror}") from error
        if sent != len(data):
            raise HandshakeError(f"only {sent} bytes of the answer fitted")

    def refuse(self, errno: int) -> None:
        """Respond with a positive `errno` as the error.  Without a response, the client would hang."""
        self.answer(
            ConnectResponse(CONNECT_ID, CONNECT_RESPONSE.size, -errno, 0, 0, 0, b"", b"", b"")
        )

    def accept(self, rings: RingSet, max_msg_size: int, connection: int) -> None:
        """Respond with the names of the rings.  `connection` is opaque to the client."""
        names = (rings.base(kind).encode() for kind in ("request", "response", "event"))
        self.answer(
            ConnectResponse(
                CONNECT_ID,
                CONNECT_RESPONSE.size,
                0,
                CONNECTION_TYPE_SHM,
                max_msg_size,
                KEEPS_BACKLOGS << 32 | connection & 0xFFFFFFFF,
                *names,
            )
        )


def agreed_size(request: ConnectRequest) -> int:
    """Return the connection's message size limit: the client's request, but at least libqb's minimum."""
    return max(request.max_msg_size, MESSAGE_SIZE_MIN)
