"""Cluster-wide reload, with several Reload services whose messages are delivered in one order."""

from __future__ import annotations

import pytest

from aisexec.config.types.options import ConfigResult, ExecutiveOptions, Reconfiguration
from aisexec.limits import RELOAD_CHECK_TIMEOUT, RELOAD_READ_INTERVAL, RELOAD_REQUESTS_MAX
from aisexec.services.base.messages import (
    CFG_RELOAD_CONFIG,
    EXEC_HEADER,
    RELOAD_CHECK,
    ReloadCheck,
)
from aisexec.services.base.service import AnomalyError
from aisexec.services.configuration.reload import CHECK, Reload
from aisexec.totem.settings import Settings
from aisexec_ipc.errors import CsError
from tests.unit.services.support import StageContext

BROKEN = ConfigResult(("/etc/corosync.conf:3: totem.token: no number; write 3000",), None)


def good(token: float = 2.0) -> ConfigResult:
    return ConfigResult((), Reconfiguration(Settings(token=token), ExecutiveOptions()))


class Ring:
    """A ring of aisexec nodes, and of corosync nodes that drop unknown messages."""

    def __init__(self, ours: tuple[int, ...], others: tuple[int, ...] = ()) -> None:
        self.stages = {nodeid: StageContext(nodeid) for nodeid in ours}
        self.services = {nodeid: Reload(stage) for nodeid, stage in self.stages.items()}
        self.answers: list[CsError] = []
        for stage in self.stages.values():
            stage.members = tuple(sorted(ours + others))
            stage.aisexec_members = frozenset(ours)
            stage.now = 100.0

    def request(self, nodeid: int) -> None:
        self.services[nodeid].request(self.answers.append)

    def read(self, nodeid: int, findings: ConfigResult) -> None:
        """Complete the oldest pending read of the configuration file on a node."""
        self.stages[nodeid].readings.pop(0)(findings)

    def deliver(self) -> list[tuple[int, int]]:
        """Deliver all sent messages to all nodes; return the service and function of each."""
        kinds = []
        while any(stage.sent for stage in self.stages.values()):
            for sender, stage in self.stages.items():
                if not stage.sent:
                    continue
                message = stage.sent.pop(0)
                ident = EXEC_HEADER.unpack(message).id
                kinds.append((ident >> 16, ident & 0xFFFF))
                for service in self.services.values():
                    if ident >> 16 == Reload.id:
                        service.messages()[ident & 0xFFFF].handler(sender, message)
                    else:
                        service.ordered(sender, CFG_RELOAD_CONFIG.unpack(message).source.conn)
        return kinds

    def wait(self, seconds: float) -> None:
        for stage in self.stages.values():
            stage.pass_time(seconds)

    @property
    def in_force(self) -> dict[int, list[float]]:
        return {n: [r.settings.token for r in stage.reconfigurations] for n, stage in self.stages.items()}

    def log(self, nodeid: int) -> str:
        return "\n".join(self.stages[nodeid].lines)


def test_all_nodes_check_and_then_apply_on_delivery() -> None:
    ring = Ring((1, 2, 3))
    ring.request(2)
    ring.read(2, good())
    assert ring.deliver() == [(16, 0)]
    ring.read(1, good())
    assert ring.deliver() == [(16, 1)]
    assert ring.in_force == {1: [], 2: [], 3: []}
    assert ring.answers == []
    ring.read(3, good())
    assert ring.deliver() == [(16, 1), (1, 3)]
    assert ring.in_force == {1: [2.0], 2: [2.0], 3: [2.0]}
    assert ring.answers == [CsError.OK]
    assert ring.stages[3].readings == []


def test_checked_configuration_is_applied_even_if_the_file_changes() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.read(1, good(2.0))
    ring.deliver()
    ring.read(2, good(5.0))
    ring.deliver()
    assert ring.in_force == {1: [2.0], 2: [5.0]}


def test_broken_local_file_sends_no_check() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.read(1, BROKEN)
    assert ring.deliver() == []
    assert ring.answers == [CsError.INVALID_PARAM]
    assert ring.in_force == {1: [], 2: []}
    assert "corosync.conf:3: totem.token" in ring.log(1)
    assert "not reloaded: 1 error" in ring.log(1)
    assert ring.stages[1].map.number("config.reload_status") == CsError.INVALID_PARAM


def test_broken_remote_file_is_reported_and_nothing_changes() -> None:
    ring = Ring((1, 2, 3))
    ring.request(1)
    ring.read(1, good())
    ring.deliver()
    ring.read(2, good())
    ring.read(3, BROKEN)
    assert (1, 3) not in ring.deliver()
    assert ring.answers == [CsError.INVALID_PARAM]
    assert ring.in_force == {1: [], 2: [], 3: []}
    assert "Node 3: /etc/corosync.conf:3: totem.token" in ring.log(1)
    assert "node 3 has found 1 error" in ring.log(1)
    assert "corosync.conf:3" in ring.log(3)


