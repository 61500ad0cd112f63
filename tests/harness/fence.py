"""A fake fence device for nodes that are already off or are assumed to be."""

from __future__ import annotations

from pathlib import Path


class Fence:
    """A fence command that records the node's name and always succeeds."""

    def __init__(self, directory: Path, seconds: float = 0.0) -> None:
        """The command takes `seconds`."""
        self._called = directory / "fenced"
        command = directory / "fence"
        pause = f"sleep {seconds}\n" if seconds else ""
        command.write_text(f"#!/bin/sh\n{pause}echo $1 >>{self._called}\n")
        command.chmod(0o755)
        self.section = f"amf {{\n    fence: {command}\n}}\n"
        """The section of corosync.conf that configures this command."""

    @property
    def off(self) -> list[str]:
        """The names of the fenced nodes, in the order of fencing."""
        return self._called.read_text().split() if self._called.exists() else []
