"""The properties that are judged while a defect lasts. Each checker yields a text for each violation."""

from aisexec_ipc.status.health import Health, NodeState, NoticeKind
from aisexec_tools.sim.operations.files import name_of
from aisexec_tools.sim.operations.logbook import Fenced
from tests.sim.pairs.table import APP, LOCKS, STORE, Defect, good_disks, may_lose, must_serve


def what_can_serve_does(cluster):
    pair = cluster.pair
    for seen in cluster.observations:
        for part in sorted(must_serve(pair, seen.present)):
            if part not in (STORE, LOCKS):
                if not seen.hosts[part] & seen.present:
                    yield f"at {seen.at:.0f} s the service {part} does not run"
                continue
            for nodeid in good_disks(pair, seen.present) if part == STORE else seen.present:
                if nodeid not in seen.readings or part not in seen.readings[nodeid].served:
                    yield f"at {seen.at:.0f} s a client of node {nodeid} cannot use {part}"


def no_healthy_node_is_fenced(cluster):
    expendable = may_lose(cluster.pair)
    for fence in (entry for entry in cluster.site.history.logbook if isinstance(entry, Fenced)):
        if fence.nodeid == cluster.pair.bad and cluster.unhealthy_since <= fence.at:
            continue
        if fence.nodeid not in expendable:
            yield f"at {fence.at:.1f} s node {fence.caller} has powered off node {fence.nodeid}"
        expendable = set()


def the_status_is_true(cluster):
    pair = cluster.pair
    for seen in cluster.observations:
        for nodeid, reading in seen.readings.items():
            where = f"at {seen.at:.0f} s node {nodeid}"
            yield from (f"{where} wrongly says that {claim}" for claim in _false_claims(seen, reading))
            can_know = seen.is_triggered and {nodeid, pair.bad} <= seen.present and reading.health.quorate
            if can_know and not _names_defect(pair, reading.health):
                yield f"{where} does not name the defect: {reading.health.summary}"


def _false_claims(seen, reading):
    health = reading.health
    if STORE not in reading.served and health.durable.state is Health.HEALTHY:
        yield "durable state is healthy"
    if STORE not in reading.served and "is available" in reading.state_text:
        yield "durable state is available"
    if health.state is Health.HEALTHY and reading.served != {STORE, LOCKS}:
        yield "the cluster is healthy"
    for service in health.services:
        hosts = set(map(name_of, seen.hosts[service.name]))
        if service.state is Health.HEALTHY and not (hosts and hosts.issuperset(service.active)):
            yield f"{service.name} is healthy"
    for node in health.nodes:
        if node.is_member and node.name != health.here and node.nodeid not in seen.present:
            yield f"{node.name} is a member"


def _names_defect(pair, health):
    node = next(node for node in health.nodes if node.nodeid == pair.bad)
    app = next(service for service in health.services if service.name == APP)
    match pair.defect:
        case Defect.HUNG_DISK | Defect.FULL_DISK:
            return any(problem.summary.startswith(f"{node.name}: disk") for problem in health.problems)
        case Defect.SLOW_DISK:
            notices = [(notice.kind, notice.node) for notice in health.notices]
            return (NoticeKind.DISK_SLOW, node.name) in notices
        case Defect.FAILING_STOP | Defect.FAILED_STOP:
            return app.state is Health.FAILED and f"{node.name}: cannot stop a service" in health.summary
        case Defect.HUNG_START:
            return (node.name, "start") in [(action.node, action.action) for action in app.actions]
        case Defect.DEAD_FENCE:
            return node.lacks_fence
        case Defect.STANDBY:
            return node.state is NodeState.STANDBY
    raise AssertionError(f"nothing triggers {pair.defect}")


CHECKERS = (what_can_serve_does, no_healthy_node_is_fenced, the_status_is_true)
