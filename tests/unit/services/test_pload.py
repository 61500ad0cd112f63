"""The pload test needs local consent. It then counts messages, logs the result and stops the daemon."""

from __future__ import annotations

import pytest

from aisexec.icmap import text, u32
from aisexec.services.base.messages import EXEC_HEADER, PLOAD_START, ExecHeader, PloadStart
from aisexec.services.base.service import AnomalyError
from aisexec.services.corosync.pload import CONSENT, EXIT_PLOAD, MCAST, START, Pload
from tests.unit.services.support import StageContext


def order(count: int, size: int) -> bytes:
    return PLOAD_START.pack(PloadStart(ExecHeader(4 << 16, 24), count, size))


@pytest.fixture
def context() -> StageContext:
    return StageContext()


@pytest.fixture
def pload(context: StageContext) -> Pload:
    service = Pload(context)
    service.start()
    return service


def test_other_nodes_cannot_start_it_without_consent(pload: Pload, context: StageContext) -> None:
    for _ in range(100):
        pload.messages()[START].handler(2, order(10, 100))
    pload.messages()[MCAST].handler(2, bytes(16))
    assert not pload.wants_token
    assert len(context.lines) == 1
    assert "Ignoring the pload test started by node 2" in context.lines[0]
    context.map.set("pload.start", text("yes"))
    assert context.sent == []


def test_run_logs_its_results_and_exits(pload: Pload, context: StageContext) -> None:
    context.map.set("pload.count", u32(600))
    context.map.set("pload.size", u32(100))
    context.map.set("pload.start", text(CONSENT))
    assert context.sent == [order(600, 100)]
    pload.messages()[START].handler(1, context.sent.pop())
    context.alarms.run(0.0)
    while pload.wants_token:
        pload.on_token_passed()
    assert len(context.sent) == 600
    assert {len(message) for message in context.sent} == {100}
    assert EXEC_HEADER.unpack(context.sent[0]) == (4 << 16 | 1, 116)
    for message in context.sent:
        context.now += 0.001
        pload.messages()[MCAST].handler(1, message)
    assert any("600 Writes 100 bytes per write" in line for line in context.lines)
    assert context.shutdowns == [("pload has ended", EXIT_PLOAD, False)]


def test_out_of_range_start_is_an_anomaly(pload: Pload, context: StageContext) -> None:
    context.map.set("pload.start", text(CONSENT))
    for count, size in ((0, 100), (10, 1 << 31)):
        with pytest.raises(AnomalyError):
            pload.messages()[START].handler(2, order(count, size))


def test_sending_waits_while_the_queue_is_full(pload: Pload, context: StageContext) -> None:
    context.map.set("pload.start", text(CONSENT))
    context.room = 5
    pload.messages()[START].handler(1, order(20, 100))
    context.alarms.run(0.0)
    assert pload.wants_token
    context.room = 100
    pload.on_token_passed()
    assert not pload.wants_token
