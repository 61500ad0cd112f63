"""Write the benchmark results as Markdown, JSON and SVG."""

from __future__ import annotations

import json
import os
import platform
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from aisexec_tools.bench.figures import Spread
from tests.bench import hot_standby, others, services
from tests.bench.charts import picture
from tests.bench.counts import GROUPS
from tests.bench.library_rows import (
    asyncio_rows,
    call_rows,
    durable_job_rows,
    everyday_rows,
    fixed_cost_rows,
    slowest_cluster_rows,
    stream_rows,
)
from tests.bench.plan import (
    BEFORE,
    ETCD,
    FLOOR,
    KEEPALIVED,
    NODES,
    OURS,
    PACEMAKER,
    PREVIOUS,
    STOCK,
    Effort,
    Part,
    points,
)
from tests.bench.rounds import Measured
from tests.bench.rows import (
    Row,
    address_rows,
    change_rows,
    check_rows,
    copy_rows,
    durable_rows,
    floor_rows,
    knet_rows,
    line_rows,
    rolling_rows,
    rows,
    sealed_rows,
    service_rows,
    session_rate_rows,
    session_wait_rows,
    summary_rows,
    unit_rows,
)
from tests.bench.systems import etcd_version
from tests.bench.trips.tables import tables as trip_tables

COUNTS = {
    "rotations": ["rotations"],
    "datagrams": ["datagrams"],
    "wake-ups": [f"{group}_wakeups" for group in GROUPS],
    "CPU µs": [f"{group}_cpu" for group in GROUPS],
}
"""The figures in each column of counts."""
COUNTS_LEGEND = f"Counts are for one operation. Wake-ups and CPU time are those of all {' / '.join(GROUPS)}."


