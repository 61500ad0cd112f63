"""One rehearsal run: start the cluster, inject a scenario's failures and measure the effects."""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Final, NamedTuple, cast

from aisexec.config.types.stop_time import Timeouts, ordered_stop_time, systemd_units
from aisexec.config.types.unit_properties import is_service
from aisexec.services.failover.amf.drivers.ocf import STOP_TIMEOUT
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.cluster.run import Result
from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.rehearsal.failures import KINDS, Failure, step_of
from aisexec_tools.sim.rehearsal.files import Files
from aisexec_tools.sim.rehearsal.fixture import Cause, RehearsedCluster
from aisexec_tools.sim.rehearsal.model import ClusterModel, model_of
from aisexec_tools.sim.rehearsal.software import Behaviour

EVENTS_MAX: Final = 3_000_000
RECOVERY_TIMEOUT: Final = 60.0
"""A service counts as permanently down after this many seconds plus LEASES lease times."""
LEASES: Final = 4
CALM: Final = 3.0
"""A run ends once all services have been available for one lease time plus this many seconds."""
SPREAD: Final = 1.0
"""The first failure is delayed by up to this many seconds, to vary its phase relative to the timers."""


class Durations(NamedTuple):
    """The start and stop times of a service's programs, in seconds."""

    service: str
    start: float = 1.0
    stop: float = 1.0


class Setting(NamedTuple):
    """The parameters that all runs of a rehearsal share."""

    files: Files
    durations: tuple[Durations, ...] = ()
    watchdog: float = 60.0


class Scenario(NamedTuple):
    """The failures of one run, in order."""

    failures: tuple[Failure, ...] = ()
    seed: int = 1
    gap: float = 0.0
    """Seconds between two failures. 0 waits until the services have recovered or are permanently down."""


class Effect(NamedTuple):
    """The effect of a scenario on one service."""

    service: str
    downtime: float = 0.0
    """The downtime in seconds."""
    dead: bool = False
    """True if the service did not recover."""
    twice: float = 0.0
    """Seconds for which the service ran on more nodes than allowed."""
    before: tuple[int, ...] = ()
    after: tuple[int, ...] = ()
    """The nodes on which the service ran at the end; `before` holds those at the start."""
    cause: Cause | None = None
    """The cause of a permanent outage."""
    reasons: tuple[str, ...] = ()
    """The daemon's own explanation of the outage."""


class Outcome(NamedTuple):
    """The result of running a scenario."""

    scenario: Scenario
    effects: tuple[Effect, ...]
    resets: tuple[int, ...] = ()
    """The nodes that their watchdogs reset."""
    seconds: float = 0.0
    """The duration of the run in virtual seconds."""

    def effect(self, service: str) -> Effect:
        return next(one for one in self.effects if one.service == service)