def test_check_times_out_if_a_node_does_not_answer() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.read(1, good())
    ring.deliver()
    ring.stages[1].now += RELOAD_CHECK_TIMEOUT
    ring.stages[1].alarms.run(ring.stages[1].now)
    assert ring.answers == [CsError.TIMEOUT]
    assert "node 2 did not check" in ring.log(1)
    ring.read(2, good())
    assert ring.deliver() == [(16, 1)]
    assert ring.in_force == {1: [], 2: []}


def test_corosync_nodes_are_not_asked() -> None:
    ring = Ring((2,), others=(1, 3))
    ring.request(2)
    ring.read(2, good())
    assert ring.deliver() == [(1, 3)]
    assert ring.answers == [CsError.OK]


def test_reload_from_corosync_is_applied_by_each_node_alone() -> None:
    ring = Ring((2, 3), others=(1,))
    for service in ring.services.values():
        service.ordered(1, 0x55E79AFADA60)
    ring.read(2, good())
    ring.read(3, BROKEN)
    assert ring.in_force == {2: [2.0], 3: []}
    assert ring.stages[3].map.number("config.reload_status") == CsError.INVALID_PARAM


def test_reload_arriving_during_a_read_causes_another_read() -> None:
    ring = Ring((2,), others=(1,))
    for _ in range(5):
        ring.services[2].ordered(1, 7)
    assert len(ring.stages[2].readings) == 1
    ring.read(2, good(2.0))
    assert ring.stages[2].readings == []
    ring.wait(RELOAD_READ_INTERVAL)
    assert len(ring.stages[2].readings) == 1
    ring.read(2, good(3.0))
    assert ring.in_force == {2: [2.0, 3.0]}
    assert ring.stages[2].readings == []


def test_requests_during_a_reload_start_another_round() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    for _ in range(RELOAD_REQUESTS_MAX + 1):
        ring.request(1)
    assert ring.answers == [CsError.TRY_AGAIN]
    for token in (2.0, 3.0):
        ring.read(1, good(token))
        ring.deliver()
        ring.wait(RELOAD_READ_INTERVAL)
        ring.read(2, good(token))
        ring.deliver()
    assert ring.answers == [CsError.TRY_AGAIN] + [CsError.OK] * (1 + RELOAD_REQUESTS_MAX)
    assert ring.in_force == {1: [2.0, 3.0], 2: [2.0, 3.0]}


def test_concurrent_reloads_on_two_nodes() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.request(2)
    ring.read(1, good(2.0))
    ring.read(2, good(2.0))
    ring.deliver()
    ring.read(1, good(2.0))
    ring.read(2, good(2.0))
    ring.deliver()
    assert ring.answers == [CsError.OK, CsError.OK]
    assert ring.in_force == {1: [2.0, 2.0], 2: [2.0, 2.0]}


def test_departed_node_is_not_awaited() -> None:
    ring = Ring((1, 2, 3))
    ring.request(1)
    ring.read(1, good())
    ring.deliver()
    ring.read(2, good())
    ring.deliver()
    for nodeid in (1, 2):
        stage = ring.stages[nodeid]
        stage.members, stage.aisexec_members = (1, 2), frozenset({1, 2})
        ring.services[nodeid].on_synchronised()
    del ring.services[3]
    ring.deliver()
    assert ring.answers == [CsError.OK]
    assert ring.in_force == {1: [2.0], 2: [2.0], 3: []}


def test_joining_node_is_asked() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.read(1, good())
    ring.deliver()
    late = Ring((3,))
    ring.stages[3], ring.services[3] = late.stages[3], late.services[3]
    for stage in ring.stages.values():
        stage.members, stage.aisexec_members = (1, 2, 3), frozenset({1, 2, 3})
    for service in ring.services.values():
        service.on_synchronised()
    ring.deliver()
    ring.read(2, good())
    ring.deliver()
    assert not ring.answers
    ring.read(3, BROKEN)
    ring.deliver()
    assert ring.answers == [CsError.INVALID_PARAM]
    assert ring.in_force == {1: [], 2: [], 3: []}


def test_messages_wait_for_room() -> None:
    ring = Ring((1, 2))
    ring.stages[1].room = 0
    ring.request(1)
    ring.read(1, good())
    waited = ring.services[1].wants_token
    ring.stages[1].room = 10
    ring.services[1].on_token_passed()
    assert waited
    assert not ring.services[1].wants_token
    assert ring.deliver() == [(16, 0)]


