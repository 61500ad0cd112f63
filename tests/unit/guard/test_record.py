"""Tests of loading the guard's record file."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from aisexec_guard.record import Record

pytestmark = pytest.mark.tier("test")

VALID: dict[str, object] = {
    "groups": "/sys/fs/cgroup/test",
    "addresses": ["192.0.2.1/24"],
    "endings": {"web": [["stop", "now"], {"A": "b"}]},
    "last": ["web"],
    "mounts": [["/srv", "/dev/test"]],
    "lease": 5.0,
}
EMPTY = {"groups": "", "addresses": [], "endings": {}, "last": [], "mounts": [], "lease": float("-inf")}


def reloaded(tmp_path: Path, content: object) -> object:
    """Load a record file with this content, save it again, and return what was saved."""
    path = tmp_path / "record.json"
    path.write_text(json.dumps(content))
    record = Record(path)
    os.close(record._lock)
    record.save()
    return json.loads(path.read_text())


def without(name: str) -> dict[str, object]:
    """Return VALID with one member empty. Without cleanup commands, none can run last."""
    return VALID | {name: EMPTY[name]} | ({"last": []} if name == "endings" else {})


@pytest.mark.parametrize("content", [VALID, EMPTY, VALID | {"lease": 5}])
def test_valid_record_is_loaded_whole(tmp_path: Path, content: object) -> None:
    assert reloaded(tmp_path, content) == content


@pytest.mark.parametrize("content", [None, 1, "groups", [], {}])
def test_json_without_members_is_an_empty_record(tmp_path: Path, content: object) -> None:
    assert reloaded(tmp_path, content) == EMPTY


@pytest.mark.parametrize("name", VALID)
def test_missing_member_does_not_lose_the_others(tmp_path: Path, name: str) -> None:
    assert reloaded(tmp_path, {key: VALID[key] for key in VALID if key != name}) == without(name)


@pytest.mark.parametrize("value", [None, True, [None], [[1, 2]], {"web": 1}])
@pytest.mark.parametrize("name", VALID)
def test_mistyped_member_does_not_lose_the_others(tmp_path: Path, name: str, value: object) -> None:
    assert reloaded(tmp_path, VALID | {name: value}) == without(name)


def test_malformed_entries_do_not_lose_the_others(tmp_path: Path) -> None:
    bad = {"a": [[], {}], "b": [[1], {}], "c": [["stop"], {"A": 1}], "d": [["stop"]]}
    content = VALID | {
        "addresses": [7, "192.0.2.1/24"],
        "endings": bad | {"web": [["stop", "now"], {"A": "b"}]},
        "last": ["a", [], "unknown", "web"],
        "mounts": [["/half"], "ab", ["/srv", "/dev/test"]],
    }
    assert reloaded(tmp_path, content) == VALID
