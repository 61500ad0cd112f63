"""The rights section of corosync.conf restricts what users may do."""

from __future__ import annotations

import errno
from dataclasses import replace

import pytest

from aisexec.config.types.options import Principals, Reconfiguration, Right
from aisexec.limits import CMAP_ITERATIONS_PER_CLIENT_MAX
from aisexec.node.effects import CloseClient, Event, Respond
from aisexec.node.rights import CRON_RECORD, KEPT
from aisexec_ipc import cron_record
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import AmfRequest, Operation
from aisexec_ipc.layouts.ckpt import CKPT_OPEN_REQUEST, CkptOpenFlag, CkptOpenRequest, CkptRequest
from aisexec_ipc.layouts.cmap import (
    GET_REQUEST,
    KEY_REQUEST,
    TRACK_ADD_REQUEST,
    CmapRequest,
    GetRequest,
    KeyRequest,
    TrackAddRequest,
    TrackEvent,
)
from aisexec_ipc.layouts.cpg import CpgRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.lck import LCK_FREE_REQUEST, LckFreeRequest, LckRequest
from aisexec_ipc.layouts.sa import pack_name
from aisexec_ipc.state_keys import CATCHING_UP_KEY, DISK_KEY
from tests.harness.failover import Failover

ANNA, BEN, CARL, DORA, EMIL, FRED, GINA = range(1001, 1008)
OPS = 2000
RIGHTS = {
    Right.LOOK: Principals(frozenset({ANNA})),
    Right.LOCK: Principals(frozenset({BEN})),
    Right.ORDER: Principals(gids=frozenset({OPS})),
    Right.STORE: Principals(frozenset({EMIL, GINA})),
    Right.DATA: Principals(frozenset({FRED, GINA})),
}


@pytest.fixture
def executive():
    cluster = Failover("service web {\nrun = x\n}")
    for node in cluster.nodes.values():
        node.options = replace(node.options, rights=RIGHTS, uids=frozenset({ANNA, DORA}))
    cluster.start()
    assert cluster.runs("web", "alpha")
    return cluster.node("alpha").executive


@pytest.mark.parametrize(
    ("uid", "gid", "services"),
    [
        (ANNA, 1, {"amf", "cmap", "lck", "quorum", "cpg"}),
        (BEN, 1, {"lck", "ckpt", "cpg"}),
        (CARL, OPS, {"amf", "cmap", "lck", "quorum", "cpg"}),
        (CARL, 1, set()),
        (FRED, 1, {"amf", "cmap", "lck", "quorum", "ckpt", "cpg"}),
        (DORA, 1, {"amf", "cmap", "lck", "quorum", "cpg", "ckpt"}),
    ],
)
def test_rights_determine_the_accessible_services(executive, uid, gid, services):
    asked = {"amf", "cmap", "lck", "quorum", "cpg", "ckpt"}
    answers = {service: executive.client_admit(service, 1, uid, gid) for service in asked}
    assert {service for service, answer in answers.items() if answer == 0} == services
    assert set(answers.values()) <= {0, errno.EACCES}


def answer_to(executive, uid, gid, service, request):
    """Send a request as the given user and return the error code of the immediate response, if any."""
    client = 900 + uid
    executive.connections.open(client, service, 1, uid, gid)
    executive.take_effects()
    executive.intake.take(client, [request], 0)
    answers = [one for one in executive.take_effects() if isinstance(one, Respond)]
    executive.client_closed(client, executive.now)
    return CsError(RESPONSE_HEADER.unpack(answers[0].message).error) if answers else None


@pytest.mark.parametrize(
    ("uid", "gid", "may_order"), [(ANNA, 1, False), (CARL, OPS, True), (DORA, 1, True)]
)
def test_admin_commands_need_the_order_right(executive, uid, gid, may_order):
    names = pack_name(b"web"), pack_name(b"")
    layout = amf.AMF_ENTITY_REQUEST
    why = layout.pack(amf.AmfEntityRequest(AmfRequest.WHY, layout.size, 0, *names))
    lock = layout.pack(amf.AmfEntityRequest(AmfRequest.ADMIN, layout.size, Operation.LOCK, *names))
    assert answer_to(executive, uid, gid, "amf", why) is CsError.OK
    # An accepted command is answered only after it has been delivered and stored.
    assert answer_to(executive, uid, gid, "amf", lock) is (None if may_order else CsError.ACCESS)


