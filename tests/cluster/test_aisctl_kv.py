"""`aisctl kv` on a real node."""

from __future__ import annotations

import io
import json
import os
import sys

import pytest

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.main import main
from aisexec_tools.testing import dev_node

HOSTILE = os.fsdecode(b"a\x1b[2J\n\xff")


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def run(node, capsysbinary, monkeypatch):
    def run(*words, status=output.OK, stdin=b""):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        with node.selected():
            returned = main(["kv", *words])
        out, err = capsysbinary.readouterr()
        assert returned == status, out + err
        return json.loads(out) if "--json" in words else out + err

    run("del", "", "--prefix", "--yes")
    return run


def test_put_get_list_and_del(run):
    assert run("list") == b"The store is empty.\n"
    revision = run("put", "a/1", "one", "--json")["revision"]
    assert run("put", "a/1", "uno") == b"Written in revision %d.\n" % (revision + 1)
    run("put", "a/2", stdin=b"x" * 100)
    assert run("get", "a/1") == b"uno\n"
    assert run("get", "a/1", "--revision", str(revision), "--json") == {
        "key": "a/1", "key_base64": "YS8x", "value": "one", "value_base64": "b25l",
        "create_revision": revision, "mod_revision": revision, "version": 1, "lease": None,
    }  # fmt: skip
    assert run("list", "a/").endswith(b"x" * 60 + b"...\n")
    assert run("list", "--keys-only", "--limit", "1") == b"a/1\nThese are 1 of 2 keys.\n"
    assert run("--json")["keys"] == run("list", "--json")["total"] == 2
    assert b"Revision:   %d\n" % (revision + 2) in run("status")
    assert b"(2 at present)" in run("del", "a/", "--prefix", status=output.USAGE)
    assert run("del", "a/1", "--json") == {"deleted": 1}
    assert b"there is no key 'a/1'" in run("get", "a/1", status=output.FAILED)


def test_binary_keys_and_values_stay_text(run):
    revision = str(run("put", HOSTILE, "--json", stdin=b"\0\x9b\x1b]0;\xfe")["revision"])
    printed = [
        run("list"), run("list", "--keys-only"), run("get", HOSTILE),
        run("watch", HOSTILE, "--revision", revision, "--count", "1"),
        run("get", HOSTILE + "x", status=output.FAILED),
        run("put", HOSTILE, "", "--lease", "7", status=output.FAILED),
    ]  # fmt: skip
    assert all(text.decode("ascii").replace("\n", "").replace("\t", "").isprintable() for text in printed)
    assert printed[1] == b"a\\x1b[2J\\n\\xff\n"
    assert run("get", HOSTILE, "--raw") == b"\0\x9b\x1b]0;\xfe"
    assert run("list", "--json")["entries"][0]["key"] is None


def test_compare_and_swap(run):
    first = run("compare-and-swap", "k", "1", "--if-absent", "--json")["revision"]
    refused = run("compare-and-swap", "k", "2", "--if-absent", "--json", status=output.FAILED)
    assert (refused["swapped"], refused["current"]["value"]) == (False, "1")
    run("compare-and-swap", "k", "2", "--if-revision", str(first))
    assert b"does not hold" in run("compare-and-swap", "k", "3", "--if-value", "1", status=output.FAILED)
    run("compare-and-swap", "k", "3", "--if-value", "2")
    assert b"exactly one" in run("compare-and-swap", "k", "4", status=output.USAGE)
    assert run("get", "k") == b"3\n"


def test_watch_and_leases(run):
    lease = run("lease", "grant", "600").decode().strip()
    first = run("put", "w/1", "x", "--lease", lease, "--json")["revision"]
    (listed,) = run("lease", "--json")["leases"]
    assert (listed["id"], listed["ttl"], listed["keys"]) == (lease, 600, 1)
    assert run("lease", "renew", lease, "--json") == {"id": lease, "ttl": 600}
    run("lease", "revoke", lease, status=output.USAGE)
    run("lease", "revoke", lease, "--yes")
    assert run("lease", "revoke", lease, "--json") == {"id": lease, "revoked": False}
    assert run("del", "absent", "--json") == {"deleted": 0}
    assert b"there is no lease" in run("lease", "renew", lease, status=output.FAILED)
    assert run("lease", "list") == b"There are no leases.\n"
    watch = "watch", "w/", "--prefix", "--revision", str(first), "--count"
    assert run(*watch, "2") == b"%d\tput\tw/1\tx\n%d\tdelete\tw/1\n" % (first, first + 1)
    assert run(*watch, "1", "--json")["lease"] == lease


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        (("put", "", "x"), output.FAILED, b"must not be empty"),
        (("put", "k"), output.FAILED, b"1572864 bytes"),
        (("put", "k", "x", "--lease", "xyz"), output.USAGE, b"hexadecimal"),
        (("lease", "renew", "f" * 17), output.USAGE, b"hexadecimal"),
        (("get", "k", "--revision", "99999999"), output.FAILED, b"has not reached"),
    ],
)
def test_bad_input_is_refused(run, words, status, text):
    assert text in run(*words, status=status, stdin=bytes(2_000_000))
