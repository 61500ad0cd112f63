"""Checker: a lease lasts for its time after each renewal, ends when nobody renews it, and never returns.

The lease of `kv.leader_key` may also end once the named node has lost power, if a client on that machine was
the last to grant or renew it. A write or a deletion may end the key's own lease, and a write with a ttl
leaves no new one if it writes nothing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from math import inf

from aisexec_ipc import kv
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import (
    Call,
    Observed,
    carried_out,
    has_written,
    operations,
    violation,
)
from aisexec_tools.sim.services.kv.model import covers
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.kv.replay import Replay

PROPERTY = "store leases"


@dataclass
class _Life:
    """What clients know of a lease. The workloads never use an id twice."""

    ttl: int = 0
    granted: float = inf
    renewed: float = -inf
    """When the last acknowledged grant or renewal began."""
    touched: float = -inf
    """When the last grant or renewal ended, whatever its outcome."""
    revoked: float = inf
    """When the first revocation began that was not refused."""
    replaced: float = inf
    """When the first write began that may have ended the lease, which then had no keys."""
    renewals: list[Call] = field(default_factory=list)
    """The grants and renewals that have, or may have, taken effect."""
    leaders: set[bytes] = field(default_factory=set)
    """The values that the leader key may have had with this lease."""
    alive: list[Call] = field(default_factory=list)
    gone: list[Call] = field(default_factory=list)


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation if a lease ends early, outlasts its time, or exists again."""
    lives = _lives(seen)

    def may_end(lease: int, by: float) -> bool:
        life = lives[lease]
        return by >= min(life.revoked, life.renewed + life.ttl / (1 + seen.drift), _leader_lost(seen, life))

    for lease, life in lives.items():
        gone = min(life.gone, key=lambda call: call.ended, default=None)
        if gone is not None and gone.ended < life.replaced and not may_end(lease, gone.ended):
            text = f"{gone} finds lease {lease} ended, which got {life.ttl} s at {life.renewed:.6f}"
            raise violation(PROPERTY, text, gone)
        due = max(life.touched, seen.serves_from) + life.ttl / (1 - seen.drift) + seen.slack
        for call in life.alive:
            if gone is not None and call.began > gone.ended:
                raise violation(PROPERTY, f"{call} finds lease {lease}, which {gone} found ended", gone, call)
            if life.ttl and call.began > due:
                raise violation(PROPERTY, f"{call} finds lease {lease}, which was due at {due:.6f}", call)
    mismatch = Replay(seen, may_end).mismatch if lives else None
    if mismatch is not None and Replay(seen).mismatch is None:
        raise violation(PROPERTY, f"the keys of a lease are deleted early, by revision {mismatch.revision}")


def _leader_lost(seen: Observed, life: _Life) -> float:
    """Return the time of the first power cut that allows the lease to end early, or infinity."""
    times = (
        at
        for at, node in seen.power_cuts
        if life.leaders & {b"%d" % node, b"node%d" % node}
        for call in life.renewals
        if call.is_local and call.node == node and call.began <= at and call.ended >= life.renewed
    )
    return min(times, default=inf)


def _lives(seen: Observed) -> dict[int, _Life]:
    lives: dict[int, _Life] = defaultdict(_Life)
    for call in seen.calls:
        request, result = call.request, call.result
        if isinstance(request, kv.Grant | kv.Renew):
            life = lives[result.lease if call.is_done else request.lease]
            life.touched = max(life.touched, call.ended)
            if call.is_unknown or (call.is_done and result.ttl > 0):
                life.renewals.append(call)
            if call.is_done and result.ttl > 0:
                life.ttl, life.renewed = result.ttl, max(life.renewed, call.began)
                life.granted = min(life.granted, call.ended)
        elif isinstance(request, kv.Revoke) and (call.is_done or call.is_unknown):
            lives[request.lease].revoked = min(lives[request.lease].revoked, call.began)
        elif isinstance(request, kv.Put) and request.lease and request.key == seen.leader_key:
            lives[request.lease].leaders.add(request.value)
    _note_writes_with_ttl(seen, lives)
    for call in seen.served:
        for lease, exists in _findings(call, lives):
            if exists:
                lives[lease].alive.append(call)
            elif call.began >= lives[lease].granted:
                lives[lease].gone.append(call)
    return lives


def _note_writes_with_ttl(seen: Observed, lives: dict[int, _Life]) -> None:
    calls = [call for call in seen.calls if call.ttl]
    puts = {call: one for call in calls for one in operations(call.request) if isinstance(one, kv.Put)}
    writes = [call for call in calls if call.is_unknown or has_written(call)]
    for call, put in puts.items():
        life = lives[put.lease]
        life.touched = call.ended
        if call not in writes:
            life.replaced = call.began
            life.gone.append(call)
            continue
        life.renewals.append(call)
        if call.is_done:
            life.ttl, life.renewed, life.granted = max(call.ttl, kv.TTL_MIN), call.began, call.ended
            life.replaced = min((one.began for one in _replacing(seen, call, put.key)), default=inf)


def _replacing(seen: Observed, write: Call, key: bytes) -> Iterator[Call]:
    """Yield the calls that may have overwritten or deleted a key after `write`."""
    for call in seen.calls:
        if call.is_unknown:
            changes: Iterable[kv.Request] = operations(call.request)
        elif call.is_done and call.header.revision > write.header.revision:
            changes = (operation for operation, _ in carried_out(call.request, call.result))
        else:
            continue
        if any(takes_from_lease(change, key) for change in changes):
            yield call


def takes_from_lease(operation: kv.Request, key: bytes) -> bool:
    """Return True if an operation deletes the key, or writes it without keeping its lease."""
    if isinstance(operation, kv.Put):
        return operation.key == key and not operation.keeps_lease
    return isinstance(operation, kv.Delete) and covers(operation, key)


def _findings(call: Call, lives: dict[int, _Life]) -> Iterator[tuple[int, bool]]:
    """Yield the leases of which an answer tells, and whether each existed."""
    request, result = call.request, call.result
    if isinstance(request, kv.Renew):
        yield request.lease, result.ttl > 0
    elif isinstance(request, kv.TimeToLive):
        yield request.lease, result.ttl >= 0
    elif isinstance(request, kv.ListLeases):
        yield from ((lease, lease in result.leases) for lease in list(lives))
    elif isinstance(request, kv.Revoke):
        yield request.lease, False
        if call.is_done:
            yield request.lease, True
    elif isinstance(request, kv.Put) and call.error is kv.Error.LEASE_NOT_FOUND:
        yield request.lease, False
    for operation, found in carried_out(request, result):
        if isinstance(operation, kv.Put) and operation.lease:
            yield operation.lease, True
            replaced = found.entries if call.ttl else ()
            yield from ((one.lease, False) for one in replaced if kv.is_own_lease(one.key, one.lease))
        elif isinstance(operation, kv.Range) and not operation.revision:
            yield from ((entry.lease, True) for entry in found.entries if entry.lease)
