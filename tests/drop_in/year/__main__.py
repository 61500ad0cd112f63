"""Plays the year of one seed: python -m tests.drop_in.year SEED. See tests/drop_in/year/README.md."""

import argparse
import shutil
import signal
import tempfile
from pathlib import Path

from tests.drop_in.year.acts import ACTS_OF_PAGE, begins_with_previous_release, draw
from tests.drop_in.year.patroni_setups import SETUPS
from tests.drop_in.year.play import play
from tests.drop_in.year.recipe import AgentRecipe
from tests.harness.released import PREVIOUS

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("seed", type=int)
parser.add_argument("--page", choices=ACTS_OF_PAGE, default="postgresql", help="(default: postgresql)")
parser.add_argument("--setup", choices=SETUPS, default="two-servers", help="Patroni's (default: two-servers)")
parser.add_argument("--acts", type=int, default=30, help="the number of acts (default: 30)")
parser.add_argument("--only", nargs="+", default=[], metavar="ACT", help="play these acts instead")
arguments = parser.parse_args()
seed, page = arguments.seed, arguments.page
known = {act.name: act for act in ACTS_OF_PAGE[page]}
if not known.keys() >= set(arguments.only):
    parser.error(f"the acts of this page are: {' '.join(known)}")

signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the namespaces are removed
directory = Path(tempfile.mkdtemp(prefix=f"year-{seed}-"))
print(f"seed {seed}: after a failure, the logs are in {directory}", flush=True)
kind = SETUPS[arguments.setup] if page == "patroni" else AgentRecipe
recipe = kind(directory, PREVIOUS if begins_with_previous_release(page, seed) else "")
drawn = draw(page, seed, arguments.acts, has_third_vote=recipe.has_third_vote)
play(seed, [known[name] for name in arguments.only] or drawn, directory, recipe)
shutil.rmtree(directory)
print(f"seed {seed}: passed")
