"""Connects a client to a service of the daemon."""

from __future__ import annotations

import contextlib
import errno
import os
import select
import socket
import time
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc._ring import Ring, file_sizes
from aisexec_ipc.addresses import DIRECTORY_VARIABLE, abstract_address, paths, socket_directory
from aisexec_ipc.connection import LIMIT_BULK, LIMIT_NORMAL, Connection, IpcError, Rings
from aisexec_ipc.layouts.headers import (
    CONNECT_ID,
    CONNECT_REQUEST,
    CONNECT_RESPONSE,
    CONNECTION_TYPE_SHM,
    KEEPS_BACKLOGS,
    ConnectRequest,
    ConnectResponse,
)
from aisexec_ipc.limits import MESSAGE_SIZE, MESSAGE_SIZE_MAX
from aisexec_ipc.ring_sizes import RingSizes, pack_request
from aisexec_ipc.waiting import Waiter, default_waiter, original, poll_now

__all__ = ["LIMIT_BULK", "LIMIT_NORMAL", "Connection", "IpcError", "connect"]

ERRNO_MAX: Final = 2**31 - 1

COROSYNC_SERVICES: Final = ("cfg", "cmap", "cpg", "quorum", "votequorum")
"""The services that every version of corosync and aisexec can offer."""

TOO_MANY_FILES: Final = "this program has too many open files: close some, or raise `ulimit -n`"

LISTENING_PAUSE: Final = 0.1
"""The seconds that a starting daemon may need between opening its first and its last service."""

TOO_OLD: Final = (
    "the running daemon is older than aisexec 2.1.0. Upgrade it as the manual's page 'Older releases'"
    " describes, or use the libais and commands of its own release"
)
"""The advice if the daemon lacks KEEPS_BACKLOGS, or the feature level that work queues need."""


def connect(
    service: str,
    *,
    max_msg_size: int = MESSAGE_SIZE,
    ring_sizes: RingSizes | None = None,
    timeout: float | None = None,
    waiter: Waiter | None = None,
) -> Connection:
    """Connect to a service, such as "cpg" or "cmap", of the daemon in this network namespace.

    If AISEXEC_SOCKET_DIR is set, only the daemon that listens in that directory is tried.
    max_msg_size: the requested size limit for requests and events, in bytes.
    ring_sizes: lower limits for single rings, which save shared memory.  corosync ignores them.
    timeout: seconds to wait for the handshake; None waits indefinitely, as the C libraries do.
    waiter: see the `waiting` module.  The default is gevent's if monkey patching is active.
    Raises IpcError with ECONNREFUSED (daemon not running), EAGAIN (not ready), EACCES (not permitted), ENOSYS
    (no such service), EPROTONOSUPPORT (daemon too old), EMFILE (out of descriptors) or ETIME (timeout).
    """
    waiter = waiter or default_waiter()
    sock = _find_service(service, waiter)
    try:
        if ring_sizes is None:
            request = CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, CONNECT_REQUEST.size, max_msg_size))
        else:
            request = pack_request(max_msg_size, ring_sizes)
        answer = _handshake(sock, service, request, timeout, waiter)
        keeps_backlog = answer.connection >> 32 == KEEPS_BACKLOGS
        if not keeps_backlog and service not in COROSYNC_SERVICES:
            raise IpcError(errno.EPROTONOSUPPORT, TOO_OLD)
        try:
            rings = _open_rings(answer, service, ring_sizes)
        except IpcError:
            # A daemon that stops closes the socket, and then removes the rings.
            if poll_now(sock.fileno(), 0) & select.POLLHUP:
                raise IpcError(errno.ENOTCONN, f"service {service!r} closed the new connection") from None
            raise
    except BaseException:
        sock.close()
        raise
    return Connection(service, sock, rings, rings.request.max_msg_size, waiter, keeps_backlog)


def _raise_if_interruption(error: OSError) -> None:
    """Pass on an error that no system call has caused, such as the TimeoutError of a signal handler."""
    if error.errno is None and type(error) is not OSError:  # a path that is too long has no errno either
        raise error


def _find_service(service: str, waiter: Waiter) -> socket.socket:
    """Open a socket to the service, distinguishing a missing service from a daemon that is not running."""
    try:
        return _open_socket(service)
    except IpcError as error:
        if error.errno != errno.ECONNREFUSED or service in COROSYNC_SERVICES or not _is_offered("cfg"):
            raise
    waiter.sleep(LISTENING_PAUSE)
    try:
        return _open_socket(service)
    except IpcError as error:
        if error.errno != errno.ECONNREFUSED:
            raise
        text = (
            f"the running daemon has no service {service!r}: it is too old, or it is corosync. If a newer"
            " aisexec is installed, `systemctl restart corosync` starts it"
        )
        raise IpcError(errno.ENOSYS, text) from None


def _is_offered(service: str) -> bool:
    try:
        _open_socket(service).close()
    except IpcError:
        return False
    return True


def _open_socket(service: str) -> socket.socket:
    try:
        abstract = abstract_address(service)
    except ValueError as error:
        raise IpcError(errno.EINVAL, str(error)) from None
    try:
        sock: socket.socket = original(socket, "socket")(socket.AF_UNIX, socket.SOCK_STREAM)
    except OSError as error:
        _raise_if_interruption(error)
        raise IpcError(error.errno or errno.EIO, _connect_text(service, error)) from None
    try:
        sock.setblocking(False)
        if (directory := socket_directory()) is not None:
            _connect_in(directory, service, sock)
            return sock
        for path in paths(service):
            with contextlib.suppress(FileNotFoundError, ConnectionRefusedError):
                sock.connect(path)
                return sock
        sock.connect(abstract)
    except OSError as error:
        sock.close()
        _raise_if_interruption(error)
        raise IpcError(error.errno or errno.ECONNREFUSED, _connect_text(service, error)) from None
    return sock


