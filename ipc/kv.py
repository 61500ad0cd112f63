"""The requests and answers of the key-value store, which has the data model of etcd's API version 3.

`aisexec_ipc.kv_codec` encodes them. aisexec.services.data.kv describes the service.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final, TypeAlias

from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "kv"

REQUEST_BYTES_MAX: Final = 1536 * 1024
"""The keys and values in one request. etcd has the same limit, but also counts its encoding."""
MESSAGE_BYTES_MAX: Final = 1_000_000
"""The bytes of an encoded request in one message between nodes."""
KEY_BYTES_MAX: Final = 32 * 1024
OPERATIONS_MAX: Final = 128
"""The comparisons, or the operations of one branch, in a transaction. Nested ones share what is left."""
DEPTH_MAX: Final = 8
"""The levels of transactions, including the outermost."""
ITEMS_MAX: Final = 4096
"""All comparisons and operations of one request together."""
KEYS_MAX: Final = 300_000
KEYS_PER_CALL_MAX: Final = 2 * KEYS_MAX
"""The keys in all ranges of one call. A read at an old revision also counts the changes since then."""
STORE_BYTES_MAX: Final = 256 * 1024 * 1024
"""The size of all keys and values."""
HISTORY_EVENTS_MAX: Final = 20_000
HISTORY_BYTES_MAX: Final = 16 * 1024 * 1024
LEASES_MAX: Final = 50_000
RESERVED_KEYS: Final = 10_000
RESERVED_BYTES: Final = 8 * 1024 * 1024
RESERVED_LEASES: Final = 1000
"""The reserve comes on top of KEYS_MAX, STORE_BYTES_MAX and LEASES_MAX. The right `data` cannot use it."""
TTL_MIN: Final = 2
TTL_MAX: Final = 9_000_000_000
LEASE_SERIAL_BITS: Final = 32
"""The low bits of an id, in which the successive leases of one key differ. See `own_lease`."""
OWN_LEASE_MIN: Final = 1 << 62
"""The lowest id that `own_lease` gives. The store itself chooses only lower ones."""
WATCHES_MAX: Final = 10_000
"""The watches of all clients of one node."""
RESERVED_WATCHES: Final = 2000
"""These come on top of WATCHES_MAX. The right `data` cannot use them."""
CALLS_MAX: Final = 10_000
"""The unanswered calls of all clients of one node."""
RESERVED_RENEWALS: Final = 10_000
"""The further calls that only renewals of leases can use."""
CALL_BYTES_MAX: Final = 64 * 1024 * 1024
"""The size of the unanswered calls."""
CALL_TIMEOUT: Final = 7.0
"""The seconds for which a call waits while the store is paused. etcd has the same limit."""
WATCH_TIMEOUT: Final = 120.0
"""The same for a watch on a node with quorum. It outlasts the default `fence_delay` and `fence_timeout`."""
REVISION_JUMP: Final = 1_000_000_000
"""How far `aisctl state go-on` and a restore raise the revision, so that no number is used twice."""

USERS_READ_KEY: Final = "runtime.aisexec.rights_read_at"
"""The cmap key whose text changes whenever the daemon has read who may use the store."""

TO_THE_END: Final = b"\0"
"""As the `end` of a range: all keys from `key` on. An empty `end` selects only `key` itself."""


class Error(IntEnum):
    """Why a call has failed or a watch has ended. Only after TIMEOUT may a failed call have taken effect."""

    EMPTY_KEY = 1
    KEY_NOT_FOUND = 2
    DUPLICATE_KEY = 3
    TOO_MANY_OPERATIONS = 4
    TOO_LARGE = 5
    LEASE_NOT_FOUND = 6
    LEASE_EXISTS = 7
    TTL_TOO_LARGE = 8
    VALUE_PROVIDED = 9
    LEASE_PROVIDED = 10
    COMPACTED = 11
    FUTURE_REVISION = 12
    NO_SPACE = 13
    TOO_MANY_REQUESTS = 14
    NO_QUORUM = 15
    TIMEOUT = 16
    UNSUPPORTED = 17
    """The cluster has no quorum provider."""
    TOO_LARGE_FOR_MEMBER = 18
    """No supported daemon sends this. The value remains for programs that name it."""
    TOO_MANY_LEASES = 19
    """Only a PutWithTtl gets this. A Grant gets NO_SPACE instead."""


class RefusedError(Exception):
    """A request cannot be carried out, and has changed nothing."""

    def __init__(self, error: Error) -> None:
        super().__init__(error.name)
        self.error = error

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.error,), vars(self)


class Entry(NamedTuple):
    """A key and its value. In the event of a deletion, all but `key` and `mod_revision` are zero."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class Event(NamedTuple):
    """One change of one key."""

    entry: Entry
    previous: Entry | None

    @property
    def is_deletion(self) -> bool:
        """True if the key was deleted, and not put."""
        return self.entry.version == 0


