"""The exceptions of the key-value store, and which failure of the daemon gives which."""

from __future__ import annotations

from typing import Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Failure, Request
from libais.errors import (
    CsException,
    ExistError,
    FailedOperationError,
    InvalidParamError,
    NoQuorumError,
    NoSpaceError,
    NotExistError,
    NotSupportedError,
    TimedOutError,
    TooBigError,
    TryAgainError,
    with_builtin,
)

SHOWN_KEY_BYTES: Final = 80


class OutcomeUnknownError(FailedOperationError):
    """A write has got no result.  It is not a TimeoutError, because it must not be repeated blindly."""

    advice = "the write may or may not take effect: read the store before you repeat it"


class CompactedError(NotExistError):
    """The history no longer has a revision that a read or a watch needs."""

    compacted = 0
    """The oldest revision that can still be read or watched."""


class LeaseLostError(NotExistError):
    """A lease has ended, or may have ended."""

    advice = "the lease has expired or was revoked, and its keys are deleted: create a new one"


_ERRORS: Final[dict[Error, tuple[type[CsException], str]]] = {
    Error.EMPTY_KEY: (InvalidParamError, "a key must not be empty"),
    Error.KEY_NOT_FOUND: (NotExistError, "the key must exist to keep its value or its lease"),
    Error.DUPLICATE_KEY: (InvalidParamError, "a branch of a transaction may write each key only once"),
    Error.TOO_MANY_OPERATIONS: (
        InvalidParamError,
        f"a transaction may have {kv.OPERATIONS_MAX} operations in a branch, and {kv.DEPTH_MAX} levels, and a"
        f" call may read about {kv.KEYS_PER_CALL_MAX} keys: make smaller calls",
    ),
    Error.TOO_LARGE: (
        TooBigError,
        f"a request may have {kv.REQUEST_BYTES_MAX} bytes of keys and values, and a key {kv.KEY_BYTES_MAX}"
        " bytes, and a transaction must not read more than the store's capacity",
    ),
    Error.LEASE_NOT_FOUND: (LeaseLostError, LeaseLostError.advice),
    Error.LEASE_EXISTS: (ExistError, "a lease with this id exists"),
    Error.TTL_TOO_LARGE: (InvalidParamError, f"a lease may last {kv.TTL_MAX} seconds at most"),
    Error.VALUE_PROVIDED: (InvalidParamError, "a put that keeps the value must not have one"),
    Error.LEASE_PROVIDED: (InvalidParamError, "a put that keeps the lease must not have one"),
    Error.FUTURE_REVISION: (InvalidParamError, "the store has not reached this revision"),
    Error.NO_SPACE: (
        NoSpaceError,
        f"the store is full ({kv.KEYS_MAX} keys, {kv.STORE_BYTES_MAX} bytes or {kv.LEASES_MAX} leases):"
        " delete some keys",
    ),
    Error.TOO_MANY_LEASES: (
        NoSpaceError,
        f"the store has {kv.LEASES_MAX} leases, and each key with a ttl needs one: use shorter ttls",
    ),
    Error.TOO_MANY_REQUESTS: (
        TryAgainError,
        f"this node has {kv.CALLS_MAX} unanswered calls or {kv.WATCHES_MAX} watches: try again later",
    ),
    Error.NO_QUORUM: (NoQuorumError, NoQuorumError.advice),
    Error.TIMEOUT: (TimedOutError, "the store is paused: `aisctl status` shows what the cluster waits for"),
    Error.UNSUPPORTED: (
        NotSupportedError,
        "the store needs a quorum provider in corosync.conf",
    ),
}


def describe(request: Request) -> str:
    """Return the name of a call for error messages."""
    if isinstance(request, kv.PutWithTtl):
        return describe(request.put)
    name = f"kv {type(request).__name__.lower()}"
    if isinstance(request, kv.Range | kv.Put | kv.Delete | kv.Watch):
        return f"{name} {repr(request.key[:SHOWN_KEY_BYTES])[1:]}"
    return name


def error_of(request: Request, failure: Failure) -> CsException:
    """Return the exception for a call that the daemon has failed."""
    if failure.error is Error.COMPACTED:
        advice = f"the history before revision {failure.compacted} is compacted: read the current keys again"
        error = with_builtin(CompactedError(describe(request), advice=advice))
        assert isinstance(error, CompactedError)
        error.compacted = failure.compacted
        return error
    if failure.error is Error.TIMEOUT and kv.may_write(request):
        return unanswered(request, TimedOutError, "the store has not confirmed it")
    kind, advice = _ERRORS[failure.error]
    return with_builtin(kind(describe(request), advice=advice))


def unanswered(request: Request, kind: type[CsException], reason: str) -> CsException:
    """Return the exception for a call that was sent and has got no answer.  `kind` is that for a read."""
    if kv.may_write(request):
        return with_builtin(OutcomeUnknownError(f"{describe(request)}: {reason}"))
    return with_builtin(kind(describe(request), advice=reason))
