"""Overloads a node with clients or datagrams, and measures the latency of a well-behaved client."""

from __future__ import annotations

import re
import signal
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from typing import NamedTuple

from tests.harness.node import Node
from tests.harness.programs import compiled

PORT = 5405
FLOOD_PORT = 6000
TIMEOUT = 60.0


class Times(NamedTuple):
    """Latency statistics, in seconds."""

    median: float
    p99: float
    worst: float


class Latency(NamedTuple):
    """The latency of a multicast until its local delivery, and of a query until its response."""

    mcast: Times
    query: Times

    def __str__(self) -> str:
        return ", ".join(
            f"{name} median {1000 * t.median:.1f} p99 {1000 * t.p99:.1f} worst {1000 * t.worst:.1f} ms"
            for name, t in (("mcast", self.mcast), ("query", self.query))
        )


def _line(program: subprocess.Popen[str]) -> str:
    assert program.stdout is not None
    return program.stdout.readline().strip()


class Probe:
    """Runs `latency_probe`, a well-behaved client in its own group."""

    def __init__(self, node: Node, group: str) -> None:
        command = [sys.executable, "-m", "tests.harness.latency_probe", group]
        self.process = node.popen(command, stdin=subprocess.PIPE, stderr=subprocess.STDOUT)
        line = _line(self.process)
        assert line == "ready", line

    def measure(self, count: int = 100, pause_ms: float = 1) -> Latency:
        """Make `count` round trips and return their latency."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{count} {pause_ms}\n")
        self.process.stdin.flush()
        words = _line(self.process).split()
        assert words[:1] == ["MCAST"], words
        times = [float(word) / 1e6 for word in (*words[1:4], *words[5:8])]
        return Latency(Times(*times[:3]), Times(*times[3:]))


class Greedy:
    """Runs `greedy_client`. By default the constructor waits until the client is ready."""

    def __init__(self, node: Node, *arguments: object, wait: bool = True) -> None:
        command = [sys.executable, "-m", "tests.harness.greedy_client", *map(str, arguments)]
        self.process = node.popen(command, stdin=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.output: list[str] = []
        if wait:
            self.wait_ready()

    def wait_ready(self) -> None:
        """Wait until the client has started its load."""
        self.output.append(_line(self.process))
        assert self.output[-1] == "ready", self.output

    def wait_closed(self) -> None:
        """Wait until the daemon has closed the client's connection."""
        self.output.append(_line(self.process))
        assert self.output[-1] == "closed", self.output

    def counted(self) -> dict[str, int]:
        """Return the counters of the running client."""
        print(file=self.process.stdin, flush=True)
        return _counts(_line(self.process))

    def end(self) -> dict[str, int]:
        """Stop the client and return its counters."""
        output, _ = self.process.communicate(timeout=TIMEOUT)
        assert self.process.returncode == 0, output
        return _counts(output)


def _counts(output: str) -> dict[str, int]:
    words = output.split()
    assert words[:1] != ["closed"], "the daemon disconnected the client"
    return dict(zip(words[::2], map(int, words[1::2]), strict=True))


class Flood:
    """Sends `rate` datagrams per second from one test node to another until `end` is called."""

    def __init__(self, source: Node, target: Node, frames: Iterable[bytes], rate: int) -> None:
        program = str(compiled("udp_flood"))
        ends = [source.host.address, str(FLOOD_PORT), target.host.address, str(PORT)]
        with tempfile.TemporaryFile() as file:
            file.writelines(struct.pack("=I", len(frame)) + frame for frame in frames)
            file.seek(0)
            self.process = source.popen(
                [program, *ends, str(rate)], stdin=file.fileno(), stderr=subprocess.STDOUT
            )
        line = _line(self.process)
        assert line == "ready", line

    def end(self) -> int:
        """Stop sending and return the number of datagrams sent."""
        self.process.send_signal(signal.SIGTERM)
        line = _line(self.process)
        self.process.wait(TIMEOUT)
        match = re.fullmatch(r"sent (\d+) [\d.]+", line)
        assert match, line
        return int(match[1])


def counters(node: Node) -> dict[str, int]:
    """Return the counters that the daemon logs on SIGUSR2."""
    mark = node.log.mark()
    node.signal(signal.SIGUSR2)
    node.log.wait_for("End of counters", TIMEOUT, mark)
    return {key: int(number) for key, number in re.findall(r"\] (\S+) = (\d+)$", node.log.text(mark), re.M)}
