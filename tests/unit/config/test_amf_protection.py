"""Validation of `self_fence`, and of the order of systemd units."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.unit_files import UnitFiles
from tests.unit.config.support import addresses_list, configure, machine, messages

WATCHDOG = "resources {\nwatchdog_device: /dev/watchdog\n}\n"
QUORUM = "quorum {\nprovider: corosync_votequorum\n}\n"


@pytest.mark.parametrize(
    ("nodes", "sections", "error"),
    [
        (3, WATCHDOG + QUORUM, ""),
        (3, QUORUM, "self_fence needs a watchdog"),
        (3, WATCHDOG.replace("/dev/watchdog", "off") + QUORUM, "self_fence needs a watchdog"),
        (3, WATCHDOG, "self_fence cannot work without a quorum provider"),
        (2, WATCHDOG + QUORUM.replace("}", "two_node: 1\n}"), "self_fence cannot work with two_node"),
    ],
)
def test_self_fence_needs_a_watchdog_and_a_quorum(
    tmp_path: Path, nodes: int, sections: str, error: str
) -> None:
    loaded = configure(tmp_path, rest=addresses_list(nodes) + sections + "amf {\nself_fence: yes\n}\n")
    messages(loaded)
    assert [error in str(one) for one in loaded.errors] == [True] * bool(error)


AFTER = "[Unit]\nAfter=network.target corosync.service\n"


@pytest.mark.parametrize(
    ("unit", "files", "culprit"),
    [
        ("db", {"lib/db.service": AFTER}, "lib/db.service"),
        ("db", {"lib/db.service": AFTER.replace(" ", " \\\r\n# why\r\n ")}, "lib/db.service"),
        ("db", {"lib/db.service": AFTER.replace("After", "# After")}, ""),
        ("db", {"lib/db.service": AFTER, "etc/db.service": "[Unit]\n"}, ""),
        ("db", {"lib/db.service": "", "etc/db.service.d/a.conf": AFTER}, "etc/db.service.d/a.conf"),
        ("db", {"lib/db.service.d/a.conf": AFTER, "etc/db.service.d/a.conf": ""}, ""),
        ("db@main.service", {"lib/db@.service": AFTER}, "lib/db@.service"),
        ("db", {"lib/db.service": "After=dlm.service", "lib/dlm.service": AFTER}, "lib/dlm.service"),
        ("db", {"lib/db.service": "After=db.service"}, ""),
    ],
)
def test_unit_that_is_ordered_after_the_daemon_gives_a_warning(
    tmp_path: Path, unit: str, files: dict[str, str], culprit: str
) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "amf.conf").write_text(f"service db {{\nunit = {unit}\n}}\n")
    search = UnitFiles([f"{tmp_path}/etc", f"{tmp_path}/lib"]).ordered_after_daemon
    loaded = configure(tmp_path, rest=addresses_list(3) + QUORUM)
    found = [
        one for one in messages(loaded, replace(machine(), ordered_after_daemon=search)) if "cycle" in one
    ]
    assert [f"After=corosync.service in {tmp_path}/{culprit}" in one for one in found] == [True] * bool(
        culprit
    )


@pytest.mark.parametrize(
    ("after", "files", "culprit"),
    [
        ("multi-user.target", {}, "After=multi-user.target in db.service"),
        ("graphical.target", {}, "After=graphical.target in db.service"),
        ("default.target", {}, "After=default.target in db.service"),
        ("a.service", {"a.service": "After=multi-user.target"}, "After=multi-user.target in a.service"),
        ("a.target", {"a.target.wants/corosync.service": ""}, "After=a.target in db.service"),
        ("a.target", {"a.target": "Requires=corosync.service"}, "After=a.target in db.service"),
        ("a.target", {"a.target": "DefaultDependencies=no\nWants=corosync.service"}, ""),
        ("network.target", {"network.target.wants/a.service": ""}, ""),
    ],
)
def test_target_that_waits_for_the_daemon_closes_the_cycle(
    tmp_path: Path, after: str, files: dict[str, str], culprit: str
) -> None:
    for name, text in (files | {"db.service": f"[Unit]\nAfter={after}\n"}).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert UnitFiles([str(tmp_path)]).ordered_after_daemon("db").replace(f"{tmp_path}/", "") == culprit
