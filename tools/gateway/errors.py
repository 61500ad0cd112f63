"""etcd's errors. Clients compare their texts, so these must not change."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from aisexec_ipc.kv import Error


class Code(IntEnum):
    """The status codes of gRPC."""

    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    UNAVAILABLE = 14


class Status(NamedTuple):
    """Why a call has failed."""

    code: Code
    text: str


class CallError(Exception):
    """A call is refused before it has reached the store."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.text)
        self.status = status


def _etcd(code: Code, text: str) -> Status:
    return Status(code, f"etcdserver: {text}")


def invalid(text: str) -> CallError:
    """Return the error for a malformed request."""
    return CallError(Status(Code.INVALID_ARGUMENT, text))


OF_STORE: Final = {
    Error.EMPTY_KEY: _etcd(Code.INVALID_ARGUMENT, "key is not provided"),
    Error.KEY_NOT_FOUND: _etcd(Code.INVALID_ARGUMENT, "key not found"),
    Error.DUPLICATE_KEY: _etcd(Code.INVALID_ARGUMENT, "duplicate key given in txn request"),
    Error.TOO_MANY_OPERATIONS: _etcd(Code.INVALID_ARGUMENT, "too many operations in txn request"),
    Error.TOO_LARGE: _etcd(Code.INVALID_ARGUMENT, "request is too large"),
    Error.LEASE_NOT_FOUND: _etcd(Code.NOT_FOUND, "requested lease not found"),
    Error.LEASE_EXISTS: _etcd(Code.FAILED_PRECONDITION, "lease already exists"),
    Error.TTL_TOO_LARGE: _etcd(Code.OUT_OF_RANGE, "too large lease TTL"),
    Error.VALUE_PROVIDED: _etcd(Code.INVALID_ARGUMENT, "value is provided"),
    Error.LEASE_PROVIDED: _etcd(Code.INVALID_ARGUMENT, "lease is provided"),
    Error.COMPACTED: _etcd(Code.OUT_OF_RANGE, "mvcc: required revision has been compacted"),
    Error.FUTURE_REVISION: _etcd(Code.OUT_OF_RANGE, "mvcc: required revision is a future revision"),
    Error.NO_SPACE: _etcd(Code.RESOURCE_EXHAUSTED, "mvcc: database space exceeded"),
    Error.TOO_MANY_REQUESTS: _etcd(Code.RESOURCE_EXHAUSTED, "too many requests"),
    Error.NO_QUORUM: _etcd(Code.UNAVAILABLE, "no leader"),
    Error.TIMEOUT: _etcd(Code.UNAVAILABLE, "request timed out"),
    Error.UNSUPPORTED: Status(Code.UNAVAILABLE, "aisexec: the store needs a quorum provider"),
}
OF_LOCK: Final = {
    error: status if status.code is Code.UNAVAILABLE else Status(Code.UNKNOWN, status.text)
    for error, status in OF_STORE.items()
}
"""etcd's Lock service drops the codes of its errors. The code that sends clients to another node stays."""
SESSION_EXPIRED: Final = Status(Code.UNKNOWN, "mutex: session is expired")
UNKNOWN_SERVICE: Final = Status(Code.NOT_FOUND, "unknown service")
HUNG_UP: Final = Status(Code.UNKNOWN, "context canceled")
TOO_LARGE: Final = OF_STORE[Error.TOO_LARGE]
TOO_MANY_REQUESTS: Final = OF_STORE[Error.TOO_MANY_REQUESTS]
NO_AUTHENTICATION: Final = _etcd(Code.FAILED_PRECONDITION, "authentication is not enabled")
INVALID_SORT: Final = _etcd(Code.INVALID_ARGUMENT, "invalid sort option")
UNIMPLEMENTED: Final = Status(Code.UNIMPLEMENTED, "aisexec-gateway does not serve this call")
COMPRESSED: Final = Status(Code.UNIMPLEMENTED, "aisexec-gateway does not take compressed messages")
DEADLINE_EXCEEDED: Final = Status(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
BACKLOG: Final = Status(Code.UNAVAILABLE, "aisexec-gateway: too many unread answers; read them faster")
"""The call may have taken effect, which clients assume for this code."""


def unserved(path: bytes) -> Status:
    """Return the status for the gRPC or JSON path of a call that the gateway does not serve."""
    if path.lower().endswith(b"maintenance/snapshot"):
        return Status(Code.UNIMPLEMENTED, f"{UNIMPLEMENTED.text}; on a node, run: aisctl state backup FILE")
    return UNIMPLEMENTED
