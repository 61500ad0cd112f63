"""Prints the logs and the violations of one pair: python -m tests.sim.pairs.planned NAME"""

import sys

from tests.sim.pairs.planned.cluster import Cluster
from tests.sim.pairs.planned.play import play
from tests.sim.pairs.planned.table import Pair
from tests.sim.pairs.play import print_run

cluster = Cluster(Pair.named(sys.argv[1]), trace=True)
sys.exit(print_run(cluster, play(cluster)))
