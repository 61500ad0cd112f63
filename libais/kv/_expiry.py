"""A write with a `ttl`, which gives its key a lease of its own.  This module does no I/O.

An overwritten key would leave its lease behind, and a key that is refreshed often would use up the store's
leases.  So the write also revokes the lease that it replaces.  The store does all that in one call, unless
some node runs 1.13.0.
"""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Awaitable, Callable, Generator
from typing import TypeAlias, TypeVar, cast

from aisexec_ipc import deadline, kv
from aisexec_ipc.kv import Answer, Request
from libais._common.timeouts import Countdown, not_seconds
from libais.errors import CsException, NoSpaceError, with_builtin
from libais.kv._errors import LeaseLostError, OutcomeUnknownError, describe, error_of
from libais.limits import ANSWER_MARGIN

T = TypeVar("T")
Steps: TypeAlias = Generator[tuple[Request, float | None], Answer, T]
"""Yields each request with its timeout, and receives its answer or its exception."""


def whole_seconds(ttl: float) -> int:
    """Return a ttl as the store takes it.  Raises ValueError."""
    try:
        is_valid = 0 < ttl <= kv.TTL_MAX
    except TypeError:
        raise not_seconds("ttl", ttl) from None
    if not is_valid:
        raise ValueError(f"the ttl is {ttl}; it must be above 0 and at most {kv.TTL_MAX} seconds")
    return math.ceil(ttl)


def put_steps(put: kv.Put, ttl: float, timeout: float | None) -> Steps[int]:
    """Write a key that expires, and return the new revision."""
    return (yield from _write_steps(put, (), ttl, timeout)).header.revision


def swap_steps(swap: kv.Txn, ttl: float, timeout: float | None) -> Steps[bool]:
    """Run the transaction of `compare_and_swap` so that its key expires.  Return True if it has written."""
    compares, (put,), _ = swap
    if not isinstance(put, kv.Put):
        raise ValueError("a value of None deletes the key, so it takes no ttl")
    result = (yield from _write_steps(put, tuple(compares), ttl, timeout)).result
    assert isinstance(result, kv.Branch)
    return result.succeeded


def _write_steps(
    put: kv.Put, compares: tuple[kv.Compare, ...], ttl: float, timeout: float | None
) -> Steps[Answer]:
    if put.lease:
        raise ValueError("pass either ttl or lease, not both: a key with a lease expires with that lease")
    seconds, countdown = whole_seconds(ttl), Countdown(timeout)
    lease = kv.own_lease(put.key, int.from_bytes(os.urandom(kv.LEASE_SERIAL_BITS // 8)))
    write = kv.PutWithTtl(put._replace(lease=lease), seconds, compares)
    with contextlib.suppress(LeaseLostError):  # the store has ignored the ttl, and so has written nothing
        return (yield write, countdown.left)
    return (yield from _steps_for_1_13_0(write, countdown))


def _steps_for_1_13_0(write: kv.PutWithTtl, countdown: Countdown) -> Steps[Answer]:
    """Have the effect of a PutWithTtl with several calls."""
    lease, put = write.lease, write.put._replace(wants_previous=True)
    grant = kv.Grant(write.ttl, lease)
    try:
        yield grant, countdown.left
    except NoSpaceError:
        raise error_of(write, kv.Failure(kv.Error.TOO_MANY_LEASES)) from None
    except CsException as error:
        raise with_builtin(error, error.what.replace(describe(grant), describe(put))) from None
    try:
        answer = yield write._replace(put=put).operation, countdown.left
    except OutcomeUnknownError:
        raise  # a revocation would delete the key if it has been written
    except LeaseLostError:
        advice = "the ttl has passed before the key could be written: repeat the call"
        raise with_builtin(LeaseLostError(describe(put), advice=advice)) from None
    except CsException:
        yield from _revoke_if_unused(lease)
        raise
    result: object = answer.result
    if isinstance(result, kv.Branch):
        if not result.succeeded:
            yield from _revoke_if_unused(lease)
            return answer
        result = result.results[0]
    assert isinstance(result, kv.Found)
    for previous in result.entries:
        if kv.is_own_lease(put.key, previous.lease):
            yield from _revoke_if_unused(previous.lease)
    return answer


def _revoke_if_unused(lease: int) -> Steps[None]:
    """Revoke a lease that has no keys.  A failure is ignored, because the lease then expires."""
    countdown = Countdown(ANSWER_MARGIN)
    with contextlib.suppress(CsException, deadline.Expired):
        state = (yield kv.TimeToLive(lease, wants_keys=True), countdown.left).result
        assert isinstance(state, kv.Lease)
        if state.ttl >= 0 and not state.keys:
            yield kv.Revoke(lease), countdown.left


def run(steps: Steps[T], call: Callable[[Request, float | None], Answer]) -> T:
    """Make the calls of `steps`, and return its result."""
    try:
        step = next(steps)
        while True:
            try:
                answer = call(*step)
            except (CsException, deadline.Expired) as error:
                step = steps.throw(error)
            else:
                step = steps.send(answer)
    except StopIteration as end:
        return cast("T", end.value)


async def arun(steps: Steps[T], call: Callable[[Request, float | None], Awaitable[Answer]]) -> T:
    """The asyncio form of `run`."""
    try:
        step = next(steps)
        while True:
            try:
                answer = await call(*step)
            except (CsException, deadline.Expired) as error:
                step = steps.throw(error)
            else:
                step = steps.send(answer)
    except StopIteration as end:
        return cast("T", end.value)