def test_check_from_a_non_aisexec_node_is_rejected() -> None:
    ring = Ring((2,), others=(1,))
    service = ring.services[2]
    message = RELOAD_CHECK.pack(ReloadCheck(service.header(CHECK, RELOAD_CHECK.size), 1))
    with pytest.raises(AnomalyError):
        service.messages()[CHECK].handler(1, message)
    assert ring.stages[2].readings == []


def test_flood_of_checks_causes_one_read_at_a_time() -> None:
    ring = Ring((1, 2))
    service = ring.services[2]
    for number in range(1, 100):
        message = RELOAD_CHECK.pack(ReloadCheck(service.header(CHECK, RELOAD_CHECK.size), number))
        service.messages()[CHECK].handler(1, message)
    assert len(ring.stages[2].readings) == 1
    ring.read(2, good())
    assert ring.stages[2].sent == []
    ring.wait(RELOAD_READ_INTERVAL)
    ring.read(2, good())
    assert ring.stages[2].readings == []
    assert len(ring.stages[2].sent) == 1


def check(ring: Ring, sender: int, number: int) -> None:
    """Request a reload on node 2."""
    service = ring.services[2]
    message = RELOAD_CHECK.pack(ReloadCheck(service.header(CHECK, RELOAD_CHECK.size), number))
    service.messages()[CHECK].handler(sender, message)


def test_repeated_checks_do_not_displace_the_reload_message() -> None:
    ring = Ring((2, 3), others=(1,))
    check(ring, 3, 1)
    ring.read(2, good())
    ring.stages[2].room = 0
    for _ in range(200):
        check(ring, 3, 1)
    ring.stages[2].aisexec_members = frozenset({2})  # as if node 3 were not part of our round
    ring.request(2)
    ring.read(2, good())
    ring.stages[2].room = 1000
    ring.services[2].on_token_passed()
    assert len(ring.stages[2].sent) == 3  # the verdict that had room, the newest one, the order
    ring.deliver()
    assert ring.answers == [CsError.OK]


def test_unsent_reload_is_withdrawn_on_timeout() -> None:
    ring = Ring((2,))
    ring.stages[2].room = 0
    ring.request(2)
    ring.read(2, good())
    ring.wait(RELOAD_CHECK_TIMEOUT)
    assert ring.answers == [CsError.TIMEOUT]
    assert "Nothing has changed" in ring.log(2)
    assert not ring.services[2].wants_token
    ring.stages[2].room = 1000
    ring.request(2)
    ring.read(2, good(3.0))
    ring.deliver()
    assert ring.answers == [CsError.TIMEOUT, CsError.OK]
    assert ring.in_force == {2: [3.0]}


def test_late_reload_applies_the_checked_configuration() -> None:
    ring = Ring((2,))
    ring.request(2)
    ring.read(2, good())
    ring.wait(RELOAD_CHECK_TIMEOUT)
    assert ring.answers == [CsError.TIMEOUT]
    assert "take effect on all nodes if it is delivered later" in ring.log(2)
    ring.deliver()
    assert ring.in_force == {2: [2.0]}
    assert ring.stages[2].readings == []


def test_requester_is_answered_if_applying_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    ring = Ring((2,))

    def broken(new: Reconfiguration) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(ring.stages[2], "reconfigure", broken)
    ring.request(2)
    ring.read(2, good())
    with pytest.raises(ZeroDivisionError):
        ring.deliver()
    assert ring.answers == [CsError.LIBRARY]


def test_errors_logged_for_remote_checks_are_rate_limited() -> None:
    ring = Ring((2, 3), others=(1,))
    for number in range(1, 5):
        ring.services[2].ordered(1, number)
        check(ring, 3, number)
        ring.read(2, BROKEN)
        ring.wait(RELOAD_READ_INTERVAL)
    assert ring.log(2).count("corosync.conf:3") == 1
    while ring.stages[2].readings:
        ring.read(2, BROKEN)
    assert ring.services[2].counters()["reload_files_broken"] == 5
    ring.request(2)
    ring.read(2, BROKEN)
    assert ring.log(2).count("corosync.conf:3") == 2


def test_long_error_list_is_truncated() -> None:
    ring = Ring((1, 2))
    ring.request(1)
    ring.read(1, good())
    ring.deliver()
    ring.read(2, ConfigResult(tuple(f"corosync.conf:{n}: wrong" for n in range(500)), None))
    ring.deliver()
    assert "node 2 has found 500 errors" in ring.log(1)
    assert len(ring.stages[1].lines) < 60
