"""A simulated cluster for tests of the event history, and a fixture that slows down or fails commands."""

from __future__ import annotations

import pytest

from aisexec.services.history import limits
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover

WEB = "service web {\n run = /bin/web\n}\n"
DB = """
service db {
    agent = ocf:heartbeat:pgsql password=hunter22
    standby = all
    prepare = /bin/follow
}
"""
SHARED = limits.BACKLOG_DELAY + 1
"""The seconds after which the members of a new ring have the same short history."""


@pytest.fixture
def commands(monkeypatch):
    """A dictionary that gives commands a duration, an exit status and an output, by their last word."""
    behaviours, run = {}, Software._run

    def altered(self, process):
        if process.argv[-1] not in behaviours:
            return run(self, process)
        seconds, status, output = behaviours[process.argv[-1]]
        return process.after(seconds, lambda: process.exit(status, output) if status else run(self, process))

    monkeypatch.setattr(Software, "_run", altered)
    return behaviours


def started(conf=WEB, nodes=3):
    cluster = Failover(conf, nodes).start()
    cluster.pass_time(SHARED)
    return cluster
