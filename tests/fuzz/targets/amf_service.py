"""Fuzzes AMF with client requests, messages from other nodes and events from the guard."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Cluster
from aisexec.services.base.exchange import STATE_HEAD, Origin, State, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.base.programs import Clean, Ended, Ran, Started, Stopped
from aisexec.services.failover.amf.codec import encode, pack_entry
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.messages import (
    SERVICE,
    AdminCommand,
    AdminState,
    AmfMessage,
    AssignmentDone,
    ComponentPresence,
    Continue,
    EnterPhase,
    ErrorReported,
    Go,
    Keep,
    LeftoversStopped,
    NodeIdle,
    RecordStatus,
    ReleaseNode,
    RenewLease,
    ReplicaReport,
    TroubleCause,
    TroubleReport,
    UnitFailed,
    UnitPresence,
)
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table.snapshot import snapshot
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import AmfNotice, AmfRequest, Callbacks, Entity, Operation
from aisexec_ipc.layouts.sa import pack_name
from tests.fuzz.executive import MEMBERS, Stage
from tests.fuzz.records import Step, join, mutation_of
from tests.fuzz.session import DISCONNECT, MESSAGE, OTHER, PROPER, RING, TIME, NoticeLibrary, Session

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

FILE: Final = b"""
service web {
    run = x
    check = y
}
group {
    name = g
    unit {
        name = x
        component {
            name = a
        }
    }
}
"""


@cache
def cluster() -> Cluster:
    """Return the configuration for the fuzzed cluster's members."""
    problems = Problems()
    nodes = [Node(nodeid, f"10.0.0.{nodeid}", f"node{nodeid}") for nodeid in MEMBERS]
    made = build_cluster(parse(FILE, "f", problems), nodes, problems)
    assert not problems.found
    return made


def fuzz(data: bytes) -> None:
    """Play a session against a node with AMF, and check the node's invariants."""
    stage = Stage(amf=cluster())
    stage.settle()
    stage.executive.program_event(Clean(""), stage.now)
    SESSION.play(stage, data)
    stage.check()


def _guard(stage: Stage, step: Step) -> None:
    number, status = step.where // 4, len(step.data) % 3
    ends = Ran(number, status, False, "x"), Ended(number, status, "")
    event = (Started(number, ""), Stopped(number, ""), *ends)[step.where % 4]
    stage.executive.program_event(event, stage.now)
    stage.apply_effects()


def _layouts(function: int) -> tuple[Layout[Any], ...]:
    """Return the layouts that a message with this function number begins with."""
    if function == Function.STATE:
        return (STATE_HEAD,)
    return (AMF_OP,) if function in tuple(Function) else (EXEC_HEADER,)


def _pack(layout: Layout[Any], call: AmfRequest, *values: Any) -> bytes:
    return layout.pack(layout.cls(call, layout.size, *values))


def _requests() -> list[bytes]:
    """Return valid requests: the life cycle of a component, and the operator's queries."""
    name, none, key = pack_name(b"a"), pack_name(b""), amf.AmfKey(b"heartbeat", 9)
    every = sum(Callbacks)
    return [
        _pack(amf.AMF_COMPONENT_REQUEST, AmfRequest.REGISTER, every, name, none),
        _pack(amf.AMF_HEALTHCHECK_REQUEST, AmfRequest.HEALTHCHECK_START, 1, 2, 1, key, name),
        _pack(amf.AMF_RESPONSE_REQUEST, AmfRequest.RESPONSE, 3, 1),
        _pack(amf.AMF_TRACK_REQUEST, AmfRequest.TRACK, 3, 1, pack_name(b"safCsi=1,safSi=g,safApp=g")),
        _pack(amf.AMF_PM_REQUEST, AmfRequest.PM_START, 7, -1, 7, 2, 1, name),
        _pack(amf.AMF_STATE_REQUEST, AmfRequest.HA_STATE_GET, name, name),
        _pack(amf.AMF_ERROR_REQUEST, AmfRequest.ERROR_REPORT, 5, 2, name),
        _pack(amf.AMF_COMPONENT_REQUEST, AmfRequest.ERROR_CLEAR, 0, name, none),
        _pack(amf.AMF_LIST_REQUEST, AmfRequest.LIST, 0, none),
        _pack(amf.AMF_LIST_REQUEST, AmfRequest.HISTORY, 0, pack_name(b"web")),
        _pack(amf.AMF_LIST_REQUEST, AmfRequest.EVENTS, 0, pack_name(b"web")),
        _pack(amf.AMF_LIST_REQUEST, AmfRequest.PLAN, 0, pack_name(b"web")),
        _pack(amf.REQUEST_HEADER, AmfRequest.TRACK_ACTIVE),
        _pack(amf.AMF_ENTITY_REQUEST, AmfRequest.WHY, 0, pack_name(b"web"), none),
        _pack(amf.AMF_ENTITY_REQUEST, AmfRequest.ADMIN, Operation.SI_SWAP, pack_name(b"web"), none),
        _pack(amf.AMF_WHAT_IF_REQUEST, AmfRequest.WHAT_IF, 0, 0),
        _pack(amf.AMF_COMPONENT_REQUEST, AmfRequest.UNREGISTER, 0, name, none),
    ]


