"""Validates fragmented CPG messages from other nodes, to protect the libraries of local clients.

libcpg copies fragments unchecked into a buffer of the size that the first one announces, and delivers that
many bytes after the last one. Fragments from local clients are checked when they are sent.
"""

from __future__ import annotations

from aisexec.services.base.service import AnomalyError
from aisexec.services.corosync.cpg.processes import Process
from aisexec_ipc.layouts.cpg import PartialType


class Fragments:
    """Tracks the size and progress of the fragmented message that each process is sending."""

    def __init__(self) -> None:
        self._open: dict[Process, tuple[int, int]] = {}

    def __len__(self) -> int:
        return len(self._open)

    def take(self, sender: Process, total: int, size: int, place: int) -> bool:
        """Count a fragment of `size` bytes of a message of `total`. Return False if its start was not seen.

        Raise AnomalyError if it does not fit the message in progress, whose remainder is then dropped.
        """
        begun = (total, 0) if place == PartialType.FIRST else self._open.pop(sender, None)
        if begun is None:
            return False
        announced, before = begun
        come = before + size
        last = place == PartialType.LAST
        if total != announced or come > total or (last and come != total) or place not in tuple(PartialType):
            self.forget(sender)
            raise AnomalyError(
                f"fragment of type {place}, {size} bytes behind {before} of a message of {announced},"
                f" now {total}, by process {sender.pid}"
            )
        if not last:
            self._open[sender] = total, come
        return True

    def forget(self, sender: Process) -> None:
        """Discard the unfinished message of a process that has left, as libcpg does."""
        self._open.pop(sender, None)
