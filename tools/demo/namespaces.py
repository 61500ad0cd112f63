"""Moves the demo into private namespaces. Run as a program, this module is the probe for them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from aisexec_tools.lab import command, why_no_network

INSIDE = "AISEXEC_DEMO_INSIDE"
"""Set in the environment of a process that runs inside the private namespaces."""

UNSHARE = ("unshare", "--mount", "--net")


class NoNamespacesError(Exception):
    """This process cannot set up the demo's network in namespaces. The text says why."""


def find_unshare(directory: Path) -> Sequence[str]:
    """Return an unshare(1) command under which the network can be set up, or raise NoNamespacesError."""
    for unshare in (UNSHARE, (*UNSHARE, "--user", "--map-root-user")):
        try:
            probe = subprocess.run(
                [*unshare, sys.executable, "-m", __spec__.name],
                cwd=directory,
                env={**os.environ, INSIDE: "1"},
                capture_output=True,
                text=True,
                check=False,
            )
        except OSError as error:
            raise NoNamespacesError(f"unshare: {error.strerror}") from None
        if probe.returncode == 0:
            return unshare
    raise NoNamespacesError(probe.stderr.strip().partition("\n")[0] or "unshare failed")


def run_inside(module: str, directory: Path) -> int:
    """Run a module in private namespaces and return its exit status, or raise NoNamespacesError."""
    # If this process is killed, the child gets SIGTERM, cleans up and exits.
    arguments = [*find_unshare(directory), "setpriv", "--pdeathsig", "TERM", sys.executable, "-m", module]
    # Ctrl-C reaches both processes, but only the child has anything to clean up.
    previous = signal.signal(signal.SIGINT, signal.SIG_IGN)
    process = subprocess.Popen(
        arguments,
        cwd=directory,
        env={**os.environ, INSIDE: "1"},
        preexec_fn=lambda: signal.signal(signal.SIGINT, previous),
    )
    signal.signal(signal.SIGTERM, lambda *_: process.terminate())
    return process.wait()


def mount_private_directories() -> None:
    """Mount an empty /run and /dev/shm."""
    if INSIDE not in os.environ:
        raise RuntimeError("not inside the demo's namespaces")
    for directory in ("/run", "/dev/shm"):
        command("mount", "-t", "tmpfs", "-o", "mode=0755", "demo", directory)


def _why_unusable() -> str:
    try:
        mount_private_directories()
    except (OSError, RuntimeError) as error:
        return str(error)
    return why_no_network()


if __name__ == "__main__":
    sys.exit(_why_unusable() or 0)
