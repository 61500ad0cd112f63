"""Runs a plan that edits amf.conf: its steps, a wait with its faults in place, and a wait without them."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from aisexec.config.types.options import AMF_CONF
from aisexec_tools.sim.cluster.run import EVENTS_MAX
from aisexec_tools.sim.edits.editions import FILE_VERBS, Draft, Edition, text_of
from aisexec_tools.sim.edits.kernels import WatchedKernel
from aisexec_tools.sim.edits.observations import CLUSTER, Maintenance, Sample
from aisexec_tools.sim.edits.resources import RESOURCES, STEPS
from aisexec_tools.sim.edits.undisturbed import QUIET
from aisexec_tools.sim.edits.unrelated import WAIT_MAX, overdue
from aisexec_tools.sim.operations import files
from aisexec_tools.sim.operations.machines import ConfiguredNode
from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import EDIT_VERBS, Plan, PlanError, Step, parameters

SAMPLE_INTERVAL: Final = 0.5

RING_TIMEOUT: Final = 20.0
"""The seconds for which a run waits for a quorate ring of all nodes that have power."""

_STEP: Final = f"({'|'.join(STEPS)})"
_PATTERNS: Final = {
    "SERVICE": r"[\w-]+",
    "TARGET": r"\w+",
    "STEP": _STEP,
    "STEPS": f"{_STEP}(,{_STEP})*",
    "RESOURCE": "|".join(RESOURCES),
    "NODES": r"-|\d+(,\d+)*",
    "SECONDS": r"\d+(\.\d*)?",
}


class EditedSimulation(OperatedSimulation):
    """A plan with EDIT_VERBS, and its cluster. The operator uses the first node whose daemon has quorum."""

    def __init__(self, plan: Plan, *, trace: bool, events_max: int = EVENTS_MAX) -> None:
        others = plan.with_steps(step for step in plan.steps if step.verb not in EDIT_VERBS)
        super().__init__(others, trace=trace, events_max=events_max)
        self.plan, site = plan, self.site
        site.services = ()  # the checkers need no snapshots of the daemon
        self._seen, self._draft = site.history.edits, Draft(site.members)
        self._kernels = [WatchedKernel(node, self._seen) for node in site.machines.values()]
        for step in (step for step in plan.steps if step.verb in EDIT_VERBS):
            action = self._prepare(step)
            if step.at == 0 and step.verb in FILE_VERBS:
                action()
            else:
                self._chores.append((step.at, action))
        self._chores.sort(key=lambda chore: chore[0])
        text = text_of(self._draft.services)
        self._editions: dict[str, Edition] = {text: self._draft.services}
        self._seen.editions.append((0.0, self._draft.services))
        for node in site.machines.values():
            node.texts[AMF_CONF], node.on_installed = text, partial(self._note_edition, node)
        if errors := files.read(site.machines[1].texts, 1).errors:
            raise PlanError(f"the first amf.conf is invalid: {'; '.join(map(str, errors))}")
        site.later(SAMPLE_INTERVAL, self._sample)

    def _prepare(self, step: Step) -> Callable[[], None]:
        for name, word in zip(parameters(step.verb), step.arguments, strict=True):
            if not re.fullmatch(_PATTERNS.get(name, name), word):
                raise PlanError(f"step '{step}': {word} is not {name}")

        def act() -> None:
            self.site.mark(None, "fault", " ".join((step.verb, *step.arguments)))
            self.site.history.steps.append((self.site.now, step.verb, step.arguments))
            if step.verb in FILE_VERBS:
                self._draft.edit(step.verb, step.arguments)
            else:
                getattr(self, "_" + step.verb.removeprefix("conf.").replace("-", "_"))(*step.arguments)

        return act

    def _phases(self) -> None:
        site = self.site
        self._follow_plan()
        self._await_services()
        for resource in RESOURCES:
            site.do(partial(self._set_failing, resource, is_failing=False))
        for node in site.machines.values():
            node.is_destroyed = node.is_isolated = False
            site.do(node.start)
        self._await_ring()
        for period in self._seen.maintenances:
            if period.ended_at == inf:
                self._maintain(period.target, "off")
        self._await_services()

    def _await_ring(self) -> None:
        self.site.wait(2 * SAMPLE_INTERVAL)
        self.site.wait(RING_TIMEOUT, lambda: bool(self._seen.samples[-1].members))

    def _await_services(self) -> None:
        """Wait until nothing changes and no service is overdue, or for long enough to tell that one is."""
        site, seen = self.site, self._seen
        self._await_ring()
        deadline = site.now + WAIT_MAX + RING_TIMEOUT + self.plan.fence.extra_time
        while site.now < deadline:
            before = seen.held_at(site.now)
            site.wait(QUIET)
            if before == seen.held_at(site.now) and not any(overdue(site.history, seen.samples[-1])):
                return
        if site.traced:
            for name in overdue(site.history, seen.samples[-1]):
                why = self.terminal.run(site.running[0], "aisctl", "service", "why", name)
                site.mark(None, "fault", " ".join(why.output.split()))

    # Observations.

    def _note_edition(self, node: ConfiguredNode) -> None:
        edition = self._editions[node.texts[AMF_CONF]]
        if edition != self._seen.editions[-1][1]:
            self._seen.editions.append((self.site.now, edition))

    def _sample(self) -> None:
        site = self.site
        nodes = [node for node in site.machines.values() if node.powered]
        members = tuple(node.nodeid for node in nodes)
        is_intact = all(node.serving and node.executive.quorate and node.members == members for node in nodes)
        is_intact = is_intact and len({node.texts[AMF_CONF] for node in nodes}) == 1
        if is_intact:
            self._note_edition(nodes[0])
            for period in self._seen.maintenances:
                period.on_ring(members, site.now)
        for node in nodes:
            if node.serving:
                node.executive.check_invariants()
        failing = frozenset(self._kernels[0].failing)
        self._seen.samples.append(Sample(site.now, members if is_intact else (), failing))
        site.later(SAMPLE_INTERVAL, self._sample)

    # The verbs.

    def _quorate_node(self) -> ConfiguredNode | None:
        return next((node for node in self.site.running if node.serving and node.executive.quorate), None)

    def _aisctl(self, *words: str, text: str = "") -> bool:
        """Run a command, with `text` as the operator's amf.conf. Return True if it has succeeded."""
        if (node := self._quorate_node()) is None:
            return False
        return not self.terminal.run(node, "aisctl", *words, given={AMF_CONF: text}).status

    def _apply(self) -> None:
        text = text_of(self._draft.services)
        self._editions[text] = self._draft.services
        self._aisctl("config", "apply", AMF_CONF, text=text)

    def _rollback(self) -> None:
        self._aisctl("config", "rollback")
        self._draft.services = dict(self._seen.editions[-1][1])

    def _maintain(self, target: str, switch: str) -> None:
        site, new = self.site, Maintenance(target, self.site.now)
        words = ("--service", target) if new.is_of_service else () if target == CLUSTER else (target,)
        node = self._quorate_node()
        is_done = self._aisctl("maintenance", switch, *words, *["--no-wait"] * (switch == "off"))
        if switch == "on":
            new.since = site.now if is_done else inf
            self._seen.maintenances.append(new)
            return
        is_removed = new.is_of_service and target not in self._seen.edition_at(site.now)
        for period in (period for period in self._seen.maintenances if period.target == target):
            period.until = min(period.until, new.asked_at)
            if period.ended_at == inf and (is_done or is_removed):
                absent = site.machines.keys() - node.members if node and is_done else ()
                period.ended_at, period.unaware = site.now, dict.fromkeys(absent, inf)

    def _stop_by_hand(self, service: str) -> None:
        periods = (period for period in self._seen.maintenances if period.target in (service, CLUSTER))
        if any(period.since <= self.site.now < period.until for period in periods):
            for kernel in self._kernels:
                self.site.do(partial(kernel.stop_by_hand, service))

    def _slow_stop(self, resource: str, seconds: str) -> None:
        for kernel in self._kernels:
            kernel.set_stop_time(resource, float(seconds))

    def _failed_stop(self, resource: str, seconds: str) -> None:
        self._set_failing(resource, is_failing=True)
        self.site.later(float(seconds), partial(self._set_failing, resource, is_failing=False))

    def _set_failing(self, resource: str, *, is_failing: bool) -> None:
        for kernel in self._kernels:
            kernel.set_failing(resource, is_failing=is_failing)
