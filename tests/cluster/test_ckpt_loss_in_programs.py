"""What programs see when a joining node is cut off from a checkpoint that it has not fetched yet."""

from __future__ import annotations

import subprocess

import pytest

import libais
from aisexec_tools.aisctl.init import TIMING
from docs.generate import errors
from libais import ckpt
from tests.conftest import need
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled
from tests.harness.sessions import IN_C, UDP, running
from tests.harness.shared.cluster.state_command import state
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300)]

EMPTY_CHECKPOINTS = 3000
PAIR = Settings(quorum={"two_node": 1})


def delay_fetches(node):
    """Create empty checkpoints.  A joining node fetches the smallest first, unless a call waits for one."""
    attributes = ckpt.Attributes(max_sections=2, retention_duration=None)
    with inside(node), ckpt.Handle(retry_for=TIMEOUT) as handle:
        for number in range(EMPTY_CHECKPOINTS):
            handle.open(f"empty{number}", attributes).close()


def assert_is_fetching(node):
    assert "All checkpoints are complete" not in node.log.text(node.started_at), "the fault came too late"


def lose(node):
    node.kill()
    node.end_guard()


def go_on_without(lost, node):
    wait_until(lambda: "is waiting" in state(node)[1], TIMEOUT, lambda: node.log.text(0))
    confirm_off = [AISCTL, "node", "confirm-off", str(lost.nodeid), "--yes"]
    wait_until(lambda: node.popen(confirm_off).wait(TIMEOUT) == 0, TIMEOUT, "the daemon accepts confirm-off")
    node.run([AISCTL, "state", "go-on", "--yes"], TIMEOUT)


def test_calls_wait_and_then_report_the_loss(new_cluster):
    """This also checks the rows of docs/reference/errors.md that come from tests/c/ckpt_lost.txt."""
    cluster = new_cluster("aa", PAIR)
    command = [compiled("ckpt_lost")]
    cluster.start()
    source, late = cluster.nodes.values()
    with inside(source), libais.connect(timeout=TIMEOUT) as connection:
        connection.settings("other")["key"] = b"both nodes have begun to keep durable state"
        late.stop()
        connection.settings("state")["key"] = b"stored"
    delay_fetches(source)
    cluster.start()
    losses = []
    with inside(late), libais.connect(timeout=TIMEOUT, on_lost=losses.append) as connection:
        program = late.popen(command, stdin=subprocess.PIPE)
        settings = connection.settings("state")
        assert program.stdout.readline() == "open\n"
        lose(source)
        assert_is_fetching(late)
        wait_until(lambda: "is waiting" in state(late)[1], TIMEOUT, lambda: late.log.text(0))

        def check_c_calls(condition):
            expected = [line for line in errors.expected_output("ckpt_lost") if condition in line]
            print(condition, file=program.stdin, flush=True)
            assert [program.stdout.readline().strip() for _ in expected] == expected

        check_c_calls("only an absent node has the checkpoint")
        with pytest.raises(TimeoutError), libais.timeout(0.5):
            settings.get("key", b"default")
        assert losses == []

        go_on_without(source, late)
        for call in (lambda: settings.get("key", b"default"), lambda: "key" in settings, settings.changes):
            with pytest.raises(libais.CheckpointLostError):
                call()
        assert [(loss.kind, loss.name) for loss in losses] == [("settings", "state")]
        check_c_calls("checkpoint is lost")
        program.stdin.close()
        assert program.wait(TIMEOUT) == 0

        settings.close()
        assert connection.settings("state").setdefault("key", b"new") == b"new"


@pytest.mark.parametrize("example", [UDP, IN_C], ids=lambda example: example.name)
def test_spare_has_the_sessions_after_a_cut_during_its_fetch(example, tmp_path):
    need("aaa")
    # The lease is long, so that the spare's program is not restarted, which would give it a new handle.
    with running(tmp_path, Settings(totem={**TIMING, "lease": 30_000}), example=example) as sessions:
        cluster = sessions.cluster
        sessions.add()
        spare = next(node for node in cluster.nodes.values() if node is not sessions.active)
        delay_fetches(sessions.active)
        pid = sessions.start_with_empty_disk(spare)
        sessions.partition(spare)
        assert_is_fetching(spare)
        cluster.wait_formed([spare.nodeid])
        cluster.heal()
        cluster.wait_formed()
        sessions.move_to(spare)
        sessions.add()
        assert (sessions.active, sessions.pid(spare)) == (spare, pid)


@pytest.mark.parametrize("example", [UDP, IN_C], ids=lambda example: example.name)
def test_server_exits_when_its_sessions_are_lost(example, tmp_path):
    need("aa")
    with running(tmp_path, PAIR, "aa", example) as sessions:
        sessions.add()
        source = sessions.active
        spare = next(node for node in sessions.cluster.nodes.values() if node is not source)
        delay_fetches(source)
        pid = sessions.start_with_empty_disk(spare)
        lose(source)
        assert_is_fetching(spare)
        go_on_without(source, spare)
        assert sessions.pid(spare) == pid
        sessions.expect_empty_state()
        sessions.add()
        assert sessions.pid(spare) != pid


def test_dictionary_without_an_active_replica_has_no_missing_keys(rings):
    need("a")
    flags = ckpt.CreationFlag.WR_ACTIVE_REPLICA | ckpt.CreationFlag.COLLOCATED
    with inside(rings.get("a", "udpu")[1]), ckpt.Handle(retry_for=TIMEOUT) as handle:
        created = handle.open("collocated", ckpt.Attributes(max_sections=4, creation_flags=flags))
        mapping = handle.mapping("collocated")
        with pytest.raises(libais.errors.NotExistError, match="no active replica"):
            mapping.get("key", b"default")
        created.active_replica_set()
        assert mapping.get("key", b"default") == b"default"
