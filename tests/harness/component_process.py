"""Runs AMF test components that print one line for each callback."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from tests.harness.node import Node
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

TIMEOUT = 20.0


class ComponentProcess:
    """A test component's process on a real node."""

    def __init__(self, node: Node, directory: Path, program: str, *arguments: str) -> None:
        self.node = node
        self._name = arguments[0]
        self._output = directory / f"{program}.{len(list(directory.iterdir()))}"
        self._seen = 0
        with self._output.open("w") as output:
            command = [compiled(program), *arguments]
            self._process = node.popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=subprocess.STDOUT
            )

    def command(self, text: str) -> None:
        """Send one line to the component's standard input."""
        assert self._process.stdin is not None
        self._process.stdin.write(text + "\n")
        self._process.stdin.flush()

    def signal(self, number: signal.Signals) -> None:
        os.kill(self._process.pid, number)

    def new(self) -> list[str]:
        """Return the lines printed since the last expectation was met."""
        return self._output.read_text().splitlines()[self._seen :]

    def expect(self, *lines: str) -> None:
        """Wait for new lines and assert that they are exactly these."""
        wait_until(
            lambda: len(self.new()) >= len(lines),
            TIMEOUT,
            lambda: f"{self._name} hears {lines}, not {self.new()}\n{self.node.log.text(0)[-3000:]}",
        )
        assert self.new() == [*lines], f"{self._name} on {self.node}\n{self.node.log.text(0)[-3000:]}"
        self._seen += len(lines)
