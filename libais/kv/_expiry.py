"""`put` with a `ttl`: the calls that give a key a lease of its own.  This module does no I/O.

An overwritten key would leave its lease behind, and a key that is refreshed often would use up the store's
leases.  The id of such a lease therefore begins with a checksum of its key.  Any later `put` with a `ttl`, in
any program, recognises the lease by that and revokes it.
"""

from __future__ import annotations

import contextlib
import math
import os
import zlib
from collections.abc import Awaitable, Callable, Generator
from typing import Final, TypeAlias, TypeVar

from aisexec_ipc import deadline, kv
from aisexec_ipc.kv import Answer, Request
from libais._common.timeouts import Countdown
from libais.errors import CsException, NoSpaceError, with_builtin
from libais.kv._errors import LeaseLostError, OutcomeUnknownError, describe
from libais.limits import ANSWER_MARGIN

T = TypeVar("T")
Steps: TypeAlias = Generator[tuple[Request, float | None], Answer, T]
"""Yields each request with its timeout, and receives its answer or its exception."""

RANDOM_BITS: Final = 32
"""The low bits of a lease's id, in which the successive leases of one key differ."""


def whole_seconds(ttl: float) -> int:
    """Return a ttl as the store takes it.  Raises ValueError."""
    if not 0 < ttl <= kv.TTL_MAX:
        raise ValueError(f"the ttl is {ttl}; it must be above 0 and at most {kv.TTL_MAX} seconds")
    return math.ceil(ttl)


def _mark(key: bytes) -> int:
    """Return the high bits of the ids of a key's leases.  The ids are positive and fit into 63 bits."""
    return 1 << 30 | zlib.crc32(key) >> 2


def put_steps(put: kv.Put, ttl: float, timeout: float | None) -> Steps[int]:
    """Write a key that expires, and return the new revision."""
    if put.lease:
        raise ValueError("pass either ttl or lease, not both: a key with a lease expires with that lease")
    seconds, countdown = whole_seconds(ttl), Countdown(timeout)
    lease = _mark(put.key) << RANDOM_BITS | int.from_bytes(os.urandom(RANDOM_BITS // 8))
    try:
        yield kv.Grant(seconds, lease), countdown.left
    except NoSpaceError:
        advice = f"the store has {kv.LEASES_MAX} leases, and each key with a ttl needs one: use shorter ttls"
        raise with_builtin(NoSpaceError(describe(put), advice=advice)) from None
    try:
        answer = yield put._replace(lease=lease, wants_previous=True), countdown.left
    except OutcomeUnknownError:
        raise  # a revocation would delete the key if it has been written
    except LeaseLostError:
        advice = "the ttl has passed before the key could be written: repeat the call"
        raise with_builtin(LeaseLostError(describe(put), advice=advice)) from None
    except CsException:
        yield from _revoke_if_unused(lease)
        raise
    assert isinstance(answer.result, kv.Found)
    for previous in answer.result.entries:
        if previous.lease >> RANDOM_BITS == _mark(put.key):
            yield from _revoke_if_unused(previous.lease)
    return answer.header.revision


def _revoke_if_unused(lease: int) -> Steps[None]:
    """Revoke a lease that has no keys.  A failure is ignored, because the lease then expires."""
    countdown = Countdown(ANSWER_MARGIN)
    with contextlib.suppress(CsException, deadline.Expired):
        state = (yield kv.TimeToLive(lease, wants_keys=True), countdown.left).result
        assert isinstance(state, kv.Lease)
        if state.ttl >= 0 and not state.keys:
            yield kv.Revoke(lease), countdown.left


def run(steps: Steps[int], call: Callable[[Request, float | None], Answer]) -> int:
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
        return int(end.value)


async def arun(steps: Steps[int], call: Callable[[Request, float | None], Awaitable[Answer]]) -> int:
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
        return int(end.value)