# Requests.


class Range(NamedTuple):
    """Read keys in their order. A `limit` or a `revision` of zero means all keys, and the newest revision."""

    key: bytes
    end: bytes = b""
    limit: int = 0
    revision: int = 0
    keys_only: bool = False
    count_only: bool = False


class Put(NamedTuple):
    """Write a key. With `keeps_value` or `keeps_lease`, the key must exist."""

    key: bytes
    value: bytes = b""
    lease: int = 0
    wants_previous: bool = False
    keeps_value: bool = False
    keeps_lease: bool = False


class Delete(NamedTuple):
    """Delete a range of keys."""

    key: bytes
    end: bytes = b""
    wants_previous: bool = False


class Target(IntEnum):
    """What a comparison looks at. The numbers are etcd's."""

    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


class Relation(IntEnum):
    """How the key's property must relate to the operand. The numbers are etcd's."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class Compare(NamedTuple):
    """A condition on all keys of a range. The operand is `value` for Target.VALUE, and else `number`."""

    key: bytes
    target: Target
    relation: Relation = Relation.EQUAL
    number: int = 0
    value: bytes = b""
    end: bytes = b""


class Txn(NamedTuple):
    """Carry out `success` if all comparisons hold, and else `failure`, atomically and in one revision."""

    compares: tuple[Compare, ...] = ()
    success: tuple[Operation, ...] = ()
    failure: tuple[Operation, ...] = ()


class PutWithTtl(NamedTuple):
    """Grant the lease `put.lease`, write the key if all comparisons hold, and revoke the unused own lease.

    That is the new lease if nothing is written, and else the replaced one if it has no other keys. The id
    must come from `own_lease`. The result is that of `operation`.
    """

    put: Put
    ttl: int
    compares: tuple[Compare, ...] = ()

    @property
    def lease(self) -> int:
        """The id of the new lease."""
        return self.put.lease

    @property
    def operation(self) -> Put | Txn:
        """The write alone."""
        return Txn(self.compares, (self.put,)) if self.compares else self.put


class Compact(NamedTuple):
    """Drop the history before a revision."""

    revision: int


class Advance(NamedTuple):
    """Raise the revision by REVISION_JUMP from at least `revision`, drop the history and end all watches."""

    revision: int


class Grant(NamedTuple):
    """Create a lease of `ttl` seconds. The store chooses the id if `lease` is zero."""

    ttl: int
    lease: int = 0


class Revoke(NamedTuple):
    """End a lease and delete its keys."""

    lease: int


class Renew(NamedTuple):
    """Start a lease's time again. For an unknown lease, the answer has a `ttl` of zero."""

    lease: int


class TimeToLive(NamedTuple):
    """Ask how long a lease will last. For an unknown lease, the answer has a `ttl` of -1."""

    lease: int
    wants_keys: bool = False


class ListLeases(NamedTuple):
    """Ask for the ids of all leases."""


class Status(NamedTuple):
    """Ask for the size of the store. All events up to the answer's revision are sent before the answer."""


class Watch(NamedTuple):
    """Follow the changes of a range from `revision` on, or from now if that is zero.

    The answers to this call are `Done`, then any number of `Changes`, and at last a `Failure`.
    """

    key: bytes
    end: bytes = b""
    revision: int = 0
    wants_previous: bool = False


