"""A rehearsal pulls the links of virtual IPs, and makes node checks fail."""

import pytest

from aisexec_tools.sim.rehearsal.failures import Failure, single
from aisexec_tools.sim.rehearsal.model import read
from aisexec_tools.sim.rehearsal.scenario import Scenario, Setting, perform
from tests.harness.shared.sim.rehearsal import cluster

AMF = """\
node_check gateway {
    ping = 192.0.2.254
}
service db {
    run = /usr/bin/db
    address = 192.0.2.9/24 eth1
    node_checks = gateway
}
"""


@pytest.mark.parametrize(
    ("failure", "after"),
    [
        (Failure("carrier", (1,)), 2),
        (Failure("node check", (1,), "db"), 2),
        (Failure("node check", (1, 2, 3), "db"), 1),
    ],
)
def test_service_moves_only_to_a_fitter_node(failure, after):
    files = cluster("alpha beta gamma", AMF)
    assert failure in single(read(files)[1], ())
    effect = perform(Setting(files), Scenario((failure,))).effect("db")
    assert (effect.after, effect.dead, effect.downtime > 0) == ((after,), False, after != 1)


def test_service_that_follows_a_leader_is_left_out():
    follower = "service vip {\n address = 192.0.2.8/24\n leader_check = gateway\n}\n"
    files = cluster("alpha beta gamma", AMF.replace("node_checks", "takeover_check") + follower)
    assert [group.label for group in read(files)[1].left_out] == ["vip"]
    assert perform(Setting(files), Scenario((Failure("node", (1,)),))).effect("db").after == (2,)


@pytest.mark.tier("all")
@pytest.mark.parametrize("check", ["http://localhost/", "aisexec-pgcheck alive http://localhost:8008"])
def test_own_check_finds_a_hang_as_a_command_does(check):
    def effect_of(test):
        files = cluster("alpha beta gamma", f"service db {{\n run = /usr/bin/db\n check = {test}\n}}\n")
        return perform(Setting(files), Scenario((Failure("hang", service="db"),))).effect("db")

    assert effect_of(check) == effect_of("/usr/bin/ask")
    assert not effect_of(check).dead
