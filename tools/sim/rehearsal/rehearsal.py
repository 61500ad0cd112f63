"""Chooses the runs of a rehearsal (single, double and random failures), and tests remedies."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from statistics import median
from typing import Final, NamedTuple

from aisexec.config.load import Loaded
from aisexec_tools.sim.rehearsal.edits import edited
from aisexec_tools.sim.rehearsal.failures import KINDS, Failure, single
from aisexec_tools.sim.rehearsal.findings import (
    Finding,
    Problem,
    Remedy,
    TestedRemedy,
    found,
    merged,
    problems,
)
from aisexec_tools.sim.rehearsal.model import ClusterModel, read
from aisexec_tools.sim.rehearsal.remedies import Remedies
from aisexec_tools.sim.rehearsal.scenario import Outcome, Scenario, Setting

Task = tuple[Setting, Scenario]
Perform = Callable[[Sequence[Task], str], Mapping[Task, Outcome]]
"""Runs tasks in order while there is time. The string names the phase for the progress display."""

ALIKE: Final = 2
"""Of nodes that are equivalent for all services, only this many are failed."""
TIMES: Final = 3
"""The number of runs, with different timing, of each single failure that causes downtime."""
TRIED_MAX: Final = 3
"""The limit of scenarios against which a remedy is tested."""
SHOWN_MAX: Final = 2
"""The limit of remedies for one finding."""
CHANCE: Final = (2, 3)
"""The minimum and maximum number of failures in a random scenario."""
GAP_MAX: Final = 30.0
"""The longest gap between the failures of a random scenario, in seconds."""

BOTH: Final = frozenset(
    frozenset(pair.split("+"))
    for pair in (
        "node+node", "node+device", "cable+device", "node+fence", "cable+fence", "node+refusal",
        "cable+slow stop", "restart+slow stop", "network+network", "network+node",
    )
)  # fmt: skip
"""The pairs of failure kinds whose combination can be worse than either alone."""


class DowntimeStats(NamedTuple):
    """The downtime statistics of one service."""

    service: str
    median_downtime: float
    """The median downtime of the single failures from which the service recovered."""
    worst: float
    """The longest downtime from which the service recovered."""
    scenario: Scenario | None
    """The scenario that caused `worst`."""


@dataclass
class Results:
    """The results of a rehearsal."""

    model: ClusterModel
    times: list[DowntimeStats] = field(default_factory=list)
    alone: dict[str, dict[Failure, float]] = field(default_factory=dict)
    """Each service's longest downtime for each single failure; infinity if it did not recover."""
    findings: list[Finding] = field(default_factory=list)
    runs: int = 0
    wanted: int = 0
    """The number of runs that were planned. The time limit may have cut some."""
    knows_switches: bool = False
    """True if `--together` was given."""


