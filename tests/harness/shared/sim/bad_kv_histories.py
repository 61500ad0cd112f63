"""Histories of key-value calls that each violate a guarantee, with the checker that must reject each."""

from dataclasses import replace

from aisexec_ipc import kv
from aisexec_ipc.kv import Entry, Error, Event, Failure, Found
from aisexec_tools.sim.services.kv import growing, kept, leases, linearizable, serving, ttl, watches
from aisexec_tools.sim.services.kv.calls import Call, Received

FIRST, SECOND = Entry(b"k", b"1", 2, 2, 1, 0), Entry(b"k", b"2", 2, 3, 2, 0)
LEASED = FIRST._replace(lease=7)


def call(at, request, revision, *results, node=1, took=0.1, term=1, cluster=1):
    header = kv.Header(cluster, node, revision, term)
    answers = [Received(at + took * n, kv.Answer(1, header, one)) for n, one in enumerate(results, 1)]
    return Call(node, f"client of {node}", int(at * 10), request, at, answers, 100.0 if answers else at + 1)


def put(at, entry, **more):
    found = Found(entry.mod_revision, entry.version - 1)
    return call(at, kv.Put(b"k", entry.value, entry.lease), entry.mod_revision, found, **more)


def failed_put(at, error, node=2):
    return call(at, kv.Put(b"k", b"2"), 0, *([Failure(error)] if error else []), node=node)


def get(at, revision, *entries, old=0, **more):
    return call(at, kv.Range(b"k", revision=old), revision, Found(revision, len(entries), entries), **more)


def watch(*batches):
    changes = (kv.Changes(tuple(Event(entry, None) for entry in batch)) for batch in batches)
    return call(0, kv.Watch(b"k"), 1, kv.Done(), *changes, took=2.5)


def status(at, revision):
    return call(at, kv.Status(), revision, kv.Size(1, 2, 0, 0, 1))


def swap(at, succeeded):
    request = kv.Txn((kv.Compare(b"k", kv.Target.MOD, number=2),), (kv.Delete(b"x"),))
    return call(at, request, 3, kv.Branch(succeeded, (Found(3, 0),) * succeeded))


def renew(at, seconds=5, revision=2):
    return call(at, kv.Renew(7), revision, kv.Lease(7, seconds, seconds))


ONE, TWO = [put(1, FIRST)], [put(1, FIRST), put(2, SECOND)]
HELD = [call(0, kv.Grant(5), 1, kv.Lease(7, 5, 5)), put(1, LEASED)]
COMPACT = call(3, kv.Compact(3), 3, kv.Done())
REFUSED = call(4, kv.Range(b"k", revision=2), 3, Failure(Error.COMPACTED, 3))

LATE = [put(3, FIRST), put(4, SECOND)]
BAD = {
    "stale read": (linearizable, [*TWO, get(3, 2, FIRST, node=2)]),
    "wrong value": (linearizable, [*TWO, get(3, 3, FIRST)]),
    "wrong old value": (linearizable, [*TWO, get(3, 3, SECOND, old=2)]),
    "read from the future": (linearizable, [*ONE, get(2, 3, SECOND), put(3, SECOND)]),
    "revision made twice": (linearizable, [*ONE, put(1, FIRST._replace(value=b"3"), node=2)]),
    "wrong branch": (linearizable, [*TWO, swap(3, True)]),
    "refused write took effect": (linearizable, [*ONE, failed_put(2, Error.NO_QUORUM), get(3, 3, SECOND)]),
    "unknown write too early": (linearizable, [*ONE, get(2, 3, SECOND), failed_put(3, Error.TIMEOUT)]),
    "unknown write after a later call": (
        linearizable,
        [*ONE, failed_put(2, Error.TIMEOUT), get(3, 2, FIRST, node=2), get(4, 3, SECOND)],
    ),
    "unknown write twice": (
        linearizable,
        [*ONE, failed_put(2, Error.TIMEOUT), get(3, 4, Entry(b"k", b"2", 2, 4, 3, 0))],
    ),
    "compacted without cause": (linearizable, [*TWO, REFUSED]),
    "compacted but read": (linearizable, [*TWO, COMPACT, get(4, 3, FIRST, old=2)]),
    "write undone": (kept, [*TWO, get(3, 4, FIRST)]),
    "key lost": (kept, [*ONE, get(3, 3)]),
    "revision goes back": (growing, [*TWO, get(3, 2, FIRST)]),
    "term goes back": (growing, [put(1, FIRST, term=2), get(2, 2, FIRST)]),
    "cluster id changes": (growing, [*ONE, get(2, 2, FIRST, cluster=2)]),
    "keys deleted early": (leases, [*HELD, renew(3), get(7, 3)]),
    "lease ends early": (leases, [*HELD, renew(3, 0)]),
    "lease returns": (leases, [*HELD, renew(6, 0, 3), renew(7, 5, 3)]),
    "lease never ends": (leases, [*HELD, get(30, 2, LEASED)]),
    "lease outlives its key": (
        ttl,
        [replace(put(1, LEASED), ttl=5), put(2, SECOND), call(3, kv.ListLeases(), 3, kv.Leases((7,)))],
    ),
    "gap": (watches, [*LATE, watch([SECOND])]),
    "gap before progress": (watches, [*LATE, watch([FIRST]), status(9, 3)]),
    "repeat": (watches, [*LATE, watch([FIRST], [FIRST])]),
    "uncommitted event": (watches, [*LATE, watch([FIRST._replace(value=b"3")])]),
    "late answer": (serving, [put(1, FIRST, took=9)]),
    "two answers": (serving, [call(1, kv.Compact(1), 1, kv.Done(), kv.Done())]),
    "no service after healing": (serving, [failed_put(21, Error.NO_QUORUM)]),
}
