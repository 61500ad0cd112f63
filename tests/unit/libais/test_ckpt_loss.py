"""A checkpoint that is lost, absent or without an active replica never looks like one that lacks a key."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
from unittest.mock import Mock

import pytest

import libais
from aisexec.services.data.ckpt.responses import response_with
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layout
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.ckpt import DATA_MAX, CkptRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.waiting import default_waiter
from aisexec_tools.common import lck_job
from libais import ckpt, errors
from libais._common.node_probe import NodeProbe, NodeState
from libais.connection.session import Session
from libais.connection.settings import Settings, _Opener
from libais.lck._leaders import LeaderValues
from tests.unit.libais.scripted_executive import TIMEOUT, ScriptedExecutive

COLLOCATED = ckpt.Attributes(
    max_sections=4, creation_flags=ckpt.CreationFlag.WR_ACTIVE_REPLICA | ckpt.CreationFlag.COLLOCATED
)
ALWAYS_OK = (CkptRequest.CHECKPOINT_OPEN, CkptRequest.CHECKPOINT_CLOSE, CkptRequest.ITERATION_FINALIZE)


def created(number):
    size = layout.CKPT_IDENTIFY_RESPONSE.size
    response = layout.CkptIdentifyResponse(CkptRequest.IDENTIFY, size, CsError.OK, number)
    return layout.CKPT_IDENTIFY_RESPONSE.pack(response)


FIXED_ANSWERS = dict.fromkeys(ALWAYS_OK, CsError.OK) | {CkptRequest.IDENTIFY: created(1)}


class Daemon:
    """Serves one connection.  Opens and closes succeed, and other requests get the next of `answers`."""

    def __init__(self):
        self.executive = ScriptedExecutive(MESSAGE_SIZE)
        self.answers = itertools.repeat(CsError.BAD_HANDLE)
        self.requests = []
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def _serve(self):
        self.executive.accept()
        self.executive.answer()
        with contextlib.suppress(OSError):
            while self.executive.sock.recv(1):
                request = CkptRequest(REQUEST_HEADER.unpack(self.executive.rings[0].read(0)).id)
                self.requests.append(request)
                answer = FIXED_ANSWERS.get(request) or next(self.answers)
                self.executive.rings[1].write(
                    answer if isinstance(answer, bytes) else pack_response(request, answer)
                )
            self.executive.hang_up()

    def close(self):
        self._thread.join(TIMEOUT)
        self.executive.close()


@pytest.fixture
def daemon(monkeypatch):
    made = Daemon()
    monkeypatch.setattr(ckpt, "SERVICE_NAME", made.executive.service)
    monkeypatch.setattr(NodeProbe, "state", lambda _: NodeState.QUORATE)
    yield made
    made.close()


@pytest.fixture
def handle(daemon):
    with ckpt.Handle() as made:
        yield made


@pytest.fixture
def losses():
    return []


@pytest.fixture
def settings(daemon, losses, monkeypatch):
    session = Session(TIMEOUT, losses.append)
    monkeypatch.setattr(session.locks, "_get", lambda: None)  # this daemon has no lock service
    yield Settings(session, "state", durable=True, timeout=None)
    session.close()


def status(attributes):
    size = layout.CKPT_STATUS_RESPONSE.size
    fields = {"attributes": attributes.pack(), "memory_used": 0, "section_count": 0}
    return layout.CKPT_STATUS_RESPONSE.pack(
        layout.CkptStatusResponse(CkptRequest.STATUS_GET, size, CsError.OK, **fields)
    )


def value(data):
    body = layout.CKPT_READ_RESULT.pack(layout.CkptReadResult(len(data), len(data))) + data
    size = layout.CKPT_READ_RESPONSE.size + len(body)
    head = layout.CkptReadResponse(CkptRequest.READ, size, CsError.OK, 0, 1)
    return layout.CKPT_READ_RESPONSE.pack(head) + body


CALLS = {
    "getitem": lambda one: one["key"],
    "get": lambda one: one.get("key", b"default"),
    "in": lambda one: "key" in one,
    "pop": lambda one: one.pop("key", None),
    "del": lambda one: one.__delitem__("key"),
    "setdefault": lambda one: one.setdefault("key", b"new"),
    "setitem": lambda one: one.__setitem__("key", b"new"),
    "long setitem": lambda one: one.__setitem__("key", bytes(DATA_MAX + 1)),
    "update": lambda one: one.update(key=b"new"),
    "popitem": lambda one: one.popitem(),
    "clear": lambda one: one.clear(),
    "len": len,
    "iter": lambda one: list(iter(one)),
    "snapshot": lambda one: one.snapshot(),
    "snapshot of keys": lambda one: one.snapshot(["key"]),
    "changes": lambda one: one.changes(),
    "aget": lambda one: asyncio.run(one.aget("key", b"default")),
    "aset": lambda one: asyncio.run(one.aset("key", b"new")),
    "adelete": lambda one: asyncio.run(one.adelete("key")),
    "aitems": lambda one: asyncio.run(one.aitems()),
    "achanges": lambda one: asyncio.run(one.achanges()),
}


def test_every_call_of_a_mapping_raises_the_loss(handle):
    mapping = handle.mapping("state")
    for call in CALLS.values():
        with pytest.raises(libais.CheckpointLostError, match="no remaining node") as raised:
            call(mapping)
        assert isinstance(raised.value, errors.BadHandleError)
        assert not isinstance(raised.value, errors.NotExistError)
        assert raised.value.code == CsError.BAD_HANDLE
    mapping.close()


def test_settings_raise_the_loss_every_time_and_report_it_once(daemon, settings, losses):
    for call in CALLS.values():
        with pytest.raises(libais.CheckpointLostError, match="settings 'state'") as raised:
            call(settings)
        assert not isinstance(raised.value, KeyError | ValueError)
    assert [(loss.kind, loss.name) for loss in losses] == [("settings", "state")]
    assert daemon.requests.count(CkptRequest.CHECKPOINT_OPEN) == 1


def test_settings_reopen_the_same_dictionary_but_no_later_namesake(daemon, handle, losses, monkeypatch):
    monkeypatch.delitem(FIXED_ANSWERS, CkptRequest.IDENTIFY)
    daemon.answers = iter([created(7), created(7), created(8)])
    opener = _Opener(Mock(report=losses.append), "state", durable=True, max_keys=None)
    opened = [opener.open(handle) for _ in range(2)]
    assert CkptRequest.CHECKPOINT_CLOSE not in daemon.requests
    opened.append(opener.open(handle))
    assert daemon.requests[-2:] == [CkptRequest.IDENTIFY, CkptRequest.CHECKPOINT_CLOSE]
    daemon.answers = itertools.repeat(CsError.BAD_HANDLE)
    with pytest.raises(libais.CheckpointLostError):
        opened[-1].get("key")
    assert [loss.name for loss in losses] == ["state"]


def test_loss_during_an_iteration_does_not_end_it_quietly(daemon, handle):
    size = layout.CKPT_ITERATION_INITIALIZE_RESPONSE.size
    begun = layout.CkptIterationInitializeResponse(CkptRequest.ITERATION_INITIALIZE, size, CsError.OK, 1)
    daemon.answers = iter([layout.CKPT_ITERATION_INITIALIZE_RESPONSE.pack(begun), CsError.BAD_HANDLE])
    with pytest.raises(libais.CheckpointLostError):
        handle.mapping("state").snapshot()


def test_snapshot_does_not_skip_a_key_that_is_lost_before_its_own_read(daemon, handle):
    too_long = layout.pack_contents(CkptRequest.READ_SECTIONS, 1, [b"key"], [b""], True)
    daemon.answers = iter([too_long, CsError.BAD_HANDLE])
    with pytest.raises(libais.CheckpointLostError):
        handle.mapping("state").snapshot(["key"])


def test_asynchronous_synchronize_reports_the_loss(daemon, handle):
    handle.mapping("state")
    done = layout.CkptSynchronizeEvent(layout.CkptEvent.SYNCHRONIZE, 0, CsError.BAD_HANDLE, 9)
    daemon.executive.event(layout.CKPT_SYNCHRONIZE_EVENT.pack(done))
    assert isinstance(next(handle.events(TIMEOUT)).error, libais.CheckpointLostError)


@pytest.mark.parametrize("closed", ["mapping", "handle"])
def test_closing_is_no_loss(handle, closed):
    mapping = handle.mapping("state")
    (mapping if closed == "mapping" else handle).close()
    for call in CALLS.values():
        with pytest.raises(errors.BadHandleError) as raised:
            call(mapping)
        assert not isinstance(raised.value, errors.NotExistError)


def test_calls_wait_for_an_absent_checkpoint(daemon, settings, losses):
    daemon.answers = iter([CsError.TRY_AGAIN, CsError.TRY_AGAIN, value(b"stored")])
    assert settings.get("key", b"default") == b"stored"
    assert losses == []


def test_settings_say_why_they_time_out(daemon, settings, losses):
    daemon.answers = itertools.repeat(CsError.TRY_AGAIN)
    settings._link.session.timeout = 0.05
    for name in "get", "aget":
        with pytest.raises(TimeoutError, match="lacks the dictionary"):
            CALLS[name](settings)
    assert losses == []


def test_handle_says_why_its_retries_have_failed(daemon, handle):
    daemon.answers = itertools.repeat(CsError.TRY_AGAIN)
    handle.retry_for = 0.02
    with pytest.raises(errors.TryAgainError, match="absent node"):
        handle.mapping("state").get("key")


@pytest.mark.parametrize("attributes", [COLLOCATED, None], ids=["creator", "other program"])
def test_missing_active_replica_is_no_missing_key(daemon, handle, attributes):
    mapping = ckpt.Mapping(handle.open("state", attributes))
    for name in "getitem", "get", "in", "pop", "del", "setdefault", "setitem", "aget":
        first = [response_with(CkptRequest.STORE_SECTIONS, b"\x00")] if name == "setitem" else []
        daemon.answers = itertools.chain(first, itertools.repeat(CsError.NOT_EXIST))
        with pytest.raises(errors.NotExistError, match="no active replica"):
            CALLS[name](mapping)


def test_read_is_repeated_if_the_active_replica_has_just_been_set(daemon, handle):
    daemon.answers = iter([CsError.NOT_EXIST, status(COLLOCATED), value(b"stored")])
    assert handle.mapping("state", COLLOCATED).get("key") == b"stored"


def test_missing_key_costs_one_request_once_the_attributes_are_known(daemon, handle):
    ordinary = status(ckpt.Attributes(max_sections=4))
    daemon.answers = itertools.chain([CsError.NOT_EXIST, ordinary], itertools.repeat(CsError.NOT_EXIST))
    mapping = ckpt.Mapping(handle.open("state"))
    assert "key" not in mapping
    daemon.requests.clear()
    assert "key" not in mapping
    assert daemon.requests == [CkptRequest.READ]


def test_leader_values_are_read_from_the_new_checkpoint_after_a_loss(daemon):
    daemon.answers = iter([CsError.BAD_HANDLE, value((7).to_bytes(8, "little") + b"address")])
    with contextlib.closing(LeaderValues(0.0, default_waiter(), None)) as values:
        assert values.load(b"scheduler", 7) == (7, b"address")
    assert daemon.requests.count(CkptRequest.CHECKPOINT_CLOSE) == 1


def test_absent_leader_values_are_not_none(daemon):
    daemon.answers = itertools.repeat(CsError.TRY_AGAIN)
    values = LeaderValues(0.0, default_waiter(), None)
    with contextlib.closing(values), pytest.raises(errors.TryAgainError):
        values.load(b"scheduler", 7)


@pytest.mark.parametrize("answer", [CsError.TRY_AGAIN, CsError.BAD_HANDLE])
def test_cron_job_gives_up_on_a_record_that_it_cannot_read(daemon, answer, monkeypatch):
    monkeypatch.setattr(lck_job, "RECORD_TIMEOUT", 0.05)
    daemon.answers = itertools.repeat(answer)
    record = lck_job.JobRecord("nightly", "/bin/true")
    record._node = 1
    with pytest.raises(lck_job.RecordError, match=r"cannot read the record of its runs within .*: saCkpt"):
        record.ran_elsewhere()


@pytest.mark.parametrize("name", ["del", "setitem", "long setitem", "update", "aset", "adelete"])
@pytest.mark.parametrize("state", [NodeState.QUORATE, NodeState.NO_QUORUM])
@pytest.mark.parametrize("fixture", ["settings", "handle"])
def test_change_that_has_timed_out_is_not_repeated(request, daemon, monkeypatch, fixture, state, name):
    opened = request.getfixturevalue(fixture)
    mapping = opened.mapping("state") if fixture == "handle" else opened
    monkeypatch.setattr(NodeProbe, "state", lambda _: state)
    daemon.answers = itertools.repeat(CsError.TIMEOUT)
    daemon.requests.clear()
    with pytest.raises(errors.TimedOutError):
        CALLS[name](mapping)
    assert sum(one not in ALWAYS_OK for one in daemon.requests) == 1
