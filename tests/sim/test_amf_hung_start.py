"""Tests what the operator sees of a process that hangs before its program is executed."""

from __future__ import annotations

import signal

from aisexec.services.base.programs import HUNG_BEFORE_EXEC, Ran, describe_failure
from aisexec.services.failover.amf.drivers.ocf import describe_result
from aisexec.services.fencing.fence_topology import Device
from aisexec.services.fencing.tasks import problem_of
from tests.harness.failover import Failover


def test_program_gets_its_start_timeout_and_moves_if_it_hangs_before_exec():
    cluster = Failover("service web {\n run = /bin/web\n start = 2s\n}\n")
    kernel = cluster.node("alpha").guard.kernel
    kernel.inject("hang exec", "web", 1000)
    cluster.start()
    assert cluster.wait(lambda: kernel.processes, 10)
    (hung,) = kernel.processes
    assert not cluster.wait(lambda: not hung.is_alive, 1.5)
    assert cluster.wait(lambda: not hung.is_alive, 1)
    assert cluster.wait(lambda: cluster.running("web") == ["beta"], 30)


def test_only_a_hang_before_exec_is_added_to_a_timeout():
    hung, slow = (Ran(1, -signal.SIGKILL, True, output) for output in (HUNG_BEFORE_EXEC, "secret"))
    device = Device("power", "alpha", ("fence", "the"), None, 2.0)
    for describe in (describe_failure, describe_result, lambda result: problem_of(device, result)):
        assert "timed out" in describe(slow)
        assert describe(hung) == f"{describe(slow)}: {HUNG_BEFORE_EXEC}"
