"""`python -m tests.golden --rewrite [file ...]` runs scripts and writes their output into them.

Without --rewrite it prints what would change. Review the diff before committing it, because the files hold
the approved behaviour.
"""

from __future__ import annotations

import argparse
import difflib
import sys
from pathlib import Path

from tests.golden.coverage import Coverage
from tests.golden.environment import ScriptError
from tests.golden.failover import script as failover
from tests.golden.script import play_into, scripts


def main() -> int:
    """Return 1 if a script has an error, or if its output differs and --rewrite was not given."""
    parser = argparse.ArgumentParser(prog="python -m tests.golden")
    parser.add_argument("--rewrite", action="store_true", help="write the output into the scripts")
    parser.add_argument("files", nargs="*", type=Path, help="scripts to run (default: all)")
    arguments = parser.parse_args()
    status = 0
    for path in arguments.files or [*scripts(), *failover.scripts()]:
        before = path.read_text()
        parts: list[str] = []
        try:
            if path.resolve().parent == failover.HERE:
                failover.play_into(parts, path)
            else:
                play_into(parts, path, Coverage())
        except ScriptError as error:
            print(*parts, error, sep="\n\n", file=sys.stderr)
            status = 1
            continue
        after = "\n\n".join(parts) + "\n"
        if before == after:
            continue
        sys.stdout.writelines(
            difflib.unified_diff(before.splitlines(True), after.splitlines(True), str(path), "now")
        )
        if arguments.rewrite:
            path.write_text(after)
        else:
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
