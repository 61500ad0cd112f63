"""Plays the year of one seed: python -m tests.drop_in.year SEED. See docs/internals/contributing.md."""

import argparse
import shutil
import signal
import tempfile
from pathlib import Path

from tests.drop_in.deb import package_for
from tests.drop_in.year.acts import ACTS, draw
from tests.drop_in.year.play import play

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("seed", type=int)
parser.add_argument("--acts", type=int, default=30, help="the number of acts (default: 30)")
parser.add_argument("--only", nargs="+", choices=[act.name for act in ACTS], help="play these acts instead")
arguments = parser.parse_args()

signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the namespaces are removed
named = [act for name in arguments.only or () for act in ACTS if act.name == name]
directory = Path(tempfile.mkdtemp(prefix=f"year-{arguments.seed}-"))
print(f"seed {arguments.seed}: after a failure, the logs are in {directory}", flush=True)
play(arguments.seed, named or draw(arguments.seed, arguments.acts), directory, package_for("12"))
shutil.rmtree(directory)
print(f"seed {arguments.seed}: passed")
