"""A rehearsal follows the rules of placement."""

from __future__ import annotations

from aisexec_tools.sim.rehearsal.failures import Failure, single
from aisexec_tools.sim.rehearsal.model import model_of
from aisexec_tools.sim.rehearsal.scenario import Scenario, Setting, perform
from tests.harness.shared.sim.configurations import conf
from tests.harness.shared.sim.rehearsal import cluster


def test_broken_follower_is_rehearsed_and_a_disabled_service_is_not():
    services = conf(db="", app="with = db", dns="apart = db", off="enabled = no")
    files, broken = cluster("alpha beta gamma", services), Failure("broken", service="app")
    assert [one for one in single(model_of(files), ()) if one.kind == "broken"] == [broken]
    effects = perform(Setting(files), Scenario((broken,))).effects
    assert [(one.service, one.before, one.after) for one in effects] == [
        ("db", (1,), (3,)), ("app", (1,), (3,)), ("dns", (2,), (2,)),
    ]  # fmt: skip
