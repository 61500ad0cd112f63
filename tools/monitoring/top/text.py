"""Turn readings into the text rows that aisexec-top's screen, plain output and JSON share."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from aisexec_tools.common.amf.status import ago
from aisexec_tools.common.amf.status import service_rows as amf_rows
from aisexec_tools.common.health import (
    ClusterHealth,
    DurableHealth,
    Health,
    NodeHealth,
    NoticeKind,
    Problem,
    ServiceHealth,
    abbreviate,
)
from aisexec_tools.common.tables import aligned, shown
from aisexec_tools.monitoring.top.state import Link, Node, Reading
from aisexec_tools.monitoring.top.timeline import Event, Rates, Timeline, collapse_repeats
from libais.votequorum import InfoFlag

NODE_COLUMNS = ("id", "node", "state", "ring", "votes", "joins", "addresses", "reason for leaving")
LINK_COLUMNS = ("link", "to", "address", "link state", "latency ms", "pings lost", "went down", "mtu")
CLIENT_COLUMNS = ("program", "pid", "service", "requests/s", "requests", "events", "waiting", "refused")
SERVICE_COLUMNS = ("service", "state", "active", "standby", "since")
LOCK_COLUMNS = ("lock", "mode", "on", "pid", "state", "since")
QUEUE_COLUMNS = ("queue", "read on", "pid", "messages", "oldest")
NUMERIC = frozenset(
    {"id", "votes", "joins", "pid", "link", "messages", "oldest", *LINK_COLUMNS[4:], *CLIENT_COLUMNS[3:]}
)
"""Columns that are aligned to the right."""

JSON_LOCK_STATES: Final = {"waiting": "waits", "orphan": "left it behind", "held": "has it"}
"""The values that --json gives for the lock states. Scripts match them, so they must not change."""
JSON_ROLE_KEYS: Final = ("service", "node", "role", "since", "note")
"""The keys of each item of `services` in --json."""

LEVELS: Final = {
    Health.FAILED: "bad",
    Health.UNKNOWN: "bad",
    Health.DEGRADED: "warning",
    Health.HEALTHY: "good",
    Health.STOPPED: "good",
}
"""The value of `state.level` in --json for each state."""


class Fact(NamedTuple):
    """A labelled line of the summary. `critical` marks one that needs attention."""

    label: str
    text: str
    critical: bool = False


class State(NamedTuple):
    """The cluster's overall health. `level` is "good", "warning" or "bad"."""

    level: str
    text: str


class Table(NamedTuple):
    """A titled table of text cells."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[str]]


def printable(text: str) -> str:
    """Replace control characters with "?", because names chosen by clients could contain terminal escapes."""
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else "?" for letter in text)


def headline(reading: Reading) -> str:
    """Return the title line: cluster name, transport, ring id, member count and time."""
    moment = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(reading.clock))
    ring = f"  ring {reading.ring_id.nodeid}.{reading.ring_id.seq:x}" if reading.ring_id.seq else ""
    return printable(
        f"{reading.cluster or 'cluster'} ({reading.transport}){ring}  "
        f"{len(reading.members)} of {len(reading.nodes)} nodes  {moment}"
    )


def state(reading: Reading) -> State:
    """Return the health model's verdict with the level that --json gives for it."""
    return State(LEVELS[reading.health.state], printable(reading.health.summary))


def notes(reading: Reading) -> list[str]:
    """Return what belongs to no service or node: problems, durable state, warnings and failed links."""
    durable = reading.health.durable
    found = [f"{problem.reason} {_step(problem)}" for problem in reading.health.problems]
    if durable.state not in (Health.HEALTHY, Health.STOPPED):
        found.append(" ".join(filter(None, (durable.reason, _step(durable)))))
    members = {node.nodeid for node in reading.members}
    down = [link for link in reading.links if not link.connected and link.nodeid in members]
    if down and all(notice.kind != NoticeKind.LINK_DOWN for notice in reading.health.notices):
        names = [f"{link.number} to {reading.label(link.nodeid)}" for link in down]
        found.append(f"Link down: {abbreviate(names)}")
    return [printable(note) for note in (*found, *reading.health.warnings)]


