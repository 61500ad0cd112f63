"""A real node and its host: systemd's drop-ins, a hung guard and unprivileged users."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec.host.guard_files import name_of
from aisexec_guard.kernel.drop_ins import UNIT_VARIABLE
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.shared.cluster.two_networks import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")

SYSTEMCTL = """#!/bin/sh
cd DIRECTORY
case "$1 $2" in
daemon-reload*) cat /run/systemd/system/db.service.d/*.conf 2>/dev/null | grep = >loaded; exit 0 ;;
start*) touch running; echo start $(cat loaded) >>jobs ;;
stop*) [ ! -e running ] || echo stop $(cat loaded) >>jobs; rm -f running ;;
is-active*) [ -e running ] || exit 3 ;;
"show --property=LoadState") echo loaded ;;
show*) echo Id=db.service; [ -e running ] && echo ActiveState=active || echo ActiveState=inactive ;;
esac
"""
"""Records each job with the drop-in's settings as of the last reload, which are those that systemd obeys."""

READ_FENCE_KEYS = """
import os, sys
from aisexec_tools.corosync import cmapctl
os.setgid(int(sys.argv[1]))
os.setuid(int(sys.argv[1]))
sys.exit(cmapctl.main(["amf."]))
"""


def test_unit_runs_without_restart_and_is_ordered_before_the_daemon(
    new_cluster: NewCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "systemctl").write_text(SYSTEMCTL.replace("DIRECTORY", str(tmp_path)))
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/no-bus")
    monkeypatch.setenv(UNIT_VARIABLE, "corosync.service")
    cluster = new_cluster("a", Settings(totem={"token": 3000}))
    node = cluster[1]
    units = node.run_dir / "systemd" / "system"
    units.mkdir(parents=True)
    (node.directory / "amf.conf").write_text("service db {\n unit = db.service\n}\n")
    cluster.start()
    node.log.wait_for("db on node1: active", TIMEOUT)
    assert "drbd.service" in (units / "corosync.service.d" / "zz-corosync.service.conf").read_text()
    assert node.stop() == 0
    assert (tmp_path / "jobs").read_text() == "start Before=corosync.service Restart=no\nstop\n"


def test_hung_guard_is_logged_once_and_replaced(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("a", Settings(totem={"token": 3000}))
    node, starts = cluster[1], tmp_path / "starts"
    service = f"service web {{\n run = /bin/sh -c 'echo $PPID >>{starts}; exec sleep 1000'\n}}\n"
    (node.directory / "amf.conf").write_text(service)
    cluster.start()
    wait_until(lambda: starts.exists() and starts.read_text(), TIMEOUT, lambda: node.log.text(0))
    shim = int(starts.read_text())
    guard = int(Path(f"/proc/{shim}/stat").read_text().rpartition(")")[2].split()[1])
    assert name_of(str(node.state_dir)).encode() in Path(f"/proc/{guard}/cmdline").read_bytes()
    handle = os.pidfd_open(guard)
    try:
        signal.pidfd_send_signal(handle, signal.SIGSTOP)
        wait_until(lambda: len(starts.read_text().split()) == 2, TIMEOUT, lambda: node.log.text(0))
    finally:
        with suppress(ProcessLookupError):
            signal.pidfd_send_signal(handle, signal.SIGCONT)
        os.close(handle)
    assert node.log.text(0).count("is not responding: starting a new one") == 1


def test_only_root_sees_the_fence_password_in_cmap(new_cluster: NewCluster) -> None:
    extra = "amf {\nfence: /bin/true password=hunter2\nfence_delay: 7s\n}\nuidgid {\nuid: 65534\n}\n"
    cluster = new_cluster("a", Settings(extra=extra))
    cluster.start()
    node = cluster[1]
    as_root, as_user = (node.run([sys.executable, "-c", READ_FENCE_KEYS, uid]) for uid in ("0", "65534"))
    assert "hunter2" in as_root
    assert "amf.fence_delay" in as_user
    assert "hunter2" not in as_user
