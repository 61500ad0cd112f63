"""The plan of a run: everything that happens to the cluster from outside, as data.

A plan is made from a seed (`aisexec.sim.plans.faults`), read from a file, or cut down by the shrinker; the
same plan and version of aisexec give the same run to the last byte.  It is written one step a line, times
in virtual seconds, so that people can read, edit and share it:

    seed 17
    nodes 1 2 3
    network latency=0.0005 loss=0.01
    keys msg.partition=wait
    heal 9.5
    0.512 crash 2
    1.004 partition 1,2/3
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, fields, replace

from aisexec.sim.plans.step import Step as Step
from aisexec.sim.services.amf.cluster import EDITIONS
from aisexec.sim.services.registry import SERVICES

PLAN_STEPS_MAX = 100_000
"""Steps of one plan."""

NODES_MAX = 128
"""Simulated nodes."""


class PlanError(ValueError):
    """A plan's text cannot be used; says in which line and why."""


SERVICE_VERBS: dict[str, str] = {
    f"{name}.{verb}": usage
    for name, service in SERVICES.items()
    for verb, usage in service.program.verbs.items()
}
"""What programs do that use another service than cpg."""

VERBS: dict[str, tuple[int, str]] = {
    # faults
    "crash": (1, "NODE: it is gone at once; its disk stays"),
    "lose": (1, "NODE: it is gone at once, and its state directory with it"),
    "unplug": (1, "NODE: it loses power; what its disk had not synced is there, or a part of it, or nothing"),
    "stall": (2, "NODE SECONDS: its disk syncs nothing for so long"),
    "full": (2, "NODE SECONDS: its disk has no room for new files for so long"),
    "rot": (1, "NODE: some of what its disk had synced changes"),
    "start": (1, "NODE: a node that was gone comes back"),
    "leave": (1, "NODE: a planned stop"),
    "stop": (2, "NODE SECONDS: a planned stop; what it has started takes SECONDS to end"),
    "unvoted": (2, "NODE SECONDS: its quorum device does not reach the arbiter"),
    "pause": (2, "NODE SECONDS: it stops and goes on later, with old timers and what its sockets kept"),
    "slow": (3, "NODE DELAY SECONDS: for so long everything it receives is late by DELAY"),
    "busy": (3, "NODE TURN SECONDS: for so long it looks at its sockets and timers every TURN seconds only"),
    "cut": (3, "FROM TO SECONDS: nothing gets through in this direction"),
    "partition": (2, "1,2/3,4 SECONDS: nothing between the sides"),
    "loss": (2, "PROBABILITY SECONDS: frames are lost everywhere"),
    "lossy": (4, "FROM TO PROBABILITY SECONDS: frames are lost in this direction"),
    "duplicate": (2, "PROBABILITY SECONDS"),
    "corrupt": (2, "PROBABILITY SECONDS: a bit of the frame is changed or its end cut off"),
    "jitter": (2, "DELAY SECONDS: a random delay up to DELAY, so that frames overtake each other"),
    "replay": (2, "COUNT NODE: old frames, picked at random, arrive once more at the node"),
    "die": (3, "NODE PID COUNT: the program dies in its COUNTth callback from now on, before it answers"),
    "hang": (4, "NODE PID COUNT SECONDS: the program hangs in its COUNTth callback from now on"),
    "lag": (4, "NODE PID DELAY SECONDS: for so long each callback takes the program DELAY"),
    "clock": (2, "NODE STEP: somebody sets its clock on the wall forward by STEP seconds, or back"),
    # configuration
    "configure": (2, "NODE FACTOR: its file gets FACTOR (to 1) times the plan's timeouts; 0 breaks the file"),
    "edit": (2, f"NODE EDITION: it gets another amf.conf: {', '.join(EDITIONS)}"),
    "reload": (1, "NODE: it is told to reload the configuration of all nodes"),
    "rekey": (1, "NODE: all nodes get another key file, and it is told to reload; with network knet=1 only"),
    # work
    "connect": (2, "NODE PID: a program connects to cpg"),
    "join": (3, "NODE PID GROUP"),
    "quit": (2, "NODE PID: cpg_leave"),
    "exit": (2, "NODE PID: the program dies"),
    "send": (4, "NODE PID COUNT SIZE: multicasts of SIZE bytes to its group"),
    "flood": (4, "NODE PID COUNT SIZE: the same, from a thread that does not wait for its callbacks"),
    "mix": (4, "NODE PID COUNT SIZE: multicasts of any size from 1 byte to SIZE, one behind the other"),
    "pieces": (4, "NODE PID COUNT SIZE: one multicast of COUNT fragments of SIZE bytes"),
    "raw": (4, "NODE COUNT SIZE agreed|safe: messages handed to Totem itself, without cpg"),
    "use": (3, f"NODE PID SERVICE: a program connects to one of {', '.join(SERVICES)}"),
    **{verb: (len(usage.partition(":")[0].split()), usage) for verb, usage in SERVICE_VERBS.items()},
}


