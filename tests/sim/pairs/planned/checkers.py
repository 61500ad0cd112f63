"""The standard for runs without a fault. Each checker yields a text for each violation."""

from aisexec_ipc.status.health import Health
from aisexec_tools.sim.operations.logbook import Fenced
from tests.sim.pairs.planned.cluster import ALL, APP, BASE, DB


def no_write_is_lost(cluster):
    for at, nodeid in cluster.database.losses:
        yield f"at {at:.1f} s node {nodeid} was promoted without all acknowledged rows"


def nothing_is_killed(cluster):
    for node, kernel in cluster.kernels.items():
        for at, name in kernel.kills:
            yield f"at {at:.1f} s node {node.nodeid} has killed {name}"


def no_node_is_fenced(cluster):
    for fence in (entry for entry in cluster.site.history.logbook if isinstance(entry, Fenced)):
        yield f"at {fence.at:.1f} s node {fence.caller} has powered off node {fence.nodeid}"


def services_run_as_asked(cluster):
    yield from cluster.misplacements


CHECKERS = (no_write_is_lost, nothing_is_killed, no_node_is_fenced, services_run_as_asked)


def differences(cluster):
    """Yield the ways in which the machines differ from the commands and the configuration."""
    intent = cluster.intent
    usable = [node for node in cluster.nodes if node not in intent.standby]
    for service in () if intent.maintenance else cluster.services:
        hosts = cluster.hosts(service)
        if not usable or intent.stopped & {service, BASE, ALL}:
            if hosts or (service == DB and cluster.database.followers):
                yield f"{service} has not stopped"
        elif not hosts:
            if not (service == DB and _waits_for_only_copy(cluster, usable)):
                yield f"{service} does not run"
        elif hosts[0] not in usable or hosts != [intent.targets.get(service, hosts[0])]:
            yield f"{service} runs on {', '.join(node.name for node in hosts)}"
        elif not _runs_its_definition(cluster, service, usable):
            yield f"{service} does not run as amf.conf says"


def _runs_its_definition(cluster, service, usable):
    is_changed = service in cluster.intent.changed
    if service == DB:
        has_parameters = all(bool(cluster.kernels[node].agent_config) == is_changed for node in usable)
        return has_parameters and cluster.database.followers == {node.nodeid for node in usable}
    number = 2 if is_changed else 1
    expected = {"disk1", f"unit{number}"} if service == APP else {f"program{number}"}
    return cluster.kernels[cluster.hosts(service)[0]].resources == expected


def _waits_for_only_copy(cluster, usable):
    """Return True if the operator has taken away the only current copy, and the status names its node."""
    intent, database = cluster.intent, cluster.database
    if any(database.has_all_rows(node.nodeid) or node not in intent.taken_away for node in usable):
        return False
    status = next(service for service in cluster.health().services if service.name == DB)
    current = [node.name for node in intent.standby if database.has_all_rows(node.nodeid)]
    return status.state is not Health.HEALTHY and any(name in status.reason for name in current)
