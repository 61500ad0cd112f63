"""Draws the requests of one client from what it has learned. Simulated and real clients both use it."""

from __future__ import annotations

import random
import zlib
from typing import Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Error, Relation, Target

KEYS: Final = (b"a", b"b", b"c", b"d", b"e")
PERMANENT: Final = (b"y", b"z")
"""The keys that are never deleted and have no lease."""
EVERYTHING: Final = (b"a", kv.TO_THE_END)

KINDS: Final = {
    "put": 10, "delete": 3, "read": 6, "old": 2, "swap": 4, "txn": 4, "compact": 0.4, "status": 2,
    "grant": 1.5, "renew": 3, "attach": 3, "revoke": 0.5, "ask": 1.5, "watch": 0.4,
}  # fmt: skip
WATCHES_MAX: Final = 3
LEASES_KEPT: Final = 2


class Workload:
    """Every value is unique, so that an entry identifies the call that wrote it."""

    def __init__(self, name: str) -> None:
        self._name, self._draw = name, random.Random(name)
        self._values = 0
        self._revision = 1
        self._modified: dict[bytes, int] = {}
        self._leases: list[int] = []
        self._watches: dict[int, kv.Watch] = {}
        """For each running watch, by call number, the request that would resume it."""
        self._broken: list[kv.Watch] = []

    def value(self, size: int = 0) -> bytes:
        """Return a new value of at least this size."""
        self._values += 1
        return f"{self._name}#{self._values}".encode().ljust(size, b".")

    def on_answer(self, request: kv.Request, answer: kv.Answer) -> None:
        """Learn from an answer."""
        number, header, result = answer
        self._revision = max(self._revision, header.revision)
        if isinstance(request, kv.Watch):
            self._on_watch(number, request, header.revision, result)
        elif isinstance(result, kv.Found):
            self._modified |= {entry.key: entry.mod_revision for entry in result.entries}
        elif isinstance(request, kv.Grant) and isinstance(result, kv.Lease):
            self._leases = [result.lease, *self._leases][:LEASES_KEPT]

    def _on_watch(self, number: int, watch: kv.Watch, revision: int, result: kv.Result) -> None:
        if isinstance(result, kv.Done):
            self._watches[number] = watch._replace(revision=watch.revision or revision + 1)
        elif isinstance(result, kv.Changes) and number in self._watches:
            self._watches[number] = watch._replace(revision=result.events[-1].entry.mod_revision + 1)
        elif isinstance(result, kv.Failure):
            watch = self._watches.pop(number, watch)
            is_compacted = result.error is Error.COMPACTED
            self._broken.append(watch._replace(revision=result.compacted) if is_compacted else watch)

    def request(self) -> kv.Request:
        """Draw the next request."""
        draw = self._draw
        if self._broken and draw.random() < 0.5:
            return self._broken.pop(0)
        kind = draw.choices(tuple(KINDS), tuple(KINDS.values()))[0]
        match kind:
            case "put":
                return self._put(draw.choice(KEYS + PERMANENT))
            case "delete":
                return kv.Delete(*draw.choice(((draw.choice(KEYS), b""), (b"b", b"d"))), draw.random() < 0.7)
            case "read" | "old":
                return self._read(self._recent() if kind == "old" else 0)
            case "swap":
                return self._swap(draw.choice(KEYS + PERMANENT))
            case "txn":
                return self._txn(draw.sample(KEYS, len(KEYS)))
            case "compact":
                return kv.Compact(self._recent())
            case "status":
                return kv.Status()
            case "watch":
                return self._watch()
        return self._for_lease(kind)

    def series(self, count: int) -> list[kv.Request]:
        """Draw puts without options, and then as many gets. A put's lease may have ended."""
        draw = self._draw
        leases = [0, 0, 0, *self._leases]
        puts = [kv.Put(draw.choice(KEYS), self.value(), draw.choice(leases)) for _ in range(count)]
        return [*puts, *(kv.Range(draw.choice(KEYS)) for _ in range(count))]

    def mixed_series(self, count: int) -> list[kv.Request]:
        """Draw small operations of all kinds. The first is a transaction."""
        draw = self._draw
        found: list[kv.Request] = [self._swap(draw.choice(KEYS + PERMANENT))]
        while len(found) < count:
            key, other = draw.sample(KEYS, 2)
            exists = kv.Compare(key, Target.VERSION, Relation.GREATER)
            choices = (
                kv.Put(key, self.value(), draw.choice([0, *self._leases]), True),
                kv.Range(key),
                kv.Delete(key, b"", True),
                self._swap(key),
                kv.Txn((exists,), (kv.Delete(key, b"", True), self._put(other)), (self._put(key),)),
                kv.Txn((exists,), (kv.Range(key), kv.Range(other))),
            )
            found.append(draw.choice(choices))
        return found

    def _swap(self, key: bytes) -> kv.Txn:
        unchanged = kv.Compare(key, Target.MOD, Relation.EQUAL, self._modified.get(key, 0))
        return kv.Txn((unchanged,), (self._put(key),), (kv.Range(key),))

    def put_with_ttl(self, key: bytes, ttl: int, relation: Relation | None) -> kv.PutWithTtl:
        """Return a write with a new lease, on the condition that the key's version so relates to zero."""
        value = self.value()
        put = kv.Put(key, value, kv.own_lease(key, zlib.crc32(value)), wants_previous=True)
        compares = () if relation is None else (kv.Compare(key, Target.VERSION, relation),)
        return kv.PutWithTtl(put, ttl, compares)

    def _recent(self) -> int:
        return max(1, self._revision - self._draw.choice((-1, 0, 1, 3, 10, 30)))

    def _put(self, key: bytes) -> kv.Put:
        keeps_value, keeps_lease = (key == KEYS[-1] and self._draw.random() < 0.3 for _ in range(2))
        value = b"" if keeps_value else self.value()
        return kv.Put(key, value, 0, self._draw.random() < 0.7, keeps_value, keeps_lease)

    def _read(self, revision: int) -> kv.Range:
        draw = self._draw
        key, end = draw.choice((EVERYTHING, EVERYTHING, (b"b", b"e"), (draw.choice(KEYS), b"")))
        limit = draw.choice((0, 0, 0, 2))
        return kv.Range(key, end, limit, revision, draw.random() < 0.1, draw.random() < 0.1)

    def _txn(self, keys: list[bytes]) -> kv.Txn:
        """Draw a transaction that writes each of `keys` at most once in each branch."""
        draw, target = self._draw, self._draw.choice(list(Target))
        number = self._recent() if target in (Target.CREATE, Target.MOD) else draw.randrange(3)
        key, end = draw.choice(((draw.choice(KEYS), b""), (b"a", b"c")))
        compare = kv.Compare(key, target, draw.choice(list(Relation)), number, self._name.encode(), end)

        def branch() -> tuple[kv.Operation, ...]:
            found: list[kv.Operation] = [self._put(keys[0]), kv.Delete(keys[1], b"", True), self._read(0)]
            if len(keys) >= 4:
                found.append(self._txn(keys[2:]))
            return tuple(draw.sample(found, draw.randint(0, len(found))))

        return kv.Txn((compare,), branch(), branch())

    def _watch(self) -> kv.Watch | kv.Cancel:
        draw = self._draw
        if len(self._watches) + len(self._broken) >= WATCHES_MAX and self._watches:
            number = draw.choice(sorted(self._watches))
            del self._watches[number]
            return kv.Cancel(number)
        key, end = draw.choice((EVERYTHING, (b"b", b"e"), (draw.choice(KEYS), b"")))
        return kv.Watch(key, end, draw.choice((0, self._recent())), draw.random() < 0.5)

    def _for_lease(self, kind: str) -> kv.Request:
        draw = self._draw
        if kind == "grant" or not self._leases:
            return kv.Grant(draw.choice((2, 2, 3, 5)))
        lease = draw.choice(self._leases)
        match kind:
            case "renew":
                return kv.Renew(lease)
            case "attach":
                return kv.Put(draw.choice(KEYS), self.value(), lease, True)
            case "revoke":
                return kv.Revoke(lease)
        return kv.TimeToLive(lease, True) if draw.random() < 0.7 else kv.ListLeases()
