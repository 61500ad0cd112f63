"""The phrases and values by which commands recognise events in the history."""

from typing import Final

REMOVED_MOUNT: Final = "removed a mount that no step holds"
"""Part of the text of an event whose `output` is a directory that the release of a disk has unmounted."""

KILLED: Final = -9
"""The `exit_status` of a stop that has needed SIGKILL."""
