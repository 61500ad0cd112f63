"""Queues, where seeds have found messages that were lost or came twice: their plans, made smaller."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.sim.cluster.run import run
from aisexec.sim.plans.plan import parse
from aisexec.sim.services.msg import once
from aisexec.sim.services.msg.reads import read
from tests.sim.shows import SHOWS


def test_what_a_node_says_while_the_ring_breaks_does_not_overtake_its_messages() -> None:
    name = "msg-overtakes-itself"
    violation = run(SHOWS[name], mutation=name, checkers=[once.check]).violation
    assert violation is not None
    assert "is lost" in violation.text


@pytest.mark.parametrize(("removal", "times"), [("later", 2), ("first", 1)])
def test_what_is_read_of_a_durable_queue_as_the_node_is_cut_off(removal: str, times: int) -> None:
    plan = parse(Path(__file__).with_name("found").joinpath("queues-52199.plan").read_text())
    result = run(replace(plan, keys={**plan.keys, "msg.removal": removal}))
    assert not result.failed, result.what
    assert [len(reads) for reads in read(result.history).values()] == [times]
