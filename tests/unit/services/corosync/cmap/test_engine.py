"""The cmap service: malformed requests, limits, and the exchange of config versions."""

from __future__ import annotations

from math import inf

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text, u8, u64
from aisexec.limits import CMAP_ITERATIONS_PER_CLIENT_MAX, CMAP_TRACKS_PER_CLIENT_MAX, SERVICE_TIMERS_MAX
from aisexec.services.base.messages import CMAP_MCAST
from aisexec.services.base.service import Client
from aisexec.services.base.timers import Alarms
from aisexec.services.corosync.cmap import requests as cmap_requests
from aisexec.services.corosync.cmap import runtime_keys
from aisexec.services.corosync.cmap.configuration_keys import apply_keys
from aisexec.services.corosync.cmap.engine import Cmap
from aisexec.totem.types import RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts import cmap
from aisexec_ipc.layouts.cmap import CmapRequest, ValueType
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.support import StageContext

RING = RingId(1, 4)


class Stage:
    """A cmap engine with one client."""

    def __init__(self, version: int = 0) -> None:
        self.context = StageContext(1)
        if version:
            self.context.map.set("totem.config_version", u64(version))
        self.engine = Cmap(self.context)
        self.requests = self.engine.requests()
        self.client = Client(1, 100, 0, 0)
        self.engine.on_connected(self.client)

    def ask(self, number: CmapRequest, message: bytes) -> bytes:
        """Return the response to a request, or b"" if there is none."""
        self.context.answers.clear()
        self.requests[number].handler(self.client, message)
        return self.context.answers[0][1] if self.context.answers else b""

    def error(self, number: CmapRequest, message: bytes) -> CsError:
        return CsError(RESPONSE_HEADER.unpack(self.ask(number, message)).error)

    def set(
        self, key: bytes, value: bytes, kind: int = ValueType.BINARY, announced: int | None = None
    ) -> bytes:
        size = len(value) if announced is None else announced
        head = cmap.SetRequest(CmapRequest.SET, cmap.SET_REQUEST.size + len(value), len(key), key, size, kind)
        return cmap.SET_REQUEST.pack(head) + value

    def get(self, key: bytes, room: int) -> bytes:
        size = cmap.GET_REQUEST.size
        return cmap.GET_REQUEST.pack(cmap.GetRequest(CmapRequest.GET, size, len(key), key, room))

    def named(self, number: CmapRequest, key: bytes = b"") -> bytes:
        size = cmap.KEY_REQUEST.size
        return cmap.KEY_REQUEST.pack(cmap.KeyRequest(number, size, len(key), key))

    def track(self, key: bytes = b"some.key", bits: int = 4, inst: int = 7) -> bytes:
        size = cmap.TRACK_ADD_REQUEST.size
        request = cmap.TrackAddRequest(CmapRequest.TRACK_ADD, size, len(key), key, bits, inst)
        return cmap.TRACK_ADD_REQUEST.pack(request)

    def map(self, number: int) -> bytes:
        size = cmap.SET_CURRENT_MAP_REQUEST.size
        request = cmap.SetCurrentMapRequest(CmapRequest.SET_CURRENT_MAP, size, number)
        return cmap.SET_CURRENT_MAP_REQUEST.pack(request)

    def handle(self, number: CmapRequest, handle: int) -> bytes:
        return cmap.HANDLE_REQUEST.pack(cmap.HandleRequest(number, cmap.HANDLE_REQUEST.size, handle))


# Requests that libcmap never sends.


def test_truncated_value_disconnects_the_client() -> None:
    stage = Stage()
    assert stage.ask(CmapRequest.SET, stage.set(b"some.key", b"ab", announced=3)) == b""
    assert stage.ask(CmapRequest.SET, stage.set(b"some.key", b"", announced=2**64 - 1)) == b""
    assert [client for client, _ in stage.context.closed] == [1, 1]
    assert len(stage.context.map) == 0


def test_overlong_key_disconnects_the_client() -> None:
    stage = Stage()
    size = cmap.GET_REQUEST.size
    stage.ask(CmapRequest.GET, cmap.GET_REQUEST.pack(cmap.GetRequest(CmapRequest.GET, size, 300, b"key", 0)))
    assert stage.context.closed


@pytest.mark.parametrize("kind", [0, 13, 255])
def test_unknown_value_type_is_refused(kind: int) -> None:
    stage = Stage()
    assert stage.error(CmapRequest.SET, stage.set(b"some.key", b"", kind)) is CsError.INVALID_PARAM


