"""Listens for clients, and takes each new connection through its handshake."""

from __future__ import annotations

import errno
import os
import resource
import select
import socket
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import monotonic
from typing import Protocol

from aisexec_ipc.addresses import DIRECTORY_VARIABLE, abstract_address, listening_paths, socket_directory
from aisexec_ipc.handshake import Handshake, HandshakeError, agreed_size
from aisexec_ipc.limits import (
    ACCEPT_PAUSE,
    ACCEPTS_PER_TURN,
    CLIENTS_MAX,
    CLIENTS_PER_PROCESS_MAX,
    CLIENTS_RESERVED,
    CONNECTIONS_PER_TURN,
    DESCRIPTORS_RESERVED,
    HANDSHAKE_TIMEOUT,
    HANDSHAKES_MAX,
    LISTEN_BACKLOG,
    MESSAGE_SIZE_MAX,
)
from aisexec_ipc.ringset import Credentials
from aisexec_ipc.server.connection import process_name
from aisexec_ipc.server.log import DEBUG, ERROR, NOTICE, WARNING, LimitedLog
from aisexec_ipc.server.stats import Refusal, ServerStats

READ = select.EPOLLIN | select.EPOLLRDHUP


class Poll(Protocol):
    """The part of select.epoll that the server uses."""

    def fileno(self) -> int: ...
    def register(self, fd: int, eventmask: int) -> None: ...
    def modify(self, fd: int, eventmask: int) -> None: ...
    def unregister(self, fd: int) -> None: ...
    def poll(self, timeout: float) -> list[tuple[int, int]]: ...
    def close(self) -> None: ...


class Host(Protocol):
    """The server's interface for the acceptor."""

    def admit(self, service: str, creds: Credentials) -> int:
        """Return 0 if the handler admits the client, or the errno to refuse it with."""

    stats: ServerStats

    def is_full(self, creds: Credentials) -> Refusal | None:
        """Return the limit that prevents another connection from this process, or None."""

    def establish(self, handshake: Handshake, creds: Credentials, size: int) -> int:
        """Create the rings and respond to the handshake.  Return 0, or the errno of the failure.

        On success, the server has detached the handshake.  Raises HandshakeError if the client has
        disconnected.
        """

    def after(self, name: str, delay: float, callback: Callable[[], None]) -> None:
        """Call `callback` after `delay` seconds, unless a timer with this name is already running."""


