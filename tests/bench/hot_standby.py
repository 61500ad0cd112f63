"""Measure a server with 100,000 durable sessions: its client's waits, and its loads, creations and writes.

The two sides of each comparison run at the same time and take turns, so that other load affects them alike.

Each side has three nodes with the files of `aisctl init`. For the waits, they run the manual's asyncio
example. Its client sends a request every 5 ms and checks each total. A round has three crashes, three moves
and one rolling restart, and reports the median of the longest waits.

For the rates, a session has a key of 32 bytes and a value of 100. Loading is one `snapshot`, and creating is
an `update` with 1,000 sessions. Writers are threads on node 1 with their own handles, which overwrite random
sessions. A follower on another node waits in `changes`, and reads what is named.
"""

from __future__ import annotations

import contextlib
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import cycle, islice, permutations
from pathlib import Path
from subprocess import PIPE

from aisexec_tools.aisctl.init import TIMING
from tests.bench.counts import Figures
from tests.bench.plan import NODES, Goal
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings, encryption
from tests.harness.node import Node, python_of
from tests.harness.sessions import TCP, Sessions, running

FEW, MANY = 100, 100_000
CLIENT = Path(__file__).parent / "session_store" / "client.py"

EVENTS = {
    "longest wait after a crash": Sessions.crash,
    "longest wait after a move": Sessions.move,
    "longest wait in a rolling restart": Sessions.deploy,
}
WAIT_GOAL = Goal(1.5, at_least=False)
"""The goal for the wait with MANY sessions, as a ratio to that with FEW."""
REPETITIONS = {Sessions.crash: 3, Sessions.move: 3, Sessions.deploy: 1}
"""A rolling restart takes about 15 s."""

LOAD, CREATE = "loading sessions with snapshot", "creating sessions with update"
WRITES = {"session writes, 1 writer": 1, "session writes, 16 writers": 16}
FOLLOWED = "followed"
"""The figure for the rate of writes beside two followers."""
GOALS = dict.fromkeys((LOAD, CREATE, *WRITES), Goal(0.95))
FOLLOWED_GOAL = Goal(0.75)
"""These goals are for rates, as ratios to the previous release, which runs without followers."""
CREATED = 1000
"""The sessions that one turn creates."""
TURNS = {LOAD: 1, CREATE: 3, **dict.fromkeys(WRITES, 42)}
WRITE_MILLISECONDS = 200
"""The turns are short and many, because a shared machine's speed can halve within a few seconds."""

Call = Callable[..., float]
"""Takes the name of a method of the client and its numbers, and returns its result."""


def _place(stack: contextlib.ExitStack, checkout: Path | None = None) -> tuple[Path, Settings]:
    """Return a directory on a disk, and the transport and timeouts of `aisctl init`."""
    temporary = tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp")
    directory = Path(stack.enter_context(temporary))
    return directory, Settings("knet", {**TIMING, **encryption(directory)}, checkout=checkout)


def measure_waits(names: Sequence[str]) -> Iterator[tuple[str, Figures]]:
    """Yield the median wait in some of the EVENTS. The figures are named after the number of sessions."""
    with contextlib.ExitStack() as stack:
        servers = {count: stack.enter_context(running(*_place(stack), example=TCP)) for count in (FEW, MANY)}
        for count, server in servers.items():
            server.fill(count - 1)  # the client has one, too
        for name in names:
            waits = defaultdict(list)
            for _ in range(REPETITIONS[EVENTS[name]]):
                for count, server in servers.items():
                    waits[str(count)].append(server.longest_wait(EVENTS[name]))
            yield name, {count: statistics.median(found) for count, found in waits.items()}


def _start_client(node: Node, checkout: Path | None) -> Call:
    client = node.popen([python_of(checkout) if checkout else sys.executable, CLIENT], stdin=PIPE)

    def call(method: str, *numbers: int) -> float:
        print(method, *numbers, file=client.stdin, flush=True)
        answer = client.stdout.readline()
        assert answer, f"the client has failed in `{method}`"
        return float(answer)

    return call


def _rate(name: str, client: Call, followers: Sequence[Call]) -> float:
    if name == LOAD:
        return client("load")
    if name == CREATE:
        return client("create", CREATED)
    for follower in followers:
        follower("follow")
    rate = client("write", WRITES[name], WRITE_MILLISECONDS)
    for follower in followers:
        assert follower("unfollow"), "a follower has seen no change"
    return rate


def _take_turns(name: str, sides: Mapping[str, tuple[Call, Sequence[Call]]]) -> dict[str, Figures]:
    """Return each version's median rates. The order changes, because each measurement affects the next."""
    steps = [(version, "rate") for version in sides]
    if name in WRITES:
        steps += [(version, FOLLOWED) for version, (_, followers) in sides.items() if followers]
    rates = defaultdict(list)
    for order in islice(cycle(permutations(steps)), TURNS[name]):
        for version, figure in order:
            client, followers = sides[version]
            rates[version, figure].append(_rate(name, client, followers if figure == FOLLOWED else ()))
    medians: dict[str, Figures] = {version: {} for version in sides}
    for version, figure in steps:
        medians[version][figure] = statistics.median(rates[version, figure])
    return medians


def measure_rates(
    checkouts: Mapping[str, Path | None], names: Sequence[str]
) -> Iterator[tuple[str, str, Figures]]:
    """Yield each version's median rates in some runs of GOALS. Its checkout provides daemons and library."""
    with contextlib.ExitStack() as stack:
        sides = {}
        for version, checkout in checkouts.items():
            cluster = stack.enter_context(Cluster("a" * NODES, *_place(stack, checkout)))
            cluster.start()
            client = _start_client(cluster[1], checkout)
            client("fill", MANY)
            followers = [] if checkout else [_start_client(cluster[nodeid], None) for nodeid in (2, 3)]
            sides[version] = client, followers
        for name in names:
            for version, figures in _take_turns(name, sides).items():
                yield version, name, figures
