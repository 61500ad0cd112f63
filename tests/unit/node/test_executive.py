"""Tests the executive's admission of clients, validation of requests and flow control."""

from __future__ import annotations

import errno
import struct

import pytest

from aisexec.config.types.options import Reconfiguration
from aisexec.icmap import Icmap, text, u8, u16, u32
from aisexec.limits import CMAP_ITERATIONS_PER_CLIENT_MAX, LOG_INTERVAL
from aisexec.node.effects import Events, LoggingKeysChanged, Respond
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.base.messages import CFG_KILL_NODE, CfgKillNode, ExecHeader, Name, exec_id
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.totem.membership_report import CompletedChange
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX
from aisexec.totem.types import Configuration, Log, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.cmap import KEY_REQUEST, VALUE_MAX, CmapRequest, KeyRequest
from tests.harness.requests import fragment_request, join_request, mcast_request
from tests.harness.shared.unit.single_node import SingleNode
from tests.harness.simulated import FAST

# Admission of clients.


def test_clients_are_refused_before_the_first_synchronisation() -> None:
    node = SingleNode()
    assert node.executive.client_admit("cpg", 1, 0, 0) == errno.EAGAIN
    node.start()
    assert node.executive.client_admit("cpg", 1, 0, 0) == 0
    assert node.executive.client_admit("nosuch", 1, 0, 0) == errno.ENOSYS


@pytest.mark.parametrize(
    ("uid", "gid", "answer"),
    [(0, 5, 0), (5, 0, 0), (77, 5, 0), (5, 88, 0), (5, 5, errno.EACCES), (88, 77, errno.EACCES)],
)
def test_root_and_uidgid_users_are_admitted(uid: int, gid: int, answer: int) -> None:
    node = SingleNode(uids=frozenset({77}), gids=frozenset({88})).start()
    assert node.executive.client_admit("cpg", 4711, uid, gid) == answer
    denied = [line for line in node.lines() if "Denied connection" in line]
    assert len(denied) == (answer != 0)
    if denied:
        assert f"{uid}:{gid}" in denied[0]
        assert "4711" in denied[0]
        assert "uidgid" in denied[0]


@pytest.mark.parametrize("key", ["uidgid.uid.5", "uidgid.gid.6", "uidgid.config.uid.5"])
def test_uidgid_key_takes_effect_at_once(key: str) -> None:
    node = SingleNode().start()
    door = node.executive
    assert door.client_admit("cpg", 1, 5, 6) == errno.EACCES
    door.map.set(key, u32(1))
    assert door.client_admit("cpg", 1, 5, 6) == errno.EACCES  # Only u8 counts, as in corosync.
    door.map.set(key, u8(1))
    assert door.client_admit("cpg", 1, 5, 6) == 0
    door.map.delete(key)
    assert door.client_admit("cpg", 1, 5, 6) == errno.EACCES


def test_a_refusal_says_what_to_add() -> None:
    node = SingleNode().start()
    node.executive.client_admit("cpg", 4711, 5, 6)
    (line,) = (line for line in node.lines() if "Denied" in line)
    assert "uidgid { uid: 5 }" in line
    assert "uidgid { gid: 6 }" in line
    assert "corosync-cmapctl -s uidgid.uid.5 u8 1" in line


# The cmap keys that the executive maintains.


def test_configuration_keys_are_in_cmap_and_read_only() -> None:
    keys = {"totem.cluster_name": text("lab"), "nodelist.node.0.nodeid": u32(1), "logging.debug": text("on")}
    map = SingleNode(keys=keys).executive.map
    assert map.text("totem.cluster_name") == "lab"
    assert map.is_read_only("totem.cluster_name")
    assert map.is_read_only("nodelist.node.0.nodeid")
    assert not map.is_read_only("logging.debug")


def test_services_and_their_messages_are_in_the_map() -> None:
    map = SingleNode().start().executive.map
    assert map.text("internal_configuration.service.2.name") == "corosync_cpg"
    assert map.get("runtime.services.cmap.service_id") == u16(0)
    assert map.number("runtime.services.cmap.0.tx") == map.number("runtime.services.cmap.0.rx") >= 1


def test_multicasts_that_the_loop_takes_are_counted() -> None:
    node = SingleNode().start()
    executive, client = node.executive, node.client()
    node.request(client, join_request(b"group", 7))
    head = executive.services[Cpg.id].heads[client]
    sent = executive.map.number("runtime.services.cpg.3.tx")
    messages = [mcast_request(b"one"), mcast_request(b"two")]
    assert executive.admission.take(executive.totem, head, messages, 0) == 2
    assert executive.map.number("runtime.services.cpg.3.tx") == sent + 2