def _step(entry: ServiceHealth | NodeHealth | DurableHealth | Problem) -> str:
    risk = " (this can lose data)" if entry.may_lose_data else ""
    return f"Next step{risk}: {entry.next_step}" if entry.next_step else ""


def worst_first(health: ClusterHealth) -> list[ServiceHealth]:
    """Return the services, those that need attention first, and otherwise in the model's order."""
    return sorted(health.services, key=lambda service: -service.state.severity)


def counts(health: ClusterHealth) -> str:
    """Return the number of services in each state, such as "1 failed, 20 healthy"."""
    found = Counter(service.shown_state for service in worst_first(health))
    return ", ".join(f"{number} {state}" for state, number in found.items()) or "none in amf.conf"


def quorum_fact(reading: Reading) -> Fact:
    """Return the summary line for quorum and votes."""
    text = "yes" if reading.quorate else "NO, activity is blocked"
    votes = reading.votes
    if votes is None:
        text += f"  ({reading.provider or 'no provider'})"
    else:
        flags = " ".join(
            flag.name.lower() for flag in InfoFlag if flag.name and votes.flags & flag & ~InfoFlag.QUORATE
        )
        text += f"  {votes.total_votes} of {votes.expected_votes} votes, {votes.quorum} needed  {flags}"
    return Fact("quorate", text.rstrip(), not reading.quorate)


def traffic_facts(reading: Reading, rates: Rates | None) -> list[Fact]:
    """Return the summary lines for the token, message rates and membership changes."""
    counters = reading.counters
    silence = counters["time_since_token_last_received"]
    if rates is None:
        return [Fact("token", f"last received {silence} ms ago")]
    rotation = "not rotating" if rates.rotation is None else f"rotation time {rates.rotation:.2f} ms"
    facts = [
        Fact("token", f"{rotation}, last received {silence} ms ago", rates.rotation is None),
        Fact("messages/s", f"{rates.received:.0f} received, {rates.sent:.0f} sent"),
        Fact(
            "retransmits",
            f"{rates.retransmitted:.1f}/s, {counters['mcast_retx']} in total; dropped {rates.dropped:.1f}/s",
            rates.retransmitted > 0,
        ),
        Fact(
            "ring",
            f"{counters['gather_entered']} membership changes, {counters['operational_token_lost']} token"
            " losses",
        ),
    ]
    if counters["firewall_enabled_or_nic_failure"]:
        facts.append(Fact("network", "frames are sent but none are received; check the firewall", True))
    return facts


def facts(reading: Reading) -> list[Fact]:
    """Return the summary lines: the cluster's health, its warnings and quorum."""
    health = reading.health
    is_bad = state(reading).level == "bad" and health.shown_state == health.state
    warnings = [Fact("warning", note, True) for note in notes(reading)]
    return [Fact("state", printable(health.shown_summary), is_bad), *warnings, quorum_fact(reading)]


def event_line(event: Event) -> str:
    """Format an event with its time of day."""
    moment = time.strftime("%H:%M:%S", time.localtime(event.clock))
    return f"{moment} {printable(event.text)}"


def node_rows(timeline: Timeline) -> list[tuple[str, ...]]:
    """Return a row matching NODE_COLUMNS for each node."""
    if timeline.now is None:
        return []
    states = {node.nodeid: node.state.value for node in timeline.now.health.nodes}
    return [_node_row(node, states.get(node.nodeid, ""), timeline) for node in timeline.now.nodes]


def _node_row(node: Node, state: str, timeline: Timeline) -> tuple[str, ...]:
    departure = timeline.departures.get(node.nodeid)
    why = ""
    if departure is not None:
        why = f"{departure.reason} {time.strftime('%H:%M:%S', time.localtime(departure.clock))}"
    elif node.status == "left":
        why = "unknown (left before monitoring started)"
    name = printable(f"{node.label} (local)" if node.local else node.label)
    votes = "" if node.votes is None else str(node.votes)
    return (str(node.nodeid), name, state, node.status, votes, str(node.joins), " ".join(node.addresses), why)


