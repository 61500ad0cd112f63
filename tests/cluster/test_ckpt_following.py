"""Following a checkpoint, and mappings with many keys, on real nodes with durable state."""

from __future__ import annotations

import asyncio
import shlex
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from libais import ckpt, errors
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled
from tests.harness.reader import Page
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

NOTHING = ckpt.Changes(False, [])
RESET = ckpt.Changes(True, [])


@pytest.fixture
def cluster(new_cluster):
    made = new_cluster("aa", Settings(quorum={"provider": "corosync_votequorum"}))
    made.start()
    return made


def connect(node):
    with inside(node):
        return ckpt.Handle(retry_for=TIMEOUT)


def test_follower_learns_every_kind_of_change(cluster):
    one, two = connect(cluster[1]), connect(cluster[2])
    # The follower opens its second connection on first use. Closing its handle lets the pool end.
    with inside(cluster[2]), ThreadPoolExecutor() as pool, one, two:
        active, standby = one.mapping("state", durable=True), two.mapping("state", durable=True)
        assert (standby.changes(), standby.changes(), standby.changes(0.01)) == (RESET, NOTHING, NOTHING)
        for change in (
            lambda: active.checkpoint.section_create("a", b"1"),
            lambda: active.checkpoint.section_overwrite("a", b"2"),
            lambda: active.checkpoint.write("a", b"3", 1),
            lambda: active.checkpoint.section_delete("a"),
        ):
            waiting = pool.submit(standby.changes, None)
            assert "b" not in standby  # the wait does not block the handle
            change()
            assert waiting.result(TIMEOUT) == ckpt.Changes(False, ["a"])
        active.checkpoint.section_create("brief", b"", time.time() + 0.2)
        assert standby.changes(TIMEOUT).changed == ["brief"]
        while standby.snapshot(["brief"]):
            assert standby.changes(TIMEOUT).changed == ["brief"]
        standby.changes()

        with pytest.raises(TimeoutError), libais.timeout(0.05):
            standby.changes(None)
        assert standby.changes() == RESET
        with pytest.raises(TimeoutError):
            asyncio.run(asyncio.wait_for(standby.achanges(None), 0.05))
        assert asyncio.run(standby.achanges()) == RESET

        waiting = pool.submit(standby.changes, None)
        standby.close()
        with pytest.raises(errors.BadHandleError):
            waiting.result(TIMEOUT)
    assert cluster[1].run([compiled("ckpt_client"), "changes"], timeout=60) == "== end\n"


def test_settings_report_a_reset_after_a_restart_of_the_daemon(cluster):
    with inside(cluster[2]), libais.connect(timeout=3 * TIMEOUT) as connection:
        state = connection.settings("state")
        assert state.changes() == RESET
        state.update({"a": b"1"}, b=b"2")
        assert state.changes() == ckpt.Changes(False, ["a", "b"])
        cluster[2].kill()
        cluster[2].start()
        assert state.changes() == RESET
        assert state.snapshot(["b", "c"]) == [("b", b"2")]


def test_many_keys_are_stored_and_read_in_batches(cluster):
    content = {f"key {number}": b"%d" % number for number in range(2500)}
    content |= {"half": b"h" * 600_000, "other half": b"o" * 600_000, "long": b"l" * 1_200_000, "empty": b""}
    with connect(cluster[1]) as one, connect(cluster[2]) as two:
        state = one.mapping("state", durable=True, max_keys=len(content))
        state.update({"key 7": b"old"})
        state.update(content)
        other = two.mapping("state", durable=True)
        wait_until(lambda: dict(other.snapshot()) == content, TIMEOUT, "the keys on the other node")
        assert other.snapshot(["missing", *content, "x" * 5000]) == list(content.items())

        with pytest.raises(errors.NoSpaceError, match="limit of 2,504 keys"):
            state.update({"key 1": b"new", "one more": b""})
        assert state["key 1"] == b"new"
        with pytest.raises(errors.ExistError, match="other limits"):
            two.mapping("state", max_keys=16_000)


def test_errors_name_the_limits(cluster):
    with inside(cluster[1]), libais.connect() as connection, connect(cluster[1]) as handle:
        state = connection.settings("state", max_keys=2)
        for key in ("k" * 257, "k" * 4097):
            message = f"{len(key):,} bytes, and the limit is 256"
            for assign in (state.__setitem__, state.setdefault, lambda *pair: state.update([pair])):
                with pytest.raises(errors.InvalidParamError, match=message):
                    assign(key, b"")
        state.update(a=b"", b=b"")
        with pytest.raises(errors.NoSpaceError, match=r"limit of 2 keys \(max_keys\)"):
            state["c"] = b""
        small = handle.mapping("small", ckpt.Attributes(4, max_section_size=10, checkpoint_size=15))
        small["a"] = bytes(10)
        with pytest.raises(errors.NoSpaceError, match="limit of 15 bytes"):
            small["b"] = bytes(10)
        with pytest.raises(errors.InvalidParamError, match="11 bytes, and the limit is 10"):
            small["a"] = bytes(11)
        handle.open("single", ckpt.Attributes())
        with pytest.raises(errors.InvalidParamError, match="default"):
            handle.mapping("single")["a"] = b""


def test_durable_checkpoint_without_retention_is_logged(cluster):
    with connect(cluster[1]) as handle:
        handle.mapping("kept", ckpt.Attributes(max_sections=4), durable=True).close()
        brief = ckpt.Attributes(retention_duration=0)
        with handle.open("brief", brief, durable=True), handle.open("brief"):
            pass
        handle.open("kept").close()
    log = cluster[1].log.path
    wait_until(lambda: "Deleted durable checkpoint 'brief'" in log.read_text(), TIMEOUT, "the deletion")
    assert log.read_text().count("has retention 0") == 1


def test_command_of_the_manual_repairs_the_retention(cluster):
    _, *arguments = shlex.split(Page("reference/older-releases", site=None).command("python3 -c"))
    as_in_1_7_0 = ckpt.Attributes(max_sections=4, retention_duration=0)
    with connect(cluster[1]) as handle:
        with handle.open("sessions", as_in_1_7_0, durable=True) as sessions:
            sessions.section_create("a", b"1")
            assert sessions.status_get().attributes.retention_duration == 0
            cluster[2].run([sys.executable, *arguments])
        with handle.open("sessions") as sessions:
            assert sessions.status_get().attributes.retention_duration is None
            assert sessions.read("a") == b"1"


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_mappings_work_beside_the_previous_release(new_cluster):
    cluster = new_cluster("aa", Settings(quorum={"provider": "corosync_votequorum"}, checkout=released()))
    cluster[2].install(None)
    cluster.start()
    with connect(cluster[1]) as one, connect(cluster[2]) as two, inside(cluster[2]):
        old, new = one.mapping("state", durable=True), two.mapping("state", durable=True)
        with inside(cluster[1]):
            assert old.changes() == RESET
        assert new.changes() == RESET
        old.update(a=b"1")
        assert new.changes(TIMEOUT).changed == ["a"]
        new.update(a=b"2", b=b"3")
        wait_until(lambda: old.snapshot() == [("a", b"2"), ("b", b"3")], TIMEOUT, "the keys on the old node")
