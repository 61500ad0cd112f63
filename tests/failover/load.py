"""Runs a profile of timeouts under full CPU load, and counts the failovers that no fault has caused."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from tests.failover.trio import OurTrio, Trio
from tests.harness.answers import active_nodes, longest_outage

SAMPLE = 10.0
"""The seconds between two readings of the CPU times."""

SYMPTOMS = {"token losses": "A processor failed", "expired leases": "lease expired"}
"""What is counted in the nodes' logs."""


def cpu_times() -> tuple[int, int, int]:
    """Return the clock ticks of all CPUs: in total, idle, and in programs with a positive nice value."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    _user, nice, _system, idle, waiting, *_ = ticks
    return sum(ticks), idle + waiting, nice


def _busy(before: tuple[int, int, int], after: tuple[int, int, int]) -> float:
    return 1 - (after[1] - before[1]) / (after[0] - before[0])


def _symptoms(trio: Trio) -> dict[str, int]:
    logs = [node.machine.path("var/log/corosync/executive") for node in trio.cluster.nodes.values()]
    text = "".join(log.read_text(errors="replace") for log in logs)
    return {name: text.count(line) for name, line in SYMPTOMS.items()}


def run_under_load(directory: Path, totem: dict[str, object], seconds: float, nice: int) -> int:
    """Keep all CPUs busy for this long, and print what happened. Return 1 if the address was given up."""
    with OurTrio.running(directory, totem) as trio, ExitStack() as undo:
        for _ in os.sched_getaffinity(0):
            # The program ends by itself, so that it cannot outlive a run that is killed.
            spin = f"import signal\nsignal.alarm({round(seconds + 2 * SAMPLE)})\nwhile True: pass"
            program = undo.enter_context(subprocess.Popen(["nice", f"-n{nice}", sys.executable, "-c", spin]))
            undo.callback(program.kill)
        first, earlier = len(trio.observer.answers()), _symptoms(trio)
        began, samples, loads = time.monotonic(), [cpu_times()], []
        print(f"The load began at {time.strftime('%X')}.", flush=True)
        while time.monotonic() - began < seconds:
            time.sleep(SAMPLE)
            samples.append(cpu_times())
            loads.append(os.getloadavg()[0])
        ended, answers = time.monotonic(), trio.observer.answers()[first - 1 :]
        counts = {name: count - earlier[name] for name, count in _symptoms(trio).items()}
    failovers = len(active_nodes(answers)) - 1
    outage = max(longest_outage(answers), ended - answers[-1].received)
    niced = (samples[-1][2] - samples[0][2]) / (samples[-1][0] - samples[0][0])
    print(
        f"{ended - began:.0f} s with load at nice {nice}: the CPUs were"
        f" {_busy(samples[0], samples[-1]):.1%} busy"
        f" (at least {min(map(_busy, samples, samples[1:])):.1%} in every {SAMPLE:.0f} s), {niced:.1%} with"
        f" niced programs; load average {sum(loads) / len(loads):.1f}, at most {max(loads):.1f}\n"
        f"failovers: {failovers}, {', '.join(f'{name}: {count}' for name, count in counts.items())},"
        f" answers: {len(answers)}, longest time without an answer: {outage:.2f} s"
    )
    return 1 if failovers or counts["expired leases"] else 0
