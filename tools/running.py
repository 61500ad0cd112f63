"""Whether the executive that runs is as new as this command: it may not have been restarted since."""

from __future__ import annotations

from aisexec_ipc.annotations import Final
from libais import cmap
from libais.errors import CsException, NotExistError

KEY: Final = "runtime.aisexec.version"
FIRST: Final = "0.1.0"
"""Has no such key."""


def advice(installed: str) -> str:
    """What to add to a failure when it is older; else empty.  installed: this command's version."""
    try:
        with cmap.Handle() as map:
            running = str(map.get(KEY))
    except NotExistError:
        running = FIRST
    except CsException:
        return ""
    if _numbers(running) >= _numbers(installed):
        return ""
    return (
        f"\nThe executive that runs is too old: version {running}, this command is {installed}."
        " `systemctl restart corosync` starts the new one."
    )


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split(".") if part.isdigit())
