"""The reads and writes of the key-value store, which the plain handle and the connection share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, SupportsInt, TypeAlias

from aisexec_ipc import kv
from aisexec_ipc.kv import Answer, Branch, Compare, Entry, Found, Operation, Relation, Request, Target
from libais._common import buffers
from libais._common.finalizers import postponable_write
from libais.kv._expiry import with_ttl

Data: TypeAlias = "str | bytes | bytearray | memoryview"
"""A key or a value.  Text is encoded as UTF-8."""


def as_bytes(data: Data) -> bytes:
    """Return a key or a value as the store has it.  Raises TypeError."""
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")
    try:
        return bytes(buffers.as_bytes(data, "the store"))
    except TypeError:
        raise TypeError(f"keys and values must be bytes or str, not {type(data).__name__}") from None


def key_range(key: Data, prefix: bool, end: Data | None) -> tuple[bytes, bytes]:
    """Return the `key` and `end` of a request for one key, a prefix, or a range."""
    first = as_bytes(key)
    if prefix and end is not None:
        raise ValueError("pass either prefix or end, not both")
    if not prefix and end is None:
        return first, b""
    last = kv.prefix_end(first) if end is None else as_bytes(end) or kv.TO_THE_END
    return first or b"\0", last


def put_request(key: Data, value: Data, lease: SupportsInt) -> kv.Put:
    """Return the request for `put`, without the slow constructor of a NamedTuple."""
    return tuple.__new__(kv.Put, (as_bytes(key), as_bytes(value), int(lease), False, False, False))


def swap_request(key: Data, expected: Data | Entry | None, value: Data | None, lease: SupportsInt) -> kv.Txn:
    """Return the transaction for `compare_and_swap`."""
    name = as_bytes(key)
    if expected is None:
        compare = Compare(name, Target.VERSION)
    elif isinstance(expected, Entry):
        compare = Compare(name, Target.MOD, Relation.EQUAL, expected.mod_revision)
    else:
        compare = Compare(name, Target.VALUE, Relation.EQUAL, 0, as_bytes(expected))
    change = kv.Delete(name) if value is None else put_request(name, value, lease)
    return kv.Txn((compare,), (change,))


def transaction_request(
    compares: Iterable[Compare], success: Iterable[Operation], failure: Iterable[Operation]
) -> kv.Txn:
    """Return a transaction in which all text is encoded, and all leases are ids."""
    return kv.Txn(
        tuple(_encoded(compare, (Compare,)) for compare in compares),
        *(tuple(_encoded(operation, (kv.Range, kv.Put, kv.Delete, kv.Txn)) for operation in branch)
          for branch in (success, failure)),
    )  # fmt: skip


def _encoded(item: Any, kinds: tuple[type[Any], ...]) -> Any:
    if type(item) not in kinds:
        names = " or ".join(kind.__name__ for kind in kinds)
        raise TypeError(f"this part of a transaction takes {names}, not {type(item).__name__}")
    if isinstance(item, kv.Txn):
        return transaction_request(*item)
    if isinstance(item, Compare):
        key, value, end = map(as_bytes, (item.key, item.value, item.end))
        return Compare(key, Target(item.target), Relation(item.relation), item.number, value, end)
    first, second, *rest = item
    if isinstance(item, kv.Put):
        rest[0] = int(item.lease)
    return type(item)(as_bytes(first), as_bytes(second), *rest)


def is_change(request: Request) -> bool:
    """Return False for a read, and for the renewal or release of a lease."""
    return kv.may_write(request) and not isinstance(request, kv.Revoke)


def needs_lock(request: Request) -> bool:
    """Return False for a change that is sent once even though its caller has lost a lock.

    The store decides a write with a condition.
    """
    return not (isinstance(request, kv.Txn | kv.PutWithTtl) and request.compares)


def found(answer: Answer) -> Found:
    """Return the result of a Range, Put or Delete."""
    assert isinstance(answer.result, Found)
    return answer.result


def branch(answer: Answer) -> Branch:
    """Return the result of a Txn."""
    assert isinstance(answer.result, Branch)
    return answer.result


class Operations:
    """Each read sees all writes that have returned before it, on any node.  A write returns once durable."""

    def call(self, request: Request, timeout: float | None = None) -> Answer:
        """Make any request of `aisexec_ipc.kv` except Watch.  A Failure is raised as an exception."""
        raise NotImplementedError

    def get(self, key: Data, *, revision: int = 0, timeout: float | None = None) -> Entry | None:
        """Return a key with its value, or None.  With `revision`, return it as it was then."""
        entries = found(self.call(kv.Range(as_bytes(key), revision=revision), timeout)).entries
        return entries[0] if entries else None

    def list(
        self,
        key: Data = b"",
        end: Data | None = None,
        *,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> Found:
        """Read the keys with the prefix `key`, or with `end` those from `key` up to but without `end`.

        The result has the sorted `entries`, their `total` without the limit, and the store's `revision`.
        """
        request = kv.Range(*key_range(key, end is None, end), limit, revision, keys_only)
        return found(self.call(request, timeout))

    @postponable_write
    def put(
        self,
        key: Data,
        value: Data,
        *,
        lease: SupportsInt = 0,
        ttl: float | None = None,
        timeout: float | None = None,
    ) -> int:
        """Write a key, and return the new revision.  Without `lease` and `ttl`, the key does not expire.

        lease: the key is deleted when this lease ends.  A lease that is being renewed does not expire.
        ttl: the key is deleted after these seconds, rounded up and at least 2.  It gets a lease of its own.
        """
        request = with_ttl(put_request(key, value, lease), ttl)
        return self.call(request, timeout).header.revision

    @postponable_write
    def delete(
        self, key: Data, *, prefix: bool = False, end: Data | None = None, timeout: float | None = None
    ) -> int:
        """Delete a key, a prefix or a range, and return the number of deleted keys."""
        return found(self.call(kv.Delete(*key_range(key, prefix, end)), timeout)).total

    def compare_and_swap(
        self,
        key: Data,
        expected: Data | Entry | None,
        value: Data | None,
        *,
        lease: SupportsInt = 0,
        ttl: float | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Write `value`, or delete the key if that is None, provided that the key is as expected.

        expected: its value; or an Entry, if it must not have changed since; or None, if it must not exist.
        lease, ttl: as in `put`.  Without either, the key no longer expires.
        """
        request = with_ttl(swap_request(key, expected, value, lease), ttl)
        return branch(self.call(request, timeout)).succeeded

    def transaction(
        self,
        compares: Iterable[Compare] = (),
        success: Iterable[Operation] = (),
        failure: Iterable[Operation] = (),
        *,
        timeout: float | None = None,
    ) -> Branch:
        """Carry out `success` if all comparisons hold, and else `failure`, atomically."""
        return branch(self.call(transaction_request(compares, success, failure), timeout))
