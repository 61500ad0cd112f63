"""Runs libais/examples/replicated.py through joins, crashes, a partition and a daemon's restart."""

from __future__ import annotations

import queue
import re
import signal
import subprocess
import sys
import threading

import pytest

from tests.harness.config_file import Settings
from tests.harness.node import ROOT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
EXAMPLE = ROOT / "libais" / "examples" / "replicated.py"


class Program:
    def __init__(self, node):
        self.process = node.popen([sys.executable, EXAMPLE], stdin=subprocess.PIPE)
        self.members = 0
        self._answers = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            if found := re.match(r"ready with (\d+)", line):
                self.members = int(found[1])
            elif re.match(r"stored |refused |\S+ = ", line):
                self._answers.put(line.strip())

    def ask(self, line):
        print(line, file=self.process.stdin, flush=True)
        return self._answers.get(timeout=TIMEOUT)

    def store(self, key, value):
        wait_until(lambda: self.ask(f"set {key} {value}") == f"stored {key}", TIMEOUT, f"{key} is stored")


def wait_together(*programs, **table):
    def agrees(program):
        has_table = all(program.ask(f"get {key}") == f"{key} = {value}" for key, value in table.items())
        return program.members == len(programs) and has_table

    wait_until(lambda: all(map(agrees, programs)), TIMEOUT, f"all members have {list(table)}")


def test_table_survives_joins_crashes_a_partition_and_a_restart(new_cluster):
    totem = {"token": 1000, "token_coefficient": 0}
    nodes = new_cluster("aaa", Settings(totem=totem, quorum={"provider": "corosync_votequorum"}))
    nodes.start()
    third = Program(nodes[3])
    third.store("colour", "red")
    third.store("large", "x" * 3_000_000)

    # The joiners have lower ids, so they would win a tie.
    first, second = Program(nodes[1]), Program(nodes[2])
    wait_together(first, second, third, colour="red", large="x" * 3_000_000)

    third.process.kill()
    wait_together(first, second)
    first.store("large", "small")
    third = Program(nodes[3])
    wait_together(first, second, third, colour="red", large="small")

    nodes.partition([1], [2, 3])
    wait_together(first)
    wait_together(second, third)
    assert first.ask("set colour black") == "refused colour: this node has no quorum"
    second.store("colour", "green")
    nodes.heal()
    wait_together(first, second, third, colour="green")

    nodes[1].stop()
    wait_together(second, third)
    third.store("colour", "blue")
    nodes[1].start()
    wait_together(first, second, third, colour="blue")
    first.store("shape", "round")
    wait_together(first, second, third, colour="blue", shape="round")


@pytest.mark.tier("all")
def test_paused_member_catches_up_with_a_backlog_that_stops_its_sends(new_cluster):
    nodes = new_cluster("a")
    nodes.start()
    members = [Program(nodes[1]), Program(nodes[1])]
    wait_together(*members)
    first, paused = members
    paused.process.send_signal(signal.SIGSTOP)
    for _ in range(3):
        members.append(Program(nodes[1]))
        assert members[-1].ask("get key") == "key = None"
    for _ in range(62):
        assert first.ask(f"set key {'x' * 1_000_000}") == "refused key: the group is changing"
    paused.process.send_signal(signal.SIGCONT)
    wait_together(*members)
    first.store("key", "value")
    wait_together(*members, key="value")
