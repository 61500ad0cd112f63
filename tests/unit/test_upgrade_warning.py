"""The packages repeat the daemon's warning before an upgrade restarts it."""

import os
import subprocess
from pathlib import Path

import pytest

from aisexec.node.outdated import ADVICE
from aisexec.services.failover.amf.cluster.restarts import INTERRUPTS
from aisexec.version import OLDEST_PEER

ROOT = Path(__file__).parents[2]
WARNING = f"Warning: {INTERRUPTS} the services on alpha, because of this."

PRE = (ROOT / "rpm" / "aisexec.spec").read_text().partition("\n%pre\n")[2].partition("\n%post\n")[0]
SCRIPTS = {"deb": ((ROOT / "debian" / "aisexec.preinst").read_text(), "upgrade"), "rpm": (PRE, "2")}


@pytest.mark.parametrize("package", SCRIPTS)
@pytest.mark.parametrize(
    ("status", "version", "said"),
    [
        (WARNING, OLDEST_PEER, WARNING),
        ("healthy", "1.3.4", ADVICE),
        (WARNING, "1.10.0", ADVICE),
        (WARNING, "1.13.0", ADVICE),
        (WARNING, "2.0.0", ADVICE),
        ("healthy", "2.2.0", ""),
        ("healthy", OLDEST_PEER, ""),
        ("", "", ""),
    ],
)
def test_package_warns_before_an_upgrade(tmp_path, package, status, version, said):
    answers = {"aisctl": status, "corosync-cmapctl": f"runtime.aisexec.version (str) = {version}"}
    for name, answer in answers.items():
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{answer}'\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    script, argument = SCRIPTS[package]
    env = {"PATH": f"{tmp_path}:{os.defpath}"}
    command = ["/bin/sh", "-c", script, "pre", argument]
    done = subprocess.run(command, env=env, input="", capture_output=True, text=True, check=True)
    assert said in done.stderr
    assert bool(said) is bool(done.stderr)
