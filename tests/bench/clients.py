"""Run Python clients on the nodes of a system at the same time, and count the work that they cause."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

from aisexec_tools.bench.figures import BenchError
from tests.bench.counts import CLIENTS, DAEMONS, GATEWAYS, Figures, Meter
from tests.bench.plan import OURS
from tests.bench.ring import CLIENT_NICE, prefer
from tests.bench.systems import TIMEOUT, System
from tests.harness.inside import inside_namespace

Act = Callable[..., Any]
"""Does one operation and waits for its acknowledgement."""


class Client(NamedTuple):
    """A process on a node. `connect` gets the server's address, and `run` gets its result and the seconds."""

    node: int
    connect: Callable[[str, contextlib.ExitStack], Act]
    run: Callable[[Act, float], Any]


def together(
    system: System, clients: Sequence[Client], seconds: float, meanwhile: Callable[[], None] | None = None
) -> tuple[list[Any], Figures]:
    """Connect the clients in turn and run them together. Return their results, and the totals of `Meter`.

    meanwhile: injects a fault. Nothing is counted then.
    """
    # Starting 16 interpreters would take longer than the run.
    context = multiprocessing.get_context("fork")

    def receive(pipe: Connection) -> Any:
        with contextlib.suppress(EOFError):
            if pipe.poll(TIMEOUT + seconds):
                return pipe.recv()
        raise BenchError(f"a client of {system.kind} has failed or does not answer")

    with contextlib.ExitStack() as stack:
        pipes, processes = [], []
        for client in clients:
            ours, theirs = context.Pipe()
            pipes.append(stack.enter_context(ours))
            with theirs:
                processes.append(context.Process(target=_serve, args=(system, client, seconds, theirs)))
                processes[-1].start()
            stack.callback(processes[-1].join)
            stack.callback(processes[-1].kill)
            receive(ours)
        pids = {DAEMONS: system.daemons, GATEWAYS: system.gateways, CLIENTS: [one.pid for one in processes]}
        meter = Meter(pids, system.network.hosts[1] if system.kind == OURS else None)
        for pipe in pipes:
            pipe.send(None)
        if meanwhile:
            meanwhile()
        results = [receive(pipe) for pipe in pipes]
        totals = {} if meanwhile else meter.stop()
        for pipe in pipes:
            pipe.send(None)
        for process in processes:
            process.join(TIMEOUT)
        return results, totals


def _serve(system: System, client: Client, seconds: float, pipe: Connection) -> None:
    os.setsid()
    os.setpriority(os.PRIO_PROCESS, 0, CLIENT_NICE)
    prefer(os.getpid())
    with inside_namespace(system.network.hosts[client.node].name), contextlib.ExitStack() as stack:
        act = client.connect(system.address(client.node), stack)
        pipe.send(None)
        if pipe.poll(TIMEOUT):
            pipe.recv()
            pipe.send(client.run(act, seconds))
            # Disconnecting is no part of the measurement.
            pipe.poll(TIMEOUT)
