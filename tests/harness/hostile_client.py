"""A CPG client that violates the IPC protocol:

    python -m tests.harness.hostile_client KIND [ARGUMENT]

It prints `closed` if the daemon closes the connection, and otherwise `done` when it has finished.
"""

from __future__ import annotations

import os
import random
import select
import socket
import struct
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from aisexec_ipc._ring import Ring
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cpg import (
    JOIN_REQUEST,
    MCAST_REQUEST,
    MEMBERSHIP_GET_REQUEST,
    PARTIAL_MCAST_REQUEST,
    ZC_ALLOC_REQUEST,
    ZC_EXECUTE_REQUEST,
    CpgRequest,
    JoinRequest,
    McastRequest,
    MembershipGetRequest,
    PartialMcastRequest,
    ZcAllocRequest,
    ZcExecuteRequest,
    unpack_membership,
)
from aisexec_ipc.layouts.headers import (
    CONNECT_ID,
    CONNECT_REQUEST,
    CONNECT_RESPONSE,
    REQUEST_HEADER,
    RESPONSE_HEADER,
    ConnectRequest,
    RequestHeader,
)

SIZE: Final = 0x100000
TIMEOUT_MS: Final = 20_000
GROUP: Final = b"hostile"
WILD: Final = 0xFFFFFFFF
SEMAPHORE_OFFSET: Final = 8208
"""The offset of the sem_t in a ring's header file."""


def open_socket() -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    sock.connect(b"\0" + b"cpg".ljust(107, b"\0"))
    return sock


def wait_closed(sock: socket.socket) -> None:
    """Wait until the daemon closes the socket, and discard any data before that."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    while poll.poll(TIMEOUT_MS):
        try:
            if not sock.recv(65536):
                print("closed")
                return
        except ConnectionError:
            print("closed")
            return
    sys.exit("the daemon did not close the connection")


class Client:
    """A correctly established connection, which the caller then misuses."""

    def __init__(self) -> None:
        self.sock = open_socket()
        self.sock.send(CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, CONNECT_REQUEST.size, SIZE)))
        answer = CONNECT_RESPONSE.unpack(self.sock.recv(CONNECT_RESPONSE.size, socket.MSG_WAITALL))
        if answer.error:
            sys.exit(f"refused with {answer.error}")
        bases = [field.split(b"\0")[0].decode() for field in (answer.request, answer.response, answer.event)]
        self.base = bases[0]
        self.requests, self.responses, self.events = (Ring.open(base, answer.max_msg_size) for base in bases)

    @property
    def files(self) -> list[Path]:
        """The files of the connection's three rings."""
        return sorted(Path(self.base).parent.iterdir())

    def send(self, *parts: bytes) -> None:
        """Write any message to the request ring, and its wake-up byte to the socket."""
        self.requests.write(parts)
        self.sock.send(b"\0")

    def call(self, message: bytes) -> bytes:
        """Send a request and return the response."""
        self.send(message)
        answer = self.responses.read(TIMEOUT_MS)
        assert answer is not None
        return answer

    def join(self) -> None:
        """Join the group that the test's well-behaved client is in."""
        size = JOIN_REQUEST.size
        self.call(JOIN_REQUEST.pack(JoinRequest(CpgRequest.JOIN, size, len(GROUP), GROUP, os.getpid(), 0)))


def garbage_handshake(_: str) -> None:
    """Send random bytes in place of a connect request."""
    sock = open_socket()
    sock.send(random.Random(1).randbytes(CONNECT_REQUEST.size))
    wait_closed(sock)


def half_open(_: str) -> None:
    """Open 300 connections and never complete their handshakes."""
    sockets = [open_socket() for _ in range(300)]
    for sock in sockets:
        sock.send(b"\xff")
    wait_closed(sockets[0])


def no_header(_: str) -> None:
    """Send a message that is too short for a header."""
    client = Client()
    client.send(b"short")
    wait_closed(client.sock)


def wrong_size(_: str) -> None:
    """Send a header that claims more bytes than the message has."""
    client = Client()
    client.send(REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, SIZE)))
    wait_closed(client.sock)


def unknown_request(_: str) -> None:
    """Send unknown request ids, and expect the same error as from corosync."""
    client = Client()
    for identifier in (13, 999, -1, 0x7FFFFFFF):
        answer = client.call(REQUEST_HEADER.pack(RequestHeader(identifier, REQUEST_HEADER.size)))
        assert RESPONSE_HEADER.unpack(answer).error == CsError.INVALID_PARAM
    print("done")


def short_request(_: str) -> None:
    """Send a known request without its fields."""
    client = Client()
    client.send(REQUEST_HEADER.pack(RequestHeader(CpgRequest.JOIN, REQUEST_HEADER.size)))
    wait_closed(client.sock)


def long_name(_: str) -> None:
    """Query a group whose name length exceeds its field, and expect no members."""
    client = Client()
    size = MEMBERSHIP_GET_REQUEST.size
    request = MembershipGetRequest(CpgRequest.MEMBERSHIP_GET, size, WILD, GROUP)
    answer = client.call(MEMBERSHIP_GET_REQUEST.pack(request))
    assert unpack_membership(answer) == ()
    print("done")


