"""Regression tests for lost and duplicated messages, from reduced plans of failing seeds."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.msg import once
from aisexec_tools.sim.services.msg.reads import read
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
