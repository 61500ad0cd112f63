"""Tests of reading the guard's record."""

import json

import pytest

from aisexec_guard.core.guard import Guard
from aisexec_guard.kernel.record_file import RecordFile

RECORD = {
    "groups": "/sys/fs/cgroup/test",
    "resources": [
        {"kind": "command", "component": "web", "argv": ["stop", "now"], "env": {"A": "b"}, "is_last": True},
        {"kind": "unit", "component": "db", "name": "db.service"},
        {"kind": "address", "component": "ip", "address": "192.0.2.1/24", "interface": 2},
        {"kind": "mount", "component": "srv", "directory": "/srv", "source": "/dev/x", "is_attempted": True},
    ],
    "plans": [["web", "shop", 0, [], 30.0]],
    "named_units": {"db.service": 1},
}
ALL = {"web", "db", "ip", "srv"}


def reloaded(record):
    """Start a guard from a record, and return the record that it saves."""
    guard = Guard("")
    guard.start(json.loads(json.dumps(record)), 0.0)
    return guard.record()


def components(record):
    return {one["component"] for one in reloaded(record)["resources"]}


def test_record_is_read_whole_and_survives_another_crash():
    record = reloaded(RECORD)
    by_name = {one["component"]: one for one in record["resources"]}
    for written in RECORD["resources"]:
        assert written.items() <= by_name[written["component"]].items()
    assert reloaded(record) == record


@pytest.mark.parametrize("content", [b"", b"{", b"null", b"1", b"[]", b"\xff", b"[" * 100_000])
def test_unreadable_file_is_an_empty_record(tmp_path, content):
    (tmp_path / "record").write_bytes(content)
    assert RecordFile(tmp_path / "record", locks=[-1, -1]).load() == {}


@pytest.mark.parametrize("value", [None, True, [None], [[1, 2]], {"web": 1}])
@pytest.mark.parametrize("name", ["groups", "plans", "named_units"])
def test_mistyped_member_does_not_lose_the_others(name, value):
    assert components(RECORD | {name: value}) == ALL


@pytest.mark.parametrize("value", [None, True, [None], [[1, 2]], {"web": 1}])
def test_mistyped_resources_are_skipped(value):
    assert not components(RECORD | {"resources": value})


def test_malformed_entries_do_not_lose_the_others():
    new = reloaded(RECORD)
    commands = {"argv": []}, {"argv": [1]}, {"argv": ["stop"], "env": {"A": 1}}
    new["resources"] += [{"kind": "command", "component": "bad", **members} for members in commands]
    new["resources"] += [None, {"kind": []}, {"kind": "later"}, {"kind": "mount", "mount_id": "1"}]
    new["resources"][0]["member of a later release"] = 1
    new["plans"] += [[], None, ["web", 1, 2, 3, 4]]
    assert components(new) == ALL
