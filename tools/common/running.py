"""Detect a daemon that is older than this command because it was not restarted after an upgrade."""

from __future__ import annotations

from typing import Final

from libais import cmap
from libais.errors import CsException

KEY: Final = "runtime.aisexec.version"


def advice(installed: str) -> str:
    """Return a hint to append to an error if the daemon is older than version `installed`, otherwise ""."""
    try:
        with cmap.Handle() as map:
            running = str(map.get(KEY))
    except CsException:  # corosync lacks the key
        return ""
    if _numbers(running) >= _numbers(installed):
        return ""
    return (
        f"\nThe running daemon is too old: version {running}, this command is {installed}. Run `systemctl"
        " restart corosync` to start the new version."
    )


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split(".") if part.isdigit())
