"""The entry point of aisctl.

Its imports create no garbage, yet garbage collection during the imports and at exit would take a large part
of the run time. So it is disabled until the command has been imported, and the imported objects are frozen.
The command itself runs with garbage collection, because some run for months.
"""

from __future__ import annotations

import gc


def main() -> int:
    """Run aisctl and return its exit status."""
    gc.disable()
    from aisexec_tools.aisctl.main import main as run

    return run(on_imported=_resume_gc)


def _resume_gc() -> None:
    gc.freeze()
    gc.enable()
