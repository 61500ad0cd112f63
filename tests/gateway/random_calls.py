"""Seeded random calls of etcd's API, in their JSON form.

There are at most 12 keys, because Go sorts only that many stably, and a lease outlasts the test.
"""

import base64
import random

KEYS = (b"a", b"a/1", b"a/2", b"ab", b"b", b"b\0", b"c", b"c/1", b"d\xff", b"\xff")
VALUES = (b"", b"1", b"2", b"three", b"\0\xfe\xff")
LEASES = (1, 2, 3, 2**62)
TTL = 3000


def b64(data):
    return base64.b64encode(data).decode()


class RandomCalls:
    """`revision` has to follow the store's, so that the calls name revisions that matter."""

    def __init__(self, seed):
        self._random = random.Random(seed)
        self.revision = 1

    def _chance(self, probability):
        return self._random.random() < probability

    def _some(self, probability, **fields):
        return {name: value for name, value in fields.items() if self._chance(probability)}

    def _key(self):
        return {} if self._chance(0.01) else {"key": b64(self._random.choice(KEYS))}

    def _keys(self, probability):
        if not self._chance(probability):
            return self._key()
        if self._chance(0.4):
            return {"key": b64(b"\0"), "range_end": b64(self._random.choice((b"\0", b"d")))}
        return {**self._key(), "range_end": b64(self._random.choice((*KEYS, b"\0", b"\0", b"z")))}

    def _revision(self):
        return max(1, self.revision - self._random.choice((-1, 0, 0, 1, 2, 3, 5, 8, 13, 30)))

    def _range(self):
        choice = self._random.choice
        bounds = {
            f"{end}_{kind}_revision": self._revision() for end in ("min", "max") for kind in ("mod", "create")
        }
        return {
            **self._keys(0.8),
            **self._some(0.12, keys_only=True, count_only=True, serializable=True, **bounds),
            **self._some(
                0.35,
                limit=choice((-1, 1, 2, 3, "5", 2**63 - 1)),
                revision=self._revision(),
                sort_order=choice(("NONE", "ASCEND", "DESCEND")),
                sort_target=choice(("KEY", "VERSION", "CREATE", "MOD", "VALUE")),
            ),
        }

    def _put(self):
        return {
            **self._key(),
            **self._some(0.8, value=b64(self._random.choice(VALUES))),
            **self._some(0.2, prev_kv=True, lease=self._random.choice(LEASES)),
            **self._some(0.04, ignore_value=True, ignore_lease=True),
        }

    def _delete(self):
        return {**self._keys(0.15), **self._some(0.5, prev_kv=True)}

    def _compare(self):
        choice = self._random.choice
        operands = {
            "VERSION": {"version": choice((0, 1, 2))},
            "CREATE": {"create_revision": choice((0, self._revision()))},
            "MOD": {"mod_revision": choice((0, self._revision()))},
            "VALUE": {"value": b64(choice(VALUES))},
            "LEASE": {"lease": choice((0, *LEASES))},
        }
        target = choice(list(operands))
        operand = operands[choice(list(operands)) if self._chance(0.05) else target]
        result = choice(("EQUAL", "GREATER", "LESS", "NOT_EQUAL"))
        return {**self._keys(0.2), "target": target, "result": result, **operand}

    def _operation(self, depth):
        if depth < 3 and self._chance(0.2):
            return {"request_txn": self._txn(depth + 1)}
        makers = {
            "request_range": self._range,
            "request_put": self._put,
            "request_delete_range": self._delete,
        }
        name = self._random.choices(list(makers), (3, 3, 1))[0]
        return {name: makers[name]()}

    def _txn(self, depth=0):
        count = self._random.randint
        if not depth and self._chance(0.01):
            return {"success": [{}]}
        if self._chance(0.01):
            return {"success": [{"request_range": {"key": b64(b"a")}}] * count(127, 129)}
        return {
            "compare": [self._compare() for _ in range(count(0, 2))],
            "success": [self._operation(depth) for _ in range(count(0, 3))],
            "failure": [self._operation(depth) for _ in range(count(0, 2))],
        }

    def _lease(self):
        return {"ID": self._random.choice(LEASES)}

    def call(self):
        """Return the path and the request of the next call."""
        makers = {
            "kv/range": (25, lambda: {**self._range(), **self._some(0.03, revision=-1)}),
            "kv/put": (25, self._put),
            "kv/deleterange": (4, self._delete),
            "kv/txn": (25, self._txn),
            "kv/compaction": (1, lambda: {"revision": self._revision(), "physical": True}),
            "lease/grant": (4, lambda: {**self._lease(), "TTL": 10**10 if self._chance(0.1) else TTL}),
            "lease/revoke": (1, self._lease),
            "lease/keepalive": (2, self._lease),
            "lease/timetolive": (2, lambda: {**self._lease(), **self._some(0.7, keys=True)}),
            "lease/leases": (1, dict),
            "auth/authenticate": (0.2, lambda: {"name": "patroni"}),
            "maintenance/alarm": (0.2, dict),
        }
        path = self._random.choices(list(makers), [weight for weight, _ in makers.values()])[0]
        return path, makers[path][1]()

    def watch(self, start_revision):
        """Return a request that creates a watch."""
        filters = self._random.choice((["NOPUT"], ["NODELETE"]))
        fields = {**self._keys(0.7), **self._some(0.3, prev_kv=True, filters=filters)}
        return {"create_request": {**fields, "start_revision": start_revision}}
