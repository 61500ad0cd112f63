"""The phrases that describe failures, durations and findings in a rehearsal's report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from aisexec_tools.sim.rehearsal.failures import Failure, listed
from aisexec_tools.sim.rehearsal.findings import Finding, Problem
from aisexec_tools.sim.rehearsal.fixture import Cause
from aisexec_tools.sim.rehearsal.scenario import Scenario

SETS_SHOWN: Final = 4
"""The limit of failure sets that are listed for one finding."""

Names = Mapping[int, str]


def seconds(number: float) -> str:
    """Format a duration with a precision that suits its size."""
    if number < 0.05:
        return "0 s"
    return (
        f"{number:.1f} s" if number < 10 else f"{number:.0f} s" if number < 120 else f"{number / 60:.0f} min"
    )


def when(scenarios: Sequence[Scenario], names: Names) -> str:
    """Describe the smallest failure sets, as in "alpha or beta dies, or the quorum device is unreachable"."""
    least = min((len(scenario.failures) for scenario in scenarios), default=0)
    scenarios = [scenario for scenario in scenarios if len(scenario.failures) == least]
    found = [*_one_by_one(scenarios, names), *_together(scenarios, names)]
    more = len(found) - SETS_SHOWN
    return ", or ".join(found[:SETS_SHOWN]) + (f", or {more} more like these" if more > 0 else "")


def _one_by_one(scenarios: Sequence[Scenario], names: Names) -> list[str]:
    """Describe the single failures, with one phrase for all nodes that fail in the same way."""
    alike: dict[Failure, list[str]] = {}
    for (failure,) in dict.fromkeys(
        scenario.failures for scenario in scenarios if len(scenario.failures) == 1
    ):
        single = len(failure.nodes) == 1
        key = failure._replace(nodes=()) if single else failure
        alike.setdefault(key, []).extend([names[failure.nodes[0]]] if single else [])
    return [failure.text(names, nodes=listed(nodes, "or")) for failure, nodes in alike.items()]


def _together(scenarios: Sequence[Scenario], names: Names) -> list[str]:
    sets = list(dict.fromkeys(scenario.failures for scenario in scenarios if len(scenario.failures) > 1))
    dying = [some for some in sets if {one.kind for one in some} == {"node"}]
    found = []
    if len(dying) > 1 and len({len(some) for some in dying}) == 1:
        counts = Counter(names[one.nodes[0]] for some in dying for one in some)
        found.append(f"{len(dying[0])} of {listed(list(counts))} die")
        sets = [some for some in sets if some not in dying]
    return found + [all_of(some, names) for some in sets]


def all_of(failures: Sequence[Failure], names: Names) -> str:
    """Describe failures that occur together, as in "alpha and beta die"."""
    if len(failures) > 1 and {one.kind for one in failures} == {"node"}:
        return f"{listed([names[one.nodes[0]] for one in failures])} die"
    return " and ".join(one.text(names) for one in failures)


WHAT: Final = {
    Problem.TWICE: "{services} runs twice for {seconds} (split brain)",
    Problem.NEVER: "{services} does not start",
    Problem.RESET: "Watchdogs reset all nodes, and {services} is down",
    Problem.DOWN: "{services} does not recover",
    Problem.SEPARATED: "{services} is separated from a service it needs",
}
MANY: Final = {
    " runs": " run",
    " does": " do",
    " is down": " are down",
    " is separated from a service it needs": " are separated from services they need",
}


def headline(finding: Finding) -> str:
    """Return the heading of a finding: the affected services and the problem."""
    text = WHAT[finding.problem]
    if len(finding.services) > 1:
        for one, many in MANY.items():
            text = text.replace(one, many)
    return text.format(services=listed(finding.services), seconds=seconds(finding.seconds))


WHY: Final = {
    Problem.TWICE: "concurrent writers can corrupt data",
    Problem.RESET: "forming a new ring takes longer than the watchdog timeout",
    Problem.SEPARATED: "nothing in amf.conf keeps them on one node",
}
OF_PROGRAMS: Final = {
    "slow start": "its start timeout in amf.conf is too short",
    "hang": "it has no health check",
    "broken": "no other node can run it together with the services that it is tied to",
    "carrier": "no other node with a link is allowed to run it",
    "node check": "a node check with if_all_fail = stop fails on all its nodes",
    "refusal": "no other node is allowed to run it",
}
"""The reason why a program does not run, by kind of failure."""


def reason(finding: Finding) -> str:
    """Return the cause of a finding as a clause."""
    if finding.problem in WHY:
        return WHY[finding.problem]
    if finding.cause is Cause.PROGRAM:
        kinds = {failure.kind for scenario in finding.scenarios for failure in scenario.failures}
        return next((text for kind, text in OF_PROGRAMS.items() if kind in kinds), finding.cause.value)
    return finding.cause.value if isinstance(finding.cause, Cause) else ""
