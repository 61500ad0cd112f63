"""The notices of a real node: the status has them, and their next steps work."""

import json
import shlex
from contextlib import suppress
from dataclasses import replace

import pytest

from aisexec.services.notices.latches import Finding
from aisexec.services.notices.wording import describe
from aisexec_ipc import kv as wire
from aisexec_ipc.state_keys import COPYING
from aisexec_ipc.status.health import NoticeKind
from aisexec_tools.aisctl.main import main
from aisexec_tools.common.health import read_health
from aisexec_tools.testing import dev_node
from libais import kv, msg
from libais.errors import CsException
from tests.harness.wait import wait_until

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started, started.selected():
        yield started


@pytest.fixture
def status(node, capsys):
    def wait_for(*kinds):
        """Wait until the store and the queues have exactly these notices, and return the status."""

        def read():
            capsys.readouterr()
            main(["status", "--json"])
            found = json.loads(capsys.readouterr().out)
            found["notices"] = [one for one in found["notices"] if not one["node"]]  # the disk is not ours
            return found if [one["kind"] for one in found["notices"]] == list(kinds) else None

        return wait_until(read, TIMEOUT, f"the notices are {kinds}")

    return wait_for


def follow(notice, **values):
    """Run the command with which a next step ends."""
    program, *words = shlex.split(notice["next_step"].rpartition("run: ")[2])
    assert (program, main([*(values.get(word, word) for word in words), "--yes"])) == ("aisctl", 0)


@pytest.mark.tier("ci")
def test_work_queue_is_named_until_it_is_purged(status):
    with msg.Handle() as messages, messages.work_queue("my jobs", size=1000) as jobs:
        jobs.put_many([bytes(100)] * 8)
    found = status("queue_nearly_full")
    assert found["exit_status"] == 0
    assert any(one.startswith("Queue 'my jobs' is at 80 % of the limit") for one in found["warnings"])
    follow(found["notices"][0])
    status()


def test_what_if_warns_of_a_node_that_catches_up(node, capsys, monkeypatch):
    health = read_health()
    behind = replace(health, notices=(describe(Finding(NoticeKind.CATCHING_UP, COPYING), "beta"),))
    monkeypatch.setattr("aisexec_tools.aisctl.node.read_health", lambda *_, **__: behind)
    assert main(["node", "what-if", health.here]) == 0
    assert "for durability. Do not stop or restart another node yet. Wait" in capsys.readouterr().err


@pytest.mark.tier("ci")
def test_store_warns_and_is_degraded_until_keys_are_deleted(status):
    value = bytes(1024 * 1024)
    count = wire.STORE_BYTES_MAX // len(value)
    with kv.Handle() as store:
        for number in range(count * 81 // 100):
            store.put(f"old/{number}", value)
        assert status("store_nearly_full")["exit_status"] == 0
        with suppress(CsException):
            for number in range(count):
                store.put(f"old/more/{number}", value)
        found = status("store_full")
        assert (found["exit_status"], found["summary"]) == (1, "store full")
        follow(found["notices"][0], PREFIX="old/")
        store.put("new", value)
    assert status()["summary"] == "healthy"