class Rehearsal:
    """A rehearsal of one configuration."""

    def __init__(
        self,
        setting: Setting,
        loaded: Loaded,
        model: ClusterModel,
        perform: Perform,
        together: Sequence[Failure] = (),
        seeds: int = 0,
    ) -> None:
        """Create a rehearsal with the switch failures `together` and `seeds` random scenarios."""
        self._setting = setting
        self._model = model
        self._perform = perform
        self._together = together
        self._seeds = seeds
        self._remedies = Remedies(setting.files, loaded, model)
        self._outcomes: list[Outcome] = []
        self._results = Results(model, knows_switches=bool(together))

    def results(self) -> Results:
        """Run all phases and return the results."""
        singles = [one for one in single(self._model, self._together) if self._counts(one)]
        noticed = [one for one in singles if not KINDS[one.kind].is_latent]
        self._run_scenarios([Scenario()], "start")
        self._run_scenarios([Scenario((one,)) for one in noticed], "one failure")
        disruptive = [one.scenario for one in self._outcomes if one.scenario.failures and _has_downtime(one)]
        again = [scenario._replace(seed=seed) for seed in range(2, TIMES + 1) for scenario in disruptive]
        self._run_scenarios(again, "one failure")
        self._run_scenarios([Scenario(pair) for pair in self._pairs(singles)], "two failures")
        self._run_scenarios(list(self._random_scenarios(singles)), "random failures")
        self._run_scenarios(list(self._parts()), "random failures")
        results, related = self._results, self._model.related
        results.times = [self._times(group.label) for group in self._model.simulated]
        results.alone = {times.service: self._alone(times.service) for times in results.times}
        results.findings = self._with_remedies(found(self._outcomes, related))
        return results

    def _run_scenarios(self, scenarios: Sequence[Scenario], word: str) -> None:
        done = self._perform([(self._setting, scenario) for scenario in scenarios], word)
        self._results.wanted += len(scenarios)
        self._results.runs += len(done)
        self._outcomes += [
            done[self._setting, scenario] for scenario in scenarios if (self._setting, scenario) in done
        ]

    # Choosing scenarios.

    def _counts(self, failure: Failure) -> bool:
        """Return False for the failure of a node that enough equivalent nodes already represent."""
        return len(failure.nodes) != 1 or failure.nodes[0] in self._chosen

    @property
    def _chosen(self) -> set[int]:
        services = self._model.services
        count: dict[object, int] = {}
        chosen = set()
        for nodeid, options in self._model.options.items():
            places = tuple(
                min(
                    [
                        place
                        for place, unit in enumerate(group.units)
                        if services.units[unit].nodeid == nodeid
                    ],
                    default=-1,
                )
                for group in services.groups
            )
            kind = options.quorum.votes, tuple(min(place, 2) for place in places)
            count[kind] = count.get(kind, 0) + 1
            if count[kind] <= ALIKE:
                chosen.add(nodeid)
        return chosen

    def _pairs(self, singles: Sequence[Failure]) -> Iterator[tuple[Failure, ...]]:
        """Yield pairs of failures, latent one first. Skip pairs whose parts alone already stop all services.
        """
        services = {group.label for group in self._model.simulated}
        ends: dict[Failure, set[str]] = {}
        for outcome in self._outcomes:
            for problem, effect in problems(outcome, ()):
                if problem is not Problem.TWICE and outcome.scenario.failures:
                    ends.setdefault(outcome.scenario.failures[0], set()).add(effect.service)
        for pair in combinations(singles, 2):
            if frozenset(one.kind for one in pair) not in BOTH or (pair[0].kind == pair[1].kind == "cable"):
                continue
            if pair[0].nodes == pair[1].nodes and pair[0].kind != "network":
                continue
            if services <= ends.get(pair[0], set()) | ends.get(pair[1], set()):
                continue
            yield tuple(sorted(pair, key=lambda one: not KINDS[one.kind].is_latent))

    def _random_scenarios(self, singles: Sequence[Failure]) -> Iterator[Scenario]:
        for seed in range(1, self._seeds + 1):
            draw = random.Random(seed)
            some = draw.sample(singles, min(len(singles), draw.randint(*CHANCE)))
            yield Scenario(tuple(some), seed, round(draw.uniform(0.5, GAP_MAX), 1))

    def _parts(self) -> Iterator[Scenario]:
        """Yield the subsets of random scenarios that caused a problem, to find the minimal cause."""
        related, known = self._model.related, found(self._outcomes, self._model.related)
        new = {scenario for one in known for scenario in one.scenarios if scenario.gap}
        for outcome in self._outcomes:
            if outcome.scenario in new and any(problems(outcome, related)):
                failures = outcome.scenario.failures
                for size in range(1, len(failures)):
                    yield from (
                        outcome.scenario._replace(failures=some) for some in combinations(failures, size)
                    )

    # Evaluating outcomes.

    def _times(self, service: str) -> DowntimeStats:
        effects = [(outcome.effect(service), outcome.scenario) for outcome in self._outcomes]
        noticed = [
            (effect.downtime, scenario)
            for effect, scenario in effects
            if effect.downtime and not effect.dead and scenario.failures
        ]
        usual = [downtime for downtime, scenario in noticed if len(scenario.failures) == 1]
        worst, scenario = max(noticed, key=lambda one: one[0], default=(0.0, None))
        return DowntimeStats(service, median(usual) if usual else 0.0, worst, scenario)

    def _alone(self, service: str) -> dict[Failure, float]:
        """Return a service's downtime for each single failure, longest first."""
        longest: dict[Failure, float] = {}
        for outcome in self._outcomes:
            if len(outcome.scenario.failures) == 1:
                (failure,), effect = outcome.scenario.failures, outcome.effect(service)
                downtime = float("inf") if effect.dead else effect.downtime
                longest[failure] = max(downtime, longest.get(failure, 0.0))
        return dict(sorted(longest.items(), key=lambda one: -one[1]))

    def _with_remedies(self, findings: Sequence[Finding]) -> list[Finding]:
        """Test the remedies of each finding, and return the findings with those that worked."""
        ideas = [(finding, remedy) for finding in findings for remedy in self._remedies.against(finding)]
        tasks = [self._tasks(finding, remedy) for finding, remedy in ideas]
        done = self._perform(list(dict.fromkeys(task for some in tasks for task in some)), "remedies")
        helped: dict[Finding, list[TestedRemedy]] = {finding: [] for finding in findings}
        for (finding, remedy), some in zip(ideas, tasks, strict=True):
            if some and len(helped[finding]) < SHOWN_MAX and all(task in done for task in some):
                outcomes = [done[task] for task in some]
                if self._helps(finding, outcomes):
                    downtime = [
                        effect.downtime
                        for one in outcomes
                        if one.scenario in finding.scenarios
                        for effect in one.effects
                    ]
                    helped[finding].append(TestedRemedy(remedy, max(downtime, default=0.0)))
        return merged([finding._replace(tried=tuple(tried)) for finding, tried in helped.items()])

    def _tasks(self, finding: Finding, remedy: Remedy) -> list[Task]:
        """Return tasks that repeat a finding's scenarios with the remedy applied."""
        files = edited(self._setting.files, remedy.edits)
        if not remedy.edits or read(files)[1] is None:
            return []
        scenarios = [scenario for scenario in finding.scenarios if len(scenario.failures) <= finding.size][
            :TRIED_MAX
        ]
        # Also repeat the disconnections: the remedy must not make a service run twice.
        known = [outcome.scenario for outcome in self._outcomes if outcome.scenario.seed == 1]
        others = [scenario for scenario in known if [one.kind for one in scenario.failures] == ["cable"]]
        return [
            (self._setting._replace(files=files), scenario)
            for scenario in dict.fromkeys((*scenarios, *others))
        ]

    def _helps(self, finding: Finding, outcomes: Sequence[Outcome]) -> bool:
        before = {outcome.scenario: outcome for outcome in self._outcomes}
        for outcome in outcomes:
            known, now = self._problems(before[outcome.scenario]), self._problems(outcome)
            still = (
                outcome.scenario in finding.scenarios
                and {(finding.problem, one) for one in finding.services} & now
            )
            if still or now - known:
                return False
        return True

    def _problems(self, outcome: Outcome) -> set[tuple[Problem, str]]:
        return {(problem, effect.service) for problem, effect in problems(outcome, self._model.related)}


def _has_downtime(outcome: Outcome) -> bool:
    """Return True if a service had temporary downtime. Permanent outages do not depend on timing."""
    return any(effect.downtime and not effect.dead for effect in outcome.effects)


def by_name(model: ClusterModel) -> Mapping[str, int]:
    """Map each node's name, and its nodeid as text, to its nodeid."""
    found = {str(nodeid): nodeid for nodeid in model.names}
    return found | {name: nodeid for nodeid, name in model.names.items()}