def test_member_keys_follow_joins_and_leaves() -> None:
    node = SingleNode(addresses={1: "10.0.0.1", 2: "10.0.0.2"})
    map = node.executive.map
    node.executive.configuration(Configuration(False, (1, 2, 3), (), (2, 3), RingId(1, 8)))
    assert map.text("runtime.members.2.ip") == "r(0) ip(10.0.0.2) "
    assert map.text("runtime.members.3.ip") == "no interface found for nodeid"
    assert map.get("runtime.members.2.join_count") == u32(1)
    node.executive.configuration(Configuration(True, (1,), (2, 3), (), RingId(1, 12)))
    assert map.text("runtime.members.2.status") == "left"
    map.set("runtime.members.3.join_count", text("written by a program"))
    node.executive.configuration(Configuration(False, (1, 2, 3), (), (2, 3), RingId(1, 12)))
    assert map.text("runtime.members.2.status") == "joined"
    assert map.number("runtime.members.2.join_count") == 2
    assert map.number("runtime.members.3.join_count") == 1


def test_membership_report_is_truncated_to_fit_cmap(monkeypatch: pytest.MonkeyPatch) -> None:
    node = SingleNode()
    for received, kept in (("3 left", "3 left"), ("3 " * VALUE_MAX, ("3 " * VALUE_MAX)[:VALUE_MAX])):
        change = CompletedChange(received, 0.0, "the start", {})
        monkeypatch.setattr(type(node.executive.totem), "explain_change", lambda _, change=change: change)
        node.executive.on_synchronised()
        assert node.executive.map.text("runtime.aisexec.membership_change") == kept


def test_reached_limit_is_logged_once() -> None:
    node = SingleNode().start()
    node.executive.connections.open(1, "cmap", 4711, 0, 0)
    begin = KEY_REQUEST.pack(KeyRequest(CmapRequest.ITER_INIT, KEY_REQUEST.size, 0, b""))
    for _ in range(CMAP_ITERATIONS_PER_CLIENT_MAX + 2):
        node.executive.intake.take(1, [begin], 0)
    sent_messages = [effect.text for effect in node.executive.take_effects() if isinstance(effect, Log)]
    assert sum("Process 4711 reached a limit of CMAP" in text for text in sent_messages) == 1


def test_gather_is_forced() -> None:
    node = SingleNode().start()
    before = node.executive.totem.stats.gather_entered
    node.executive.map.client_set("runtime.force_gather", text("yes"))
    assert node.executive.map.text("runtime.force_gather") == "no"
    assert node.executive.totem.stats.gather_entered == before + 1
    node.turn()
    assert node.executive.ready


def test_refusals_are_logged_once_per_interval() -> None:
    node = SingleNode().start()
    for _ in range(100):
        node.executive.client_admit("cpg", 1, 5, 5)
    assert sum("Denied" in line for line in node.lines()) == 1
    node.now += LOG_INTERVAL + 1
    node.executive.handle_timer(node.now)
    node.executive.client_admit("cpg", 1, 5, 5)
    assert sum("Denied" in line for line in node.lines()) == 2


# Requests: the order of checks of docs/protocol/ipc.md 4.2.


def test_unknown_request_is_answered_with_an_error() -> None:
    node = SingleNode().start()
    client = node.client()
    for number in (-1, 13, 99, 1 << 30):
        node.request(client, struct.pack("<i4xi4x", number, 16))
    node.request(client, b"")
    assert node.errors(client) == [CsError.INVALID_PARAM] * 5
    assert node.closings(client) == []


def test_oversized_request_is_refused_at_once() -> None:
    node = SingleNode().start()
    client = node.client()
    huge = fragment_request(1, bytes(EXECUTIVE_MESSAGE_MAX), EXECUTIVE_MESSAGE_MAX)
    node.executive.sync.running = True
    assert node.executive.intake.has_room_for("cpg", huge)
    node.request(client, huge)
    assert node.errors(client) == [CsError.INVALID_PARAM]
    node.request(client, mcast_request(bytes(EXECUTIVE_MESSAGE_MAX)))
    assert node.errors(client) == [CsError.INVALID_PARAM]  # multicasts are never answered
    assert "limit" in node.closings(client)[0]


def test_short_request_closes_the_client() -> None:
    node = SingleNode().start()
    for number, call in cpg.CALLS.items():
        if call.request.size > 16:
            client = node.client(100 + number)
            node.request(client, struct.pack("<i4xi4x", number, 16))
            assert node.errors(client) == []
            assert f"{call.request.size} needed" in node.closings(client)[0]