def _messages() -> list[bytes]:
    """Return valid messages from another node."""
    digest = cluster().digest
    sent: list[AmfMessage] = [
        Go(4, 1),
        NodeIdle(4, ""),
        EnterPhase(2),
        ComponentPresence(3, 0, registered=True),
        AssignmentDone(0, 0, 1),
        UnitFailed(0, 9, "why", auto_repair=False),
        ErrorReported(3, 0, 2, ""),
        AdminCommand(Operation(2), EntityRef(Entity(6), 0), 0),
        ReleaseNode(4, 2),
        LeftoversStopped(0),
        Continue(),
        AdminState(b'{"time": 9, "states": [["web", "LOCKED"]], "maintenance": ["1"]}'),
        RenewLease(4),
        Keep(4, (0, 1)),
    ]
    named = [
        TroubleReport(0, "why", has_failed=True, cause=TroubleCause.STOP_HELD_UP),
        UnitPresence(0, amf.Presence.RESTARTING, "why", is_planned_restart=True),
        ReplicaReport(4, 2, (RecordStatus(0, 4, is_certain=True, remembers=False),)),
    ]
    state = b"".join(pack_entry(entry) for entry in snapshot(Table(cluster())))
    ident = exec_id(SERVICE, Function.STATE)
    return [
        *(encode(message, 5, digest) for message in (*sent, *named)),
        pack_state(ident, State(8, 4, digest, Origin(4, 2)), state),
    ]


SESSION: Final = Session("amf", lambda: NoticeLibrary(AmfNotice), amf.CALLS, _layouts, _guard)


@cache
def seeds() -> Sequence[bytes]:
    """Return sessions of requests and messages, mixed with membership changes and guard events."""
    requests = [Step(PROPER, 0, request) for request in _requests()]
    said = [Step(MESSAGE, 1, message) for message in _messages()]
    time, ring = Step(TIME, 0, b""), Step(RING, 6, b"")
    guard = [Step(OTHER, 4 * number + kind, b"x") for number in range(1, 4) for kind in range(4)]
    sessions = [
        [step for request in requests for step in (request, time)],
        [*requests[:4], time, *said],
        [*said[:3], time, *guard, *requests[:5], ring, said[-1], time, *requests[5:]],
        [*requests[:2], ring, said[-1], time, *guard, Step(DISCONNECT, 0, b""), time],
    ]
    return [join(session) for session in sessions]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Mutate a field of a request or message, or reorder the steps."""
    return mutation_of(SESSION.fields, seeds())(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Return a strategy for requests and messages built from the layouts, and for corrupted sessions."""
    from hypothesis import strategies as st

    from tests.fuzz.strategies import cut, damaged, followed, mixed, step, step_lists, structure

    requests = st.one_of(
        *(followed(structure(call.request), st.binary(max_size=60)) for call in amf.CALLS.values())
    )
    heads = [structure(AMF_OP), structure(STATE_HEAD)]
    said = st.one_of(*(followed(head, st.binary(max_size=60)) for head in heads))
    one = step(st.integers(0, 1), cut(requests)) | step(st.just(MESSAGE), cut(said))
    return mixed(step_lists(one), damaged(seeds(), mutate))
