"""Prints the status, the logs and the violations of one pair: python -m tests.sim.pairs NAME"""

import sys

from tests.sim.pairs.cluster import Cluster
from tests.sim.pairs.play import play
from tests.sim.pairs.table import Pair

cluster = Cluster(Pair.named(sys.argv[1]), trace=True)
violations = play(cluster)
for _, mark in cluster.site.history.marks:
    if mark.kind in ("log", "fault"):
        print(f"{mark.at:8.3f}", f"node{mark.incarnation[0]}" if mark.incarnation else "-----", mark.text)
print("\n".join(violations) or "The pair passes.")
sys.exit(bool(violations))
