"""An operator's next step, as data. The status, `why`, errors and the log all get its wording from here.

A `Step` is a command line or an act on a machine. `Advice` lists alternatives, each a short sequence of
steps. Nodes are given by name, or by their id in decimal if no name is known.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, NamedTuple, Self

NAMED_MAX: Final = 3
"""The most services or nodes that one sentence names."""


def abbreviate(names: Sequence[str]) -> str:
    """Join the first NAMED_MAX names and count the rest, as in "a, b, c and 2 more"."""
    more = len(names) - NAMED_MAX
    return ", ".join(names[:NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


class Act(StrEnum):
    """What an operator does in a step."""

    RUN = "run"
    """Run `argv` on one of `nodes`. Without `nodes`, run it on the node that has given the advice."""
    LOOK = "look"
    """Like RUN, but the command only shows more about the problem."""
    START = "start"
    """Start `nodes`, which are known to be off, or their daemons. `subject` may name ports and addresses."""
    BRING_BACK = "bring_back"
    """Start or reconnect `nodes`, whichever they need. Without `nodes`, the step is about all absent ones."""
    POWER_OFF = "power_off"
    REPAIR_DISK = "repair_disk"
    """Free space in the directory `subject` on `nodes`, or repair its disk. "" is the state directory."""
    REPAIR_FENCE = "repair_fence"
    """Repair the devices that fence `nodes`."""
    REPAIR_VOTE = "repair_vote"
    """Make the quorum device vote for `nodes`."""
    REPAIR_LINK = "repair_link"
    """Repair the network link that a virtual IP uses on `nodes`."""
    REMOVE_CAUSE = "remove_cause"
    """Remove the cause of the failure on `nodes` that the reason describes. `subject` may say how."""
    STOP_BY_HAND = "stop_by_hand"
    """Stop the service `subject` on `nodes`, without the cluster."""
    CONFIGURE = "configure"
    """Change the configuration, as `subject` says."""
    READ_LOG = "read_log"
    """Read the daemon's log on `nodes`, or else on the node that has given the advice."""
    WAIT = "wait"
    """Do nothing, because the cluster continues by itself."""


class Fact(StrEnum):
    """Something that the cluster cannot find out, and that an operator must know before taking a step."""

    OFF = "off"
    """The nodes are powered off."""
    GONE = "gone"
    """The nodes are powered off, and will never return with their present state."""
    DATA_LOST = "data_lost"
    """The data on the nodes is permanently lost."""
    NEWEST = "newest"
    """No other replica has newer data than the node's."""
    WORK_DONE = "work_done"
    """The work for which the nodes or the service are in maintenance is done."""


@dataclass(frozen=True)
class Condition:
    """A fact about some nodes. `nodes` is empty if the cluster cannot name them."""

    fact: Fact
    nodes: tuple[str, ...] = ()


