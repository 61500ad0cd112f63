"""Write the part's results as Markdown tables."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from tests.bench.plan import BEFORE, NODES, OURS, PREVIOUS, REDIS, Part
from tests.bench.rounds import Measured
from tests.bench.trips.calls import CALLS, Call, Driver, Target

PEER = "peer"
NAMES = {REDIS: "Redis", PREVIOUS: "the previous release"}
COLUMNS = {
    (Driver.PYTHON, Driver.QUEUE_C, Driver.GRPC): {
        "rate": "Per second",
        "cpu": "CPU µs",
        "rotations": "Rotations",
        "messages": "Ordered messages",
    },
    (Driver.COROSYNC_C,): {"rate": "Per second", "daemons_cpu": "CPU µs in the daemon"},
    (Driver.AISCTL,): {"seconds": "Seconds", "cpu": "CPU µs"},
}
"""The figures in the table of each kind of call."""
COUNTS = ("rotations", "messages")


def tables(measured: Measured) -> Iterator[str]:
    """Yield the lines of the tables. Each cell has the medians of all systems that have its figure."""
    records = [record for record in measured.records if record.part is Part.TRIPS]
    names, found = {record.point for record in records}, {record.ring for record in records}
    kinds = [kind for kind in (OURS, BEFORE, PREVIOUS) if kind in found]
    kinds += [PEER] if found - set(kinds) else []
    if records:
        yield from (f"The figures in a cell are those of {' / '.join(kinds)}.", "")
    for drivers, columns in COLUMNS.items():
        if calls := [call for call in CALLS if call.driver in drivers and call.name in names]:
            yield f"| Call | Peer | {' | '.join(columns.values())} | Goal | Result |"
            yield f"|---|---|{'--:|' * len(columns)}---|---|"
            yield from (_row(measured, call, kinds, list(columns)) for call in calls)
            yield ""


def _row(measured: Measured, call: Call, kinds: Sequence[str], figures: Sequence[str]) -> str:
    cells = [call.name, NAMES.get(call.peer, call.peer)]
    for figure in figures:
        medians = (_median(measured, call, call.peer if kind == PEER else kind, figure) for kind in kinds)
        cells.append(" / ".join(_number(one, figure) for one in medians if one is not None))
    cells.append("; ".join(_goal(call, target) for target in call.targets))
    cells.append("; ".join(_result(measured, call, target) for target in call.targets))
    return f"| {' | '.join(cells)} |"


def _median(measured: Measured, call: Call, kind: str, figure: str) -> float | None:
    spread = measured.spread(kind, NODES, Part.TRIPS, call.name, figure)
    return spread.median if spread else None


def _number(value: float, figure: str) -> str:
    if figure in COUNTS and value >= 1:
        return f"{value:.1f}"
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 10 else f"{value:.2f}"


def _compared(call: Call, target: Target) -> Call:
    """Return the call whose figure is the base of the target's ratio."""
    operation = target.operation or call.operation
    return next(one for one in CALLS if (one.operation, one.size) == (operation, call.size))


def _goal(call: Call, target: Target) -> str:
    if not target.base:
        return f"{target.goal} {target.figure}"
    base = _compared(call, target).title if target.operation else NAMES.get(target.base, target.base)
    return f"{'rate' if target.figure == 'rate' else 'CPU time'} {target.goal} of {base}"


def _result(measured: Measured, call: Call, target: Target) -> str:
    """Return the figure or the ratio that the goal bounds, and whether it is reached."""
    value = _median(measured, call, OURS, target.figure)
    base = _median(measured, _compared(call, target), target.base, target.figure) if target.base else 1.0
    if value is None or not base:
        return "not measured"
    # A count includes the few messages and rotations that the daemons need for themselves.
    digits = 1 if target.figure in COUNTS else 2
    result = round(value / base, digits)
    return f"{result:.{digits}f}, {'reached' if target.goal.reached(result) else '**missed**'}"
