"""Runs the conformance programs, which print the result of every call of a library."""

from __future__ import annotations

import re
import signal
import subprocess
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from tests.harness.cluster import Cluster
from tests.harness.node import Node
from tests.harness.programs import SOURCES, compiled
from tests.harness.wait import wait_until

T = TypeVar("T")

HEADERS = Path("/usr/include/corosync")
PROGRAM_TIMEOUT = 60.0
"""The timeout of a whole program, in seconds."""


def calls_left_out(program: str, header: str, prefix: str, at_least: int) -> set[str]:
    """Return the header's functions that the program never calls. The header must declare `at_least`."""
    text = re.sub(r"/\*.*?\*/", "", (HEADERS / header).read_text(), flags=re.DOTALL)
    calls = set(re.findall(rf"\bcs_error_t\s+({prefix}\w+)\s*\(", text))
    assert len(calls) >= at_least
    source = (SOURCES / f"{program}.c").read_text()
    return {call for call in calls if f"{call}(" not in source}


def in_parallel(clusters: Iterable[Cluster], run: Callable[[Cluster], T]) -> list[T]:
    """Call `run` on all clusters in parallel threads and return the results.

    Processes that `run` starts are killed when its thread ends.
    """
    with ThreadPoolExecutor() as pool:
        return list(pool.map(run, clusters))


class Run:
    """A conformance program on a node, with its output in a file. `ours` links it to libais."""

    def __init__(
        self, node: Node, path: Path, program: str, *arguments: str, ours: bool = False
    ) -> None:
        self.path = path
        with path.open("w") as output:
            self.process = node.popen(
                [compiled(program, ours=ours), *arguments], stdout=output, stderr=subprocess.STDOUT
            )

    def wait_line(self, pattern: str) -> None:
        """Wait until the program has printed a line that matches the pattern."""
        found = re.compile(pattern, re.MULTILINE)
        wait_until(
            lambda: found.search(self.path.read_text()) is not None,
            PROGRAM_TIMEOUT,
            lambda: f"{pattern} in\n{self.path.read_text()}",
        )

    def end(self) -> list[str]:
        """Terminate the program and return its transcript."""
        self.process.send_signal(signal.SIGTERM)
        return self.transcript()

    def transcript(self) -> list[str]:
        """Wait until the program has exited successfully, and return its output lines."""
        self.process.wait(PROGRAM_TIMEOUT)
        text = self.path.read_text()
        assert self.process.returncode == 0, text
        assert text.endswith("== end\n"), text
        # Debian's libcpg prints this line when a fragment of a long message has to wait.
        return [line for line in text.splitlines() if not line.startswith("sleep. counter=")]
