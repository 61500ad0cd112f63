"""The process that unmounts an exclusive disk which the cluster has not mounted.

Its arguments are a step's directory, and the disk's mounts as ID:MAJOR:MINOR. The daemon has the guard run it
as an ordinary command, so the guard may be of any release.

The daemon runs it at its start, or when a `mount` step is added, if the disk is already mounted on the step's
directory. It waits for quorum and for the end of maintenance, kills no process, and retries while the disk is
busy. A service never adopts such a mount. A running mount unit or agent is stopped as a stray instead.
"""

from __future__ import annotations

import os
import sys

from aisexec_guard._linux import UMOUNT_NOFOLLOW, umount2
from aisexec_guard.core.mount_table import mounts_on_path
from aisexec_guard.kernel.mount_copies import mount_table
from aisexec_guard.protocol import MOUNTED_ELSEWHERE


def main() -> None:
    """Unmount the directory if it leads to one of the mounts. The unmount is neither lazy nor forced."""
    directory = os.path.realpath(sys.argv[1])
    for entry in mounts_on_path(mount_table(), directory)[-1:]:
        # An unmount of the root directory would make that file system read-only.
        if entry.directory == directory != "/" and entry.reference in sys.argv[2:]:
            try:
                umount2(os.fsencode(directory), UMOUNT_NOFOLLOW)
            except OSError as error:
                sys.exit(error.strerror)
            return
    sys.exit(MOUNTED_ELSEWHERE)