def _connect_in(directory: str, service: str, sock: socket.socket) -> None:
    try:
        sock.connect(f"{directory}/{service}")
    except FileNotFoundError:  # a daemon removes its sockets when it stops
        raise OSError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED)) from None


def _connect_text(service: str, error: OSError) -> str:
    directory = socket_directory()
    if directory is not None and error.errno not in (errno.EAGAIN, errno.EMFILE):
        return (
            f"cannot reach service {service!r} in {directory}: {error.strerror or error}. Start the daemon"
            f" that listens there, or change {DIRECTORY_VARIABLE}"
        )
    if error.errno == errno.ECONNREFUSED:
        return (
            f"no daemon offers service {service!r} in this network namespace: "
            "start corosync or aisexec, or run in its namespace. For development, start `aisexec --dev`"
            f" and set {DIRECTORY_VARIABLE} as it prints"
        )
    if error.errno == errno.EAGAIN:
        return f"too many clients are connecting to service {service!r} just now: try again"
    if error.errno == errno.EMFILE:
        return TOO_MANY_FILES
    return f"cannot connect to service {service!r}: {error.strerror}"


def _handshake(
    sock: socket.socket, service: str, request: bytes, timeout: float | None, waiter: Waiter
) -> ConnectResponse:
    try:
        sock.send(request, socket.MSG_NOSIGNAL)
        answer = CONNECT_RESPONSE.unpack(_receive_answer(sock, service, timeout, waiter))
    except IpcError:
        raise
    except OSError as error:
        _raise_if_interruption(error)
        raise IpcError(
            error.errno or errno.ENOTCONN,
            f"the daemon closed the connection to service {service!r}: {error.strerror}",
        ) from None
    if answer.error:
        code = min(abs(answer.error), ERRNO_MAX)
        raise IpcError(code, _refusal_text(service, code))
    if answer.connection_type != CONNECTION_TYPE_SHM:
        raise IpcError(
            errno.ENOTSUP,
            f"service {service!r} offers connection type {answer.connection_type}, only shared memory "
            "is supported: remove qb_ipc_type from section system of corosync.conf",
        )
    if not 0 < answer.max_msg_size <= MESSAGE_SIZE_MAX:
        raise IpcError(errno.EBADMSG, f"service {service!r} offers messages of {answer.max_msg_size} bytes")
    return answer


def _receive_answer(sock: socket.socket, service: str, timeout: float | None, waiter: Waiter) -> bytes:
    received = bytearray()
    end = None if timeout is None else time.monotonic() + timeout
    while len(received) < CONNECT_RESPONSE.size:
        left = None if end is None else end - time.monotonic()
        if not deadline.poll(waiter, sock.fileno(), select.POLLIN, left):
            raise IpcError(errno.ETIME, f"no answer from service {service!r} within {timeout} s")
        part = sock.recv(CONNECT_RESPONSE.size - len(received))
        if not part:
            raise IpcError(errno.ENOTCONN, f"service {service!r} closed the connection without an answer")
        received += part
    return bytes(received)


def _refusal_text(service: str, code: int) -> str:
    if code == errno.EACCES:
        return (
            f"uid {os.getuid()} gid {os.getgid()} may not use service {service!r}: "
            "name the user in section rights of corosync.conf (`data` is for applications); "
            f"`uidgid {{ uid: {os.getuid()} }}`, with the key on its own line, allows every service, "
            "and also control of the cluster"
        )
    if code == errno.EAGAIN:
        cause = "the daemon is forming its first membership, loading durable state or sending backlogs"
        return f"service {service!r} is not ready, {cause}: try again"
    if code == errno.ENOSYS:
        return f"the daemon has no service {service!r}"
    if code == errno.EMFILE:
        return "the daemon accepts no more connections: its log names the limit"
    if code == errno.ENOSPC:
        return f"the daemon has no room in /dev/shm for another connection to service {service!r}"
    return f"service {service!r} refused the connection: {os.strerror(code)}"


def _open_rings(answer: ConnectResponse, service: str, asked: RingSizes | None) -> Rings:
    rings: list[Ring] = []
    limit = answer.max_msg_size
    sizes = RingSizes(limit, limit, limit) if asked is None else asked.within(limit)
    try:
        for field, size in zip((answer.request, answer.response, answer.event), sizes, strict=True):
            base = os.fsdecode(field.split(b"\0", 1)[0])
            is_granted = size == limit or os.stat(f"{base}-data").st_size == file_sizes(base, size)[1]
            rings.append(Ring.open(base, size if is_granted else limit))
    except OSError as error:
        for ring in rings:
            ring.close()
        _raise_if_interruption(error)
        if error.errno == errno.EMFILE:
            raise IpcError(errno.EMFILE, TOO_MANY_FILES) from None
        hint = ": is the daemon's /dev/shm visible here?" if error.errno == errno.ENOENT else ""
        raise IpcError(
            error.errno or errno.EIO,
            f"cannot map the shared memory of service {service!r}: {error}{hint}",
        ) from None
    return Rings(*rings)
