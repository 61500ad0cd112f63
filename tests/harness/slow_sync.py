"""Gives the fsync calls of real nodes, or of another program such as etcd, a duration.

    disk = SlowSync(tmp_path / "disk", 0.002)
    disk.attach(*cluster.nodes.values())      # before they start
    node.popen(disk.wrap(["etcd", ...]))

The calls sync nothing (see tests/c/slow_sync.c). They fail in a child that outlives the program, as a guard
can.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from pathlib import Path

from tests.harness.node import Node
from tests.harness.programs import compiled

_FIELD = struct.Struct("I")
"""The shared file has two such fields: the duration in microseconds, and the number of calls."""


class SlowSync:
    """One duration for any number of programs, which read it from a new file at `path`."""

    def __init__(self, path: Path, seconds: float) -> None:
        self._path = path
        path.write_bytes(bytes(2 * _FIELD.size))
        self.set(seconds)

    def set(self, seconds: float) -> None:
        """Change the duration, also for the calls that are waiting."""
        with self._path.open("r+b") as file:
            file.write(_FIELD.pack(round(seconds * 1e6)))

    @property
    def calls(self) -> int:
        """The number of fsync and fdatasync calls so far."""
        return int(_FIELD.unpack_from(self._path.read_bytes(), _FIELD.size)[0])

    def wrap(self, command: Sequence[str | Path]) -> list[str]:
        """Return a command line that runs `command` with slow syncs, under the same process id."""
        return [str(word) for word in (compiled("slow_sync"), self._path, *command)]

    def attach(self, *nodes: Node) -> None:
        """Give the daemons of these nodes slow syncs from their next start on."""
        for node in nodes:
            node.wrap = self.wrap