def number(value: float) -> str:
    """Format a number with three significant digits, or as an integer with separators from 100 on."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def cell(spread: Spread) -> str:
    """Format a median, followed by the range in brackets."""
    if len(spread.values) == 1:
        return number(spread.median)
    return f"{number(spread.median)} ({number(spread.least)}-{number(spread.most)})"


def markdown(measured: Measured, machine: Mapping[str, object], *, brief: bool = False) -> str:
    """Return the Markdown report. A brief one has only the summary, if any of its rows was measured."""
    lines = [
        "# aisexec compared with stock corosync and other systems",
        "",
        *(f"* {key}: {value}" for key, value in machine.items()),
        "",
        "Medians of all rounds, in brackets the extremes.",
        "",
    ]
    if verdicts := list(_verdicts(measured)):
        lines += ["## etcd's performance check", "", *verdicts, ""]
    if found := list(check_rows(measured)):
        lines += [*table(ETCD, OURS, found), ""]
    if summary := list(_summary(measured)):
        lines += ["## Summary", "", COUNTS_LEGEND, "", *summary, ""]
    if found := [row for _, row in summary_rows(measured) if row.before]:
        lines += [*table("peer", OURS, found), ""]
    if found := list(change_rows(measured)):
        lines += ["## Changes from the other checkout", "", *table(BEFORE, OURS, found), ""]
    if found := list(floor_rows(measured)):
        lines += ["## CPG compared with the floor", "", *table(FLOOR, OURS, found), ""]
    if found := list(unit_rows(measured)):
        lines += ["## Many units compared with Pacemaker", "", *table(PACEMAKER, OURS, found), ""]
    if found := list(rolling_rows(measured)):
        lines += ["## Rolling commands compared with one move", "", *table("move", "rolling", found), ""]
    if found := list(session_wait_rows(measured)):
        few, many = (f"{count:,} sessions" for count in (hot_standby.FEW, hot_standby.MANY))
        lines += ["## Takeover by a hot standby", "", *table(few, many, found), ""]
    if found := list(session_rate_rows(measured)):
        lines += ["## Durable sessions compared with the previous release", ""]
        lines += [*table(PREVIOUS, OURS, found), ""]
    if not (brief and summary):
        lines += _details(measured, machine)
    lines += ["## Problems", "", *(f"* {problem}" for problem in measured.problems or ["none"])]
    return "\n".join(lines) + "\n"


def _details(measured: Measured, machine: Mapping[str, object]) -> list[str]:
    lines = []
    if found := list(knet_rows(measured)):
        lines += ["## Transport knet with aes256 and sha256", "", *table(STOCK, OURS, found), ""]
    if found := list(rows(measured)):
        lines += [f"## Transport {machine.get('transport')}, not encrypted", "", *table(STOCK, OURS, found)]
        lines += ["", *_shares(measured), ""]
    if sealed := list(sealed_rows(measured)):
        lines += ["## With and without encryption", "", *table("secauth: off", "secauth: on", sealed), ""]
    if found := list(address_rows(measured)):
        lines += ["## Virtual IPs compared with keepalived", "", *table(KEEPALIVED, OURS, found), ""]
    if found := list(durable_rows(measured)):
        lines += ["## Durable state compared with etcd", "", *table(ETCD, OURS, found), ""]
    if found := list(durable_job_rows(measured)):
        lines += ["## Durable jobs", "", *table("peer", OURS, found), ""]
    if found := list(line_rows(measured)):
        lines += ["## Lines with delay or loss", "", *table("peer", OURS, found), ""]
    if found := list(fixed_cost_rows(measured)):
        lines += ["## CPU time compared with the previous release", "", *table(PREVIOUS, OURS, found), ""]
    if found := list(slowest_cluster_rows(measured)):
        lines += ["## The slowest fresh cluster", "", *table("all", "slowest", found), ""]
    if found := list(asyncio_rows(measured)):
        lines += ["## libais under asyncio", "", *table("counterpart", "call", found), ""]
    if found := list(stream_rows(measured)):
        lines += ["## CPG throughput by client library", "", *table(STOCK, OURS, found), ""]
    if found := list(call_rows(measured)):
        lines += ["## Python clients", "", *table("peer", OURS, found), ""]
    if found := list(everyday_rows(measured)):
        lines += ["## Everyday operations on encrypted knet", "", *table("base", OURS, found), ""]
    if found := list(trip_tables(measured)):
        lines += ["## Single calls on encrypted knet", "", *found]
    if found := list(service_rows(measured)):
        few, many = (f"{count} services" for count in services.COUNTS)
        lines += ["## AMF's CPU time in the simulator", "", *table(few, many, found), ""]
    if found := list(copy_rows(measured)):
        lines += ["## Copies of a payload", "", *table(PREVIOUS, OURS, found), ""]
    if found := list(_bystanders(measured)):
        lines += ["## Bystanders of a heavy program", "", *found, ""]
    if found := list(_others(measured)):
        lines += ["## Queues and locks compared with other systems", "", *found, ""]
    if found := list(_all_counts(measured)):
        lines += ["## The work for each operation", "", COUNTS_LEGEND, "", *found, ""]
    return lines


def _verdicts(measured: Measured) -> Iterator[str]:
    """Yield the table of etcdctl's results. A system passes if it has passed in most rounds."""
    runs = dict.fromkeys((one.point, one.ring) for one in measured.records if one.part is Part.CHECK)
    if runs:
        yield "| | system | verdict | writes/s | slowest write (s) | standard deviation (s) | failed writes |"
        yield "|---|---|---|--:|--:|--:|--:|"
    for name, kind in sorted(runs, key=lambda run: run[0], reverse=True):
        passed, *spreads = (
            measured.spread(kind, NODES, Part.CHECK, name, figure)
            for figure in ("passed", "rate", "slowest", "stddev", "errors")
        )
        count, rounds = int(sum(passed.values)), len(passed.values)
        verdict = f"{'PASS' if 2 * count > rounds else 'FAIL'} ({count} of {rounds} passed)"
        yield f"| {' | '.join([name, kind, verdict, *map(cell, spreads)])} |"


def _summary(measured: Measured) -> Iterator[str]:
    """Yield the table of the targets, with aisexec's counts."""
    if found := list(summary_rows(measured)):
        yield f"| | unit | peer | its figure | {OURS} | ratio | goal | reached | {' | '.join(COUNTS)} |"
        yield f"|---|---|---|--:|--:|--:|--:|---|{'--:|' * len(COUNTS)}"
    for target, row in found:
        cells = [row.name, row.unit, target.peer, cell(row.base), cell(row.ours), times(row.ratio)]
        cells += [str(row.goal), row.verdict, *_counts(measured, OURS, NODES, target.part, target.run)]
        yield f"| {' | '.join(cells)} |"