def parameters(verb: str) -> tuple[str, ...]:
    """What the arguments of a step are, in the words of VERBS: ("NODE", "SECONDS")."""
    return tuple(VERBS[verb][1].partition(":")[0].split())


def check_argument(name: str, word: str) -> None:
    """Can it be meant by an argument of this name?  Raises ValueError."""
    if name in ("COUNT", "SIZE", "OFFSET") and int(word) < 0:
        raise ValueError(f"{name} is less than 0")
    if name == "TIME" and word != "end" and float(word) < 0:
        raise ValueError(f"{name} is less than 0")
    if name == "MODE" and word not in ("current", "changes", "only"):
        raise ValueError("a mode is current, changes or only")
    if name == "MEMBER":
        int(word)
    if name == "GUARANTEE" and word not in ("agreed", "safe"):
        raise ValueError("a guarantee is agreed or safe")


def lifetime(step: Step) -> float:
    """Seconds for which what it makes is to last; 0 when that is for ever, or no matter of time."""
    pairs = zip(parameters(step.verb), step.arguments, strict=True)
    return max((float(word) for name, word in pairs if name == "TIME" and word != "end"), default=0.0)


@dataclass(frozen=True)
class NetworkProfile:
    """What the network is like all the time. Seconds and probabilities."""

    latency: float = 0.0002
    """The least a frame takes."""
    spread: float = 0.0002
    """A random addition up to this."""
    tail: float = 0.0
    """Probability of a frame that takes up to 50 times `spread` longer."""
    loss: float = 0.0
    duplicate: float = 0.0
    corrupt: float = 0.0
    checksum: float = 1.0
    """1: changed frames are found out and dropped, as by UDP's checksum; 0: they arrive."""
    sealed: float = 0.0
    """1: nodes authenticate their frames, and refuse changed and old ones."""
    knet: float = 0.0
    """1: nodes have two links, of which one fails now and then."""
    drift: float = 0.0
    """Clocks run faster or slower by up to this fraction."""


@dataclass(frozen=True)
class Votes:
    """Section quorum of corosync.conf, 1: yes."""

    provider: float = 1.0
    """0: none, so every part of the cluster goes on by itself."""
    two_node: float = 0.0
    wait_for_all: float = 0.0
    device: float = 0.0
    """A quorum device has a vote, too."""
    takeover: float = 0.0
    """`two_node_takeover: yes` for locks and services."""