class Cancel(NamedTuple):
    """End the watch that the call with this number has started.

    Its answers may still arrive before this one. A watch that has not begun yet gets no answer at all.
    """

    call: int


Operation: TypeAlias = "Range | Put | Delete | Txn"
LeaseRequest: TypeAlias = "Grant | Revoke | Renew | TimeToLive | ListLeases"
Request: TypeAlias = "Operation | PutWithTtl | LeaseRequest | Compact | Advance | Status | Watch | Cancel"

# Results.


class Found(NamedTuple):
    """The result of Range, Put or Delete: the keys that were read, or the previous ones if they were wanted.

    `total` counts all keys of the range, whatever the limit. `revision` is the store's after this operation.
    """

    revision: int
    total: int
    entries: tuple[Entry, ...] = ()


class Branch(NamedTuple):
    """The result of Txn. A nested one gives a Branch, typed as Any so that no other result needs a cast."""

    succeeded: bool
    results: tuple[Found | Any, ...]


class Lease(NamedTuple):
    """The result of Grant, Renew and TimeToLive. `ttl` is the time that is left."""

    lease: int
    ttl: int
    granted: int = 0
    keys: tuple[bytes, ...] = ()


class Leases(NamedTuple):
    """The result of ListLeases."""

    leases: tuple[int, ...]


class Size(NamedTuple):
    """The result of Status. `writes` counts the writing calls. The `coordinator` ends leases."""

    keys: int
    size: int
    writes: int
    compacted: int
    coordinator: int


class Done(NamedTuple):
    """The result of Compact, Advance, Revoke, Cancel and Watch."""


class Changes(NamedTuple):
    """Events of a watch, in order. All events of one revision are in one answer."""

    events: Sequence[Event]


class Failure(NamedTuple):
    """A failed call, or the end of a watch. With COMPACTED, `compacted` is the oldest readable revision."""

    error: Error
    compacted: int = 0


Result: TypeAlias = "Found | Branch | Lease | Leases | Size | Done | Changes | Failure"


class Header(NamedTuple):
    """The state of the store for one answer. `term` never decreases for one `cluster`."""

    cluster: int
    nodeid: int
    revision: int
    term: int


class Answer(NamedTuple):
    """What the daemon sends for the call with the number that the client has chosen."""

    call: int
    header: Header
    result: Result


_WRITES: Final = Put, Delete, PutWithTtl, Compact, Advance, Grant, Revoke


def may_write(request: Request) -> bool:
    """Return True if a request may change the store, so that it goes to the journal and is never repeated."""
    if isinstance(request, Txn):
        return any(map(may_write, request.success + request.failure))
    return isinstance(request, _WRITES)


def own_lease(key: bytes, serial: int) -> int:
    """Return an id for a lease that only this key uses. It is positive, and begins with the key's checksum.

    The store recognises the lease by that checksum, and revokes it when the key leaves it.
    """
    assert 0 <= serial < 1 << LEASE_SERIAL_BITS
    return OWN_LEASE_MIN | zlib.crc32(key) >> 2 << LEASE_SERIAL_BITS | serial


def is_own_lease(key: bytes, lease: int) -> bool:
    """Return True if `own_lease` can have given this id for this key."""
    return (lease - OWN_LEASE_MIN) >> LEASE_SERIAL_BITS == zlib.crc32(key) >> 2


def is_full(keys: int, size: int, leases: int) -> bool:
    """Return True if a store with these contents may refuse a valid request with NO_SPACE.

    A store refuses a write that would exceed a limit, so it is full as soon as the largest request would.
    """
    return keys + ITEMS_MAX > KEYS_MAX or size + REQUEST_BYTES_MAX > STORE_BYTES_MAX or leases >= LEASES_MAX


def prefix_end(prefix: bytes) -> bytes:
    """Return the `end` of the range of all keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else TO_THE_END


def is_in_range(key: bytes, first: bytes, end: bytes) -> bool:
    """Return True if the range from `first` to `end` has this key."""
    return key == first if not end else first <= key and (end == TO_THE_END or key < end)
