"""Checks that the daemon leaks nothing when hundreds of clients leave or are killed."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest

from tests.conftest import NewCluster
from tests.harness import process
from tests.harness.node import Node
from tests.harness.programs import HistoryProgram
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.alone, pytest.mark.executed]

CLIENTS = 200
GROUP_SIZE = 20
"""libcpg supports at most 128 members in a group."""
ROUNDS = 3
TIMEOUT = 60.0
GROWTH_MAX = 2 * 1024 * 1024
"""The allowed memory growth after the first round, in bytes. It is less than one client's rings."""


class Held(NamedTuple):
    """The resources that the daemon holds for its clients."""

    descriptors: int
    mappings_of_rings: int
    shared_memory: list[str]


def held(pid: int) -> Held:
    maps = Path(f"/proc/{pid}/maps").read_text()
    return Held(process.descriptors(pid), maps.count("/dev/shm/qb-"), process.shared_memory_of(pid))


def one_round(node: Node, directory: Path) -> None:
    """Start 200 clients and let each send. Then kill half of them and let the others leave."""
    programs = [
        HistoryProgram(node, f"clients{number // GROUP_SIZE}", directory / str(number))
        for number in range(CLIENTS)
    ]
    for program in programs:
        program.wait_output("ready", TIMEOUT)
    for number, program in enumerate(programs):
        program.send(5, 1, 20_000, number)
    for program in programs:
        program.wait_sends_done(TIMEOUT)
    assert len(process.shared_memory_of(node.pid)) >= CLIENTS
    for program in programs[::2]:
        program.process.kill()
    for program in programs[1::2]:
        program.command("quit")
    for program in programs:
        program.process.wait(TIMEOUT)
    assert all(program.process.returncode == 0 for program in programs[1::2])
    node.end_programs()


@pytest.mark.timeout(300)
def test_two_hundred_clients_leave_nothing(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("a")
    cluster.start()
    node = cluster[1]
    before = held(node.pid)
    assert not before.shared_memory

    def has_released_all() -> bool:
        now = held(node.pid)  # `before` can include a file that the start had not closed yet
        return now.descriptors <= before.descriptors and now[1:] == before[1:]

    resident = []
    for number in range(ROUNDS):
        one_round(node, tmp_path / f"round{number}")
        wait_until(has_released_all, TIMEOUT, lambda: f"{held(node.pid)} is {before} again")
        resident.append(process.resident_bytes(node.pid))
    print(f"\nclients: resident {', '.join(f'{size / 1e6:.1f} MB' for size in resident)} after each round")
    # The first round fills the allocator's pools, and later rounds reuse them.
    assert resident[-1] - resident[0] < GROWTH_MAX, resident
