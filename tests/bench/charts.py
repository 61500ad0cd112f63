"""Draw the benchmark's charts: throughput, CPU, latency and scaling with the ring size."""

from __future__ import annotations

from aisexec_tools.bench.figures import Spread
from tests.bench.plan import NODES, OURS, STOCK, Part, points
from tests.bench.rounds import Measured
from tests.bench.svg import Chart, Line, document

PERCENTILES = {"p50": "p50", "p99": "p99", "p999": "p99.9"}


def picture(measured: Measured) -> str:
    """Return all charts as one SVG document."""
    both = (STOCK, OURS)
    throughput = [
        over_sizes(measured, ring, part, "megabytes") for part in (Part.KNET, Part.ONE) for ring in both
    ]
    single, curve = points(Part.LATENCY)[0], points(Part.CURVE)[0]
    places = [(ring, where) for ring in both for where in ("self", "remote")]
    charts = [
        Chart("Throughput, one sender", "message size in bytes", "MB/s", throughput),
        Chart(
            "CPU of all daemons, one sender",
            "message size in bytes",
            "seconds per million messages",
            [over_sizes(measured, ring, Part.ONE, "cpu") for ring in both],
        ),
        Chart(
            f"L{single.name[1:]}",
            "percentile",
            "microseconds",
            [percentiles(measured, ring, single.name, where) for ring, where in places],
            labels=tuple(PERCENTILES.values()),
        ),
        Chart(
            f"All sending {curve.size} bytes",
            "nodes on this machine",
            "messages/s",
            [over_nodes(measured, ring, curve.name) for ring in both],
            log_y=False,
        ),
    ]
    return document("aisexec beside stock corosync", charts)


def drawn(name: str, spreads: dict[float, Spread | None]) -> Line:
    """Return a line through the medians with their ranges, skipping zeros, which a log axis cannot show."""
    known = {x: spread for x, spread in spreads.items() if spread is not None and spread.least > 0}
    return Line(
        name,
        [(x, spread.median) for x, spread in known.items()],
        [(spread.least, spread.most) for spread in known.values()],
    )


def over_sizes(measured: Measured, ring: str, part: Part, figure: str) -> Line:
    """Return the line of a figure over the message size."""
    spreads = {
        float(point.size): measured.spread(ring, NODES, part, point.name, figure) for point in points(part)
    }
    return drawn(f"{ring}, encrypted knet" if part == Part.KNET else ring, spreads)


def over_nodes(measured: Measured, ring: str, point: str) -> Line:
    """Return the line of the message rate over the number of nodes."""
    sizes = sorted({record.nodes for record in measured.records if record.part == Part.CURVE})
    spreads = {float(nodes): measured.spread(ring, nodes, Part.CURVE, point, "rate") for nodes in sizes}
    return drawn(ring, spreads)


def percentiles(measured: Measured, ring: str, point: str, where: str) -> Line:
    """Return the line of the latency percentiles at `where`, which is "self" or "remote"."""
    spreads = {
        float(x): measured.spread(ring, NODES, Part.LATENCY, point, f"{where}_{figure}")
        for x, figure in enumerate(PERCENTILES, start=1)
    }
    return drawn(f"{ring}, {where}", spreads)
