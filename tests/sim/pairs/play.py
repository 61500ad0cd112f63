"""The phases of a pair: a healthy cluster, the defect, the event, the verdict, and the repair."""

import os
import traceback

from aisexec_tools.sim.checkers import boot_time
from aisexec_tools.sim.checkers.registry import WITH_OPERATOR
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.durable import two_disks
from aisexec_tools.sim.edits import newest_data, one_holder
from aisexec_tools.sim.services.kv import kept
from tests.sim.pairs import defects, events
from tests.sim.pairs.checkers import CHECKERS
from tests.sim.pairs.cluster import Cluster
from tests.sim.pairs.table import APP, NEIGHBOUR, REMOTE, REPLICATED

SAFETY = (*WITH_OPERATOR, one_holder.check, newest_data.check, two_disks.check, kept.check)

HEALTHY_TIME = 8.0
"""The seconds for which the cluster runs before the defect."""


def play(cluster):
    """Play the cluster's pair, and return its violations as texts."""
    try:
        _begin_defect(cluster)
        return _finish(cluster)
    finally:
        cluster.site.end()


def play_row(pairs):
    """Play pairs that have the same layout, defect and seed, and yield their violations.

    The defect is played once, and each event in a forked copy. The runs are the same as those of `play`.
    """
    cluster = Cluster(pairs[0])
    try:
        _begin_defect(cluster)
        for pair in pairs:
            cluster.pair = pair
            yield from (f"{pair}: {line}" for line in _finish_in_child(cluster))
    finally:
        cluster.site.end()


def _finish_in_child(cluster):
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            with open(writer, "w") as pipe:
                pipe.write("\n".join(_finish(cluster)))
            os._exit(0)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(1)
    os.close(writer)
    with open(reader) as pipe:
        violations = pipe.read().splitlines()
    _, status = os.waitpid(pid, 0)
    return ["the run has crashed"] if status else violations


def _finish(cluster):
    return _play_event(cluster) + _read_back(cluster) + check_safety(cluster)


def _begin_defect(cluster):
    site = cluster.site
    site.do(cluster.keep_writing)
    site.wait(HEALTHY_TIME)
    # Without fencing, the first nodes would take the services of the last one.
    if cluster.pair.has_late_boots and cluster.pair.is_fenced:
        events.cold_start(cluster)
        boot_time.check(site.history)
    bad, other, *_ = cluster.pair.nodes
    hosts = cluster.hosts()
    assert [hosts[APP], hosts[NEIGHBOUR], hosts[REMOTE]] == [{bad}, {bad}, {other}], hosts
    assert hosts[REPLICATED] == {cluster.pair.primary}
    assert cluster.probes.is_write_accepted(cluster.bad)
    site.mark(None, "fault", f"defect: {cluster.pair.defect} on node {bad}")
    getattr(defects, cluster.pair.defect)(cluster)


def _play_event(cluster):
    site, pair = cluster.site, cluster.pair
    site.mark(None, "fault", f"event: {pair.event} on node {pair.target}")
    getattr(events, pair.event)(cluster, site.machines[pair.target])
    site.wait(events.SERVE_TIME + cluster.fence_time)
    cluster.observe()
    return [f"{check.__name__}: {text}" for check in CHECKERS for text in check(cluster)]


def _read_back(cluster):
    """Repair the disk, start all nodes, and read all keys on each. "store durability" judges those reads."""
    site = cluster.site
    site.mark(None, "fault", "the disk is repaired, and all nodes are started")
    cluster.bad.set_full(False)
    site.do(cluster.bad.heal)
    for node in cluster.nodes:
        site.do(node.start)
    deadline = site.now + events.SERVE_TIME
    for node in cluster.nodes:
        while not (node.serving and cluster.probes.keys(node)):
            if site.now > deadline:
                return [f"after the repair, node {node.nodeid} cannot read the store"]
            site.wait(0.5)
    return []


def check_safety(cluster):
    site = cluster.site
    site.sample_disks()
    site.history.ended_at = site.now
    violations = []
    for check in SAFETY:
        try:
            check(site.history)
        except Violation as violation:
            violations.append(str(violation))
    return violations


def print_run(cluster, violations):
    """Print the logs and the violations of a traced run, and return an exit status."""
    for _, mark in cluster.site.history.marks:
        if mark.kind in ("log", "fault"):
            print(f"{mark.at:8.3f}", f"node{mark.incarnation[0]}" if mark.incarnation else "-----", mark.text)
    print("\n".join(violations) or "The pair passes.")
    return int(bool(violations))
