"""Tests of reading the guard's record, also that of releases before 1.6.0."""

import json

import pytest

from aisexec_guard.core.guard import Guard
from aisexec_guard.kernel.record_file import RecordFile
from aisexec_guard.protocol import KILL_UNIT

OLD = {
    "groups": "/sys/fs/cgroup/test",
    "addresses": ["192.0.2.1/24"],
    "endings": {"web": [["stop", "now"], {"A": "b"}], "db": [["sh", *KILL_UNIT, "db.service"], {}]},
    "last": ["web"],
    "mounts": [["/srv", "/dev/test"]],
    "lease": 5.0,
}
NAMES = {"addresses": {"192.0.2.1/24"}, "endings": {"web", "db"}, "mounts": {"/srv"}}
ALL = set().union(*NAMES.values())


def reloaded(record):
    """Start a guard from a record, and return the record that it saves."""
    guard = Guard("")
    guard.start(json.loads(json.dumps(record)), 0.0)
    return guard.record()


def components(record):
    return {one["component"] for one in reloaded(record)["resources"]}


def test_old_record_is_read_whole_and_survives_another_crash():
    record = reloaded(OLD)
    by_name = {one["component"]: one for one in record["resources"]}
    assert by_name["web"] | {"argv": ["stop", "now"], "env": {"A": "b"}, "is_last": True} == by_name["web"]
    assert (by_name["db"]["kind"], by_name["db"]["name"]) == ("unit", "db.service")
    assert (by_name["/srv"]["source"], by_name["192.0.2.1/24"]["kind"]) == ("/dev/test", "address")
    assert reloaded(record) == record


@pytest.mark.parametrize("content", [b"", b"{", b"null", b"1", b"[]", b"\xff", b"[" * 100_000])
def test_unreadable_file_is_an_empty_record(tmp_path, content):
    (tmp_path / "record").write_bytes(content)
    assert RecordFile(tmp_path / "record", locks=[-1, -1]).load() == {}


@pytest.mark.parametrize("value", [None, True, [None], [[1, 2]], {"web": 1}])
@pytest.mark.parametrize("name", OLD)
def test_mistyped_member_does_not_lose_the_others(name, value):
    assert components(OLD | {name: value}) == ALL - NAMES.get(name, set())


def test_malformed_entries_do_not_lose_the_others():
    bad = {"a": [[], {}], "b": [[1], {}], "c": [["stop"], {"A": 1}], "d": [["stop"]]}
    old = OLD | {
        "addresses": [7, "192.0.2.1/24"],
        "endings": bad | OLD["endings"],
        "last": ["a", [], "unknown", "web"],
        "mounts": [["/half"], "ab", ["/srv", "/dev/test"]],
    }
    assert components(old) == ALL
    new = reloaded(OLD)
    new["resources"] += [None, {"kind": []}, {"kind": "later"}, {"kind": "mount", "mount_id": "1"}]
    new["resources"][0]["member of a later release"] = 1
    new["plans"] += [[], None, ["web", 1, 2, 3, 4]]
    assert components(new) == ALL
