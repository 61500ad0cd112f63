"""Slow stops in the cleanup that follows the death of both the guard and the daemon."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_guard import abandoned, record
from aisexec_guard.protocol import DECLARED_TIMEOUT

pytestmark = pytest.mark.tier("test")

AWAIT_FILE = 'while [ -d "${0%/*}" ] && [ ! -e "$0" ]; do sleep 0.02; done'


@pytest.fixture
def go(tmp_path: Path) -> Iterator[Path]:
    """Provide the file whose creation lets the stop action end."""
    yield tmp_path / "go"
    (tmp_path / "go").touch()


def clean_up(go: Path, milliseconds: int, **more: object) -> list[str]:
    """Clean up after an agent that stops once `go` exists. Return the components that remain on record."""
    path = go.with_name("record.json")
    stop = [["/bin/sh", "-c", AWAIT_FILE, str(go)], {DECLARED_TIMEOUT: str(milliseconds)}]
    path.write_text(json.dumps({"endings": {"vm": stop}, **more}))
    abandoned.clean_up_abandoned(path)
    return list(json.loads(path.read_text())["endings"])


def test_stop_that_exceeds_its_timeout_stays_on_record(go: Path) -> None:
    assert clean_up(go, 50) == ["vm"]


def test_slow_stop_does_not_delay_the_unmount_and_gets_its_timeout(
    go: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record, "CLEANUP_TIMEOUT", 0.0)
    monkeypatch.setattr(abandoned, "entry_at", lambda directory: go.touch())
    assert clean_up(go, 30_000, mounts=[["/srv/vm", "/dev/test"]], lease=0.0) == []
    assert json.loads(go.with_name("record.json").read_text())["mounts"] == []
