"""What tests/sim/test_what_still_runs.py shares with other tests."""

from __future__ import annotations

from tests.harness.failover import Failover

AGENT = "agent = ocf:sim:VirtualDomain\n stop = 15s"
PROGRAM = "run = /usr/bin/vm"


def service(name, step, nodes=""):
    return f"service {name} {{\n {step}\n {nodes and 'nodes = ' + nodes}\n}}\n"


def started(text, **more):
    cluster = Failover(text, **more).start()
    cluster.pass_time(5)
    return cluster
