"""The command `aisctl rehearse`: input files, argument errors and exit status."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from aisexec_tools.aisctl.main import main
from aisexec_tools.sim.rehearsal.main import WorkerPool
from aisexec_tools.sim.rehearsal.options import FOUND, INCOMPLETE, USAGE

pytestmark = pytest.mark.tier("test")

CLUSTER = """\
totem {
    version: 2
    token: 1000
}
nodelist {
    node {
        name: alpha
        nodeid: 1
        ring0_addr: 192.0.2.1
    }
    node {
        name: beta
        nodeid: 2
        ring0_addr: 192.0.2.2
    }
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
"""
QUICK = ("--jobs", "1", "--seeds", "0", "--seconds", "2")


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("COROSYNC_AMF_CONFIG_FILE", raising=False)
    path = tmp_path / "corosync.conf"
    path.write_text(CLUSTER)
    return path


@pytest.mark.tier("ci")
def test_amf_conf_is_read_from_the_same_directory(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (file.parent / "amf.conf").write_text("service db {\n    run = /usr/bin/db\n}\n")
    assert main(["rehearse", "-c", str(file), *QUICK, "--json"]) == FOUND
    actual = json.loads(capsys.readouterr().out)
    assert [service["name"] for service in actual["services"]] == ["db"]
    assert actual["runs"] <= actual["runs_wanted"]


def test_incomplete_run_says_so_and_claims_no_figures(
    file: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    perform = WorkerPool.perform
    monkeypatch.setattr(
        WorkerPool, "perform", lambda pool, tasks, word: perform(pool, tasks, word) if word == "start" else {}
    )
    assert main(["rehearse", "-c", str(file), *QUICK]) == INCOMPLETE
    text = capsys.readouterr().out
    assert "INCOMPLETE" in text
    assert "unknown" in text
    assert " 0 s" not in text
    assert "none found" not in text


@pytest.mark.tier("ci")
def test_report_and_picture_are_produced_within_the_time_limit(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["rehearse", "-c", "corosync.conf", *QUICK, "--picture", "worst.html"]) == FOUND
    text = capsys.readouterr().out
    assert "There is no amf.conf" in text
    assert "app does not recover\n  when alpha dies" in text
    assert (file.parent / "worst.html").read_text().startswith("<!DOCTYPE html>")


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["-c", "nowhere.conf"], "nowhere.conf: can't read file: No such file or directory; name another"),
        (["--amf", "nowhere.conf"], "nowhere.conf: can't read file"),
        (["--picture", "worst.png"], "must end in .svg or .html"),
        (["--trace", "nowhere/trace"], "no such directory"),
        (["--together", "alpha gamma"], "unknown node gamma; choose from alpha, beta"),
        (["--takes", "app soon"], 'write it as "app start=20s stop=5s"'),
    ],
)
def test_invalid_arguments_are_refused(
    file: Path, capsys: pytest.CaptureFixture[str], arguments: list[str], why: str
) -> None:
    assert main(["rehearse", "-c", str(file), *arguments]) == USAGE
    assert why in capsys.readouterr().err


@pytest.mark.parametrize(
    ("amf", "why"),
    [
        (b"service db {\n    runs = /usr/bin/db\n}\n", "amf.conf:2: unknown"),
        (b"\xff\xfes\0e\0r\0v\0i\0c\0e\0", "amf.conf"),
        (b"", "amf.conf has no service that can be rehearsed"),
    ],
)
def test_configuration_errors_are_reported_with_line_numbers(
    file: Path, capsys: pytest.CaptureFixture[str], amf: bytes, why: str
) -> None:
    (file.parent / "amf.conf").write_bytes(amf)
    assert main(["rehearse", "-c", str(file)]) == USAGE
    assert why in capsys.readouterr().err
