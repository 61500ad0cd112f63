"""Has a function for each `Step`.

A command returns the function that undoes it, if there is something to undo. The cluster may refuse it, so
`Intent` changes only after a success. The steps that stop a daemon are generators, which yield while they
wait, so that two steps can overlap.
"""

from functools import partial

from aisexec.config.types.options import AMF_CONF
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.boots import boot
from tests.sim.pairs.events import RESTART_TIME
from tests.sim.pairs.planned.cluster import ALL, DB
from tests.sim.pairs.planned.table import Step

BOOT_TIMES = (5.0, 25.0)
"""The range of the seconds from a machine's reset to the start of its daemon."""

SHUTDOWN_SPREAD = 3.0
"""The most seconds between the shutdowns of two nodes of the whole cluster."""


def stop(cluster, random):
    service = random.choice(cluster.services)
    return set_stopped(cluster, service, True) and partial(set_stopped, cluster, service, False)


def start(cluster, random):
    service = random.choice(sorted(cluster.intent.stopped - {ALL}) or cluster.services)
    set_stopped(cluster, service, False)


def restart(cluster, random):
    _command(cluster, "service", "restart", random.choice(cluster.services))


def move(cluster, random):
    service = random.choice(cluster.services)
    source = (cluster.hosts(service) or cluster.nodes)[0]
    target = random.choice([node for node in cluster.nodes if node is not source])
    return _move(cluster, service, target) and partial(_move, cluster, service, source)


def standby(cluster, random):
    node = _draw_node(cluster, random)
    return _set_standby(cluster, node, True) and partial(_set_standby, cluster, node, False)


def maintenance(cluster, random):
    scope = random.choice([(), (), ("--service", random.choice(cluster.services))])
    return _set_maintenance(cluster, scope, True) and partial(_set_maintenance, cluster, scope, False)


def apply(cluster, random):
    changed = cluster.intent.changed ^ {random.choice(cluster.services)}
    return _apply(cluster, changed) and partial(_apply, cluster, set())


def daemon_restart(cluster, random):
    node = _draw_node(cluster, random)
    yield from _take_away(cluster, node, Step.DAEMON_RESTART)
    cluster.site.do(lambda: node.restart(RESTART_TIME))
    yield from _until(lambda: node.serving and not node.leaving)
    del cluster.away[node]


def reboot(cluster, random):
    node = _draw_node(cluster, random)
    yield from _shut_down(cluster, node)
    yield from _until(lambda: not node.up)
    yield from _boot(cluster, [node], random)


def cluster_restart(cluster, random):
    """Follow "Stop and start the whole cluster" in docs/operating/maintenance.md."""
    # The operator begins again if the other step has started a service or a maintenance meanwhile.
    while cluster.intent.maintenance or cluster.away or not _shows_all_stopped(cluster):
        yield from _until(lambda: not cluster.away)
        _end_maintenance(cluster)
        if ALL not in cluster.intent.stopped:
            set_stopped(cluster, ALL, True)
        yield from _sleep(cluster, 2.0)
    if cluster.activity or cluster.database.followers or any(map(cluster.hosts, cluster.services)):
        cluster.misplacements.append(f"at {cluster.site.now:.0f} s the status calls running services stopped")
    nodes = random.sample(cluster.nodes, len(cluster.nodes))
    for node in nodes:
        yield from _shut_down(cluster, node)
        yield from _sleep(cluster, random.choice((0.0, random.uniform(0.0, SHUTDOWN_SPREAD))))
    yield from _until(lambda: not cluster.site.running)
    yield from _boot(cluster, nodes, random)
    while not set_stopped(cluster, ALL, False):
        _end_maintenance(cluster)
        yield from _sleep(cluster, 2.0)


# Commands.


def _command(cluster, *words):
    command = cluster.aisctl(*words, "--no-wait")
    return command is not None and command.status == 0


def set_stopped(cluster, service, is_stopped):
    if not _command(cluster, "service", "stop" if is_stopped else "start", service):
        return False
    intent = cluster.intent
    if is_stopped:
        intent.stopped.add(service)
        intent.targets.clear()
    else:
        intent.stopped.discard(service)
    return True


def _move(cluster, service, target):
    if not _command(cluster, "service", "move", service, target.name):
        return False
    # A database that restarts for another service's move is promoted by its scores.
    cluster.intent.targets = {service: target}
    return True


def _set_standby(cluster, node, is_on):
    if not _command(cluster, "node", "standby" if is_on else "unstandby", node.name):
        return False
    if is_on:
        cluster.intent.standby.add(node)
        _forget_node(cluster.intent, node)
    else:
        cluster.intent.standby.discard(node)
    return True


def _set_maintenance(cluster, scope, is_on):
    if not _command(cluster, "maintenance", "on" if is_on else "off", *scope):
        return False
    (cluster.intent.maintenance.add if is_on else cluster.intent.maintenance.discard)(scope)
    return True


def _end_maintenance(cluster):
    for scope in sorted(cluster.intent.maintenance):
        _set_maintenance(cluster, scope, False)


def _apply(cluster, changed):
    command = cluster.aisctl("config", "apply", AMF_CONF, given={AMF_CONF: cluster.amf_conf(changed)})
    if command is None or command.status:
        return False
    cluster.intent.changed = changed
    return True


def _shows_all_stopped(cluster):
    if ALL not in cluster.intent.stopped or not all(node.serving for node in cluster.nodes):
        return False
    return all(service.state is Health.STOPPED for service in cluster.health().services)


def _forget_node(intent, node):
    intent.taken_away.add(node)
    intent.targets = {service: target for service, target in intent.targets.items() if target is not node}


# Machines.


def _draw_node(cluster, random):
    """Draw a node. Those that run a service or an action are more likely."""
    busy = [node for node in cluster.nodes if cluster.kernels[node].activity]
    return random.choice([*cluster.nodes, *busy, *cluster.hosts(cluster.services[0])])


def _take_away(cluster, node, step):
    """Wait until the other step has no use for a node, as systemd queues the jobs of one unit."""
    yield from _until(lambda: node not in cluster.away)
    cluster.site.mark(None, "fault", f"{step} of {node.name}")
    cluster.away[node] = step


def _shut_down(cluster, node):
    yield from _take_away(cluster, node, Step.REBOOT)
    _forget_node(cluster.intent, node)
    note_fault(cluster)  # in maintenance, the daemon exits at once
    cluster.site.do(node.leave)


def _boot(cluster, nodes, random):
    for node in nodes:
        cluster.site.do(node.power_off)
        boot(node, random.uniform(*BOOT_TIMES))
    yield from _until(lambda: all(node.serving for node in nodes))
    for node in nodes:
        del cluster.away[node]


def note_fault(cluster):
    """Note if the steps take quorum from a running service, or reboot its node in maintenance."""
    if Step.CLUSTER_RESTART in (cluster.pair.first, cluster.pair.second):
        return  # that procedure stops all services first
    down = [node for node in cluster.away if not node.up]
    for node, kernel in cluster.kernels.items():
        has_replica = node.nodeid in cluster.database.followers or node in cluster.hosts(DB)
        if not (has_replica or kernel.resources or kernel.activity):
            continue
        if len(cluster.nodes) == 3 and len(down) >= 2:
            cluster.fault = f"the steps have taken quorum from {node.name}"
        elif () in cluster.intent.maintenance and cluster.away.get(node) is Step.REBOOT:
            cluster.fault = f"{node.name} reboots in maintenance"


def _until(condition):
    while not condition():
        yield


def _sleep(cluster, seconds):
    end = cluster.site.now + seconds
    yield from _until(lambda: cluster.site.now >= end)