def link_rows(timeline: Timeline) -> list[tuple[str, ...]]:
    """Return a row matching LINK_COLUMNS for each link, failed links first."""
    reading = timeline.now
    if reading is None:
        return []
    links = sorted(reading.links, key=lambda link: link.connected)
    return [_link_row(link, reading, timeline.losses(link)) for link in links]


def _link_row(link: Link, reading: Reading, losses: tuple[int, int]) -> tuple[str, ...]:
    return (
        str(link.number),
        printable(reading.label(link.nodeid)),
        printable(link.address),
        "up" if link.connected else "down",
        f"{link.latency:.2f}",
        f"{losses[0]} of {losses[1]}",
        str(link.down),
        str(link.mtu),
    )


def client_rows(timeline: Timeline, most: int | None = None) -> list[tuple[str, ...]]:
    """Return rows matching CLIENT_COLUMNS for the `most` busiest clients."""
    return [
        (
            printable(client.program),
            str(client.pid),
            client.service,
            f"{rate:.0f}",
            str(client.requests),
            str(client.events),
            str(client.queued),
            str(client.refused),
        )
        for client, rate in timeline.busiest()[:most]
    ]


def service_rows(reading: Reading) -> list[tuple[str, ...]]:
    """Return a row matching SERVICE_COLUMNS for each service, those that need attention first."""
    rows = (
        (
            service.name,
            service.shown_state,
            " ".join(service.active),
            " ".join(service.standby),
            ago(reading.clock - service.since) if service.since else "",
        )
        for service in worst_first(reading.health)
    )
    return [tuple(map(printable, row)) for row in rows]


def advice(entry: ServiceHealth | NodeHealth) -> list[str]:
    """Return the lines with the reason for a service's or a node's state, and the next step."""
    lines = [f"{entry.name}: {entry.reason}"] if entry.reason else []
    if entry.next_step:
        lines.append(f"  {_step(entry)}")
    return [printable(line) for line in lines]


def lock_rows(reading: Reading) -> list[tuple[str, ...]]:
    """Return a row matching LOCK_COLUMNS for each holder and waiter of a contended lock."""
    return [
        (
            shown(lock.name),
            lock.mode.name.lower(),
            printable(reading.label(lock.node)),
            str(lock.pid),
            "waiting" if lock.waits else "orphan" if lock.left_behind else "held",
            ago(reading.clock - lock.since),
        )
        for lock in reading.waiting.locks
    ]


def queue_rows(reading: Reading) -> list[tuple[str, ...]]:
    """Return a row matching QUEUE_COLUMNS for each non-empty queue."""
    return [
        (
            shown(queue.name),
            printable(reading.label(queue.node)) if queue.node else "nobody",
            str(queue.pid) if queue.node else "",
            str(queue.status.messages),
            ago(reading.clock - (queue.oldest or reading.clock)),
        )
        for queue in reading.waiting.queues
    ]


def more_tables(reading: Reading) -> list[Table]:
    """Return the non-empty tables of locks and queues. A title's first word is its JSON key."""
    tables = [
        Table("locks with waiters", LOCK_COLUMNS, lock_rows(reading)),
        Table("messages waiting in queues", QUEUE_COLUMNS, queue_rows(reading)),
    ]
    return [table for table in tables if table.rows]


def plain(timeline: Timeline) -> str:
    """Format the whole status as plain text."""
    reading = timeline.now
    if reading is None:
        return "".join(f"{event_line(event)}\n" for event in collapse_repeats(timeline.events, time.time()))
    lines = [headline(reading), *map(_fact_line, facts(reading))]
    if reading.health.services:
        lines += ["", f"services: {counts(reading.health)}", *_table(SERVICE_COLUMNS, service_rows(reading))]
        lines += [line for service in worst_first(reading.health) for line in advice(service)]
    lines += ["", *_table(NODE_COLUMNS, node_rows(timeline))]
    lines += [line for node in reading.health.nodes for line in advice(node)]
    if reading.links:
        lines += ["", *_table(LINK_COLUMNS, link_rows(timeline))]
    for table in more_tables(reading):
        lines += ["", table.title, *_table(table.columns, table.rows)]
    lines += [
        "",
        f"clients: {reading.connections} connections",
        *_table(CLIENT_COLUMNS, client_rows(timeline)),
    ]
    lines += ["", "events", *map(event_line, collapse_repeats(timeline.events, reading.clock))]
    lines += ["", *map(_fact_line, traffic_facts(reading, timeline.rates()))]
    return "".join(f"{line.rstrip()}\n" for line in lines)


