"""The picture of aisexec-top as rows of words: what the screen, plain text and JSON are made of."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from aisexec_ipc import state_keys
from libais.votequorum import InfoFlag

from ..amf.status import DEGRADED, DOWN, HEAD, ago, health, ill, in_words
from ..amf.status import service_rows as amf_rows
from ..tables import shown
from .state import Link, Node, Reading
from .story import Happening, Rates, Story, told_once

NODE_COLUMNS = ("id", "node", "state", "votes", "joins", "addresses", "why and since when")
LINK_COLUMNS = ("link", "to", "address", "link state", "latency ms", "pings lost", "went down", "mtu")
CLIENT_COLUMNS = ("program", "pid", "service", "requests/s", "requests", "events", "waiting", "refused")
SERVICE_COLUMNS = tuple(word.lower() for word in HEAD)
LOCK_COLUMNS = ("lock", "mode", "on", "pid", "state", "since")
QUEUE_COLUMNS = ("queue", "read on", "pid", "messages", "oldest")
NUMERIC = frozenset(
    {"id", "votes", "joins", "pid", "link", "messages", "oldest", *LINK_COLUMNS[4:], *CLIENT_COLUMNS[3:]}
)
"""Columns that are aligned to the right."""


NAMED_MAX: Final = 3
"""Nodes or links in one sentence."""


class Fact(NamedTuple):
    """A label and what there is to say about it; grave: it needs attention."""

    label: str
    text: str
    grave: bool = False


class State(NamedTuple):
    """level: good, warning or bad."""

    level: str
    text: str


class Table(NamedTuple):
    """Rows of words under their headings."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[str]]


def printable(text: str) -> str:
    """Names are somebody else's choice: what would steer the terminal becomes a question mark."""
    return "".join(letter if letter.isprintable() else "?" for letter in text)


def headline(reading: Reading) -> str:
    """Cluster, time and the size of the ring."""
    moment = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(reading.clock))
    ring = f"  ring {reading.ring_id.nodeid}.{reading.ring_id.seq:x}" if reading.ring_id.seq else ""
    return printable(
        f"{reading.cluster or 'cluster'} ({reading.transport}){ring}  "
        f"{len(reading.members)} of {len(reading.nodes)} nodes  {moment}"
    )


def state(story: Story) -> State:
    """Of the cluster, as this node sees it."""
    reading = story.now
    if reading is None:
        return State("bad", "there is no executive on this machine")
    grave, light = list(_grave(reading)), list(_light(reading))
    if not grave and not light:
        return State("good", "all is well")
    return State("bad" if grave else "warning", printable("; ".join([*grave, *light])))


def _grave(reading: Reading) -> Iterator[str]:
    if not reading.quorate:
        yield "no quorum, activity is blocked"
    if reading.awaited:
        yield f"durable state waits for {state_keys.in_words(reading.awaited)}"
    if health(reading.waiting.services) == DOWN:
        yield in_words(reading.waiting.services, DOWN)


def _light(reading: Reading) -> Iterator[str]:
    if reading.disk_error:
        yield f"the disk takes no durable state: {reading.disk_error}"
    missing = [node.label for node in reading.nodes if node.status != "joined"]
    if missing:
        yield f"missing: {_few(missing)}"
    there = {node.nodeid for node in reading.members}
    down = [
        f"{link.number} to {reading.label(link.nodeid)}"
        for link in reading.links
        if not link.connected and link.nodeid in there
    ]
    if down:
        yield f"link down: {_few(down)}"
    if health(reading.waiting.services) == DEGRADED and ill(reading.waiting.services, DEGRADED):
        yield in_words(reading.waiting.services, DEGRADED)


