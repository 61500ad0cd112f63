"""Alerts fire and resolve in Debian's Prometheus Alertmanager, which runs on the loopback interface."""

from __future__ import annotations

import json
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.types.cluster import EventKind
from aisexec.services.failover.alerts.commands import Destination, Origin
from aisexec.services.failover.alerts.messages import Event
from aisexec_tools.aisctl.alert import _deliver
from tests.harness.wait import wait_until
from tests.harness.webhook import documented_alert, serving

CONFIGURATION = """
global: {resolve_timeout: 3s}
route: {receiver: test, group_by: [alertname], group_wait: 0s, group_interval: 1s}
receivers: [{name: test, webhook_configs: [{url: "%s"}]}]
"""


class Alertmanager:
    def __init__(self, port: int, requests: list) -> None:
        self.alert = documented_alert("alertmanager", f"http://127.0.0.1:{port}")
        self._requests = requests

    def send(self, kind: str, service: str = "web", node: str = "beta", skew: int = 0) -> None:
        event = Event("1", EventKind(kind), time.time_ns() + skew * 10**9, "the text", service, node)
        assert _deliver(Destination(self.alert, ""), event, Origin("shop", "alpha", {})) == ""

    def firing(self) -> list[str]:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.alert.url) as answer:
            return sorted(one["labels"]["alertname"].removeprefix("Aisexec") for one in json.load(answer))

    def is_ready(self) -> bool:
        with suppress(OSError):
            return self.firing() == []
        return False

    def wait_for_notification(self, name: str, status: str) -> None:
        def has_come() -> bool:
            alerts = (one for _, _, body in self._requests for one in body["alerts"])
            return status in (one["status"] for one in alerts if one["labels"]["alertname"].endswith(name))

        wait_until(has_come, 60, f"{name} is {status}")


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[Alertmanager]:
    if not shutil.which("prometheus-alertmanager"):
        pytest.skip("needs packages: prometheus-alertmanager")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with serving() as receiver:
        (tmp_path / "config.yml").write_text(CONFIGURATION % receiver.url)
        command = [
            "prometheus-alertmanager", f"--config.file={tmp_path}/config.yml", f"--storage.path={tmp_path}",
            f"--web.listen-address=127.0.0.1:{port}", "--cluster.listen-address=",
        ]  # fmt: skip
        with subprocess.Popen(command) as process:
            try:
                manager = Alertmanager(port, receiver.requests)
                wait_until(manager.is_ready, 60, "Alertmanager answers")
                yield manager
            finally:
                process.kill()


def test_problem_fires_until_its_recovery(manager: Alertmanager) -> None:
    manager.send("service_failed")
    manager.wait_for_notification("ServiceFailed", "firing")
    manager.send("service_moved")
    manager.wait_for_notification("ServiceMoved", "resolved")  # so resolve_timeout has passed
    manager.send("service_recovered", "other")
    assert manager.firing() == ["ServiceFailed"]
    manager.send("service_recovered", node="alpha")
    assert manager.firing() == []
    manager.wait_for_notification("ServiceFailed", "resolved")


def test_each_problem_is_resolved(manager: Alertmanager) -> None:
    for kind, *expected in (
        ("service_unknown", "ServiceFailed"), ("service_degraded", "ServiceDegraded"),
        ("service_failed", "ServiceFailed"), ("service_stopped",),
        ("fencing_broken", "FencingBroken"), ("fencing_recovered",),
        ("store_full", "StoreFull"), ("store_nearly_full", "StoreNearlyFull"), ("store_recovered",),
        ("queue_nearly_full", "QueueNearlyFull"), ("queue_recovered",),
        ("disk_nearly_full", "DiskNearlyFull"), ("disk_slow", "DiskSlow"), ("disk_recovered",),
        ("quorum_lost", "QuorumLost"), ("quorum_regained",), ("quorum_lost", "QuorumLost"),
        ("node_lost", "NodeLost", "QuorumLost"), ("node_fenced", "NodeLost", "QuorumLost"),
        ("node_returned",),
    ):  # fmt: skip
        manager.send(kind)
        assert manager.firing() == expected, kind


@pytest.mark.parametrize(("first", "second"), [(0, 120), (120, 0), (-3600, 120)])
def test_recovery_resolves_whatever_the_clocks_and_the_selected_events(
    manager: Alertmanager, first: int, second: int
) -> None:
    manager.alert = replace(manager.alert, events=(EventKind.SERVICE_FAILED,))
    manager.send("service_failed", skew=first)
    assert manager.firing() == ["ServiceFailed"]
    manager.send("service_degraded", skew=second)
    assert manager.firing() == []
