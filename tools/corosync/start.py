"""Fast entry points for the commands that scripts call in loops.

Their imports create no garbage, yet garbage collection during the imports and at exit would take a fifth of
the run time. So it is disabled while importing, and the imported objects are frozen.
"""

from __future__ import annotations

import gc


def cfgtool() -> int:
    """Run corosync-cfgtool."""
    gc.disable()
    from aisexec_tools.corosync.cfgtool import main

    _resume_gc()
    return main()


def cmapctl() -> int:
    """Run corosync-cmapctl."""
    gc.disable()
    from aisexec_tools.corosync.cmapctl import main

    _resume_gc()
    return main()


def quorumtool() -> int:
    """Run corosync-quorumtool."""
    gc.disable()
    from aisexec_tools.corosync.quorumtool import main

    _resume_gc()
    return main()


def _resume_gc() -> None:
    gc.freeze()
    gc.enable()
