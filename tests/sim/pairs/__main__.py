"""Prints the status, the logs and the violations of one pair: python -m tests.sim.pairs NAME"""

import sys

from tests.sim.pairs.cluster import Cluster
from tests.sim.pairs.play import play, print_run
from tests.sim.pairs.table import Pair

cluster = Cluster(Pair.named(sys.argv[1]), trace=True)
sys.exit(print_run(cluster, play(cluster)))
