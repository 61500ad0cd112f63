"""Tests of command lines that do not start an executive."""

from __future__ import annotations

import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.keys import configuration_keys
from aisexec.exit_codes import ExitCode
from aisexec.icmap import text
from aisexec.main import main
from tests.unit.config.support import configure, machine


@pytest.mark.parametrize(
    ("called", "first"),
    [
        ("/usr/sbin/corosync", r"Corosync Cluster Engine, version '3\.1\.[0-9]+'"),
        ("/usr/sbin/aisexec", r"aisexec, version '[^']+'\. Speaks the protocols of corosync 3\.1\."),
    ],
)
def test_version(
    called: str, first: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", [called])
    assert main(["-v"]) == 0
    assert re.fullmatch(first, capsys.readouterr().out.splitlines()[0])


@pytest.mark.parametrize("mistake", ["token: 1", "token"])
def test_failed_start_is_written_to_log_file(
    mistake: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    log = tmp_path / "corosync.log"
    rest = f"logging {{\nto_syslog: no\nto_logfile: yes\nlogfile: {log}\n}}"
    path = configure(tmp_path, f"transport: udpu\n{mistake}", rest).path
    assert main(["-f", "-c", path]) == ExitCode.MAIN_CONFIG_READ
    text = log.read_text()
    assert f"{path}:4: " in text
    assert text.endswith("Corosync Cluster Engine exiting with status 8\n")
    assert capsys.readouterr().err.count(f"{path}:4: ") == 1
    log.unlink()
    assert main(["-t", "-c", path]) == ExitCode.MAIN_CONFIG_READ
    assert not log.exists()


def test_state_directory_comes_from_environment(tmp_path: Path) -> None:
    on = replace(machine(), state_dir="/var/lib/cluster")
    loaded = configure(tmp_path)
    config = effective(loaded, on)
    assert config is not None
    assert config.system.state_dir == "/var/lib/cluster"
    assert configuration_keys(loaded, config)["system.state_dir"] == text("/var/lib/cluster")
