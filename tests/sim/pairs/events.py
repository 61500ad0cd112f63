"""Has a function for each `Event`, which plays it on a node and returns when it is over."""

from random import Random

from aisexec.config.types.options import AMF_CONF
from aisexec_tools.sim.cluster.boots import boot
from aisexec_tools.sim.plans.late_boots import OFF_TIME, draw_boot_times
from tests.sim.pairs.cluster import service_text
from tests.sim.pairs.table import ADDED, REPLICATED

SERVE_TIME = 25.0
"""The seconds after an event by which everything that can serve must do so."""

STOP_TIMEOUT = 90.0
"""The seconds within which a daemon must stop, as in its systemd unit."""

RESTART_TIME = 0.5
BOOT_TIME = 10.0
SHORT_CUT = 1.5
SWITCH_BOOT_TIME = 20.0
PORT_DELAY = 2.0


def restart(cluster, node):
    if node.up:
        node.machine.is_restarting = True
        _stop_daemon(cluster, node)
        cluster.site.wait(RESTART_TIME)
    if node.powered:
        _start_daemon(cluster, node)


def rolling_restart(cluster, first):
    """Restart all daemons without a pause. The operator stops at a daemon that does not return."""
    position = cluster.nodes.index(first)
    for node in cluster.nodes[position:] + cluster.nodes[:position]:
        restart(cluster, node)
        if not node.up:
            return


def reboot(cluster, node):
    _stop_daemon(cluster, node)
    power_loss(cluster, node)
    if cluster.pair.has_late_boots and not node.disk.is_hung:
        _boot_slowly(cluster, [node])
    else:
        cluster.site.wait(BOOT_TIME)
    _start_daemon(cluster, node)


def cold_start(cluster):
    """Cut the power of all nodes, and let each take its own time to boot. This precedes a defect."""
    for node in cluster.nodes:
        power_loss(cluster, node)
    _boot_slowly(cluster, cluster.nodes)
    cluster.site.wait(SERVE_TIME)
    primary = cluster.site.machines[cluster.pair.primary]
    if cluster.hosts()[REPLICATED] != {primary.nodeid} and primary.up:
        cluster.aisctl(primary, "service", "move", REPLICATED, primary.name)
        cluster.site.wait(SERVE_TIME)


def _boot_slowly(cluster, nodes):
    pair = cluster.pair
    times = draw_boot_times(Random(f"boots {pair.row} {pair.seed}"), pair.nodes)
    cluster.site.wait(OFF_TIME)
    for node in nodes:
        boot(node, times[node.nodeid])
    cluster.site.wait(max(times[node.nodeid] for node in nodes))


def apply(cluster, node):
    others = [nodeid for nodeid in cluster.pair.nodes if nodeid != node.nodeid]
    text = node.texts[AMF_CONF] + service_text(ADDED, [node.nodeid, *others])
    cluster.aisctl(node, "config", "apply", AMF_CONF, given={AMF_CONF: text})


def move(cluster, node):
    """Move each service of a node away. The cluster may refuse that."""
    for service, hosts in cluster.hosts().items():
        if node.nodeid in hosts:
            cluster.aisctl(node, "service", "move", service, "--no-wait")


def standby(cluster, node):
    command = cluster.aisctl(node, "node", "standby", node.name, "--no-wait")
    assert command.status == 0 or "the command is in effect" in command.errors, command.errors


def short_cut(cluster, node):
    cut(cluster, node, SHORT_CUT)


def long_cut(cluster, node):
    node.is_isolated = True
    cluster.site.wait(SERVE_TIME + cluster.fence_time)
    cluster.observe()
    node.is_isolated = False


def switch_reboot(cluster, last):
    """Disconnect all nodes. The port of `last` returns after the others."""
    for node in cluster.nodes:
        node.is_isolated = True
    cluster.site.wait(SWITCH_BOOT_TIME)
    for node in cluster.nodes:
        node.is_isolated = False
    cut(cluster, last, PORT_DELAY)


def power_loss(cluster, node):
    cluster.site.do(node.power_off)


def cut(cluster, node, seconds):
    node.is_isolated = True
    cluster.site.wait(seconds)
    node.is_isolated = False


def _stop_daemon(cluster, node):
    site = cluster.site
    site.do(node.leave)
    if starts := [process for process in cluster.hung_starts if process in node.guard.kernel.processes]:
        # The daemon waits for the start, whose timeout is too long to play.
        site.wait(STOP_TIMEOUT, lambda: not node.up)
        for process in starts:
            process.finish(1.0, status=1)
    assert site.wait(STOP_TIMEOUT, lambda: not node.up), f"the daemon of {node.name} does not stop"


def _start_daemon(cluster, node):
    """Start a daemon, and wait until it is ready. A real daemon does not start while its disk hangs."""
    if node.disk.is_hung:
        cluster.note_unhealthy()
        return
    cluster.site.do(node.start)
    cluster.site.wait(SERVE_TIME, lambda: node.serving)