def test_response_is_capped_at_the_largest_value_size() -> None:
    stage = Stage()
    stage.context.map.set("some.key", u8(1))
    answer = stage.ask(CmapRequest.GET, stage.get(b"some.key", 2**63))
    assert cmap.GET_RESPONSE.unpack(answer).value_len == 1
    assert len(answer) == cmap.GET_RESPONSE.size + cmap.VALUE_MAX + 1


def test_a_key_ends_at_its_nul() -> None:
    stage = Stage()
    assert stage.error(CmapRequest.SET, stage.set(b"some.key\0xy", b"1", ValueType.U8)) is CsError.OK
    assert stage.context.map.keys() == ["some.key"]


def test_map_cannot_be_switched_with_open_iterations_or_tracks() -> None:
    stage = Stage()
    iteration = cmap.HANDLE_RESPONSE.unpack(
        stage.ask(CmapRequest.ITER_INIT, stage.named(CmapRequest.ITER_INIT))
    )
    assert stage.error(CmapRequest.SET_CURRENT_MAP, stage.map(1)) is CsError.BUSY
    stage.ask(CmapRequest.ITER_FINALIZE, stage.handle(CmapRequest.ITER_FINALIZE, iteration.handle))
    track = cmap.HANDLE_RESPONSE.unpack(stage.ask(CmapRequest.TRACK_ADD, stage.track()))
    assert stage.error(CmapRequest.SET_CURRENT_MAP, stage.map(7)) is CsError.BUSY
    deleted = stage.ask(CmapRequest.TRACK_DELETE, stage.handle(CmapRequest.TRACK_DELETE, track.handle))
    assert cmap.HANDLE_RESPONSE.unpack(deleted).handle == 7
    assert stage.error(CmapRequest.SET_CURRENT_MAP, stage.map(7)) is CsError.NOT_EXIST
    assert stage.error(CmapRequest.SET_CURRENT_MAP, stage.map(1)) is CsError.OK
    assert stage.error(CmapRequest.SET, stage.set(b"some.key", b"1", ValueType.U8)) is CsError.ACCESS


def test_only_root_can_set_log_files_and_uidgid() -> None:
    """The daemon writes log files as root, and users admitted by uidgid are not root."""
    stage = Stage()
    for uid, error in ((1000, CsError.ACCESS), (0, CsError.OK)):
        stage.client = stage.client._replace(uid=uid)
        for key in (b"logging.logfile", b"logging.logger_subsys.TOTEM.logfile", b"uidgid.uid.1001"):
            assert stage.error(CmapRequest.SET, stage.set(key, b"1", ValueType.U8)) is error
            assert stage.error(CmapRequest.DELETE, stage.named(CmapRequest.DELETE, key)) is error
        assert stage.error(CmapRequest.SET, stage.set(b"some.key", b"1", ValueType.U8)) is CsError.OK


def test_only_root_can_see_totem_key() -> None:
    """The key gives full control of all nodes."""
    stage = Stage()
    for key in ("totem.cluster_name", "totem.key", "totem.token"):
        stage.context.map.set(key, text("secret"))
    for uid, seen in ((0, 3), (1000, 2)):
        stage.client = stage.client._replace(uid=uid)
        error = stage.error(CmapRequest.GET, stage.get(b"totem.key", 64))
        assert error is (CsError.NOT_EXIST if uid else CsError.OK)
        begun = cmap.HANDLE_RESPONSE.unpack(
            stage.ask(CmapRequest.ITER_INIT, stage.named(CmapRequest.ITER_INIT, b"totem."))
        )
        listed = stage.handle(CmapRequest.ITER_NEXT, begun.handle)
        errors = [stage.error(CmapRequest.ITER_NEXT, listed) for _ in range(4)]
        assert errors.count(CsError.OK) == seen


def test_only_root_can_see_or_change_fence_settings() -> None:
    """They may contain passwords, and they name commands that run as root."""
    stage = Stage()
    secret = ("amf.fence", "amf.fence_device.0.agent", "amf.fence_device.0.node.0", "nodelist.node.0.fence")
    for key in (*secret, "amf.fence_required"):
        stage.context.map.set(key, text("secret"))
    stage.client = stage.client._replace(uid=1000)
    for key in secret:
        assert stage.error(CmapRequest.GET, stage.get(key.encode(), 64)) is CsError.NOT_EXIST
        assert stage.error(CmapRequest.SET, stage.set(key.encode(), b"1", ValueType.U8)) is CsError.ACCESS
    begun = cmap.HANDLE_RESPONSE.unpack(
        stage.ask(CmapRequest.ITER_INIT, stage.named(CmapRequest.ITER_INIT, b"amf."))
    )
    listed = stage.handle(CmapRequest.ITER_NEXT, begun.handle)
    assert [stage.error(CmapRequest.ITER_NEXT, listed) for _ in range(2)] == [CsError.OK, CsError.NO_SECTIONS]