def _listen(address: bytes | str) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        sock.bind(address)
        sock.listen(LISTEN_BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


def open_listener(service: str) -> socket.socket:
    """Listen on a service's abstract address.  Raises OSError, with advice if the address is in use."""
    try:
        return _listen(abstract_address(service))
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        raise OSError(
            error.errno,
            f"IPC service '{service}' is already served in this network namespace: "
            "another cluster daemon (corosync?) is running here, stop it first",
        ) from None


def open_path_listener(path: str) -> socket.socket:
    """Listen on a socket file, replacing a stale one from an earlier daemon.  Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            if not stat.S_ISSOCK(os.lstat(path).st_mode):  # a regular file refuses connections, too
                raise OSError(errno.EEXIST, "the file exists and is not a socket") from None
            os.unlink(path)
        except FileNotFoundError:
            pass
        else:
            raise OSError(errno.EADDRINUSE, "another cluster daemon is listening there")
    sock = _listen(path)
    os.chmod(path, 0o777)  # access is checked by credentials instead
    return sock


class Acceptor:
    """Owns the listening sockets and pending handshakes, which are registered in the server's epoll set."""

    def __init__(self, services: Sequence[str], epoll: Poll, host: Host, log: LimitedLog) -> None:
        """Listen for all services.  On an OSError, no socket stays open."""
        self._epoll = epoll
        self._host = host
        self._log = log
        self._handshakes: dict[int, Handshake] = {}
        self._listeners: dict[int, tuple[str, socket.socket]] = {}
        self._paths: list[str] = []
        self._waiting: dict[int, None] = {}
        """The descriptors whose events have not been handled, oldest first."""
        self._closed = False
        self._left = CONNECTIONS_PER_TURN
        try:
            if (directory := socket_directory()) is None:
                self._listen_for_machine(services)
            else:
                self._listen_in(directory, services)
        except OSError:
            self.close()
            raise

    def _listen_for_machine(self, services: Sequence[str]) -> None:
        for service in services:
            self._add(service, open_listener(service))
        for service in services:
            for path in listening_paths(service):
                try:
                    self._add_path(service, path)
                except OSError as error:
                    self._log.limited("paths", WARNING, f"Cannot listen on {path}: {error.strerror}")

    def _listen_in(self, directory: str, services: Sequence[str]) -> None:
        for service in services:
            path = f"{directory}/{service}"
            try:
                self._add_path(service, path)
            except OSError as error:
                text = f"Cannot listen on {path}: {error.strerror or error}. Check {DIRECTORY_VARIABLE}"
                raise OSError(error.errno, text) from None

    def _add_path(self, service: str, path: str) -> None:
        self._add(service, open_path_listener(path))
        self._paths.append(path)

    def close(self) -> None:
        """Close the listening sockets and drop the pending handshakes."""
        self._closed = True
        for handshake in list(self._handshakes.values()):
            self._drop(handshake)
        for _, listener in self._listeners.values():
            listener.close()
        self._listeners.clear()
        for path in self._paths:
            with suppress(OSError):
                os.unlink(path)

    def _add(self, service: str, sock: socket.socket) -> None:
        self._listeners[sock.fileno()] = (service, sock)
        self._epoll.register(sock.fileno(), select.EPOLLIN)

    def start_turn(self) -> None:
        """Reset the number of handshakes that may be completed in this turn."""
        self._left = CONNECTIONS_PER_TURN

    def ready(self, fd: int) -> None:
        """Handle an event on a listening socket or a pending handshake.

        If this turn's quota is used up, epoll reports the event again in the next turn.  The oldest event is
        handled first, because epoll keeps its order, so that a busy service would always use the quota.
        """
        self._waiting[fd] = None
        while self._left > 0 and self._waiting:
            del self._waiting[oldest := next(iter(self._waiting))]
            if oldest in self._handshakes:
                self._advance(self._handshakes[oldest])
            elif oldest in self._listeners:
                self._accept(*self._listeners[oldest])

    def detach(self, handshake: Handshake) -> None:
        """Stop tracking a handshake.  The caller takes over its socket."""
        del self._handshakes[handshake.fd]
        self._epoll.unregister(handshake.fd)

    def _drop(self, handshake: Handshake) -> None:
        self.detach(handshake)
        handshake.sock.close()

    def _accept(self, service: str, listener: socket.socket) -> None:
        for _ in range(ACCEPTS_PER_TURN):
            if self._closed or self._left <= 0:
                return
            try:
                sock, _ = listener.accept()
            except BlockingIOError:
                return
            except ConnectionAbortedError:
                continue
            except OSError as error:
                self._pause_listener(service, listener, error)
                return
            if len(self._handshakes) >= HANDSHAKES_MAX:
                oldest = next(iter(self._handshakes.values()))
                self._log.limited("handshakes", WARNING, f"Too many half-open {oldest.service} connections")
                self._host.stats.half_open_dropped += 1
                self._drop(oldest)
            handshake = Handshake(sock, service, monotonic() + HANDSHAKE_TIMEOUT)
            self._handshakes[handshake.fd] = handshake
            self._epoll.register(handshake.fd, READ)
            self._host.after("handshakes", HANDSHAKE_TIMEOUT, self._expire)
            # The request has usually arrived already, so do not wait for another turn.
            self._advance(handshake)

    def _pause_listener(self, service: str, listener: socket.socket, error: OSError) -> None:
        """Pause a listener after accept() failed, because it stays readable and would cause a busy loop."""
        self._log.limited("accept", ERROR, f"Cannot accept {service} clients: {error.strerror}")
        self._epoll.modify(listener.fileno(), 0)
        self._host.after("accept", ACCEPT_PAUSE, self._wake)

    def _wake(self) -> None:
        for fd in self._listeners:
            self._epoll.modify(fd, select.EPOLLIN)

    def _expire(self) -> None:
        now = monotonic()
        for handshake in list(self._handshakes.values()):
            if handshake.deadline > now:
                self._host.after("handshakes", handshake.deadline - now, self._expire)
                return
            self._log.limited(
                "handshakes",
                NOTICE,
                f"Dropping a {handshake.service} connection: no set-up request within {HANDSHAKE_TIMEOUT} s",
            )
            self._host.stats.half_open_dropped += 1
            self._drop(handshake)

    def _advance(self, handshake: Handshake) -> None:
        try:
            received = handshake.receive()
            if received is None:
                return
            self._left -= 1
            request, creds = received
            size = agreed_size(request)
            refusal = self._refusal(handshake, creds, size)
            if refusal == 0:
                refusal = self._host.establish(handshake, creds, size)
            if refusal != 0:
                handshake.refuse(refusal)
                self._drop(handshake)
        except HandshakeError as error:
            self._log.limited("handshake", DEBUG, f"{handshake.service} connection not set up: {error}")
            self._drop(handshake)

    def _refusal(self, handshake: Handshake, creds: Credentials, size: int) -> int:
        """Decide on a client: return 0, or log and count the refusal and return its errno."""
        refusal = self._host.admit(handshake.service, creds)
        client = f"{handshake.service} client ({_sender(creds)})"
        cause = Refusal.HANDLER
        if refusal == errno.EACCES:
            # The handler has already logged the remedy.
            self._log.limited(
                "denied",
                DEBUG,
                f"Denied connection attempt from {creds.uid}:{creds.gid} (service {handshake.service}, "
                f"{_sender(creds)})",
            )
        elif refusal == 0 and size > MESSAGE_SIZE_MAX:
            refusal, cause = errno.EMSGSIZE, Refusal.SIZE
            self._warn(
                cause, f"Refused {client}: wants rings for messages of {size} bytes, limit {MESSAGE_SIZE_MAX}"
            )
        elif refusal == 0 and (full := self._limit_reached(handshake.fd, creds)) is not None:
            refusal, cause = errno.EMFILE, full
            self._warn(cause, f"Refused {client}: {_limit_text(full)}")
        if refusal != 0:
            self._host.stats.refused[cause] += 1
        return refusal

    def _limit_reached(self, fd: int, creds: Credentials) -> Refusal | None:
        return Refusal.DESCRIPTORS if _descriptors_scarce(fd) else self._host.is_full(creds)

    def _warn(self, cause: str, text: str) -> None:
        self._log.limited(cause, WARNING, text)


def _sender(creds: Credentials) -> str:
    return f"process '{process_name(creds.pid)}' pid {creds.pid}"


def _limit_text(refusal: Refusal) -> str:
    if refusal is Refusal.PROCESS:
        return f"{refusal}, limit {CLIENTS_PER_PROCESS_MAX}: the program may be leaking connections"
    if refusal is Refusal.CLIENTS:
        return f"{refusal}, limit {CLIENTS_MAX}, plus {CLIENTS_RESERVED} that applications cannot use"
    return f"too many clients; descriptor limit is {resource.getrlimit(resource.RLIMIT_NOFILE)[0]}"


def _descriptors_scarce(fd: int) -> bool:
    # The kernel allocates the lowest free descriptor, so a high number means that few are left.
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return limit != resource.RLIM_INFINITY and fd >= limit - DESCRIPTORS_RESERVED
