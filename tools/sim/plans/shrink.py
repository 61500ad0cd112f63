"""Shrinks a failing plan by delta debugging (Zeller's ddmin).

A smaller plan is accepted only if it violates the same property or raises the same type of exception. The
shrinker removes steps, then nodes, then simplifies the network and the numbers, and repeats this until
nothing changes or the run limit is reached.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import fields, replace
from itertools import chain

from aisexec_tools.sim.cluster.run import Result
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Step, Votes, parameters

TRIES_MAX = 600
"""The limit of runs for shrinking one plan."""

FEWER = ("COUNT", "SIZE")
"""Parameters that are shrunk as integers, down to 1."""

SHORTER = ("SECONDS", "DELAY", "TURN")
"""Parameters that are shrunk as durations."""

DURATION_MIN = 0.001
"""The shortest duration that the shrinker produces, in seconds."""

TIME_DIGITS = (0, 1, 2, 3)
"""The numbers of decimal places to which the shrinker tries to round times."""


def failure(result: Result) -> str:
    """Return the violated property or the exception type of a run, or "" if it passed."""
    if result.crash:
        return "crash " + result.crash.strip().splitlines()[-1].partition(":")[0]
    return result.violation.property if result.violation is not None else ""


class Shrinker:
    """Shrinks a plan. `plan` always holds the smallest failing plan so far, even after an interruption."""

    def __init__(
        self, plan: Plan, still_fails: Callable[[Plan], bool], *, tries_max: int = TRIES_MAX
    ) -> None:
        """Create a shrinker. `still_fails` runs a candidate and returns True if it fails as `plan` did."""
        self.plan = plan
        self.tries = 0
        self._still_fails = still_fails
        self._tries_max = tries_max
        self._known = {plan.text()}

    @property
    def exhausted(self) -> bool:
        """True if the run limit is reached, so that the plan may not be minimal."""
        return self.tries >= self._tries_max

    def shrink(self) -> Plan:
        """Return the smallest failing plan that can be found."""
        while not self.exhausted:
            before = self.plan
            self._fewer_steps()
            self._first_that_fails(_without_a_node)
            self._first_that_fails(_simpler_environment)
            self._first_that_fails(_smaller_arguments)
            self._first_that_fails(_rounder_times)
            if self.plan == before:
                break
        return self.plan

    def _accept(self, plan: Plan) -> bool:
        """Try a plan and keep it if it fails. No plan is tried twice."""
        text = plan.text()
        if text in self._known or self.exhausted:
            return False
        self._known.add(text)
        self.tries += 1
        if not self._still_fails(plan):
            return False
        self.plan = plan
        return True

    def _fewer_steps(self) -> None:
        """Remove half of the steps, then a quarter, and so on down to single steps (ddmin)."""
        parts = 2
        while len(self.plan.steps) > 1 and not self.exhausted:
            steps = self.plan.steps
            size = -(-len(steps) // parts)
            for start in range(0, len(steps), size):
                if self._accept(self.plan.with_steps(steps[:start] + steps[start + size :])):
                    parts = max(parts - 1, 2)
                    break
            else:
                if size == 1:
                    break
                parts = min(2 * parts, len(steps))

    def _first_that_fails(self, smaller: Callable[[Plan], Iterable[Plan]]) -> None:
        """Repeatedly accept the first candidate of `smaller` that still fails."""
        while any(self._accept(plan) for plan in smaller(self.plan)) and not self.exhausted:
            pass


def _without_a_node(plan: Plan) -> Iterator[Plan]:
    """Yield the plan without each node, highest id first, since the lowest is usually the representative."""
    if len(plan.nodes) < 2:
        return
    for node in reversed(plan.nodes if plan.setup is None else plan.nodes[-1:]):  # `init` numbers its nodes
        steps = (_forget(step, node) for step in plan.steps)
        kept = tuple(other for other in plan.nodes if other != node)
        yield replace(plan, nodes=kept, steps=tuple(step for step in steps if step is not None))


def _forget(step: Step, node: int) -> Step | None:
    """Remove a node from a step. Return None if the step is meaningless without it."""
    word = str(node)
    names = parameters(step.verb)
    for name, argument in zip(names, step.arguments, strict=False):
        if name in ("NODE", "FROM", "TO", "MEMBER") and argument == word:
            return None
    if step.verb != "partition":
        return step
    sides = [[n for n in side.split(",") if n != word] for side in step.arguments[0].split("/")]
    text = "/".join(",".join(side) for side in sides if side)
    return step._replace(arguments=(text, *step.arguments[1:])) if "/" in text else None


def _simpler_environment(plan: Plan) -> Iterator[Plan]:
    """Yield variants with the default network, quorum settings or timeouts, or with earlier healing."""
    if plan.network != NetworkProfile():
        yield replace(plan, network=NetworkProfile())
    for name in (field.name for field in fields(NetworkProfile)):
        usual: dict[str, float] = {name: getattr(NetworkProfile(), name)}
        yield replace(plan, network=replace(plan.network, **usual))
    if plan.votes is not None:
        yield replace(plan, votes=None)
        for name in vars(plan.votes):
            one: dict[str, float] = {name: getattr(Votes(), name)}
            yield replace(plan, votes=replace(plan.votes, **one))
    if plan.setup is not None:
        yield from (replace(plan, setup=replace(plan.setup, **{name: 0.0})) for name in vars(plan.setup))
    if plan.timeouts:
        yield replace(plan, timeouts={})
    for name in sorted(plan.timeouts):
        yield replace(plan, timeouts={k: v for k, v in plan.timeouts.items() if k != name})
    last = max((step.at for step in plan.steps), default=0.0)
    for heal in (0.0, last, plan.heal / 2):
        if heal < plan.heal:
            yield replace(plan, heal=round(heal, 4))


def _smaller_arguments(plan: Plan) -> Iterator[Plan]:
    """Yield variants with one smaller argument in one step, largest reduction first."""
    for place, step in enumerate(plan.steps):
        names = parameters(step.verb)
        for at, (name, word) in enumerate(zip(names, step.arguments, strict=False)):
            for smaller in _smaller(name, word):
                arguments = (*step.arguments[:at], smaller, *step.arguments[at + 1 :])
                yield _with_step(plan, place, step._replace(arguments=arguments))


def _smaller(name: str, word: str) -> Iterator[str]:
    if name in FEWER:
        number = int(word)
        less = {1, 10, number // 2, number - 1 if number <= 10 else 1}
        yield from (str(n) for n in sorted(less) if 0 < n < number)
    elif name in SHORTER:
        seconds = float(word)
        for shorter in (0.1, 0.5, 1.0, seconds / 2):
            if DURATION_MIN <= shorter < seconds:
                yield f"{shorter:.4g}"
    elif name == "PROBABILITY" and float(word) < 1:
        yield "1"  # makes the fault deterministic


def _rounder_times(plan: Plan) -> Iterator[Plan]:
    """Yield variants that start at time 0, that round all times, and that round one time."""
    first = min((step.at for step in plan.steps), default=0.0)
    if first > 0:
        sooner = plan.with_steps(step._replace(at=round(step.at - first, 4)) for step in plan.steps)
        yield replace(sooner, heal=round(max(0.0, plan.heal - first), 4))
    for digits in TIME_DIGITS:
        yield replace(plan, steps=_sorted(step._replace(at=round(step.at, digits)) for step in plan.steps))
    for place, step in enumerate(plan.steps):
        for digits in TIME_DIGITS:
            rounded = round(step.at, digits)
            if rounded == step.at:
                break
            yield _with_step(plan, place, step._replace(at=rounded))


def _with_step(plan: Plan, place: int, step: Step) -> Plan:
    return plan.with_steps(_sorted(chain(plan.steps[:place], (step,), plan.steps[place + 1 :])))


def _sorted(steps: Iterable[Step]) -> tuple[Step, ...]:
    return tuple(sorted(steps, key=lambda step: step.at))


def summary(before: Plan, shrinker: Shrinker) -> str:
    """Return a one-line summary of the reduction."""
    after = shrinker.plan
    text = (
        f"from {_count(before.steps, 'step')} and {_count(before.nodes, 'node')} to "
        f"{_count(after.steps, 'step')} and {_count(after.nodes, 'node')} in {_count(shrinker.tries, 'run')}"
    )
    return text + (" (run limit reached)" if shrinker.exhausted else "")


def _count(things: Sequence[object] | int, name: str) -> str:
    count = things if isinstance(things, int) else len(things)
    return f"{count} {name}" + ("" if count == 1 else "s")
