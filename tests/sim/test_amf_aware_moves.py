"""In a planned move, an `amf_aware` program gives up its role before its address is removed."""

from __future__ import annotations

import pytest

from aisexec.config.types.cluster import DEFAULT_TIMES
from aisexec.config.types.quorum import QuorumOptions
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.shared.sim.amf_aware_services import AWAY, INTERRUPTIONS, SHOP, roles, serving, started

PLANNED = ["alpha is told", "alpha stops working", "alpha removes", "beta adds", "beta works"]
STEPS = {
    ("role", "quiesced"): "is told",
    ("role", "quiescing"): "is told",
    ("role", "active"): "works",
    ("stopped", "safComp=program"): "stops working",
    ("ended", "safComp=program"): "exits",
    ("ended", "safComp=address"): "removes",
    ("runs", "safComp=address"): "adds",
}


class Steps:
    """Follows what the programs and the address of `shop` do from now on."""

    def __init__(self, cluster):
        self._records, self._read, self._seen = cluster.history.records, len(cluster.history.records), []
        self._working = {"alpha"}

    def __call__(self):
        """Return the steps so far. Assert that no program has begun to work before the last has stopped."""
        for record in self._records[self._read :]:
            if isinstance(record, Notified) and "safApp=shop" in str(record.content):
                node = ("alpha", "beta", "gamma")[record.incarnation[0] - 1]
                if step := STEPS.get((record.event, record.content[0].partition(",")[0])):
                    self._seen.append(f"{node} {step}")
                if step in ("stops working", "exits"):
                    self._working.discard(node)
                elif step == "works":
                    self._working.add(node)
                assert len(self._working) <= 1, self._seen
        self._read = len(self._records)
        return self._seen


def move(cluster):
    assert cluster.order(Operation.SI_SWAP, "shop") == "OK"


def inject(cluster, *faults):
    for fault in faults:
        cluster.node("alpha").guard.inject(fault, "shop", 60)


MOVES = {
    "move": move,
    "standby": lambda cluster: cluster.order(Operation.LOCK, "alpha"),
    "drain": lambda cluster: cluster.order(Operation.SHUTDOWN, "alpha"),
    "shutdown": lambda cluster: cluster.node("alpha").leave(),
    "daemon restart": lambda cluster: cluster.node("alpha").restart(AWAY),
}


@pytest.mark.parametrize("cause", MOVES)
def test_role_goes_before_the_address_and_the_successor_waits_for_both(cause):
    cluster = started(SHOP % "", nodes=2, quorum=QuorumOptions(two_node=True))
    steps = Steps(cluster)
    inject(cluster, "slow quiesced", "slow quiescing", "slow withdraw")
    MOVES[cause](cluster)
    assert cluster.wait(lambda: "beta works" in steps(), 5)
    assert [step for step in dict.fromkeys(steps()) if step in PLANNED] == PLANNED


def test_hung_program_keeps_the_address_only_for_its_timeout():
    cluster = started()
    steps = Steps(cluster)
    inject(cluster, "hang quiesced")
    move(cluster)
    cluster.pass_time(DEFAULT_TIMES.set_role - 0.5)
    assert steps() == ["alpha is told"]
    cluster.pass_time(1.5)
    assert steps()[1:5] == ["alpha removes", "alpha exits", "beta adds", "beta works"]


def test_failed_program_loses_the_address_first():
    cluster = started()
    steps = Steps(cluster)
    reporter = cluster.component("safComp=program,safSu=alpha,safSg=shop,safApp=shop", "alpha")
    reporter.report_error(recovery=3)
    assert cluster.wait(lambda: "beta works" in steps(), 5)
    assert steps()[:2] == ["alpha removes", "alpha exits"]


@pytest.mark.parametrize("is_moving", [False, True])
def test_expired_lease_does_not_wait_for_the_program(is_moving):
    cluster = started()
    steps = Steps(cluster)
    inject(cluster, "hang quiesced")
    if is_moving:
        move(cluster)
        assert cluster.wait(steps, 1)
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: "beta works" in steps(), DEFAULT_TIMES.set_role - 1)
    assert steps()[is_moving:][:2] == ["alpha removes", "alpha exits"]
    assert serving(cluster) == "beta"


EVENTS = INTERRUPTIONS | {
    "the daemon restarts": MOVES["daemon restart"],
    "the node shuts down": MOVES["shutdown"],
    "the guard crashes": lambda cluster: cluster.node("alpha").guard.kill_guard(),
    "a move back": lambda cluster: cluster.order(Operation.SI_SWAP, "shop", "alpha"),
    "the others go to standby": lambda cluster: [cluster.order(Operation.LOCK, n) for n in ("gamma", "beta")],
    "a new address": lambda cluster: cluster.reload((SHOP % "").replace(".50", ".51")),
    "maintenance": lambda cluster: cluster.order(Operation.MAINTENANCE_ON, "alpha"),
}


@pytest.mark.tier("all", after=2)
@pytest.mark.parametrize("step", PLANNED)
@pytest.mark.parametrize("event", EVENTS)
def test_move_can_be_interrupted_at_each_step(event, step):
    cluster = started()
    steps = Steps(cluster)
    inject(cluster, "slow quiesced", "slow withdraw")
    move(cluster)
    assert cluster.wait(lambda: step in steps(), 5)
    EVENTS[event](cluster)
    if event == "maintenance":
        cluster.pass_time(2)
        assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(10)
    assert f"{serving(cluster)} works" in steps(), roles(cluster)
