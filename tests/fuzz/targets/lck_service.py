"""Fuzzes the lock service with client requests and messages from other nodes."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.base.exchange import STATE_HEAD, Origin, State, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.base.serials import Key
from aisexec.services.data.lck import codec, messages
from aisexec.services.data.lck.codec import Function, encode, pack_entry
from aisexec.services.data.lck.engine import Lck
from aisexec.services.data.lck.messages import SERVICE, Entry
from aisexec.services.data.lck.table import Lock, Owner
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.lck import LckMode, LckNotice, LckRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.fuzz.executive import Stage
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import DISCONNECT, MESSAGE, PROPER, RING, TIME, NoticeLibrary, Session

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0


def fuzz(data: bytes) -> None:
    """Play a session, run the Stage's checks, and check that no client session is left."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Lck.id]
    assert isinstance(service, Lck)
    stage.check()
    assert not list(service.sessions)


def _layouts(function: int) -> tuple[Layout[Any], ...]:
    """Return the layouts with which a message of this function number begins."""
    if function == Function.STATE:
        return (STATE_HEAD, codec.LCK_ENTRY)
    return (codec.LCK_OP,) if function in tuple(Function) else (EXEC_HEADER,)


def _pack(layout: Layout[Any], call: LckRequest, *values: Any) -> bytes:
    return layout.pack(layout.cls(call, layout.size, *values))


def _requests() -> list[bytes]:
    """Return valid requests that take one resource from open to close."""
    second, name = 10**9, pack_name(b"r")
    lock = lck.LCK_LOCK_REQUEST
    named = lock.struct.pack(LckRequest.LOCK_ASYNC, lock.size + 1, 2, 8, 1, 0, second, LckMode.SHARED, 0)
    return [
        _pack(lck.LCK_OPEN_REQUEST, LckRequest.RESOURCE_OPEN, 1, 1, name),
        _pack(lock, LckRequest.LOCK, 1, 5, 1, 0, second, LckMode.EXCLUSIVE, 0),
        _pack(lock, LckRequest.LOCK_ASYNC, 1, 6, 2, 9, second, LckMode.SHARED, 0),
        _pack(lock, LckRequest.LOCK, 1, 7, 2, 0, 0, LckMode.SHARED, 1),
        _pack(lck.LCK_LIST_REQUEST, LckRequest.LIST, 0),
        _pack(lck.LCK_WAIT_REQUEST, LckRequest.WAIT, 1),
        _pack(lck.LCK_FREE_REQUEST, LckRequest.FREE, 1, 100, name),
        _pack(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 5, 0),
        _pack(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK_ASYNC, 6, 3),
        _pack(lck.LCK_RESOURCE_REQUEST, LckRequest.PURGE, 1),
        _pack(lck.LCK_RESOURCE_REQUEST, LckRequest.RESOURCE_CLOSE, 1),
        lck.pack_batch([named + b"r", _pack(lck.LCK_UNLOCK_REQUEST, LckRequest.UNLOCK, 8, 0)]),
    ]


def _messages() -> list[bytes]:
    """Return one valid message of each type from another node."""
    held = Lock(Key(2, 9), Key(2, 1), Owner(2, 1, 1), 7, LckMode.EXCLUSIVE, 0, 5)
    entries = pack_entry(Entry(b"r", Key(3, 1))) + pack_entry(Entry(b"r", held.opened, held))
    return [
        encode(messages.Open(5, b"r", 1, create=True)),
        encode(messages.LockRequest(5, b"r", 9, 1, 1, 1, 0, 7, LckMode.EXCLUSIVE, 130)),
        encode(messages.Escalate(5, 9)),
        encode(messages.SetClaim(5, 4, Claim.EVERYTHING, 0)),
        pack_state(exec_id(SERVICE, Function.STATE), State(8, 4, 5, Origin(4, 2)), entries),
        encode(messages.ForceRelease(5, b"r", 2, 7)),
        encode(messages.Unlock(5, 9)),
        encode(messages.Close(5, b"r", 1)),
        encode(messages.ExpireNode(5, 4, 3)),
        encode(messages.RenewLease(5, 4)),
        encode(messages.Purge(5, b"r")),
        encode(messages.CheckDeadlock(5, 9)),
        encode(messages.SetClaim(5, 4, Claim.OWN, 0)),
        encode(messages.Holdings(5, 4, ((b"r", True), (b"other", False)))),
        encode(messages.Horizon(5, 9)),
        encode(messages.Leave(5)),
    ]


SESSION: Final = Session("lck", lambda: NoticeLibrary(LckNotice), lck.CALLS, _layouts)


@cache
def seeds() -> Sequence[bytes]:
    """Return seed sessions that mix requests, messages and ring changes."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    said = [Step(MESSAGE, 1, message) for message in _messages()]
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:4], time, *said],
        [*said[:3], *requests[:5], ring, said[4], time, *requests[5:]],
        [*requests[:2], ring, said[4], time, *said[:4], Step(DISCONNECT, 0, b""), time],
    ]
    return [join(session) for session in sessions]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Mutate a field of a request or message, or the order of the steps."""
    return mutation_of(SESSION.fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Return a strategy for generated requests and messages, and for corrupted seed sessions."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    requests = st.one_of(
        *(followed(structure(call.request), st.binary(max_size=60)) for call in lck.CALLS.values())
    )
    heads = [structure(codec.LCK_OP), structure(STATE_HEAD)]
    said = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(said))
    return mixed(step_lists(one), damaged(seeds(), mutate))
