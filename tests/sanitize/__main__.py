"""Runs the tests that feed external input to the compiled modules, under the sanitizers.

    python -m tests.sanitize [--short] [pytest arguments...]

These are the twin tests, the IPC ring tests, the fuzz targets and simulated clusters. --short runs a subset.
Arguments for pytest replace that selection, and no clusters are simulated then.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.sanitize.build import SanitizeError, build, environment
from tests.sanitize.tree import ROOT

KEPT: Final = ROOT / ".sanitize"

SHORT: Final = ("tests/unit/**/test_twin_*.py", "tests/unit/ipc/test_ring.py")
SHORT_TARGETS: Final = (
    "ipc_ring",
    "ipc_event_batch",
    "cpg_intake",
    "cpg_multicasts",
    "totem_assembly",
    "totem_receive_run",
    "turn_frames",
)
SHORT_TWIN_SEEDS: Final = 2
SHORT_SEEDS: Final = "1-3"
LONG: Final = (
    *SHORT,
    "tests/fuzz/test_targets.py",
    "tests/unit/ipc/test_server.py",
    "tests/unit/libais/test_client_core.py",
    "tests/unit/loop/test_turn.py",
    "tests/unit/net/test_udp*.py",
    "tests/unit/net/test_segmentation.py",
    "tests/golden",
)
MEMORY: Final = "tests/unit/ipc/test_server.py::test_two_hundred_connections_leave_nothing"
"""This test is left out because it measures memory, and AddressSanitizer retains freed blocks."""
LONG_SEEDS: Final = "1-40"

WHERE: Final = """\
import importlib, pathlib, sys
tops = ("aisexec_guard", "aisexec_ipc", "aisexec", "aisexec_tools")
for path in sorted(path for top in tops for path in pathlib.Path(top).rglob("_*.pyx")):
    module = importlib.import_module(".".join(path.with_suffix("").parts))
    if b"__asan_init" not in pathlib.Path(module.__file__).read_bytes():
        sys.exit(f"{module.__file__} is not instrumented")
"""
"""This script verifies that the imported modules are the instrumented ones."""


def main(argv: Sequence[str] | None = None) -> int:
    """Return 0 on success, 1 if a sanitizer reports or a test fails, and 2 if the build fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.sanitize", description=__doc__)
    parser.add_argument("--short", action="store_true", help="less than a minute")
    parser.add_argument("--keep", type=Path, default=KEPT, help="where to build, default .sanitize")
    options, rest = parser.parse_known_args(argv)
    try:
        copy = build(options.keep)
    except SanitizeError as error:
        print(f"tests.sanitize: {error}", file=sys.stderr)
        return 2
    status = 0
    with tempfile.TemporaryDirectory(prefix="aisexec-sanitize-") as directory:
        reports = Path(directory, "report")
        for command in commands(copy, short=options.short, rest=rest):
            done = subprocess.run(command, cwd=copy, env=environment(reports), check=False)
            if done.returncode:
                print(f"status {done.returncode} of: {' '.join(command)}", file=sys.stderr)
                status = 1
        for report in sorted(Path(directory).glob("report.*")):
            print(report.read_text(errors="replace"), file=sys.stderr)
            status = 1
    return status


def commands(copy: Path, *, short: bool, rest: Sequence[str]) -> list[list[str]]:
    """Return the commands to run, in order."""
    python = [sys.executable]
    # --capture=sys keeps a report on stderr from being lost when the process aborts.
    pytest = [*python, "-m", "pytest", "-q", "-x", "-p", "no:cacheprovider", "--durations=3", "--capture=sys"]
    pytest += ["--only-tier", "--tier", "ci" if short else "all"]
    found = [[*python, "-c", WHERE]]
    if rest:
        return [*found, [*pytest, *rest]]
    tests = [str(path) for pattern in (SHORT if short else LONG) for path in sorted(copy.glob(pattern))]
    fewer = ["--seeds-below", str(SHORT_TWIN_SEEDS)] if short else ["--hypothesis-profile=default"]
    found.append([*pytest, "--deselect", MEMORY, *fewer, *tests])
    if short:
        found.append([*pytest, "tests/fuzz/test_targets.py", "-k", " or ".join(SHORT_TARGETS)])
    seeds = SHORT_SEEDS if short else LONG_SEEDS
    found.append([*python, "-m", "aisexec_tools.sim", "--seeds", seeds])
    return found


if __name__ == "__main__":
    sys.exit(main())
