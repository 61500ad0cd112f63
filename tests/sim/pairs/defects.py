"""Has a function for each `Defect`, which gives it to the bad node and waits for its documented detection."""

from math import inf

from aisexec_tools.sim.cluster.agents import is_agent_action
from aisexec_tools.sim.guard.machine import service_of
from tests.sim.pairs import events
from tests.sim.pairs.cluster import STEPS
from tests.sim.pairs.table import APP

SLOW_SYNC = 0.6
"""The seconds that a sync takes on a slow disk."""


def hung_disk(cluster):
    cluster.bad.disk.stall(inf)
    cluster.site.wait(21)


def slow_disk(cluster):
    machine = cluster.bad.machine
    machine.disk.latency = SLOW_SYNC
    machine.space = machine.space._replace(seconds=SLOW_SYNC)
    cluster.site.wait(21)


def full_disk(cluster):
    cluster.bad.set_full(True)
    # The journal fails only when it needs a new segment. A restart is cheaper than filling the old one.
    events.restart(cluster, cluster.bad)
    cluster.site.wait(11)


def damaged_disk(cluster):
    cluster.bad.disk.lose_block("garbage", from_end=1)
    cluster.site.history.disks_lost.add(cluster.bad.nodeid)
    # Only a starting daemon reads the journal, and it then replaces the journal with a peer's copy.
    cluster.is_triggered = lambda: False


def failing_stop(cluster):
    failed_in_boots = set()
    kernel = cluster.bad.guard.kernel

    def stop(process, agent):
        if cluster.bad.nodeid in cluster.hosts()[APP]:
            cluster.note_unhealthy()
            failed_in_boots.add(kernel.boot)
        agent(process)

    cluster.kernels[cluster.bad].set_failing(STEPS[APP], is_failing=True)
    _replace_action(kernel, "stop", stop)
    cluster.is_triggered = lambda: kernel.boot in failed_in_boots


def failed_stop(cluster):
    failing_stop(cluster)
    events.cut(cluster, cluster.bad, events.SERVE_TIME)
    cluster.site.wait(5)
    assert cluster.is_triggered()


def hung_start(cluster):
    starts = cluster.hung_starts
    kernel = cluster.bad.guard.kernel
    _replace_action(kernel, "start", lambda process, agent: starts.append(process))
    cluster.is_triggered = lambda: any(process in kernel.processes for process in starts)
    cluster.aisctl(cluster.bad, "service", "restart", APP, "--no-wait")
    cluster.site.wait(2)
    assert cluster.is_triggered()


def dead_fence(cluster):
    cluster.site.set_fence_broken(cluster.bad.nodeid, True)
    # Only a peer tests a node's device, and a peer that is cut off cannot report the result.
    cluster.is_triggered = lambda: sum(not node.is_isolated for node in cluster.site.running) > 1
    cluster.site.wait(75)


def standby(cluster):
    events.standby(cluster, cluster.bad)
    cluster.site.wait(3)


def _replace_action(kernel, action, replacement):
    """Let `replacement` run an action of APP's agent. It gets the process and the usual agent."""
    find_usual = kernel.find_program

    def find(process):
        usual = find_usual(process)
        is_action = is_agent_action(process.argv) and process.argv[-1] == action
        if is_action and service_of(process.component) == APP:
            return lambda process: replacement(process, usual)
        return usual

    kernel.find_program = find