def _few(words: Sequence[str]) -> str:
    more = len(words) - NAMED_MAX
    return ", ".join(words[:NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


def quorum_fact(reading: Reading) -> Fact:
    """Quorate or not, and by which votes."""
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
    """Token and messages."""
    counters = reading.counters
    silence = counters["time_since_token_last_received"]
    if rates is None:
        return [Fact("token", f"last received {silence} ms ago")]
    rotation = "did not come round" if rates.rotation is None else f"comes round in {rates.rotation:.2f} ms"
    facts = [
        Fact("token", f"{rotation}, last received {silence} ms ago", rates.rotation is None),
        Fact("messages/s", f"{rates.received:.0f} received, {rates.sent:.0f} sent"),
        Fact(
            "sent again",
            f"{rates.retransmitted:.1f}/s, {counters['mcast_retx']} so far; dropped {rates.dropped:.1f}/s",
            rates.retransmitted > 0,
        ),
        Fact(
            "ring",
            f"formed {counters['gather_entered']} times anew, token lost "
            f"{counters['operational_token_lost']} times in operation",
        ),
    ]
    if counters["firewall_enabled_or_nic_failure"]:
        facts.append(Fact("network", "sending works, but nothing comes back: firewall?", True))
    return facts


def facts(story: Story, reading: Reading) -> list[Fact]:
    """All that is said in words; the state of the cluster first."""
    level, text = state(story)
    traffic = traffic_facts(reading, story.rates())
    return [Fact("state", text, level == "bad"), quorum_fact(reading), *traffic]


def event_line(happening: Happening) -> str:
    """With the time of day."""
    moment = time.strftime("%H:%M:%S", time.localtime(happening.clock))
    return f"{moment} {printable(happening.text)}"


def node_rows(story: Story) -> list[tuple[str, ...]]:
    """A row for each node, in the order of NODE_COLUMNS."""
    return [_node_row(node, story) for node in story.now.nodes] if story.now else []


def _node_row(node: Node, story: Story) -> tuple[str, ...]:
    departure = story.departures.get(node.nodeid)
    why = ""
    if departure is not None:
        why = f"{departure.reason} {time.strftime('%H:%M:%S', time.localtime(departure.clock))}"
    elif node.status == "left":
        why = "while nobody watched"
    name = printable(f"{node.label} (local)" if node.local else node.label)
    votes = "" if node.votes is None else str(node.votes)
    return (str(node.nodeid), name, node.status, votes, str(node.joins), " ".join(node.addresses), why)


def link_rows(story: Story) -> list[tuple[str, ...]]:
    """A row for each link, those that are down first, in the order of LINK_COLUMNS."""
    reading = story.now
    if reading is None:
        return []
    links = sorted(reading.links, key=lambda link: link.connected)
    return [_link_row(link, reading, story.losses(link)) for link in links]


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


def client_rows(story: Story, most: int | None = None) -> list[tuple[str, ...]]:
    """A row for each program and service it uses, in the order of CLIENT_COLUMNS; for the busiest `most`."""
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
        for client, rate in story.busiest()[:most]
    ]


def service_rows(reading: Reading) -> list[tuple[str, ...]]:
    """What AMF runs where, in the order of SERVICE_COLUMNS; as aisexec-amf shows it."""
    rows = amf_rows(reading.waiting.services, reading.clock)
    return [tuple(map(printable, row)) for row in rows]


def lock_rows(reading: Reading) -> list[tuple[str, ...]]:
    """Locks that somebody waits for, in the order of LOCK_COLUMNS."""
    return [
        (
            shown(lock.name),
            lock.mode.name.lower(),
            printable(reading.label(lock.node)),
            str(lock.pid),
            "waits" if lock.waits else "left it behind" if lock.left_behind else "has it",
            ago(reading.clock - lock.since),
        )
        for lock in reading.waiting.locks
    ]


def queue_rows(reading: Reading) -> list[tuple[str, ...]]:
    """Queues with messages, in the order of QUEUE_COLUMNS."""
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
    """Of services above the ring; without those that have nothing to show."""
    tables = [
        Table("services", SERVICE_COLUMNS, service_rows(reading)),
        Table("locks that somebody waits for", LOCK_COLUMNS, lock_rows(reading)),
        Table("messages that wait in queues", QUEUE_COLUMNS, queue_rows(reading)),
    ]
    return [table for table in tables if table.rows]


def plain(story: Story) -> str:
    """The whole picture as text without colours."""
    reading = story.now
    if reading is None:
        return "".join(f"{event_line(happening)}\n" for happening in told_once(story.happenings, time.time()))
    lines = [headline(reading), *(f"{fact.label + ':':12} {fact.text}" for fact in facts(story, reading))]
    lines += ["", *_table(NODE_COLUMNS, node_rows(story))]
    if reading.links:
        lines += ["", *_table(LINK_COLUMNS, link_rows(story))]
    for table in more_tables(reading):
        lines += ["", table.title, *_table(table.columns, table.rows)]
    lines += ["", f"clients: {reading.connections} connections", *_table(CLIENT_COLUMNS, client_rows(story))]
    lines += ["", "events", *map(event_line, told_once(story.happenings, reading.clock))]
    return "".join(f"{line.rstrip()}\n" for line in lines)


def _table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    widths = [max(len(cell) for cell in column) for column in zip(columns, *rows, strict=True)]
    return [
        "  ".join(
            cell.rjust(width) if column in NUMERIC else cell.ljust(width)
            for column, cell, width in zip(columns, row, widths, strict=True)
        )
        for row in (columns, *rows)
    ]


def as_json(story: Story) -> dict[str, object]:
    """The same for programs.  Times are seconds since 1970; rates are null before the second reading."""
    reading = story.now
    if reading is None:
        return {"executive": False, "events": _json_events(story)}
    rates = story.rates()
    votes = reading.votes
    return {
        "executive": True,
        "time": reading.clock,
        "cluster": reading.cluster,
        "transport": reading.transport,
        "ring_id": {"nodeid": reading.ring_id.nodeid, "seq": reading.ring_id.seq},
        "quorate": reading.quorate,
        "state": state(story)._asdict(),
        "votes": None
        if votes is None
        else {
            "total": votes.total_votes,
            "expected": votes.expected_votes,
            "quorum": votes.quorum,
            "flags": [flag.name.lower() for flag in InfoFlag if flag.name and votes.flags & flag],
        },
        "nodes": [_json_node(node, story) for node in reading.nodes],
        "links": [_json_link(link, story) for link in reading.links],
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
            for client, rate in story.busiest()
        ],
        "events": _json_events(story),
    }


def _json_table(table: Table) -> list[dict[str, str]]:
    return [dict(zip(table.columns, row, strict=True)) for row in table.rows]


def _json_node(node: Node, story: Story) -> dict[str, object]:
    departure = story.departures.get(node.nodeid)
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


def _json_link(link: Link, story: Story) -> dict[str, object]:
    lost, pings = story.losses(link)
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


def _json_events(story: Story) -> list[dict[str, object]]:
    return [
        {"time": happening.clock, "text": happening.text, "grave": happening.grave}
        for happening in story.happenings
    ]
