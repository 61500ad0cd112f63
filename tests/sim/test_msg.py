"""Regression tests for lost and duplicated messages, from reduced plans of failing seeds."""

from __future__ import annotations

from dataclasses import replace
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest

from aisexec.services.base.exchange import Exchange
from aisexec.services.base.messages import exec_id
from aisexec.services.data.msg.codec import Function
from aisexec.services.data.msg.engine import Msg
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import Plan, parse
from aisexec_tools.sim.services.msg import once
from aisexec_tools.sim.services.msg.keys import REMOVAL, keys
from aisexec_tools.sim.services.msg.reads import read, sent
from tests.harness.failover import Failover
from tests.sim.mutation_plans import SHOWS


def test_checker_finds_the_loss_if_a_message_overtakes_during_a_ring_break() -> None:
    name = "msg-overtakes-itself"
    violation = run(SHOWS[name], mutation=name, checkers=[once.check]).violation
    assert violation is not None
    assert "is lost" in violation.text


@pytest.mark.parametrize(("removal", "times"), [("later", 2), ("first", 1)])
def test_durable_message_read_during_isolation_is_redelivered_unless_removed_first(
    removal: str, times: int
) -> None:
    plan = parse(Path(__file__).with_name("found").joinpath("queues-52199.plan").read_text())
    result = run(replace(plan, keys={**plan.keys, "msg.removal": removal}))
    assert not result.failed, result.what
    assert [len(reads) for reads in read(result.history).values()] == [times]


def test_snapshot_that_was_queued_in_the_previous_ring_causes_no_warning() -> None:
    cluster = Failover("service web {\nrun = x\n}").start()
    send_next, stale = Exchange.send_next, []

    def send_and_break_ring(exchange, members, multicast):
        is_done = send_next(exchange, members, multicast)
        if exchange._ident == exec_id(Msg.id, Function.STATE) and exchange._nodeid == 1 and not stale:
            stale.append(exchange)
            cluster.partition([1], [2], [3])
        return is_done

    with patch.object(Exchange, "send_next", send_and_break_ring):
        cluster.node("gamma").restart(0.3)
        assert cluster.wait(lambda: stale, 10.0)
        cluster.pass_time(5)
    assert not [line for line in cluster.log(1) if "Dropped from node" in line]


CUT_OFF = """
seed 1
nodes 1 2 3
quorum provider=1
network latency=0.001 spread=0.0
heal 25
0 start 1
0 start 2
0 start 3
3 use 1 11 msg
3 msg.open 1 11 one 100000 end
3 use 3 13 msg
4 msg.send 3 13 one 5 20 0
5 partition 1,2/3 15
{at} msg.send 3 13 one 5 20 0
{end}
"""
"""A client sends on a node that is cut off."""


def cut_off(at: float, end: str) -> Plan:
    """Return that plan with a seed that leaves `guarantee` and `partition` to their defaults."""
    plan = parse(CUT_OFF.format(at=at, end=end))
    return replace(plan, seed=next(seed for seed in count() if set(keys(seed)) == {REMOVAL}))


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("end", ["", "18 unplug 3"], ids=["heal", "power loss"])
@pytest.mark.parametrize("at", [4.999, 5.1, 15])
def test_no_acknowledged_message_of_an_isolated_node_is_lost_with_the_defaults(at: float, end: str) -> None:
    result = run(cut_off(at, end))
    assert not result.failed, result.what
    assert sum(one.call.done for one in sent(result.history).values()) >= 5


def test_checker_finds_the_loss_if_an_isolated_node_acknowledges_messages() -> None:
    plan = cut_off(15, "18 unplug 3")
    violation = run(plan, mutation="msg-quorum-ignored", checkers=[once.check]).violation
    assert violation is not None
    assert "is lost" in violation.text