def test_requests_that_send_wait_for_synchronisation_and_room() -> None:
    node = SingleNode().start()
    client = node.client()
    join = join_request(b"g", 101)
    assert node.executive.intake.has_room_for("cpg", join)
    ring = RingId(1, 1 << 20)
    node.executive.configuration(Configuration(True, (1,), (), (), ring))
    for number, call in cpg.CALLS.items():
        request = struct.pack("<i4xi4x", number, call.request.size).ljust(call.request.size, b"\0")
        waits = call.flow_control or call.needs_sync
        assert node.executive.intake.has_room_for("cpg", request) is not waits
    for request in (join, mcast_request(b"waits")):
        assert node.executive.intake.take(client, [request], 0) == 0


def test_clients_are_stopped_while_synchronising_and_when_the_queue_is_full() -> None:
    node = SingleNode()
    assert node.executive.flow_level() == 2
    node.start()
    assert node.executive.flow_level() == 0
    levels = []
    for percent in (10, 74, 75, 90, 74, 70, 69, 74, 80):
        node.executive.totem.queue_fill = lambda percent=percent: percent  # type: ignore[method-assign, misc]
        levels.append(node.executive.flow_level())
    assert levels == [0, 0, 2, 2, 2, 2, 0, 0, 2]


def test_event_follows_the_response_that_caused_it() -> None:
    node = SingleNode().start()
    client = node.client()
    node.request(client, join_request(b"g", 101))
    node.turn()
    mine = [e for e in node.effects if isinstance(e, Respond | Events)]
    assert [type(e) for e in mine] == [Respond, Events]


def test_request_of_an_unknown_client_is_ignored() -> None:
    node = SingleNode().start()
    node.request(77, join_request(b"g", 1))
    assert node.errors(77) == []


# Messages of other nodes.


def test_bad_messages_are_logged_once_per_node_and_interval() -> None:
    node = SingleNode().start()
    for _ in range(50):
        for nodeid in (2, 3):
            node.executive.deliver(b"a", nodeid, b"\0\0")
            node.executive.deliver(b"a", nodeid, struct.pack("<i4xi4x", 0x20003, 16))
            node.executive.deliver(b"a", nodeid, struct.pack("<i4xi4x", 0x200FF, 16))
            node.executive.deliver(b"sync", nodeid, b"")
    complaints = [line for line in node.lines() if line.startswith("Dropped from node")]
    assert len(complaints) == 2


@pytest.mark.parametrize("ident", [0x280000, 0x3F0000, 0x400000, -1, -65536])
def test_messages_for_unknown_services_are_ignored_silently(ident: int) -> None:
    node = SingleNode().start()
    before = len(node.lines())
    node.executive.deliver(b"a", 2, struct.pack("<i4xi4x", ident, 16))
    node.executive.deliver(b"nobody", 2, b"whatever")
    assert len(node.lines()) == before


def test_values_longer_than_their_message_are_dropped() -> None:
    node = SingleNode().start()
    item = struct.pack("<H6x256sB7xQ", 20, b"totem.config_version", 8, (1 << 64) - 1)
    head = struct.pack("<i4xi4xB7xB7x16x", 0, 328, 0, 32)
    node.executive.deliver(b"a", 2, head + item)
    assert any("announced" in line for line in node.lines())


def test_kill_message_stops_only_the_named_node() -> None:
    node = SingleNode().start()
    for target in (2, 1):
        order = CfgKillNode(ExecHeader(exec_id(1, 1), CFG_KILL_NODE.size), target, Name(4, b"why?"))
        node.executive.deliver(b"a", 3, CFG_KILL_NODE.pack(order))
    node.effects += node.executive.take_effects()
    ends = [e for e in node.effects if type(e).__name__ == "Shutdown"]
    assert [e.leave for e in ends] == [False]  # type: ignore[union-attr]
    assert any("Killed by node 3 : why?" in line for line in node.lines())


def test_key_changes_apply_after_a_failed_reload(monkeypatch: pytest.MonkeyPatch) -> None:
    executive = SingleNode().start().executive

    def broken(keys: Icmap, new: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr("aisexec.node.executive.apply_keys", broken)
    with pytest.raises(ZeroDivisionError):
        executive.reconfigure(Reconfiguration(FAST, ExecutiveOptions()))
    keys = ("config.reload_in_progress", "config.totemconfig_reload_in_progress", "config.reload_status")
    assert [executive.map.number(key) for key in keys] == [0, 0, CsError.LIBRARY]
    executive.take_effects()
    executive.map.set("logging.debug", text("on"))
    assert LoggingKeysChanged() in executive.take_effects()


def test_wide_token_visits_need_aisexec_on_all_members() -> None:
    executive = SingleNode().start().executive
    assert executive.core.wide
    executive.sync.aisexec_members = frozenset()  # As if a corosync node were a member.
    executive.on_synchronised()
    assert not executive.core.wide