def _fact_line(fact: Fact) -> str:
    return f"{fact.label + ':':12} {fact.text}"


def _table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    return aligned(columns, rows, right=NUMERIC)


def as_json(timeline: Timeline) -> dict[str, object]:
    """Return the status for JSON. Times are Unix times, and rates are null until the second reading."""
    reading = timeline.now
    if reading is None:
        return {"executive": False, "events": _json_events(timeline)}
    rates = timeline.rates()
    votes = reading.votes
    roles = [
        dict(zip(JSON_ROLE_KEYS, map(printable, row), strict=True))
        for row in amf_rows(reading.waiting.services, reading.clock, reading.health)
    ]
    return {
        "executive": True,
        "time": reading.clock,
        "cluster": reading.cluster,
        "transport": reading.transport,
        "ring_id": {"nodeid": reading.ring_id.nodeid, "seq": reading.ring_id.seq},
        "quorate": reading.quorate,
        "state": state(reading)._asdict(),
        "health": reading.health.as_json(),
        "votes": None
        if votes is None
        else {
            "total": votes.total_votes,
            "expected": votes.expected_votes,
            "quorum": votes.quorum,
            "flags": [flag.name.lower() for flag in InfoFlag if flag.name and votes.flags & flag],
        },
        "nodes": [_json_node(node, timeline) for node in reading.nodes],
        "links": [_json_link(link, timeline) for link in reading.links],
        "rates": None
        if rates is None
        else {
            "seconds": rates.seconds,
            "token_rotation_ms": rates.rotation,
            "messages_received": rates.received,
            "messages_sent": rates.sent,
            "retransmits": rates.retransmitted,
            "dropped": rates.dropped,
        },
        "counters": dict(reading.counters),
        **({"services": roles} if roles else {}),
        **{table.title.split()[0]: _json_table(table) for table in more_tables(reading)},
        "connections": reading.connections,
        "clients": [
            {
                "program": client.program,
                "pid": client.pid,
                "service": client.service,
                "requests": client.requests,
                "requests_per_second": rate,
                "events": client.events,
                "queued": client.queued,
                "refused": client.refused,
            }
            for client, rate in timeline.busiest()
        ],
        "events": _json_events(timeline),
    }


def _json_table(table: Table) -> list[dict[str, str]]:
    rows = [dict(zip(table.columns, row, strict=True)) for row in table.rows]
    if table.columns == LOCK_COLUMNS:
        return [row | {"state": JSON_LOCK_STATES[row["state"]]} for row in rows]
    return rows


def _json_node(node: Node, timeline: Timeline) -> dict[str, object]:
    departure = timeline.departures.get(node.nodeid)
    return {
        "nodeid": node.nodeid,
        "name": node.name,
        "local": node.local,
        "status": node.status,
        "addresses": list(node.addresses),
        "joins": node.joins,
        "votes": node.votes,
        "left": None if departure is None else {"time": departure.clock, "why": departure.reason},
    }


def _json_link(link: Link, timeline: Timeline) -> dict[str, object]:
    lost, pings = timeline.losses(link)
    return {
        "nodeid": link.nodeid,
        "link": link.number,
        "address": link.address,
        "connected": link.connected,
        "latency_ms": link.latency,
        "pings": pings,
        "pings_lost": lost,
        "down_count": link.down,
        "mtu": link.mtu,
    }


def _json_events(timeline: Timeline) -> list[dict[str, object]]:
    return [
        {"time": event.clock, "text": event.text, "grave": event.critical}
        for event in timeline.events
    ]