class Run:
    """One scenario and the simulated cluster on which it runs."""

    def __init__(self, setting: Setting, scenario: Scenario, *, traced: bool = False) -> None:
        model = model_of(setting.files)
        assert model is not None, "files with errors are not rehearsed"
        self.model: ClusterModel = model
        self.scenario = scenario
        behaviour = {one.service: Behaviour(one.start, one.stop) for one in setting.durations}
        self.stage = RehearsedCluster(
            model, scenario.seed, watchdog=setting.watchdog, behaviour=behaviour, traced=traced
        )
        self._random = random.Random(scenario.seed)
        self._before: dict[str, frozenset[int]] = {}
        """The nodes on which each service ran when the cluster had started."""
        self._began = 0.0
        self._failed_at: list[float] = []

    @property
    def _recovery_timeout(self) -> float:
        cluster = self.model.services
        others = {name for name in systemd_units(cluster.units) if not is_service(name)}
        timeouts = Timeouts(lambda agent: agent.times.terminate or STOP_TIMEOUT, others)
        by_node = ([one for one in cluster.units if one.nodeid == node.nodeid] for node in cluster.nodes)
        stops = (ordered_stop_time(cluster, units, timeouts) for units in by_node)
        return RECOVERY_TIMEOUT + LEASES * self.model.lease + max(stops, default=0.0)

    def outcome(self) -> Outcome:
        """Run the scenario and return its outcome."""
        self.start()
        return self.finish(self.scenario)

    def start(self) -> None:
        """Run until the first failure is due. Of the scenario, only the seed affects this part."""
        stage = self.stage
        for place, node in enumerate(stage.nodes.values()):
            stage.at(0.1 * place, node.start)
        stage.watch()
        self._wait(0.0, self._recovery_timeout)
        self._before = {label: line.where(stage.now) for label, line in stage.timelines.items()}
        self._pass(self._random.uniform(0.0, SPREAD))
        self._began = stage.now

    def finish(self, scenario: Scenario) -> Outcome:
        """Inject the failures of any scenario that has the seed of this started run."""
        assert scenario.seed == self.scenario.seed, "the start depends on the seed"
        assert not self._failed_at, "a run has only one scenario"
        stage, self.scenario = self.stage, scenario
        for failure in self.scenario.failures:
            if self._failed_at and self.scenario.gap:
                self._pass(self.scenario.gap)
            self._failed_at.append(stage.now)
            stage.mark(None, "fault", failure.text(self.model.names))
            KINDS[failure.kind].do(stage, failure)
            stage.changed()
            last = failure is self.scenario.failures[-1]
            if last or not (self.scenario.gap or KINDS[failure.kind].is_latent):
                self._pass(KINDS[failure.kind].seconds(failure))
                self._wait(self.model.lease + CALM, self._recovery_timeout)
                if not stage.all_reached and (left := self._boot_time_left()):
                    self._wait(self.model.lease + CALM, left + self._recovery_timeout)
        return Outcome(
            self.scenario,
            tuple(self._effect(label, tuple(sorted(nodes))) for label, nodes in self._before.items()),
            tuple(sorted(stage.resets)),
            stage.now,
        )

    def _boot_time_left(self) -> float:
        """Return the seconds for which the cluster still waits for a node that may be booting."""
        nodes = self.stage.nodes
        ledgers = (cast("Ledger", node.executive.services[Ledger.id]) for node in nodes.values() if node.up)
        times = (ledger.fences.boot_wait.time_left(nodeid) for ledger in ledgers for nodeid in nodes)
        return max(times, default=0.0)

    def _pass(self, seconds: float) -> None:
        self.stage.run(self.stage.now + seconds, EVENTS_MAX)

    def _wait(self, calm: float, timeout: float) -> None:
        """Run until all services have been available for `calm` seconds, or until the timeout."""
        stage, since = self.stage, self.stage.now
        while stage.now < since + timeout:
            if not stage.run(since + timeout, EVENTS_MAX, lambda: stage.all_reached):
                return
            if not calm or not stage.run(stage.now + calm, EVENTS_MAX, lambda: not stage.all_reached):
                return

    def _effect(self, label: str, before: tuple[int, ...]) -> Effect:
        stage, line = self.stage, self.stage.timelines[label]
        dead = not line.is_available
        return Effect(
            label,
            sum(span.seconds for span in line.downtime(self._began, stage.now)),
            dead,
            sum(span.seconds for span in line.twice(self._began, stage.now)),
            before,
            tuple(sorted(line.where(stage.now))),
            stage.cause(label) if dead else None,
            tuple(stage.reasons(label)) if dead else (),
        )

    def result(self) -> Result:
        """Return the run in the form that the trace and picture need."""
        stage = self.stage
        steps = (step_of(at, one) for at, one in zip(self._failed_at, self.scenario.failures, strict=False))
        plan = Plan(
            self.scenario.seed, tuple(stage.nodes), heal=stage.now, steps=tuple(one for one in steps if one)
        )
        stage.history.ended_at = stage.history.healed_at = stage.now
        return Result(plan, stage.history, events=stage.events, virtual=stage.now)


def perform(setting: Setting, scenario: Scenario) -> Outcome:
    """Run a scenario from the start of its cluster."""
    return Run(setting, scenario).outcome()


def names(setting: Setting) -> Mapping[int, str]:
    """Return the node names by nodeid."""
    model = model_of(setting.files)
    return model.names if model is not None else {}