@pytest.mark.parametrize(
    ("key", "is_shown"),
    [
        (b"kv.listen", True),
        (b"rights.store", True),
        (b"nodelist.node.0.ring0_addr", True),
        (b"nodelist.node.0.fence", False),
        (b"totem.key", False),
        (b"totem.key\0kv.listen", False),
        (b"totem.token", False),
        (CATCHING_UP_KEY.encode(), True),
        (DISK_KEY.encode(), False),
    ],
)
def test_right_store_shows_only_the_settings_of_the_gateway(executive, key, is_shown):
    get = GET_REQUEST.pack(GetRequest(CmapRequest.GET, GET_REQUEST.size, len(key), key, 0))
    for uid in (EMIL, FRED, GINA):
        assert (answer_to(executive, uid, 1, "cmap", get) is not CsError.ACCESS) is is_shown
    assert answer_to(executive, ANNA, 1, "cmap", get) is not CsError.ACCESS


@pytest.mark.parametrize(
    ("uid", "key", "events", "answer"),
    [
        (EMIL, CATCHING_UP_KEY, TrackEvent.MODIFY, CsError.OK),
        (EMIL, CATCHING_UP_KEY, TrackEvent.MODIFY | TrackEvent.PREFIX, CsError.ACCESS),
        (EMIL, DISK_KEY, TrackEvent.MODIFY, CsError.ACCESS),
        (FRED, CATCHING_UP_KEY, TrackEvent.MODIFY, CsError.ACCESS),
    ],
)
def test_right_store_tracks_only_the_catch_up(executive, uid, key, events, answer):
    size = TRACK_ADD_REQUEST.size
    request = TrackAddRequest(CmapRequest.TRACK_ADD, size, len(key), key.encode(), events, 1)
    assert answer_to(executive, uid, 1, "cmap", TRACK_ADD_REQUEST.pack(request)) is answer


@pytest.mark.parametrize("number", sorted(set(CmapRequest) - {CmapRequest.GET}))
def test_right_store_allows_no_other_request_of_cmap(executive, number):
    request = REQUEST_HEADER.pack(RequestHeader(number, 1024)).ljust(1024, b"\0")
    assert answer_to(executive, EMIL, 1, "cmap", request) is CsError.ACCESS


def test_right_data_gives_no_control_of_the_cluster(executive):
    for service in ("cfg", "votequorum", "evs"):
        assert executive.client_admit(service, 1, FRED, 1) == errno.EACCES
    refused = ("amf", AmfRequest.ADMIN), ("amf", AmfRequest.REGISTER), ("cmap", CmapRequest.SET)
    for service, number in (*refused, ("cpg", CpgRequest.JOIN), ("cpg", CpgRequest.MEMBERSHIP_GET)):
        request = REQUEST_HEADER.pack(RequestHeader(number, 4096)).ljust(4096, b"\0")
        assert answer_to(executive, FRED, 1, service, request) is CsError.ACCESS


def test_read_only_client_is_subject_to_the_iterator_limit(executive):
    size = KEY_REQUEST.size
    begin = KEY_REQUEST.pack(KeyRequest(CmapRequest.ITER_INIT, size, 0, b""))
    executive.connections.open(1, "cmap", 1, ANNA, 1)
    for _ in range(CMAP_ITERATIONS_PER_CLIENT_MAX + 1):
        assert executive.intake.take(1, [begin], 0) == 1
    answers = [one for one in executive.take_effects() if isinstance(one, Respond)]
    assert RESPONSE_HEADER.unpack(answers[-1].message).error == CsError.NO_RESOURCES


def test_read_only_client_cannot_delete_a_key(executive):
    size = 4096
    request = REQUEST_HEADER.pack(RequestHeader(CmapRequest.DELETE, size)).ljust(size, b"\0")
    assert answer_to(executive, ANNA, 1, "cmap", request) is CsError.ACCESS


@pytest.mark.parametrize(("uid", "service", "is_held"), [(BEN, "lck", True), (EMIL, "kv", False)])
def test_events_of_restricted_clients_are_held_as_their_service_asks(executive, uid, service, is_held):
    executive.connections.open(1, service, 1, uid, 1)
    executive.take_effects()
    executive.held = []  # as during synchronisation
    event = Event(1, (b"event",))
    executive.emit_event(event)
    assert (executive.held, executive.take_effects()) == (([event], []) if is_held else ([], [event]))


