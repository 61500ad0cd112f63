"""Compare the cost of libais's frequent calls with the previous release and with redis-py.

redis-py uses hiredis, and one Redis without a disk or replicas. A job in Redis is a BLMOVE and an LREM. Our
queues are not durable here, and the store is.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.figures import BenchError
from tests.bench.counts import Figures
from tests.bench.plan import PREVIOUS, REDIS, Goal
from tests.bench.systems import NICE, TIMEOUT, System
from tests.harness.node import python_of

CLIENT = Path(__file__).with_name("call_costs_client.py")


class Call(NamedTuple):
    name: str
    function: str
    peer: str
    goal: Goal

    @property
    def unit(self) -> str:
        return "per second" if self.goal.at_least else "client's CPU µs"


PREVIOUS_GOAL = Goal(1.1, at_least=False)
"""A call may cost a tenth more than in the previous release."""

CALLS = (
    Call("`group.get`", "group_get", PREVIOUS, PREVIOUS_GOAL),
    Call("`group.send`", "group_send", PREVIOUS, PREVIOUS_GOAL),
    Call("a checkpoint read", "checkpoint_read", PREVIOUS, PREVIOUS_GOAL),
    Call("`queue.put`", "queue_put", REDIS, Goal(1.0, at_least=False)),
    Call("a job's `get` and `ack`", "job", REDIS, Goal(1.0, at_least=False)),
    Call("an asyncio lock", "lock", REDIS, Goal(1.0, at_least=False)),
    Call("`kv.aput` with 100 tasks", "store_rate", REDIS, Goal(1.0)),
    Call("`queue.aput` with 100 tasks", "queue_rate", REDIS, Goal(0.75)),
    Call("a job while 100 tasks wait", "awaited_job", PREVIOUS, PREVIOUS_GOAL),
)


def measure(call: Call, system: System, seconds: float) -> Figures:
    """Return the call's figure."""
    return {"value": float(run_client(CLIENT, call.name, system, seconds, [call.function]))}


def run_client(client: Path, name: str, system: System, seconds: float, arguments: Sequence[str]) -> str:
    """Run a client on node 1, with the library of the system's own checkout, and return its output."""
    python = python_of(system.checkout) if system.checkout else sys.executable
    library = system.address(1) if system.kind == REDIS else "libais"
    words = [*NICE, str(python), "-P", str(client), str(seconds), library, *arguments]
    command = system.network.hosts[1].enter(words)
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT + seconds, check=False)
    except subprocess.TimeoutExpired:
        raise BenchError(f"the client for {name} does not end") from None
    if done.returncode:
        raise BenchError(f"the client for {name} has failed: {done.stderr[-1000:]}")
    return done.stdout