@dataclass(frozen=True)
class Step:
    """A command line, or an act on a machine."""

    act: Act
    nodes: tuple[str, ...] = ()
    argv: tuple[str, ...] = ()
    subject: str = ""
    requires: tuple[Condition, ...] = ()
    """What the operator must know to be true before taking the step."""
    may_lose_data: bool = False
    purpose: str = ""
    """A phrase such as "to start it", which only introduces the step in its text."""

    def __post_init__(self) -> None:
        assert bool(self.argv) == (self.act in (Act.RUN, Act.LOOK))

    def as_json(self) -> dict[str, Any]:
        """Return the step as plain JSON values."""
        requires = [
            {"fact": condition.fact.value, "nodes": list(condition.nodes)} for condition in self.requires
        ]
        typed = {"act": self.act.value, "nodes": list(self.nodes), "argv": list(self.argv)}
        return vars(self) | typed | {"requires": requires}

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the step that `as_json` has described. Raise ValueError for an unknown act or fact."""
        requires = tuple(
            Condition(Fact(condition["fact"]), tuple(condition["nodes"])) for condition in data["requires"]
        )
        operands = tuple(data["nodes"]), tuple(data["argv"]), data["subject"]
        return cls(Act(data["act"]), *operands, requires, data["may_lose_data"], data["purpose"])


@dataclass(frozen=True)
class Advice:
    """The ways out of a state. It is false if there is nothing to do."""

    alternatives: tuple[tuple[Step, ...], ...] = ()
    """Sequences of steps, the safest first. An operator takes the first one that is possible."""
    caution: str = ""
    """A sentence that says what not to do."""

    @classmethod
    def of(cls, *steps: Step) -> Self:
        """Return the advice to take these steps, one after the other."""
        return cls((steps,) if steps else ())

    def __bool__(self) -> bool:
        return bool(self.alternatives or self.caution)

    def __or__(self, other: Advice) -> Advice:
        """Return the advice to follow this one if that is possible, and otherwise `other`."""
        alternatives = tuple(dict.fromkeys(self.alternatives + other.alternatives))
        return Advice(alternatives, self.caution or other.caution)

    @property
    def steps(self) -> tuple[Step, ...]:
        """The steps of all alternatives."""
        return tuple(step for steps in self.alternatives for step in steps)

    @property
    def may_lose_data(self) -> bool:
        """True if any alternative can lose data."""
        return any(step.may_lose_data for step in self.steps)

    @property
    def clause(self) -> str:
        """The alternatives as a clause that can end a sentence, such as "start n2, or run: ..."."""
        text, separator = "", ""
        for steps in self.alternatives:
            text += separator + _sequence(steps)
            separator = "; or " if _ends_with_command(steps) else ", or "
        return text

    @property
    def text(self) -> str:
        """The advice as sentences. No full stop follows a command, so that the command can be copied."""
        clause = self.clause
        if clause and not _ends_with_command(self.alternatives[-1]):
            clause += "."
        return f"{self.caution} {clause[:1].upper()}{clause[1:]}".strip()

    def as_json(self) -> dict[str, Any]:
        """Return the advice as plain JSON values."""
        alternatives = [[step.as_json() for step in steps] for steps in self.alternatives]
        return {"alternatives": alternatives, "caution": self.caution}

    @classmethod
    def from_json(cls, data: Mapping[str, Any] | None) -> Self:
        """Return the advice that `as_json` has described.

        The result is empty if the daemon sends no such data, or has steps that this release does not know.
        """
        if data is None:
            return cls()
        try:
            alternatives = tuple(tuple(map(Step.from_json, steps)) for steps in data["alternatives"])
        except ValueError:
            return cls()
        return cls(alternatives, data["caution"])


NO_ADVICE: Final = Advice()
WAIT: Final = Advice.of(Step(Act.WAIT))


class Obstacle(NamedTuple):
    """Something that the cluster waits for, and how an operator can end the wait."""

    what: str
    """A phrase to follow "waiting for"."""
    advice: Advice = WAIT

    def __str__(self) -> str:
        return self.what if self.advice == WAIT else f"{self.what}; {self.advice.clause}"


# Steps that several parts of the daemon advise.


def act(kind: Act, *nodes: str, subject: str = "", purpose: str = "") -> Step:
    """Return an act on some nodes."""
    return Step(kind, nodes, subject=subject, purpose=purpose)


def aisctl(
    *words: str,
    on: Iterable[str] = (),
    given: Condition | None = None,
    risky: bool = False,
    purpose: str = "",
) -> Step:
    """Return the step to run aisctl with these arguments."""
    return Step(Act.RUN, tuple(on), ("aisctl", *words), "", (given,) if given else (), risky, purpose)


def look(*words: str, on: Iterable[str] = ()) -> Advice:
    """Return the advice to run aisctl with these arguments, in order to learn more."""
    return Advice.of(Step(Act.LOOK, tuple(on), ("aisctl", *words)))


def confirm_off(*names: str, on: Sequence[str] = ()) -> Advice:
    """Return the advice to confirm that absent nodes are off."""
    conditions = (Condition(Fact.OFF, (name,)) for name in names)
    return Advice.of(
        *(
            aisctl("node", "confirm-off", *condition.nodes, on=on, given=condition, risky=True)
            for condition in conditions
        )
    )


def power_off(*names: str, on: Sequence[str] = ()) -> Advice:
    """Return the advice to power nodes off, and then to confirm that."""
    return Advice.of(act(Act.POWER_OFF, *names), *confirm_off(*names, on=on).steps)


def bring_back(*names: str) -> Advice:
    """Return the advice to start or reconnect absent nodes. It is empty if there are none."""
    return Advice.of(act(Act.BRING_BACK, *names)) if names else NO_ADVICE


def configure(how: str, purpose: str = "") -> Advice:
    """Return the advice to change the configuration. `how` is a clause that begins with a verb."""
    return Advice.of(act(Act.CONFIGURE, subject=how, purpose=purpose))


def repair_fence(name: str) -> Advice:
    """Return the advice for a node whose fence device fails."""
    return Advice.of(act(Act.REPAIR_FENCE, name), aisctl("node", "fence-test", name))


# The wording.

_ACTS: Final[Mapping[Act, str]] = {
    Act.START: "start {nodes} or {its} daemon",
    Act.BRING_BACK: "bring {nodes} back into the cluster",
    Act.POWER_OFF: "power {nodes} off",
    Act.REPAIR_DISK: "free space in {subject}{on}, or repair its disk",
    Act.REPAIR_FENCE: "repair the fence device of {nodes} or its settings",
    Act.REPAIR_VOTE: "check that corosync-qdevice runs{on} and reaches its server (corosync-qdevice-tool -s)",
    Act.REPAIR_LINK: "check the cable, the switch port and `ip link`{on}",
    Act.REMOVE_CAUSE: "{subject}{on}",
    Act.STOP_BY_HAND: "stop {subject} by hand{on}",
    Act.CONFIGURE: "{subject}",
    Act.READ_LOG: "see the daemon's log{on}",
    Act.WAIT: "ask again in a few seconds",
}
_SUBJECTS: Final[Mapping[Act, str]] = {
    Act.REPAIR_DISK: "the state directory",
    Act.REMOVE_CAUSE: "remove the cause",
    Act.STOP_BY_HAND: "it",
}
"""The wording for a step that has no `subject`."""

_FACTS: Final[Mapping[Fact, str]] = {
    Fact.OFF: "make sure that {nodes} {are} powered off and ",
    Fact.GONE: "if {nodes} {are} powered off and will never return, ",
    Fact.DATA_LOST: "if the data on {nodes} is permanently lost, ",
    Fact.NEWEST: "if {nodes} has the newest data, ",
    Fact.WORK_DONE: "when the work is done, ",
}


def _words(nodes: Sequence[str]) -> dict[str, str]:
    names, is_one = (
        abbreviate([f"node {node}" if node.isdecimal() else node for node in nodes]),
        len(nodes) == 1,
    )
    return {
        "nodes": names or "the absent nodes",
        "on": f" on {names}" if names else "",
        "are": "is" if is_one else "are",
        "its": "its" if is_one else "their",
    }


def _conditions(steps: Iterable[Step]) -> dict[Fact, list[str]]:
    found: dict[Fact, list[str]] = {}
    for condition in (required for step in steps for required in step.requires):
        nodes = found.setdefault(condition.fact, [])
        nodes += [node for node in condition.nodes if node not in nodes]
    return found


def _risk(steps: Sequence[Step]) -> str:
    conditions = _conditions(step for step in steps if step.may_lose_data)
    nodes = conditions.get(Fact.OFF) or conditions.get(Fact.GONE)
    if not nodes:
        return ""
    which = _words(nodes)["nodes"] if len(nodes) == 1 else "one of them"
    return f" (if {which} is in fact running, services run twice and data can be lost)"


def _ends_with_command(steps: Sequence[Step]) -> bool:
    return bool(steps[-1].argv)


def _sequence(steps: Sequence[Step]) -> str:
    """Describe one alternative. The conditions of all its steps come first."""
    conditions = _conditions(steps)
    known_off = {node for step in steps if step.act is Act.POWER_OFF for node in step.nodes}
    if known_off.union(conditions.get(Fact.GONE, ())).issuperset(conditions.get(Fact.OFF, ())):
        conditions.pop(Fact.OFF, None)
    text = f"{steps[0].purpose}, " if steps[0].purpose else ""
    text += "".join(_FACTS[fact].format_map(_words(nodes)) for fact, nodes in conditions.items())
    for previous, step in zip((None, *steps), steps, strict=False):
        words, follows_command = _words(step.nodes), previous is not None and bool(previous.argv)
        if not step.argv:
            text += "" if previous is None else "; then " if follows_command else ", and "
            text += _ACTS[step.act].format(**words, subject=step.subject or _SUBJECTS.get(step.act, ""))
            if step.subject and step.act in (Act.START, Act.BRING_BACK):
                text += f" (if it is running, check that no firewall blocks {step.subject})"
        elif follows_command:
            text += f"; {shlex.join(step.argv)}" + (f" ({words['on'].lstrip()})" if step.nodes else "")
        else:
            verb = "see" if step.act is Act.LOOK else "run"
            text += f"{'' if previous is None else ', and '}{verb}{words['on']}: {shlex.join(step.argv)}"
    return text + _risk(steps)
