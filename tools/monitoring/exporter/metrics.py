"""Convert a reading to Prometheus metrics."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from enum import Enum
from functools import lru_cache
from typing import Final, NamedTuple

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from aisexec_tools.common.amf.status import awaited
from aisexec_tools.common.health import Health, NoticeKind
from aisexec_tools.monitoring.exporter.statistics import PREFIX, STATISTICS, Statistic
from aisexec_tools.monitoring.top.state import Reading
from libais.amf_admin import Entity
from libais.votequorum import InfoFlag

PROGRAMS_MAX: Final = 50
"""Maximum number of program names used as label values. Further programs are counted as OTHERS."""
OTHERS: Final = "(others)"

NUMBERS: Final = {
    Health.HEALTHY: 0,
    Health.STOPPED: 0,
    Health.DEGRADED: 1,
    Health.FAILED: 2,
    Health.UNKNOWN: 2,
}
"""The values of aisexec_service_state."""

BUCKET_BOUNDS: Final = tuple(2**bits for bits in range(23))
"""Bucket bounds of all histograms. They are fixed so that every scrape has the same buckets."""


class Fact(NamedTuple):
    """A metric that is computed from a reading and not from a statistics key."""

    name: str
    labels: tuple[str, ...]
    meaning: str
    samples: Callable[[Reading], Iterable[tuple[tuple[str, ...], float]]]

    @property
    def metric(self) -> str:
        """The full metric name, including PREFIX."""
        return PREFIX + self.name


def _nodes(
    value: Callable[[Reading, int], float],
) -> Callable[[Reading], Iterable[tuple[tuple[str, ...], float]]]:
    return lambda reading: (
        ((str(node.nodeid), plain(node.name)), value(reading, index))
        for index, node in enumerate(reading.nodes)
    )


def _votes(name: str) -> Callable[[Reading], Iterable[tuple[tuple[str, ...], float]]]:
    return lambda reading: [((), getattr(reading.votes, name))] if reading.votes else []


def _device(reading: Reading) -> list[tuple[tuple[str, ...], float]]:
    flags = reading.votes.flags if reading.votes else InfoFlag(0)
    return [((), InfoFlag.QDEVICE_CAST_VOTE in flags)] if InfoFlag.QDEVICE_REGISTERED in flags else []


def _programs(reading: Reading) -> Iterator[tuple[tuple[str, str], int, int]]:
    """Yield ((service, program), connections, queued events). Rare program names are merged into OTHERS."""
    names = Counter(client.program for client in reading.clients)
    known = {name for name, _ in sorted(names.items(), key=lambda pair: (-pair[1], pair[0]))[:PROGRAMS_MAX]}
    connections: Counter[tuple[str, str]] = Counter()
    waiting: Counter[tuple[str, str]] = Counter()
    for client in reading.clients:
        place = client.service, plain(client.program) if client.program in known else OTHERS
        connections[place] += 1
        waiting[place] += client.queued
    return ((place, connections[place], waiting[place]) for place in sorted(connections))


def _one_of(labels: tuple[str, ...], state: Enum) -> Iterator[tuple[tuple[str, ...], float]]:
    """Yield a sample for each possible state: 1 for `state` and 0 for the others, so no series disappears."""
    return (((*labels, each.value), each is state) for each in type(state))


def _service_states(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    for service in reading.health.services:
        yield from _one_of((plain(service.name),), service.state)


def _node_states(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    for node in reading.health.nodes:
        yield from _one_of((str(node.nodeid), plain(node.name)), node.state)


def _local_node(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    for node in reading.health.nodes:
        if node.name == reading.health.here:
            yield (plain(reading.cluster), str(node.nodeid), plain(node.name)), 1


def _planned_absences(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    """Yield the duration of each planned absence, unless the cluster has any other problem."""
    health = reading.health
    left_at = {
        node: node.since
        for node in health.nodes
        if node.off_as_planned and node.since is not None and not node.lacks_fence
    }
    rest = replace(
        health,
        nodes=tuple(node for node in health.nodes if node not in left_at),
        services=tuple(service for service in health.services if not service.degraded_as_planned),
    )
    if rest.state is Health.HEALTHY:
        for node, since in left_at.items():
            yield (str(node.nodeid), plain(node.name)), max(0.0, reading.clock - since)


def _notices(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    raised = {(notice.kind, notice.node) for notice in reading.health.notices}
    for kind in NoticeKind:
        for name in dict.fromkeys(node.name for node in reading.health.nodes) if kind.is_of_node else ("",):
            yield (kind.value, plain(name)), (kind, name) in raised


def _roles(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    for service in reading.health.services:
        for role, nodes in (("active", service.active), ("standby", service.standby)):
            yield from (((plain(service.name), plain(node), role), 1) for node in dict.fromkeys(nodes))


def _lags(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    for service in reading.health.services:
        for node, lag in service.lag.items():
            yield from (((plain(service.name), plain(node), stage), lag[stage]) for stage in lag)


def _parts(reading: Reading) -> Iterator[tuple[tuple[str, ...], float]]:
    """Yield the seconds for which each component has been starting or stopping."""
    rows = reading.waiting.services
    parts = awaited(rows)
    for row in rows:
        part = parts.get((row.of, row.nodeid)) if row.entity is Entity.ASSIGNMENT else None
        if part is not None:
            place = plain(row.label), plain(reading.label(row.nodeid)), plain(part.label)
            yield place, reading.clock - part.since / 1e9


FACTS: Final = (
    Fact(
        "cluster_info",
        ("cluster", "transport", "quorum_provider"),
        "Always 1; the labels describe the cluster",
        lambda reading: [((plain(reading.cluster), reading.transport, reading.provider), 1)],
    ),
    Fact(
        "version_info",
        ("version",),
        "Always 1; the label is the daemon's version",
        lambda reading: [((plain(reading.version),), 1)] if reading.version else [],
    ),
    Fact(
        "local_node_info",
        ("cluster", "node", "name"),
        "Always 1; the labels name the node on which the exporter runs",
        _local_node,
    ),
    Fact("quorate", (), "1 while this node's partition has quorum", lambda r: [((), r.quorate)]),
    Fact("votes", (), "Votes in this node's partition", _votes("total_votes")),
    Fact("votes_expected", (), "Votes expected when all nodes are present", _votes("expected_votes")),
    Fact("votes_needed", (), "Votes needed for quorum", _votes("quorum")),
    Fact(
        "quorum_device_voting",
        (),
        "1 while the quorum device votes for this node's partition; the metric exists only with a quorum"
        " device",
        _device,
    ),
    Fact("ring_members", (), "Nodes in the ring", lambda r: [((), len(r.members))]),
    Fact(
        "ring_sequence",
        (),
        "Sequence number of the ring; increases with each membership change",
        lambda r: [((), r.ring_id.seq)],
    ),
    Fact(
        "node_joined",
        ("node", "name"),
        "1 while the node is in the ring",
        _nodes(lambda reading, index: reading.nodes[index].status == "joined"),
    ),
    Fact(
        "node_votes",
        ("node", "name"),
        "Votes of the node",
        _nodes(lambda reading, index: reading.nodes[index].votes or 0),
    ),
    Fact(
        "node_joins_total",
        ("node", "name"),
        "Number of times the node has joined the ring",
        _nodes(lambda reading, index: reading.nodes[index].joins),
    ),
    Fact(
        "program_connections",
        ("service", "program"),
        f"Client connections by API (the `service` label) and program; the {PROGRAMS_MAX} programs with the"
        f" most connections are named, and the rest are counted as {OTHERS}",
        lambda reading: ((place, connections) for place, connections, _ in _programs(reading)),
    ),
    Fact(
        "program_waiting_events",
        ("service", "program"),
        "Queued events that the program has not read yet",
        lambda reading: ((place, waiting) for place, _, waiting in _programs(reading)),
    ),
    Fact(
        "cluster_health",
        ("state",),
        "1 if this node sees the cluster in the state that the `state` label names: healthy, degraded,"
        " failed, stopped or unknown",
        lambda reading: _one_of((), reading.health.state),
    ),
    Fact(
        "durable_health",
        ("state",),
        "1 if this node's durable storage is in the state that the `state` label names: healthy, degraded,"
        " failed, stopped or unknown",
        lambda reading: _one_of((), reading.health.durable.state),
    ),
    Fact(
        "notice",
        ("kind", "name"),
        "1 while the status has the notice that the `kind` label names: store_full, store_nearly_full or"
        " queue_nearly_full, or for the node `name` disk_nearly_full, disk_slow, certificate_expiring,"
        " certificate_expired, link_down, link_avoided, delivery_stalled, files_edited or catching_up",
        _notices,
    ),
    Fact(
        "node_state",
        ("node", "name", "state"),
        "1 if the node is in the state that the `state` label names: online, standby, maintenance, lost,"
        " off or unknown",
        _node_states,
    ),
    Fact(
        "node_planned_absence_seconds",
        ("node", "name"),
        "Seconds since a node in standby has left cleanly; the metric exists only while nothing else degrades"
        " the cluster",
        _planned_absences,
    ),
    Fact(
        "service_health",
        ("service", "state"),
        "1 if the service is in the state that the `state` label names: healthy, degraded, failed, stopped"
        " or unknown",
        _service_states,
    ),
    Fact(
        "service_state",
        ("service",),
        "0 if the service is healthy or stopped on purpose, 1 if it is degraded, and 2 if it is failed or"
        " unknown",
        lambda reading: (((plain(each.name),), NUMBERS[each.state]) for each in reading.health.services),
    ),
    Fact(
        "service_role",
        ("service", "name", "role"),
        "Always 1; the labels name a service, a node, and the service's role there (active or standby)",
        _roles,
    ),
    Fact(
        "service_replica_lag_seconds",
        ("service", "name", "stage"),
        "Seconds for which the primary has had writes that a MariaDB or Redis replica has not received or not"
        " applied, as the `stage` label says; the metric exists only while both positions are known",
        _lags,
    ),
    Fact(
        "service_waits_seconds",
        ("service", "node", "part"),
        "Seconds for which a step of the service, such as a program or a virtual IP, has been starting or"
        " stopping; the `part` label names the step",
        _parts,
    ),
)


def plain(text: str) -> str:
    """Replace undecodable bytes in a name, so that it is valid UTF-8."""
    return text.encode("utf-8", "surrogateescape").decode("utf-8", "replace")


def of_reading(reading: Reading | None, figures: Mapping[str, float]) -> Iterator[Metric]:
    """Yield all metrics. Without a reading, yield only aisexec_up with the value 0."""
    yield GaugeMetricFamily(f"{PREFIX}up", "1 while the daemon responds", float(reading is not None))
    if reading is None:
        return
    for fact in FACTS:
        family = _family(fact.metric, fact.meaning, fact.labels)
        for labels, value in fact.samples(reading):
            family.add_metric(labels, float(value))
        if family.samples:
            yield family
    # Skip the local node: its link to itself cannot fail.
    names = {str(node.nodeid): plain(node.name) for node in reading.nodes if not node.local}
    yield from _of_figures(figures, names)


def _family(name: str, text: str, labels: Iterable[str]) -> CounterMetricFamily | GaugeMetricFamily:
    kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    return kind(name, text, labels=tuple(labels))


@lru_cache(maxsize=10_000)
def _place(key: str) -> tuple[Statistic, tuple[str, ...]] | None:
    """Return the Statistic that exports a key and the key's label values, or None if it is not exported."""
    for statistic in STATISTICS:
        match = statistic.pattern.fullmatch(key) if statistic.metric else None
        if match is not None:
            return statistic, tuple(match[label] for label in statistic.labels)
    return None