def test_only_applications_are_kept_from_the_reserves(executive):
    users = 0, ANNA, BEN, DORA, EMIL, FRED, GINA
    assert [uid for uid in users if executive.connections.is_application(uid, 1)] == [ANNA, BEN, FRED]
    assert not executive.connections.is_application(FRED, OPS)


@pytest.mark.parametrize(
    ("uid", "gid", "may_release"), [(ANNA, 1, False), (BEN, 1, False), (CARL, OPS, True), (FRED, 1, True)]
)
def test_forced_release_needs_order_or_data(executive, uid, gid, may_release):
    request = LckFreeRequest(LckRequest.FREE, LCK_FREE_REQUEST.size, 1, 1, pack_name(b"job"))
    answer = answer_to(executive, uid, gid, "lck", LCK_FREE_REQUEST.pack(request))
    assert answer is (CsError.NOT_EXIST if may_release else CsError.ACCESS)


@pytest.mark.parametrize(
    ("name", "attributes", "flags", "is_allowed"),
    [
        (cron_record.NAME, CRON_RECORD, 0, True),
        ("settings", CRON_RECORD, 0, False),
        (cron_record.NAME, CRON_RECORD._replace(max_section_size=10**9), 0, False),
        (cron_record.NAME, CRON_RECORD, CkptOpenFlag.DURABLE, False),
    ],
)
def test_right_lock_opens_only_the_record_of_cron_jobs(executive, name, attributes, flags, is_allowed):
    head = CkptRequest.CHECKPOINT_OPEN, CKPT_OPEN_REQUEST.size, 0
    request = CkptOpenRequest(*head, attributes, 1, flags | CkptOpenFlag.CREATE, pack_name(name.encode()))
    answer = answer_to(executive, BEN, 1, "ckpt", CKPT_OPEN_REQUEST.pack(request))
    assert answer is (None if is_allowed else CsError.ACCESS)


def grant(executive, uid, *rights):
    """Reload a file that gives only this user any rights. Return the clients that are disconnected."""
    options = replace(executive.options, rights=dict.fromkeys(rights, Principals(frozenset({uid}))))
    executive.reconfigure(Reconfiguration(executive.core.settings, options, options.keys))
    return [one.client for one in executive.take_effects() if isinstance(one, CloseClient)]


def served_requests(executive, client):
    """Return the requests of a client that reach a handler of its service, or a check of their content."""
    table = executive.connections.requests[executive.clients[client][1].id]
    refusing = ("refused", "silent", "_refuse")
    return {number for number, one in table.items() if getattr(one.handler, "__name__", "") not in refusing}


@pytest.mark.parametrize("uid", [DORA, FRED])
def test_reload_leaves_only_the_requests_that_give_something_up(executive, uid):
    served = executive.connections.by_socket
    sockets = [name for name in served if executive.client_admit(name, 1, uid, 1) == 0]
    for client, name in enumerate(sockets, 900):
        executive.connections.open(client, name, 1, uid, 1)
    before = {client: served_requests(executive, client) for client in range(900, 900 + len(sockets))}
    closed = grant(executive, uid)
    for client, name in enumerate(sockets, 900):
        assert served_requests(executive, client) == before[client] & KEPT.get(name, set()), name
        assert (client in closed) is (name not in KEPT), name
        assert not executive.clients[client][1].heads


def test_unchanged_or_wider_rights_disturb_no_connection(executive):
    for client, name in enumerate(("kv", "evt", "lck", "cmap"), 900):
        executive.connections.open(client, name, 1, FRED, 1)
    assert grant(executive, FRED, Right.DATA) == grant(executive, FRED, Right.DATA, Right.LOOK) == []
    assert CmapRequest.ITER_INIT in served_requests(executive, 903)


def test_right_lock_does_not_reach_checkpoints_that_were_opened_with_data(executive):
    executive.connections.open(900, "ckpt", 1, FRED, 1)
    for _ in range(2):
        grant(executive, FRED, Right.LOCK)
        assert served_requests(executive, 900) == KEPT["ckpt"]


def test_connection_to_the_store_does_not_keep_the_reserve(executive):
    executive.connections.open(900, "kv", 1, GINA, 1)
    assert grant(executive, GINA, Right.DATA) == [900]


def test_connection_that_is_accepted_during_a_reload_has_no_access(executive):
    assert executive.client_admit("lck", 1, BEN, 1) == 0
    grant(executive, BEN)
    executive.connections.open(900, "lck", 1, BEN, 1)
    assert served_requests(executive, 900) == set()
