"""Writes to a durable checkpoint until the node fails, and checks what survives."""

from __future__ import annotations

import threading
import time

from libais import ckpt
from libais.errors import CsException
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node

NAME = "shop.ledger"
CONFIGURATION = "ckpt {\n    durable: shop.*\n}\n"


class Writer(threading.Thread):
    """A thread that writes increasing numbers to its own checkpoint section."""

    def __init__(self, node: Node, section: str, last: int = 0, pause: float = 0.0) -> None:
        """Continue after the number `last`, and wait `pause` seconds between writes."""
        super().__init__(daemon=True)
        self.section = section
        self._pause = pause
        self.acknowledged = self._began = last
        self._connection = connect(node)
        self._mapping = self._connection.mapping(NAME)

    @property
    def written(self) -> int:
        """The number of acknowledged writes."""
        return self.acknowledged - self._began

    def run(self) -> None:
        """Write until a call fails."""
        try:
            while True:
                self._mapping[self.section] = str(self.acknowledged + 1).encode()
                self.acknowledged += 1
                time.sleep(self._pause)
        except CsException:
            self._connection.close()


def connect(node: Node, retry_for: float = 2 * TIMEOUT) -> ckpt.Handle:
    """Return a handle whose calls retry until durable state is available."""
    with inside(node):
        return ckpt.Handle(retry_for=retry_for)


def found(node: Node) -> dict[str, int]:
    """Return the number in each section, as read on the given node."""
    with connect(node) as handle, handle.mapping(NAME) as ledger:
        return {str(section): int(value) for section, value in ledger.items()}


def check(acknowledged: dict[str, int], node: Node) -> dict[str, int]:
    """Assert that each section holds its last acknowledged number or the one that was in flight."""
    numbers = found(node)
    for section, last in acknowledged.items():
        assert last <= numbers.get(section, 0) <= last + 1, f"{section}: {last} acknowledged, {numbers} found"
    return numbers
