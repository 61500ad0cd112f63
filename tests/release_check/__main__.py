"""Runs the checks that gate a release. See "Checking a release" in docs/internals/contributing.md."""

import argparse
import sys

from tests.release_check.parts import PLACE, head_commit, parts_for
from tests.release_check.runner import run_parts

parts = parts_for(head_commit())
parser = argparse.ArgumentParser(prog="make release-check", description=__doc__)
parser.add_argument("names", nargs="*", metavar="PART", help=f"run only these parts: {' '.join(parts)}")
names = parser.parse_args().names
if unknown := [name for name in names if name not in parts]:
    parser.error(f"there is no part {unknown[0]}; choose from {' '.join(parts)}")
sys.exit(0 if run_parts(parts, names or list(parts), PLACE) else 1)
