"""Programs that write to a durable checkpoint until their node is gone, and what has to be there then."""

from __future__ import annotations

import threading
import time

from libais import ckpt
from libais.errors import CsException
from tests.harness.inside import inside
from tests.harness.node import PATIENCE, Node

NAME = "shop.ledger"
CONFIGURATION = "ckpt {\n    durable: shop.*\n}\n"


class Writer(threading.Thread):
    """One number after the other, into a section of its own."""

    def __init__(self, node: Node, section: str, last: int = 0, pause: float = 0.0) -> None:
        """last: the number that is there.  pause: seconds between two."""
        super().__init__(daemon=True)
        self.section = section
        self._pause = pause
        self.acknowledged = self._began = last
        self._handle = connect(node)
        self._mapping = self._handle.mapping(NAME)

    @property
    def written(self) -> int:
        """How many numbers."""
        return self.acknowledged - self._began

    def run(self) -> None:
        """Until the executive does not answer any more."""
        try:
            while True:
                self._mapping[self.section] = str(self.acknowledged + 1).encode()
                self.acknowledged += 1
                time.sleep(self._pause)
        except CsException:
            self._handle.close()


def connect(node: Node, retry_for: float = 2 * PATIENCE) -> ckpt.Handle:
    """Calls wait for a part of the cluster that may go on."""
    with inside(node):
        return ckpt.Handle(retry_for=retry_for)


def found(node: Node) -> dict[str, int]:
    """The last number of each section, as a program on that node reads it."""
    with connect(node) as handle, handle.mapping(NAME) as ledger:
        return {str(section): int(value) for section, value in ledger.items()}


def check(acknowledged: dict[str, int], node: Node) -> dict[str, int]:
    """All is there, and at most the one more that was on its way."""
    numbers = found(node)
    for section, last in acknowledged.items():
        assert last <= numbers.get(section, 0) <= last + 1, f"{section}: {last} acknowledged, {numbers} found"
    return numbers
