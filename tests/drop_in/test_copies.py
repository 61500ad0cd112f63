"""Tests copies that systemd runs outside cluster control, and units that group others, on two servers."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.debian import DebianMachine
from tests.drop_in.readers import Site
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""

RELEASE = "12"

NODE = "    node {{\n        nodeid: {}\n        name: {}\n        ring0_addr: {}\n    }}\n"
CONFIGURATION = """\
totem {{
    version: 2
    cluster_name: copies
    secauth: on
}}
nodelist {{
{}}}
quorum {{
    provider: corosync_votequorum
}}
"""

OTHER = "service other {\n    run = sleep 1000000\n}\n"
SERVER = "[Service]\nExecStart=/bin/sleep 1000000\n"
UNITS = {
    "app.service": f"{SERVER}ExecStop=/bin/sleep 2\n[Install]\nWantedBy=multi-user.target\n",
    # These two have the shape of Debian's postgresql.service and postgresql@.service.
    "db.service": "[Service]\nType=oneshot\nExecStart=/bin/true\nExecReload=/bin/true\nRemainAfterExit=on\n",
    "db@.service": f"[Unit]\nPartOf=db.service\nBefore=db.service\n{SERVER}",
}


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[DebianMachine, DebianMachine]]:
    if reason := debian.missing():
        pytest.skip(reason)
    site = Site(RELEASE, tmp_path_factory.mktemp("site"), ["alpha", "beta"], package_for(RELEASE))
    try:
        alpha, beta = site.machines.values()
        nodes = "".join(NODE.format(n, one.name, one.host.address) for n, one in enumerate((alpha, beta), 1))
        key = os.urandom(256)
        for machine in alpha, beta:
            machine.run("apt-get install --yes --no-install-recommends /root/aisexec_*.deb", 300)
            machine.path("/etc/corosync/corosync.conf").write_text(CONFIGURATION.format(nodes))
            machine.path("/etc/corosync/authkey").touch(0o400)
            machine.path("/etc/corosync/authkey").write_bytes(key)
            machine.path("/etc/corosync/amf.conf").write_text(OTHER)
            for name, text in UNITS.items():
                machine.path(f"/etc/systemd/system/{name}").write_text(text)
            machine.run("systemctl add-wants db.service db@main.service")
            machine.run("systemctl daemon-reload; systemctl restart corosync")
        wait_status(alpha, "other", "alpha")
        yield alpha, beta
    finally:
        site.close()


def wait_status(machine: DebianMachine, *words: str, absent: str = "\0", timeout: float = 60.0) -> str:
    seen = ""

    def is_shown() -> bool:
        nonlocal seen
        seen = " ".join(machine.call("aisctl status")[1].split())
        return all(word in seen for word in words) and absent not in seen

    wait_until(is_shown, timeout, lambda: f"{words} in the status\n{seen}", poll=3.0)
    return seen


def apply(machine: DebianMachine, unit: str) -> tuple[int, str]:
    machine.path("/root/amf.conf").write_text(f"{OTHER}service app {{\n    unit = {unit}\n}}\n")
    return machine.call("cd /root; aisctl config apply --yes amf.conf", 120)


def show(machine: DebianMachine, name: str) -> str:
    return machine.run(f"systemctl show --value --property={name} app").strip()


def test_copies_are_stopped_at_first_and_reported_later(pair: tuple[DebianMachine, DebianMachine]) -> None:
    alpha, beta = pair
    for machine in pair:
        machine.run("systemctl enable --now app")
    status, output = apply(alpha, "app.service")
    assert status
    assert "systemctl disable --now app.service" in output
    copy = show(alpha, "MainPID")
    for machine in pair:
        machine.run("systemctl disable app")
    apply(alpha, "app.service")
    wait_until(lambda: show(alpha, "MainPID") not in (copy, "0"), 60, "the cluster's start", poll=0.5)
    assert show(beta, "ActiveState") == "inactive"

    beta.run("systemctl start app")
    wait_status(alpha, "A second copy runs on beta", "Stop app by hand on beta", timeout=90)
    assert [show(machine, "ActiveState") for machine in pair] == ["active", "active"]
    beta.run("systemctl stop app")
    wait_status(alpha, "app", absent="second copy")


def test_unit_that_only_groups_others(pair: tuple[DebianMachine, DebianMachine]) -> None:
    alpha, _ = pair
    status, output = apply(alpha, "db.service")
    assert status
    assert "write unit = db@main.service instead" in output
    for machine in pair:  # a reload by hand only warns, as the start after an upgrade does
        machine.path("/etc/corosync/amf.conf").write_text(alpha.path("/root/amf.conf").read_text())
    alpha.run("corosync-cfgtool -R")
    wait_status(alpha, "db.service only groups units", "db@main.service")