def _all_counts(measured: Measured) -> Iterator[str]:
    """Yield the table of the counts of all runs and systems."""
    runs: dict[tuple[int, Part, str], dict[str, None]] = {}
    for record in measured.records:
        if "daemons_cpu" in record.figures and record.part is not Part.TRIPS:
            runs.setdefault((record.nodes, record.part, record.point), {})[record.ring] = None
    if runs:
        yield f"| part | run | nodes | system | per second | {' | '.join(COUNTS)} |"
        yield f"|---|---|--:|---|--:|{'--:|' * len(COUNTS)}"
    for (nodes, part, name), kinds in runs.items():
        for kind in kinds:
            rate = measured.spread(kind, nodes, part, name, "rate")
            cells = [part, name, str(nodes), kind, cell(rate) if rate else ""]
            yield f"| {' | '.join([*cells, *_counts(measured, kind, nodes, part, name)])} |"


def _counts(measured: Measured, kind: str, nodes: int, part: Part, name: str) -> Iterator[str]:
    for figures in COUNTS.values():
        spreads = [measured.spread(kind, nodes, part, name, figure) for figure in figures]
        yield " / ".join(number(one.median) if one else "-" for one in spreads) if any(spreads) else ""


def table(base: str, ours: str, found: Sequence[Row]) -> Iterator[str]:
    """Yield a Markdown table, with extra columns if another checkout was measured."""
    compared = any(row.before for row in found)
    heads = ["", "unit", base, ours, "ratio", "goal", "reached"]
    heads += [BEFORE, f"{OURS}/{BEFORE}"] if compared else []
    yield f"| {' | '.join(heads)} |"
    yield f"|---|---|--:|--:|--:|--:|---|{'--:|--:|' if compared else ''}"
    for row in found:
        cells = [row.name, row.unit, cell(row.base), cell(row.ours), times(row.ratio)]
        cells += [str(row.goal or ""), row.verdict]
        if compared:
            cells += [cell(row.before) if row.before else "", times(row.change)]
        yield f"| {' | '.join(cells)} |"


def times(ratio: float | None) -> str:
    """Format a ratio, or return "" if there is none."""
    return "" if ratio is None else f"{ratio:.2f}"


def stored(base: str, ours: str, row: Row) -> dict[str, object]:
    """Return a row as a JSON object."""
    return {
        "name": row.name,
        "unit": row.unit,
        base: row.base.median,
        ours: row.ours.median,
        "ratio": row.ratio,
        "goal": str(row.goal) if row.goal else None,
        "reached": row.verdict or None,
        BEFORE: row.before.median if row.before else None,
        "change": row.change,
    }


def _bystanders(measured: Measured) -> Iterator[str]:
    columns = {
        "seconds": "took, s", "step": "longest step, s", "third_step": "on node 3, s", "pause": "pause, s",
        "put": "longest put, s", "gateway_put": "through the gateway, s", "gateway_renewal": "renewal, s",
        "losses": "losses", "stops": "stopped services", "rings": "new rings", "megabytes": "daemon, MiB",
        "load": "load",
    }  # fmt: skip
    records = [record for record in measured.records if record.part is Part.BYSTANDERS]
    if records:
        yield f"| work | system | {' | '.join(columns.values())} |"
        yield f"|---|---|{'--:|' * len(columns)}"
    for record in records:
        known = record.figures
        figures = (f"{round(known[name], 3):g}" if name in known else "" for name in columns)
        yield f"| {record.point} | {record.ring} | {' | '.join(figures)} |"


def _others(measured: Measured) -> Iterator[str]:
    """Yield the table of queues and locks, with a column for each system measured."""
    records = [record for record in measured.records if record.part is Part.OTHERS]
    kinds = list(dict.fromkeys(record.ring for record in records))
    if not kinds:
        return
    yield f"| | unit | {' | '.join(kinds)} |"
    yield f"|---|---|{'--:|' * len(kinds)}"
    for point in dict.fromkeys(record.point for record in records):
        for figure, unit in others.UNITS.items():
            spreads = [measured.spread(kind, NODES, Part.OTHERS, point, figure) for kind in kinds]
            if any(spreads):
                cells = (cell(spread) if spread else "" for spread in spreads)
                yield f"| {point} | {unit} | {' | '.join(cells)} |"


