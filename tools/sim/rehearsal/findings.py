"""Groups the outcomes of a rehearsal's runs into findings, such as permanent outages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from aisexec_tools.sim.rehearsal.edits import Edit
from aisexec_tools.sim.rehearsal.failures import Failure
from aisexec_tools.sim.rehearsal.fixture import Cause
from aisexec_tools.sim.rehearsal.scenario import Effect, Outcome, Scenario

FailureSet = frozenset[Failure]
"""A set of failures that together cause a problem."""


class Problem(Enum):
    """The kinds of problem, worst first. The values appear in the JSON output."""

    TWICE = "runs twice"
    NEVER = "does not start"
    RESET = "resets"
    DOWN = "does not come back"
    SEPARATED = "parts"


class Remedy(NamedTuple):
    """A configuration change that may fix a problem."""

    edits: tuple[Edit, ...]
    note: str = ""
    """The prerequisites or consequences of the change."""


class TestedRemedy(NamedTuple):
    """A remedy that fixed the problem in simulation."""

    remedy: Remedy
    downtime: float
    """The worst downtime with the remedy applied, in seconds."""


class Finding(NamedTuple):
    """A group of scenarios that cause the same problem for the same reason."""

    problem: Problem
    services: tuple[str, ...]
    cause: Cause | None
    scenarios: tuple[Scenario, ...]
    """One scenario for each set of failures."""
    seconds: float = 0.0
    """The longest time for which a service ran twice."""
    reasons: tuple[str, ...] = ()
    """The explanation that `aisctl service why` gave."""
    tried: tuple[TestedRemedy, ...] = ()

    @property
    def size(self) -> int:
        """The smallest number of failures that cause the problem."""
        return min(len(scenario.failures) for scenario in self.scenarios)


def problems(outcome: Outcome, related: Iterable[tuple[str, str]]) -> Iterator[tuple[Problem, Effect]]:
    """Yield the problems that an outcome shows. `related` pairs services that should share a node."""
    effects = {one.service: one for one in outcome.effects}
    for effect in outcome.effects:
        if effect.twice:
            yield Problem.TWICE, effect
        if effect.dead:
            problem = Problem.RESET if outcome.resets else Problem.DOWN
            yield (problem if outcome.scenario.failures else Problem.NEVER), effect
        elif outcome.resets and effect.downtime:
            yield Problem.RESET, effect
    for service, other in related:
        one, two = effects[service], effects[other]
        together = set(one.before) & set(two.before)
        if together and one.after and two.after and not set(one.after) & set(two.after):
            yield Problem.SEPARATED, one


def is_new(scenario: Scenario, known: Iterable[FailureSet]) -> bool:
    """Return True if no proper subset of the scenario's failures is known to cause the problem."""
    failures = frozenset(scenario.failures)
    return not any(one < failures for one in known)


def found(outcomes: Sequence[Outcome], related: Sequence[tuple[str, str]]) -> list[Finding]:
    """Group the outcomes into findings by problem and cause, those with the fewest failures first."""
    known: dict[tuple[Problem, str], list[FailureSet]] = {}
    groups: dict[tuple[object, ...], Finding] = {}
    for outcome in sorted(outcomes, key=lambda one: len(one.scenario.failures)):
        scenario = outcome.scenario
        for problem, effect in problems(outcome, related):
            sets = known.setdefault((problem, effect.service), [])
            failures = frozenset(scenario.failures)
            if not is_new(scenario, sets) or (
                problem is not Problem.NEVER and (Problem.NEVER, effect.service) in known
            ):
                continue
            first = failures not in sets
            sets.append(failures)
            cause = effect.cause if problem in (Problem.DOWN, Problem.NEVER) else None
            several = problem is Problem.TWICE or cause is Cause.PROGRAM
            key = problem, cause, frozenset(one.kind for one in failures) if several else len(failures)
            before = groups.get(key)
            if before is None:
                groups[key] = Finding(
                    problem, (effect.service,), cause, (scenario,), effect.twice, effect.reasons
                )
                continue
            groups[key] = before._replace(
                services=tuple(dict.fromkeys((*before.services, effect.service))),
                scenarios=(*before.scenarios, scenario)
                if first and scenario not in before.scenarios
                else before.scenarios,
                seconds=max(before.seconds, effect.twice),
            )
    order = list(Problem)
    return sorted(groups.values(), key=lambda one: (one.size, order.index(one.problem)))


def merged(findings: Iterable[Finding]) -> list[Finding]:
    """Merge findings of the same problem that the same remedy fixes."""
    found: dict[object, Finding] = {}
    for finding in findings:
        first = finding.tried[0].remedy if finding.tried else finding
        key = finding.problem, first
        before = found.get(key)
        found[key] = (
            finding
            if before is None
            else before._replace(
                services=tuple(dict.fromkeys((*before.services, *finding.services))),
                scenarios=tuple(dict.fromkeys((*before.scenarios, *finding.scenarios))),
                seconds=before.seconds,  # keep the value of the smallest sets, which come first
                tried=_for_both(before.tried, finding.tried),
            )
        )
    return list(found.values())


def _for_both(some: Sequence[TestedRemedy], others: Sequence[TestedRemedy]) -> tuple[TestedRemedy, ...]:
    downtime = {one.remedy: one.downtime for one in others}
    return tuple(
        one._replace(downtime=max(one.downtime, downtime[one.remedy]))
        for one in some
        if one.remedy in downtime
    )
