"""Tests the cmap keys and quorum policy of libais.sam with corosync and with aisexec."""

from __future__ import annotations

import subprocess
import sys
import textwrap
from collections.abc import Mapping
from pathlib import Path

import pytest

from libais import cmap
from tests.conftest import NewCluster, need, variant
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.rings import Rings
from tests.harness.wait import wait_until

HEAD = """\
import os, signal, sys, time
from libais import errors, sam
from libais.sam import RecoveryPolicy

def say(*words):
    print(*words, flush=True)

"""


@pytest.fixture(scope="module", params=[variant("s"), "a"])
def kind(request: pytest.FixtureRequest) -> str:
    """Return the kind of all nodes in the test."""
    return str(request.param)


@pytest.fixture
def node(kind: str, rings: Rings) -> Node:
    """Return the node of a one-node ring."""
    need(kind)
    return rings.get(kind, "udpu")[1]


class Program:
    """A program under SAM supervision on a node. `keys` returns its supervisor's cmap keys."""

    def __init__(self, node: Node, path: Path, program: str) -> None:
        self.path = path
        with path.open("w") as output:
            self.process = node.popen(
                [sys.executable, "-c", HEAD + textwrap.dedent(program)],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self.connect(node)

    def connect(self, node: Node) -> None:
        """Connect to the daemon's cmap."""
        with inside(node):
            self._keys = cmap.Handle(retry_for=TIMEOUT)

    def wait_line(self, line: str) -> None:
        """Wait until the program has printed this line."""
        wait_until(lambda: line in self.lines(), TIMEOUT, lambda: f"{line}: {self.lines()}")

    def lines(self) -> list[str]:
        return self.path.read_text().splitlines()

    def keys(self) -> Mapping[str, cmap.Plain]:
        return dict(self._keys.mapping(f"resources.process.{self.process.pid}."))

    def wait_state(self, state: str) -> None:
        """Wait until the `state` key has this value."""
        wait_until(lambda: self.keys().get("state") == state, TIMEOUT, lambda: f"{state}: {self.keys()}")

    def proceed(self) -> None:
        """Send the input line that the program waits for between steps."""
        assert self.process.stdin is not None
        self.process.stdin.write("go on\n")
        self.process.stdin.flush()

    def wait(self) -> int:
        """Wait for the program and return its exit status."""
        return self.process.wait(TIMEOUT)

    def close(self) -> None:
        self._keys.close()


def test_keys_follow_the_process(node: Node, tmp_path: Path) -> None:
    program = Program(
        node,
        tmp_path / "out",
        """
        handle = sam.Handle(30, RecoveryPolicy.RESTART | RecoveryPolicy.CMAP)
        instance = handle.register()
        say("registered", instance)
        os.read(0, 100)
        handle.start()
        handle.hc_send()
        os.read(0, 100)
        if instance == 1:
            os._exit(1)
        handle.stop()
        os.read(0, 100)
        handle.finalize()
        """,
    )
    program.wait_line("registered 1")
    assert dict(program.keys(), last_updated=0) == {
        "last_updated": 0,
        "poll_period": 30_000,
        "recovery": "restart",
        "state": "stopped",
    }
    program.proceed()
    program.wait_state("running")
    first = wait_until(lambda: program.keys()["last_updated"], TIMEOUT, "last_updated is set")
    program.proceed()
    program.wait_line("registered 2")
    program.wait_state("stopped")
    program.proceed()
    program.wait_state("running")
    assert isinstance(first, int)
    wait_until(lambda: program.keys()["last_updated"] > first, TIMEOUT, "a newer last_updated")
    program.proceed()
    program.wait_state("stopped")
    program.proceed()
    assert program.wait() == 0
    assert program.keys() == {}
    program.close()


@pytest.mark.parametrize("end", ["os._exit(3)", "handle.mark_failed(); time.sleep(60)"])
def test_final_failure_stays_in_cmap(node: Node, tmp_path: Path, end: str) -> None:
    policy = "RESTART" if "mark" in end else "QUIT"
    program = Program(
        node,
        tmp_path / "out",
        f"""
        handle = sam.Handle(30, RecoveryPolicy.{policy} | RecoveryPolicy.CMAP)
        say("registered", handle.register())
        handle.start()
        {end}
        """,
    )
    assert program.wait() == (0 if "mark" in end else 3)
    assert program.lines() == ["registered 1"]
    assert program.keys()["state"] == "failed"
    program.close()


@pytest.mark.tier("ci")
def test_supervision_follows_quorum_and_survives_a_daemon_restart(
    kind: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    cluster = new_cluster(kind * 2)
    cluster[1].start()
    cluster.wait_formed([1])
    program = Program(
        cluster[1],
        tmp_path / "out",
        """
        def warned(*_):
            say("warned", instance)
            os._exit(1)

        handle = sam.Handle(20, RecoveryPolicy.QUORUM_RESTART | RecoveryPolicy.CMAP)
        instance = handle.register()
        signal.signal(signal.SIGTERM, warned)
        while True:
            try:
                handle.start()
                break
            except (errors.LibraryError, errors.TryAgainError):  # no executive, or one that has just begun
                time.sleep(0.1)
        say("started", instance)
        while True:
            time.sleep(0.05)
            handle.hc_send()
        """,
    )
    program.wait_state("waiting for quorum")
    cluster[2].start()
    program.wait_line("started 1")
    program.wait_state("running")
    cluster[2].kill()
    program.wait_line("warned 1")
    program.wait_state("waiting for quorum")
    program.close()
    cluster[1].kill()
    cluster.start()
    program.wait_line("started 2")
    program.connect(cluster[1])
    program.wait_state("running")
    assert program.keys()["poll_period"] == 20_000
    program.process.kill()
    program.close()


def test_silent_process_is_restarted_on_a_sound_ring(node: Node, tmp_path: Path) -> None:
    program = Program(
        node,
        tmp_path / "out",
        """
        handle = sam.Handle(0.5, RecoveryPolicy.RESTART)
        if handle.register() == 1:
            handle.start()
            signal.pause()
        say("restarted")
        """,
    )
    program.wait_line("restarted")
    assert program.wait() == 0
    program.close()