@dataclass(frozen=True)
class Plan:
    """See the module's description."""

    seed: int
    nodes: tuple[int, ...]
    network: NetworkProfile = NetworkProfile()
    timeouts: dict[str, float] = field(default_factory=dict)
    """Members of aisexec.totem.settings.Settings that differ from the simulator's defaults."""
    votes: Votes | None = None
    """None: one for each node, and half of the seeds wait for all."""
    keys: dict[str, str] = field(default_factory=dict)
    """Of the services' configuration, those that are not to be what the seed says."""
    heal: float = 10.0
    """When all faults are taken back, seconds."""
    steps: tuple[Step, ...] = ()
    """In order of time."""

    def with_steps(self, steps: Iterable[Step]) -> Plan:
        """The same run with other steps."""
        return replace(self, steps=tuple(steps))

    def text(self) -> str:
        """As a file that parse() reads back."""
        lines = [f"seed {self.seed}", "nodes " + " ".join(map(str, self.nodes))]
        default = NetworkProfile()
        values = {f.name: getattr(self.network, f.name) for f in fields(NetworkProfile)}
        changed = [f"{k}={v!r}" for k, v in values.items() if v != getattr(default, k)]
        if changed:
            lines.append("network " + " ".join(changed))
        if self.timeouts:
            lines.append("timeouts " + " ".join(f"{k}={v!r}" for k, v in self.timeouts.items()))
        if self.votes is not None:
            lines.append(" ".join(("quorum", *(f"{k}={v!r}" for k, v in vars(self.votes).items() if v))))
        if self.keys:
            lines.append("keys " + " ".join(f"{k}={v}" for k, v in self.keys.items()))
        lines.append(f"heal {self.heal!r}")
        lines.extend(map(str, self.steps))
        return "\n".join(lines) + "\n"


def parse(text: str) -> Plan:
    """Read what Plan.text() writes; empty lines and those that begin with # are skipped.

    Raises PlanError.
    """
    head: dict[str, list[str]] = {}
    steps: list[Step] = []
    for number, line in enumerate(text.splitlines(), 1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        try:
            if words[0] in ("seed", "nodes", "network", "timeouts", "quorum", "keys", "heal"):
                head[words[0]] = words[1:]
            else:
                steps.append(_step(words))
        except ValueError as error:
            raise PlanError(f"line {number}: {error}") from None
        if len(steps) > PLAN_STEPS_MAX:
            raise PlanError(f"line {number}: more than {PLAN_STEPS_MAX} steps")
    try:
        return _from_head(head, steps)
    except (ValueError, KeyError, IndexError, TypeError) as error:
        raise PlanError(f"the plan's head cannot be used: {error}") from None


def _from_head(head: dict[str, list[str]], steps: list[Step]) -> Plan:
    nodes = tuple(int(word) for word in head["nodes"])
    if not 1 <= len(set(nodes)) == len(nodes) <= NODES_MAX or min(nodes) < 1:
        raise ValueError(f"nodes: 1 to {NODES_MAX} different numbers above 0")
    known = {f.name for f in fields(NetworkProfile)}
    network = _pairs(head.get("network", []))
    if set(network) - known:
        raise ValueError(f"network knows {', '.join(sorted(known))}")
    votes = {"provider": 0.0, **_pairs(head["quorum"])} if "quorum" in head else None
    if votes is not None and set(votes) - vars(Votes()).keys():
        raise ValueError(f"quorum knows {', '.join(vars(Votes()))}")
    return Plan(
        seed=int(head["seed"][0]),
        nodes=nodes,
        network=NetworkProfile(**network),
        timeouts=_pairs(head.get("timeouts", [])),
        votes=None if votes is None else Votes(**votes),
        keys={key: value for key, _, value in (word.partition("=") for word in head.get("keys", []))},
        heal=float(head["heal"][0]),
        steps=tuple(sorted(steps, key=lambda step: step.at)),
    )


def _pairs(words: list[str]) -> dict[str, float]:
    return {key: float(value) for key, _, value in (word.partition("=") for word in words)}


def _step(words: list[str]) -> Step:
    at = float(words[0])
    if len(words) < 2 or words[1] not in VERBS:
        raise ValueError(f"no such step; there are {', '.join(VERBS)}")
    count, usage = VERBS[words[1]]
    if len(words) - 2 != count:
        raise ValueError(f"{words[1]} takes {usage}")
    return Step(at, words[1], tuple(words[2:]))
