"""The lock service: requests of programs, and what other nodes say of locks."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.services.exchange import STATE_HEAD, Origin, State, pack_state
from aisexec.services.lck import messages
from aisexec.services.lck.engine import Lck
from aisexec.services.lck.messages import SERVICE, Entry, Function, pack_entry
from aisexec.services.lck.table import Lock, Owner
from aisexec.services.messages import EXEC_HEADER, exec_id
from aisexec.services.serials import Key
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.lck import LckMode, LckNotice, LckRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.fuzz.executive import Stage
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import HANG_UP, MESSAGE, PROPER, RING, TIME, NoticeLibrary, Session

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 5.0


def fuzz(data: bytes) -> None:
    """What Stage promises; and the locks of programs that have gone are free."""
    stage = Stage()
    stage.settle()
    SESSION.play(stage, data)
    service = stage.executive.services[Lck.id]
    assert isinstance(service, Lck)
    stage.check()
    assert not list(service.programs)


def _layouts(function: int) -> tuple[Layout[Any], ...]:
    """What the messages of nodes begin with."""
    if function == Function.STATE:
        return (STATE_HEAD, messages.LCK_ENTRY)
    return (messages.LCK_OP,) if function in tuple(Function) else (EXEC_HEADER,)


def _pack(layout: Layout[Any], call: LckRequest, *values: Any) -> bytes:
    return layout.pack(layout.cls(call, layout.size, *values))


def _requests() -> list[bytes]:
    """A program's life with one resource."""
    second, name = 10**9, pack_name(b"r")
    lock = lck.LCK_LOCK_REQUEST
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
    ]


def _messages() -> list[bytes]:
    """What another node says."""
    wanted = messages.LCK_WANTED.pack(messages.LckWanted(1, 1, 1, 0, 7, LckMode.EXCLUSIVE, 130, 0))
    held = Lock(Key(2, 9), Key(2, 1), Owner(2, 1, 1), 7, LckMode.EXCLUSIVE, 0, 5)
    entries = pack_entry(Entry(b"r", Key(3, 1))) + pack_entry(Entry(b"r", held.opened, held))
    pack = messages.pack_op
    return [
        pack(Function.OPEN, 5, name=b"r", serial=1, detail=1),
        pack(Function.REQUEST, 5, name=b"r", serial=9, wanted=wanted),
        pack(Function.HURRY, 5, serial=9),
        pack(Function.GO, 5, serial=4, detail=1),
        pack_state(exec_id(SERVICE, Function.STATE), State(8, 4, 5, Origin(4, 2)), entries),
        pack(Function.FREE, 5, name=b"r", detail=7, nodeid=2),
        pack(Function.UNLOCK, 5, serial=9),
        pack(Function.CLOSE, 5, name=b"r", serial=1),
        pack(Function.ABANDON, 5, serial=4, nodeid=3),
        pack(Function.RENEW, 5, serial=4),
        pack(Function.PURGE, 5, name=b"r"),
        pack(Function.JUDGE, 5, serial=9),
        pack(Function.LEAVE, 5),
    ]


SESSION: Final = Session("lck", lambda: NoticeLibrary(LckNotice), lck.CALLS, _layouts)


@cache
def seeds() -> Sequence[bytes]:
    """Both, one after the other and mixed, with rings that change."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    said = [Step(MESSAGE, 1, message) for message in _messages()]
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:4], time, *said],
        [*said[:3], *requests[:5], ring, said[4], time, *requests[5:]],
        [*requests[:2], ring, said[4], time, *said[:4], Step(HANG_UP, 0, b""), time],
    ]
    return [join(session) for session in sessions]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Fields of a request or message, or their order."""
    return mutation_of(SESSION.fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Requests and messages from the layouts, and spoilt sessions."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    requests = st.one_of(
        *(followed(structure(call.request), st.binary(max_size=60)) for call in lck.CALLS.values())
    )
    heads = [structure(messages.LCK_OP), structure(STATE_HEAD)]
    said = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(said))
    return mixed(step_lists(one), damaged(seeds(), mutate))