@pytest.mark.parametrize("uid", [0, 1000])
def test_only_root_can_track_fence_settings(uid: int) -> None:
    stage = Stage()
    stage.client = stage.client._replace(uid=uid)
    every_change_below = 15
    for prefix in (b"amf.", b"nodelist."):
        assert stage.error(CmapRequest.TRACK_ADD, stage.track(prefix, every_change_below)) is CsError.OK
    secret = ("amf.fence", "amf.fence_device.0.agent", "amf.fence_device.0.node.0", "nodelist.node.0.fence")
    for value in ("password=hunter2", "password=hunter2b"):
        apply_keys(stage.context.map, dict.fromkeys(secret, text(value)))
    apply_keys(stage.context.map, {"amf.fence_required": text("no")})
    revealing = [b"hunter2" in event for _, event in stage.context.events]
    assert revealing == [True] * (0 if uid else 3 * len(secret)) + [False]


@pytest.mark.parametrize("key", ["amf.fence", "lck.opens", "ckpt.durable", "evt.channels", "msg.partition"])
def test_reload_removes_a_key_that_has_left_the_file(key: str) -> None:
    values = Stage().context.map
    values.set(key, text("old"))
    apply_keys(values, {})
    assert key not in values


# Limits.


def test_iterations_per_client_are_limited() -> None:
    stage = Stage()
    init = stage.named(CmapRequest.ITER_INIT)
    errors = [stage.error(CmapRequest.ITER_INIT, init) for _ in range(CMAP_ITERATIONS_PER_CLIENT_MAX + 1)]
    assert set(errors[:-1]) == {CsError.OK}
    assert errors[-1] is CsError.NO_RESOURCES


def test_tracks_per_client_are_limited_and_removed_on_disconnect() -> None:
    stage = Stage()
    errors = [
        stage.error(CmapRequest.TRACK_ADD, stage.track()) for _ in range(CMAP_TRACKS_PER_CLIENT_MAX + 1)
    ]
    assert set(errors[:-1]) == {CsError.OK}
    assert errors[-1] is CsError.NO_RESOURCES
    stage.context.map.set("some.key", u8(1))
    assert len(stage.context.events) == CMAP_TRACKS_PER_CLIENT_MAX
    stage.engine.on_disconnected(stage.client)
    stage.context.map.delete("some.key")
    stage.context.map.set("some.key", u8(1))
    assert len(stage.context.events) == CMAP_TRACKS_PER_CLIENT_MAX


def test_total_tracks_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cmap_requests, "CMAP_TRACKS_MAX", 3)
    stage = Stage()
    others = [Client(number, 100, 0, 0) for number in (2, 3)]
    for other in others:
        stage.engine.on_connected(other)
        stage.requests[CmapRequest.TRACK_ADD].handler(other, stage.track())
    assert stage.error(CmapRequest.TRACK_ADD, stage.track()) is CsError.OK
    assert stage.error(CmapRequest.TRACK_ADD, stage.track()) is CsError.NO_RESOURCES
    stage.engine.on_disconnected(others[0])
    assert stage.error(CmapRequest.TRACK_ADD, stage.track()) is CsError.OK


def test_handles_are_private_to_a_client() -> None:
    stage = Stage()
    answer = cmap.HANDLE_RESPONSE.unpack(stage.ask(CmapRequest.ITER_INIT, stage.named(CmapRequest.ITER_INIT)))
    other = Client(2, 101, 0, 0)
    stage.engine.on_connected(other)
    stage.context.answers.clear()
    stage.requests[CmapRequest.ITER_NEXT].handler(other, stage.handle(CmapRequest.ITER_NEXT, answer.handle))
    (_, reply), *_ = stage.context.answers
    assert cmap.ITER_NEXT_RESPONSE.unpack(reply).error == CsError.BAD_HANDLE


# The configuration's version.


def version_from(nodeid: int, version: int) -> tuple[int, bytes]:
    other = Stage(version)
    assert other.engine.sync_process()
    return nodeid, other.context.sent[0]


