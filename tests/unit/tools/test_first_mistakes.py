"""The answers to a new user's first mistakes name what that user wanted."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config import load as loading
from aisexec.config.explain import explain
from aisexec.config.machine import command_problem
from aisexec_tools.aisctl import new_nodes
from aisexec_tools.aisctl.main import main
from tests.harness.pages import ROOT
from tests.unit.config.support import addresses_list, all_messages, derived, machine

pytestmark = pytest.mark.tier("test")


def configured(directory: Path, totem: str = "") -> loading.Loaded:
    path = directory / "corosync.conf"
    path.write_text(f"totem {{\nversion: 2\ntransport: udpu\n{totem}\n}}\n{addresses_list(2)}")
    return loading.load(str(path), {})


@pytest.mark.parametrize(
    ("value", "advice"),
    [
        ("ops@example.com", "recipient = ADDRESS"),
        ("mailto:ops@example.com", "recipient = ADDRESS"),
        ("/missing/page@night", "install it"),
        ("missing-pager ops@example.com", "install it"),
    ],
)
def test_mail_address_as_an_alert(tmp_path: Path, value: str, advice: str) -> None:
    (tmp_path / "amf.conf").write_text(f"alert = {value}\n")
    loaded = configured(tmp_path)
    found = all_messages(loaded, replace(machine(), command_problem=command_problem))
    assert any("alert:" in line and line.endswith(advice) for line in found), found
    assert not loaded.errors


@pytest.mark.parametrize("words", ["service logs web", "service log", "logs web"])
def test_logs_of_a_service(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(words.split()) != 0
    assert "`journalctl -t SERVICE`" in capsys.readouterr().err


def test_start_without_a_configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loading, "DEFAULT_PATH", str(tmp_path / "corosync.conf"))
    (error,) = loading.load(loading.DEFAULT_PATH, {}).errors
    assert all(way in str(error) for way in ("`aisctl init`", "`aisexec --dev`", "-c FILE"))
    (error,) = loading.load(str(tmp_path / "mistyped.conf"), {}).errors
    assert "aisctl init" not in str(error)


@pytest.mark.parametrize(
    ("unit", "start"),
    [
        (None, "aisexec"),
        ("[Service]\nExecStart=/usr/sbin/corosync -f\n", "aisexec"),
        ((ROOT / "etc/corosync.service").read_text(), "systemctl enable --now corosync"),
    ],
    ids=["pip", "pip beside corosync", "package"],
)
def test_init_names_a_start_that_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], unit, start: str
) -> None:
    for variable in ("COROSYNC_MAIN_CONFIG_FILE", "COROSYNC_TOTEM_AUTHKEY_FILE", "STATE_DIRECTORY"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.setattr(new_nodes, "UNIT_FILES", [str(tmp_path)])
    if unit is not None:
        (tmp_path / "corosync.service").write_text(unit)
    assert main(["init", "alpha=127.0.0.1", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["next_steps"] == [start, "aisctl config apply amf.conf"]


def test_watchdog_limit_of_a_short_token(tmp_path: Path) -> None:
    assert "a timeout below 0.440 s" in explain(derived(configured(tmp_path, "token: 200")))
