"""The preview of `aisctl config apply` says what then happens."""

from __future__ import annotations

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.harness.shared.sim.distribution import make, request, started, write

BOTH = "service db {\n run = /bin/db\n}\nservice web {\n run = /bin/web\n with = db\n after = db\n}\n"
CHANGED, RENAMED = BOTH.replace("/bin/db", "/bin/db -v"), BOTH.replace(" db", " pg")


@pytest.mark.parametrize(
    ("maintained", "text", "expected"),
    [
        ("db", CHANGED, {"db": "deferred"}),
        ("web", CHANGED, {"db": "deferred"}),
        ("alpha", CHANGED, {"db": "deferred"}),
        ("beta", CHANGED, {"db": "restart", "web": "may restart"}),
        ("", RENAMED, {"db": "stop", "pg": "start", "web": "restart"}),
        ("db", RENAMED, {"db": "stop", "pg": "start", "web": "restart"}),
        ("alpha", RENAMED, dict.fromkeys(("db", "pg", "web"), "deferred")),
    ],
    ids=["service", "dependent", "node", "other-node", "rename", "rename-service", "rename-node"],
)
def test_preview_names_the_services_that_stop(maintained, text, expected):
    cluster = make(2)
    for node in cluster.nodes.values():
        write(node, BOTH)
    assert started(cluster).runs("web", "alpha")
    if maintained:
        assert cluster.order(Operation.MAINTENANCE_ON, maintained) == "OK"
    answers, stopped = request(cluster.node("beta"), text), set()
    cluster.wait(lambda: stopped.update(name for name in ("db", "web") if not cluster.running(name)), 3)
    assert {change.service: change.action for change in answers[0].services} == expected
    assert stopped == {name for name, action in expected.items() if action not in ("deferred", "start")}
    assert bool(cluster.running("pg")) == (expected.get("pg") == "start")
