"""Import every CIB of a directory, such as cts/scheduler/xml of Pacemaker, and let crm_simulate judge it."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from pathlib import Path

from aisexec_tools.importing.accounting import Verdict
from aisexec_tools.importing.command import ConversionError, convert
from tests.crm_simulate.compare import differences
from tests.crm_simulate.pacemaker import RejectedError

FAILURES = ("crashed", "exact, DIFFERS")


def judge(path: Path, *, is_thorough: bool) -> tuple[str, list[str]]:
    """Return the heading under which an input is counted, and the details."""
    try:
        result = convert(str(path))
    except ConversionError as error:
        return "unreadable", [str(error)]
    except Exception as error:
        return "crashed", [repr(error)]
    verdict = result.verdict
    if verdict is Verdict.PARTIAL or (verdict is Verdict.DIFFERENT and not is_thorough):
        return verdict.value, []
    try:
        found = differences(path, result)
    except RejectedError as error:
        return f"{verdict.value}, rejected by crm_simulate", [str(error)]
    warnings = [str(one) for one in result.remarks if found]
    return f"{verdict.value}, {'DIFFERS' if found else 'agrees'}", found + warnings


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.crm_simulate", description=__doc__)
    parser.add_argument("inputs", nargs="+", type=Path, help="CIB files, or directories of them")
    parser.add_argument("--different", action="store_true", help="also judge imports that have warnings")
    arguments = parser.parse_args()
    counts: Counter[str] = Counter()
    for given in arguments.inputs:
        for path in sorted(given.glob("*.xml")) if given.is_dir() else [given]:
            heading, details = judge(path, is_thorough=arguments.different)
            counts[heading] += 1
            print(f"{path.name}: {heading}", *details, sep="\n    ", flush=True)
    for heading, count in sorted(counts.items()):
        print(f"{count:5} {heading}")
    return int(not counts or any(counts[heading] for heading in FAILURES))


if __name__ == "__main__":
    sys.exit(main())