def wild_mcast(_: str) -> None:
    """Send a multicast that claims to be longer than its request."""
    client = Client()
    client.join()
    size = MCAST_REQUEST.size + 8
    client.send(MCAST_REQUEST.pack(McastRequest(CpgRequest.MCAST, size, 0, 2, WILD)), b"8 bytes.")
    wait_closed(client.sock)


def wild_fragment(_: str) -> None:
    """Send a fragment that claims to be longer than its request, of a message of 4 GB."""
    client = Client()
    client.join()
    head = PartialMcastRequest(CpgRequest.PARTIAL_MCAST, PARTIAL_MCAST_REQUEST.size + 8, 0, 2, WILD, WILD, 2)
    client.send(PARTIAL_MCAST_REQUEST.pack(head), b"8 bytes.")
    wait_closed(client.sock)


def zero_copy_of_foreign_file(path: str) -> None:
    """Name another program's file as a zero-copy buffer. corosync would delete the file."""
    client = Client()
    request = ZcAllocRequest(CpgRequest.ZC_ALLOC, ZC_ALLOC_REQUEST.size, 8192, path.encode())
    client.send(ZC_ALLOC_REQUEST.pack(request))
    wait_closed(client.sock)


def zero_copy_of_nothing(_: str) -> None:
    """Multicast from an arbitrary buffer address. corosync would read from that address."""
    client = Client()
    client.join()
    request = ZcExecuteRequest(CpgRequest.ZC_EXECUTE, ZC_EXECUTE_REQUEST.size, 0xDEADBEEF000)
    client.send(ZC_EXECUTE_REQUEST.pack(request))
    wait_closed(client.sock)


def zero_copy_truncated(_: str) -> None:
    """Truncate the file of a zero-copy buffer before the daemon reads it."""
    client = Client()
    client.join()
    handle, name = tempfile.mkstemp(prefix="corosync_zerocopy-", dir="/dev/shm")
    os.truncate(handle, 1 << 16)
    request = ZcAllocRequest(CpgRequest.ZC_ALLOC, ZC_ALLOC_REQUEST.size, 1 << 16, name.encode())
    client.call(ZC_ALLOC_REQUEST.pack(request))
    _, cookie = struct.unpack("<QQ", os.pread(handle, 16, 0))
    os.ftruncate(handle, 0)
    execute = ZcExecuteRequest(CpgRequest.ZC_EXECUTE, ZC_EXECUTE_REQUEST.size, cookie)
    client.send(ZC_EXECUTE_REQUEST.pack(execute))
    wait_closed(client.sock)


def scribbled_ring(_: str) -> None:
    """Overwrite the request ring with random bytes."""
    client = Client()
    client.send(REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, REQUEST_HEADER.size)))
    data = Path(f"{client.base}-data")
    with data.open("r+b") as file:
        file.write(random.Random(1).randbytes(1 << 20))
    client.sock.send(b"\0" * 10)
    client.send(b"once more")
    wait_closed(client.sock)


def truncated_files(_: str) -> None:
    """Truncate all files that are shared with the daemon."""
    client = Client()
    client.send(REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, REQUEST_HEADER.size)))
    for path in client.files:
        os.truncate(path, 0)
    client.sock.send(b"\0" * 10)
    wait_closed(client.sock)


def broken_semaphore(_: str) -> None:
    """Corrupt the semaphore that counts waiting requests."""
    client = Client()
    with Path(f"{client.base}-header").open("r+b") as file:
        file.seek(SEMAPHORE_OFFSET)
        file.write(b"\xff" * 32)
    client.sock.send(b"\0" * 10)
    wait_closed(client.sock)


def dies_in_request(_: str) -> None:
    """Send surplus wake-up bytes, then die between writing a request and sending its byte."""
    client = Client()
    client.join()
    client.sock.send(b"\0" * 100)
    client.requests.write(REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, REQUEST_HEADER.size)))
    print("done", flush=True)
    os.kill(os.getpid(), 9)


def never_reads(_: str) -> None:
    """Join the group and never read an event."""
    client = Client()
    client.join()
    print("joined", flush=True)
    poll = select.poll()
    poll.register(client.sock, select.POLLHUP | select.POLLRDHUP)
    if not poll.poll(TIMEOUT_MS):
        sys.exit("the daemon did not close the connection")
    print("closed")


ACTS: Final[dict[str, Callable[[str], None]]] = {
    act.__name__: act
    for act in (
        garbage_handshake,
        half_open,
        no_header,
        wrong_size,
        unknown_request,
        short_request,
        long_name,
        wild_mcast,
        wild_fragment,
        zero_copy_of_foreign_file,
        zero_copy_of_nothing,
        zero_copy_truncated,
        scribbled_ring,
        truncated_files,
        broken_semaphore,
        dies_in_request,
        never_reads,
    )
}

if __name__ == "__main__":
    ACTS[sys.argv[1]](sys.argv[2] if len(sys.argv) > 2 else "")