def test_versions_of_all_members_are_in_the_map() -> None:
    stage = Stage(3)
    stage.engine.sync_init([1], [1, 2, 3], RING)
    mcast = stage.engine.messages()[0].handler
    mcast(*version_from(2, 3))
    mcast(*version_from(3, 0))
    assert stage.context.map.number("runtime.members.2.config_version") == 3
    assert stage.context.map.get("runtime.members.3.config_version") == u64(0)
    stage.engine.sync_activate()
    assert stage.context.shutdowns == []


def test_node_with_an_older_config_version_exits() -> None:
    stage = Stage(3)
    stage.engine.sync_init([1], [1, 2], RING)
    stage.engine.messages()[0].handler(*version_from(2, 4))
    stage.engine.sync_activate()
    assert [(code, leave) for _, code, leave in stage.context.shutdowns] == [(0, True)]


def test_version_change_during_synchronisation_causes_no_exit() -> None:
    stage = Stage()
    stage.engine.sync_init([1], [1], RING)
    assert stage.engine.sync_process()
    stage.engine.messages()[0].handler(1, stage.context.sent[0])
    stage.context.map.set("totem.config_version", u64(12))
    stage.engine.sync_activate()
    assert stage.context.shutdowns == []


def test_changed_version_is_sent_once_there_is_room() -> None:
    stage = Stage(3)
    stage.context.room = 0
    stage.context.map.set("totem.config_version", u64(4))
    assert stage.context.sent == []
    stage.context.room = 5
    stage.context.pass_time(1.0)
    assert [CMAP_MCAST.unpack(message).reason for message in stage.context.sent] == [1]
    stage.context.pass_time(1.0)
    assert len(stage.context.sent) == 1


def test_repeated_version_changes_share_one_retry_timer() -> None:
    stage = Stage(3)
    stage.context.room = 0
    for version in range(4, 4 + 2 * SERVICE_TIMERS_MAX):
        stage.context.map.set("totem.config_version", u64(version))
        if version % 100 == 0:
            stage.context.pass_time(1.0)
    started = stage.context.alarms.next()
    assert started is not None
    stage.context.room = 5
    stage.context.pass_time(1.0)
    assert len(stage.context.sent) == 1
    assert stage.context.sent[0].endswith((3 + 2 * SERVICE_TIMERS_MAX).to_bytes(8, "little"))
    assert stage.context.alarms.next() == inf


@pytest.mark.tier("ci")
def test_alarms_with_the_same_callback_are_shared_at_the_limit() -> None:
    rung: list[str] = []
    alarms = Alarms()

    def again_and_again() -> None:
        rung.append("again")

    for number in range(2 * SERVICE_TIMERS_MAX):
        alarms.start(float(number), again_and_again)
    alarms.start(0.5, lambda: rung.append("other"))
    alarms.run(10_000_000.0)
    assert rung.count("again") == SERVICE_TIMERS_MAX
    assert rung.count("other") == 1


# Notifications.


def test_a_change_is_packed_once_for_all_tracks() -> None:
    stage = Stage()
    events: list[tuple[Buffer, ...]] = []
    stage.context.event = lambda client, *parts: events.append(parts)  # type: ignore[method-assign]
    for inst in (7, 8):
        stage.ask(CmapRequest.TRACK_ADD, stage.track(b"some.key", bits=7, inst=inst))
    stage.context.map.set("some.key", u8(1))
    stage.context.map.set("some.key", u8(2))
    seen = [cmap.unpack_notification(b"".join(parts)) for parts in events]
    one, two = (cmap.StoredValue(ValueType.U8, bytes([number])) for number in (1, 2))
    none = cmap.StoredValue(0, b"")
    assert seen == [
        cmap.Notification(8, b"some.key", 4, one, none),
        cmap.Notification(7, b"some.key", 4, one, none),
        cmap.Notification(8, b"some.key", 2, two, one),
        cmap.Notification(7, b"some.key", 2, two, one),
    ]
    assert events[0][2] is events[1][2]
    assert events[2][2] is events[3][2]


def test_keys_fixed_at_run_time_are_read_only() -> None:
    """The keys are the same as in corosync, which added ip_dscp in 3.1.10."""
    stage = Stage()
    runtime_keys.begin(stage.context.map, ExecutiveOptions())
    for name in (b"totem.ip_dscp", b"totem.transport", b"totem.secauth"):
        assert stage.error(CmapRequest.SET, stage.set(name, b"1", ValueType.U8)) is CsError.ACCESS