def _of_figures(figures: Mapping[str, float], names: Mapping[str, str]) -> Iterator[Metric]:
    """Yield the metrics for the statistics keys, in the order of STATISTICS."""
    found: dict[Statistic, list[tuple[tuple[str, ...], float]]] = {}
    for key, value in figures.items():
        place = _place(key)
        if place is not None:
            found.setdefault(place[0], []).append((place[1], value))
    for statistic in STATISTICS:
        samples = found.get(statistic)
        if samples is None:
            continue
        if statistic.is_histogram:
            total = figures.get(f"{statistic.key.partition('_below_')[0]}_sum")
            yield _histogram(statistic, {int(labels[0]): value for labels, value in samples}, total)
            continue
        of_node = "node" in statistic.labels
        family = _family(
            statistic.metric, statistic.help, (*statistic.labels, "name") if of_node else statistic.labels
        )
        for labels, value in samples:
            if not of_node:
                family.add_metric(labels, value / statistic.unit)
            elif labels[0] in names:
                family.add_metric((*labels, names[labels[0]]), value / statistic.unit)
        if family.samples:
            yield family


def _histogram(statistic: Statistic, counts: Mapping[int, float], total: float | None) -> Metric:
    """Build a cumulative histogram from per-bucket `counts`. `total` is the sum of all values, if known."""
    buckets = []
    below = 0.0
    for bound in BUCKET_BOUNDS:
        below += counts.get(bound, 0)
        # The daemon's bounds are exclusive. An integer below 8 is at most 7, but a time may be 7.9.
        upper = bound - 1 if statistic.unit == 1 else bound / statistic.unit
        buckets.append((str(float(upper)), below))
    buckets.append(("+Inf", sum(counts.values())))
    family = HistogramMetricFamily(statistic.metric, statistic.help)
    family.add_metric((), buckets, sum_value=None if total is None else total / statistic.unit)
    if total is None:  # without a sum, prometheus_client omits the count too
        family.add_sample(f"{statistic.metric}_count", {}, buckets[-1][1])
    return family