def _shares(measured: Measured) -> Iterator[str]:
    """Yield the table of CPU shares. "Everything else" is kernel work outside processes, and other programs.
    """
    yield "## CPU usage"
    yield ""
    yield "Percent of all cores: daemons / clients / everything else / idle."
    yield ""
    yield "| | corosync | aisexec |"
    yield "|---|---|---|"
    for part in (Part.ONE, Part.ALL, Part.LATENCY):
        for point in points(part):
            cells = [_share(measured, ring, part, point.name) for ring in (STOCK, OURS)]
            if all(cells):
                yield f"| {point.name} | {' | '.join(cells)} |"


def _share(measured: Measured, ring: str, part: Part, point: str) -> str:
    names = ("executives_share", "clients_share", "machine_share")
    spreads = [measured.spread(ring, NODES, part, point, name) for name in names]
    if None in spreads:
        return ""
    executives, clients, machine = (spread.median for spread in spreads if spread is not None)
    other = max(0.0, machine - executives - clients)
    shares = (executives, clients, other, max(0.0, 1 - machine))
    return " / ".join(f"{share:.0%}" for share in shares)


def machine() -> dict[str, object]:
    """Return a description of the machine and the software versions."""
    cpu = next(
        (
            line.partition(":")[2].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ),
        platform.machine(),
    )
    corosync = subprocess.run(["corosync", "-v"], capture_output=True, text=True, check=False).stdout
    return {
        "time": time.strftime("%Y-%m-%d %H:%M:%S %z"),
        "machine": f"{len(os.sched_getaffinity(0))} cores, {cpu}",
        "kernel": platform.release(),
        "Python": platform.python_version(),
        "corosync": corosync.splitlines()[0] if corosync else "unknown",
        "etcd": ".".join(map(str, etcd_version())) or "unknown",
        "load at start": " ".join(f"{load:.2f}" for load in os.getloadavg()),
    }


def write(directory: Path, measured: Measured, effort: Effort, described: Mapping[str, object]) -> str:
    """Write bench.json, bench.md and bench.svg, and return the Markdown."""
    directory.mkdir(parents=True, exist_ok=True)
    everything = {
        "machine": dict(described),
        "effort": {**asdict(effort), "parts": sorted(effort.parts)},
        "check": [stored(ETCD, OURS, row) for row in check_rows(measured)],
        "floor": [stored(FLOOR, OURS, row) for row in floor_rows(measured)],
        "summary": [stored(target.peer, OURS, row) for target, row in summary_rows(measured)],
        "knet": [stored(STOCK, OURS, row) for row in knet_rows(measured)],
        "table": [stored(STOCK, OURS, row) for row in rows(measured)],
        "secauth": [stored("off", "on", row) for row in sealed_rows(measured)],
        "durable": [stored(ETCD, OURS, row) for row in durable_rows(measured)],
        "durable_jobs": [stored("peer", OURS, row) for row in durable_job_rows(measured)],
        "lines": [stored("peer", OURS, row) for row in line_rows(measured)],
        "session_waits": [stored("few", "many", row) for row in session_wait_rows(measured)],
        "session_rates": [stored(PREVIOUS, OURS, row) for row in session_rate_rows(measured)],
        "units": [stored(PACEMAKER, OURS, row) for row in unit_rows(measured)],
        "rolling": [stored("move", "rolling", row) for row in rolling_rows(measured)],
        "copies": [stored(PREVIOUS, OURS, row) for row in copy_rows(measured)],
        "fixed_cost": [stored(PREVIOUS, OURS, row) for row in fixed_cost_rows(measured)],
        "slowest_cluster": [stored("all", "slowest", row) for row in slowest_cluster_rows(measured)],
        "asyncio": [stored("counterpart", "call", row) for row in asyncio_rows(measured)],
        "libraries": [stored(STOCK, OURS, row) for row in stream_rows(measured)],
        "calls": [stored("peer", OURS, row) for row in call_rows(measured)],
        "everyday": [stored("base", OURS, row) for row in everyday_rows(measured)],
        "problems": measured.problems,
        "records": [asdict(record) for record in measured.records],
    }
    text = markdown(measured, described, brief=effort.summary)
    (directory / "bench.json").write_text(json.dumps(everything, indent=1, default=str) + "\n")
    (directory / "bench.md").write_text(text)
    (directory / "bench.svg").write_text(picture(measured))
    return text
