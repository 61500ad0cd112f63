"""The plan of a run: all external inputs of the cluster, as data.

A plan is generated from a seed (`aisexec_tools.sim.plans.faults`), read from a file, or produced by the
shrinker. The same plan and version of aisexec always give the same run. The text form has one step per line,
with times in virtual seconds:

    seed 17
    nodes 1 2 3
    network latency=0.0005 loss=0.01
    keys msg.partition=wait
    heal 9.5
    0.512 crash 2
    1.004 partition 1,2/3 2.0
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, fields, replace
from random import Random

from aisexec_tools.sim.cluster.fence_hardware import FenceHardware
from aisexec_tools.sim.edits.editions import FILE_VERBS
from aisexec_tools.sim.plans.step import Step as Step
from aisexec_tools.sim.services.amf.cluster import EDITIONS
from aisexec_tools.sim.services.registry import SERVICES

HEADER_LINES = ("seed", "nodes", "network", "timeouts", "quorum", "keys", "init", "fence", "heal")

PLAN_STEPS_MAX = 100_000
"""The limit of steps in one plan."""

FENCE_SECONDS_MAX = 50
"""The limit of the times in the line `fence`. A slower device would need a longer `fence_timeout`."""

NODES_MAX = 128
"""The limit of simulated nodes."""


class PlanError(ValueError):
    """A plan is invalid. The message names the line and the reason."""


SERVICE_VERBS: dict[str, str] = {
    f"{name}.{verb}": usage
    for name, service in SERVICES.items()
    for verb, usage in service.program.verbs.items()
}
"""The usage text of each verb for clients of the services other than CPG."""

VOTER_FILES = ("same", "no-amf", "disabled", "no-fence")
"""How a voter's files differ: not at all, no amf.conf, `amf.mode: disabled`, or no fence settings."""

DATABASE_FAULTS = (
    "refused", "silent", "thin", "slow-query", "hung-query", "failed-query", "backlog", "locked", "stopped",
    "respawn", "domain", "diverge", "kill", "torn",
)  # fmt: skip
"""The faults of a replicated database, which `operations/database_faults.py` injects."""

OPERATOR_VERBS: dict[str, str] = {
    "spare": "NODE: the machine is not in the cluster until it is added",
    "voter": f"NODE {'|'.join(VOTER_FILES)}: the node runs no services, and starts with such files",
    "destroy": "NODE: lose the machine permanently",
    "cable": "NODE out|in: pull the node's network cable, which also drops the carrier, or plug it in",
    "space": "NODE full|free: fill the node's state disk, or free space on it",
    "board": "NODE broken|repaired: make the node's fence device unreachable, or repair it",
    "reinstall": "NODE: power the machine off, and start it with an empty state directory",
    "maintenance": "NODE on|off: run `aisctl maintenance` on the node",
    "expect": "NODE: lower the expected votes to those of its ring, if all absent nodes are destroyed",
    "add": "NODE MEMBER: run `aisctl node add` on NODE, and start the spare MEMBER with NODE's files",
    "remove": "NODE MEMBER: shut MEMBER down permanently, and run `aisctl node remove` on NODE",
    "standby": "NODE on|off: run `aisctl node standby` or `unstandby` for the node",
    "move": "NODE MEMBER: run `aisctl service move` on NODE, to make MEMBER the database's primary",
    "database": f"NODE {'|'.join(DATABASE_FAULTS)} SECONDS: inject a fault into the node's database server",
    "backup": "NODE: back up the node's durable state",
    "restore": "new|same: stop all nodes, restore that backup on new disks or the same, and start them",
}
"""The usage text of each verb that needs the line `init`. Faults among them outlast `heal`."""

EDIT_VERBS: dict[str, str] = {
    **FILE_VERBS,
    "conf.apply": ": run `aisctl config apply` with the edited amf.conf",
    "conf.rollback": ": run `aisctl config rollback`",
    "maintain": "TARGET on|off: switch the maintenance of a service, of a node such as node1, or of cluster",
    "stop-by-hand": "SERVICE: stop the service's units and agents by hand, if it is in maintenance",
    "slow-stop": "RESOURCE SECONDS: from now on, a unit, vm or program takes SECONDS to stop",
    "failed-stop": "RESOURCE SECONDS: for SECONDS, the stops of a disk, unit or vm fail",
}
"""The usage text of each verb for plans that write their own amf.conf. They need the line `init`, too."""

VERBS: dict[str, tuple[int, str]] = {
    # faults
    "crash": (1, "NODE: kill the daemon; its disk is kept"),
    "lose": (1, "NODE: kill the daemon and delete its state directory"),
    "boot": (2, "NODE SECONDS: power the machine on, and start its daemon after SECONDS"),
    "unplug": (1, "NODE: cut the power; unsynced writes are kept, torn or lost"),
    "rewind": (2, "NODE COUNT: cut the power, which also takes back the last COUNT writes of the ring id"),
    "stall": (2, "NODE SECONDS: block all disk syncs"),
    "full": (2, "NODE SECONDS: fill the disk, so that no file can be created"),
    "slow-data": (2, "NODE DELAY: load and copy durable data in small steps, each of which takes DELAY"),
    "slow-sync": (3, "NODE SERVICE SECONDS: no synchronisation of the service on the node ends in SECONDS"),
    "confirm-off": (2, "NODE MEMBER: run `aisctl node confirm-off` on NODE, if MEMBER is powered off"),
    "go-on": (1, "NODE: run `aisctl state go-on`, if the node advises it and all absent nodes are down"),
    "rot": (1, "NODE: corrupt data that was already synced"),
    "start": (1, "NODE: start or restart the node"),
    "leave": (1, "NODE: shut the daemon down cleanly"),
    "stop": (2, "NODE SECONDS: shut down cleanly; the node's programs take SECONDS to stop"),
    "restart": (2, "NODE SECONDS: restart a running daemon cleanly; it is away for SECONDS"),
    "unvoted": (2, "NODE SECONDS: disconnect the node's quorum device from the arbiter"),
    "pause": (2, "NODE SECONDS: suspend the daemon; it resumes with expired timers and queued frames"),
    "snapshot": (2, "1,2,3 SECONDS: pause whole machines with their guards; their clocks keep running"),
    "slow": (3, "NODE DELAY SECONDS: delay every frame to the node by DELAY"),
    "busy": (3, "NODE TURN SECONDS: let the daemon poll its sockets and timers only every TURN seconds"),
    "cut": (3, "FROM TO SECONDS: drop all frames in this direction"),
    "partition": (2, "1,2/3,4 SECONDS: drop all frames between the sides"),
    "loss": (2, "PROBABILITY SECONDS: drop frames on all links"),
    "lossy": (4, "FROM TO PROBABILITY SECONDS: drop frames in this direction"),
    "datagram-loss": (4, "NODE in|out PROBABILITY SECONDS: drop single datagrams, of which a frame has many"),
    "filter": (4, "NODE in|out SIZE SECONDS: drop all frames that are longer than SIZE"),
    "duplicate": (2, "PROBABILITY SECONDS"),
    "corrupt": (2, "PROBABILITY SECONDS: flip a bit in frames or truncate them"),
    "jitter": (2, "DELAY SECONDS: delay frames randomly by up to DELAY, which reorders them"),
    "replay": (2, "COUNT NODE: deliver randomly chosen old frames to the node again"),
    "die": (3, "NODE PID COUNT: kill the client in its COUNTth next callback, before it responds"),
    "hang": (4, "NODE PID COUNT SECONDS: hang the client in its COUNTth next callback"),
    "lag": (4, "NODE PID DELAY SECONDS: make each callback of the client take DELAY"),
    "clock": (2, "NODE STEP: step the wall clock by STEP seconds, which may be negative"),
    # configuration
    "corosync": (1, "NODE: the node runs corosync for the whole run: it votes, but has no AIS services"),
    "release": (2, "NODE previous|current: the release that the node announces from its next start"),
    "votes": (2, "NODE COUNT: the node has COUNT votes for the whole run"),
    "token": (2, "NODE FACTOR: scale the token and consensus timeouts (1 to 10) from the node's next start"),
    "tie-breaker": (2, "NODE lowest|highest: change the tie breaker in the node's file"),
    "own-files": (0, ": every node uses its own amf.conf for the whole run, even if the files differ"),
    "configure": (2, "NODE FACTOR: scale the timeouts in the node's file (0.2 to 1); 0 makes it invalid"),
    "edit": (2, f"NODE EDITION: replace the node's amf.conf with one of {', '.join(EDITIONS)}"),
    "reload": (1, "NODE: request a cluster-wide reload on the node"),
    "rekey": (1, "NODE: replace the key file on all nodes and reload; needs network knet=1"),
    # work
    "connect": (2, "NODE PID: connect a CPG client"),
    "join": (3, "NODE PID GROUP"),
    "quit": (2, "NODE PID: cpg_leave"),
    "exit": (2, "NODE PID: kill the client"),
    "send": (4, "NODE PID COUNT SIZE: multicast COUNT messages of SIZE bytes to the client's group"),
    "flood": (4, "NODE PID COUNT SIZE: like send, from a thread that does not wait for callbacks"),
    "mix": (4, "NODE PID COUNT SIZE: multicast COUNT messages of random sizes up to SIZE"),
    "pieces": (4, "NODE PID COUNT SIZE: multicast one message in COUNT fragments of SIZE bytes"),
    "raw": (4, "NODE COUNT SIZE agreed|safe: submit messages directly to Totem, bypassing CPG"),
    "use": (3, f"NODE PID SERVICE: connect a client to one of {', '.join(SERVICES)}"),
    **{
        verb: (len(usage.partition(":")[0].split()), usage)
        for verb, usage in (SERVICE_VERBS | OPERATOR_VERBS | EDIT_VERBS).items()
    },
}


def parameters(verb: str) -> tuple[str, ...]:
    """Return the parameter names of a verb, such as ("NODE", "SECONDS")."""
    return tuple(VERBS[verb][1].partition(":")[0].split())


def check_argument(name: str, word: str) -> None:
    """Raise ValueError if `word` is not valid for the parameter `name`."""
    if name in ("COUNT", "SIZE", "OFFSET") and int(word) < 0:
        raise ValueError(f"{name} must not be negative")
    if name == "TIME" and word != "end" and float(word) < 0:
        raise ValueError(f"{name} must not be negative")
    if name == "MODE" and word not in ("current", "changes", "only"):
        raise ValueError("MODE must be current, changes or only")
    if name == "MEMBER":
        int(word)
    if name == "GUARANTEE" and word not in ("agreed", "safe"):
        raise ValueError("the guarantee must be agreed or safe")


def lifetime(step: Step) -> float:
    """Return the retention time that a step sets, in seconds, or 0 if it is unlimited or there is none."""
    pairs = zip(parameters(step.verb), step.arguments, strict=True)
    return max((float(word) for name, word in pairs if name == "TIME" and word != "end"), default=0.0)


@dataclass(frozen=True)
class NetworkProfile:
    """The network's permanent characteristics, in seconds and probabilities."""

    latency: float = 0.0002
    """The minimum delay of a frame."""
    spread: float = 0.0002
    """The maximum random delay added to `latency`."""
    tail: float = 0.0
    """The probability that a frame is further delayed by up to 50 times `spread`."""
    loss: float = 0.0
    duplicate: float = 0.0
    corrupt: float = 0.0
    checksum: float = 1.0
    """1 if corrupted frames are dropped, as by the UDP checksum; 0 if they are delivered."""
    sealed: float = 0.0
    """1 if nodes authenticate frames, and so reject corrupted and replayed ones."""
    knet: float = 0.0
    """1 if nodes use knet with two links, one of which fails at random; with `init`, as their files say."""
    drift: float = 0.0
    """The maximum fraction by which a node's clock runs fast or slow."""


@dataclass(frozen=True)
class Votes:
    """The quorum section of corosync.conf. 1 means yes."""

    provider: float = 1.0
    """0 if there is no quorum provider, so that every partition keeps running."""
    two_node: float = 0.0
    wait_for_all: float = 0.0
    device: float = 0.0
    """1 if a quorum device has an additional vote."""
    takeover: float = 0.0
    """1 sets `two_node_takeover: yes` for locks and services."""
    tie_breaker: float = 0.0
    """1 lets the half with the lowest node id win an even split, and 2 the half with the highest."""
    qnetd: float = 0.0
    """1 if the device's arbiter decides as corosync-qnetd does. Otherwise it moves its vote more often."""
    unlisted: float = 0.0
    """1 if corosync.conf has no nodelist, so that the nodes learn each other's addresses."""
    device_timeout: float = 0.0
    """The seconds for which a device keeps its vote without the arbiter, which may move it sooner; or 0."""

    def with_drawn_arbiter(self, seed: int) -> Votes:
        """Return a copy with either kind of arbiter, drawn from a random source of its own."""
        return replace(self, qnetd=float(bool(self.device) and Random(f"arbiter {seed}").random() < 0.5))


@dataclass(frozen=True)
class Setup:
    """A cluster that runs with the files of `aisctl init`, and the habits of its operator. 1 means yes."""

    fence: float = 0.0
    device: float = 0.0
    """1 for `--quorum-device`."""
    disk: float = 0.0
    """1 adds a service with an exclusive disk."""
    tidy: float = 0.0
    """1 if the operator also takes the steps that are left once the cluster serves."""
    hasty: float = 0.0
    """1 if the operator takes the last alternative that is possible, instead of the first."""
    shared: float = 0.0
    """1 if a node reaches the fence devices through the same cable as the other nodes."""
    database: float = 0.0
    """1 adds a replicated service whose agent elects as MariaDB's does."""
    writer: float = 0.0
    """1 if that service's primary commits rows."""
    empty: float = 0.0
    """1 if that service's servers begin without a transaction."""
    redis: float = 0.0
    """1 if that service is Redis instead."""
    rate: float = 0.0
    """The rows per second that a client commits on that service's primary."""
    parallel: float = 0.0
    """1 if MariaDB's replicas apply rows in worker threads."""
    patient: float = 0.0
    """1 if the agents' starts and notifications time out after 20 seconds, instead of 2 and 0.5."""


@dataclass(frozen=True)
class Plan:
    """The cluster, network and steps of one run."""

    seed: int
    nodes: tuple[int, ...]
    network: NetworkProfile = NetworkProfile()
    timeouts: dict[str, float] = field(default_factory=dict)
    """The fields of aisexec.totem.settings.Settings that differ from the simulator's defaults."""
    votes: Votes | None = None
    """The quorum configuration. None gives each node one vote, with wait_for_all on odd seeds."""
    keys: dict[str, str] = field(default_factory=dict)
    """Service configuration keys that override those chosen by the seed."""
    heal: float = 10.0
    """The time at which all faults are removed, in seconds."""
    steps: tuple[Step, ...] = ()
    """The steps, sorted by time."""
    setup: Setup | None = None
    """With a setup, configuration files replace `timeouts`, `votes` and `keys`, and an operator is there."""
    fence: FenceHardware = field(default_factory=FenceHardware)

    @property
    def aisexec_nodes(self) -> tuple[int, ...]:
        """The nodes that do not run corosync."""
        others = {step.arguments[0] for step in self.steps if step.verb == "corosync"}
        return tuple(nodeid for nodeid in self.nodes if str(nodeid) not in others)

    @property
    def has_edits(self) -> bool:
        """True if an operator writes and edits the cluster's amf.conf."""
        return self.setup is not None and any(step.verb in EDIT_VERBS for step in self.steps)

    @property
    def weights(self) -> dict[int, int]:
        """The votes of each node."""
        given = {step.arguments[0]: step.arguments[1] for step in self.steps if step.verb == "votes"}
        return {nodeid: int(given.get(str(nodeid), 1)) for nodeid in self.nodes}

    def with_steps(self, steps: Iterable[Step]) -> Plan:
        """Return a copy of the plan with other steps."""
        return replace(self, steps=tuple(steps))

    def text(self) -> str:
        """Return the plan in the text form that parse() reads."""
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
        if self.setup is not None:
            lines.append(" ".join(("init", *(f"{k}={v:g}" for k, v in vars(self.setup).items() if v))))
        if self.fence != FenceHardware():
            lines.append(" ".join(("fence", *(f"{k}={v:g}" for k, v in vars(self.fence).items() if v))))
        lines.append(f"heal {self.heal!r}")
        lines.extend(map(str, self.steps))
        return "\n".join(lines) + "\n"


def parse(text: str) -> Plan:
    """Parse the text form of a plan, skipping empty lines and # comments. Raises PlanError."""
    head: dict[str, list[str]] = {}
    steps: list[Step] = []
    for number, line in enumerate(text.splitlines(), 1):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        try:
            if words[0] in HEADER_LINES:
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
        raise PlanError(f"invalid plan header: {error}") from None


def _from_head(head: dict[str, list[str]], steps: list[Step]) -> Plan:
    nodes = tuple(int(word) for word in head["nodes"])
    if not 1 <= len(set(nodes)) == len(nodes) <= NODES_MAX or min(nodes) < 1:
        raise ValueError(f"nodes: 1 to {NODES_MAX} different numbers above 0")
    known = {f.name for f in fields(NetworkProfile)}
    network = _pairs(head.get("network", []))
    if set(network) - known:
        raise ValueError(f"unknown network setting; choose from {', '.join(sorted(known))}")
    votes = {"provider": 0.0, **_pairs(head["quorum"])} if "quorum" in head else None
    if votes is not None and set(votes) - vars(Votes()).keys():
        raise ValueError(f"unknown quorum setting; choose from {', '.join(vars(Votes()))}")
    if votes is not None and votes.get("tie_breaker", 0) not in (0, 1, 2):
        raise ValueError("tie_breaker must be 1 (lowest) or 2 (highest)")
    setup = _pairs(head.get("init", []))
    if set(setup) - vars(Setup()).keys():
        raise ValueError(f"unknown init setting; choose from {', '.join(vars(Setup()))}")
    if "init" in head and head.keys() & {"timeouts", "quorum", "keys"}:
        raise ValueError("init replaces the lines timeouts, quorum and keys")
    fence = _pairs(head.get("fence", []))
    if set(fence) - vars(FenceHardware()).keys():
        raise ValueError(f"unknown fence setting; choose from {', '.join(vars(FenceHardware()))}")
    if not all(0 <= value <= FENCE_SECONDS_MAX for value in fence.values()):
        raise ValueError(f"fence settings must be from 0 to {FENCE_SECONDS_MAX}")
    return Plan(
        seed=int(head["seed"][0]),
        nodes=nodes,
        network=NetworkProfile(**network),
        timeouts=_pairs(head.get("timeouts", [])),
        votes=None if votes is None else Votes(**votes),
        keys={key: value for key, _, value in (word.partition("=") for word in head.get("keys", []))},
        heal=float(head["heal"][0]),
        steps=tuple(sorted(steps, key=lambda step: step.at)),
        setup=Setup(**setup) if "init" in head else None,
        fence=FenceHardware(**fence),
    )


def _pairs(words: list[str]) -> dict[str, float]:
    return {key: float(value) for key, _, value in (word.partition("=") for word in words)}


def _step(words: list[str]) -> Step:
    at = float(words[0])
    if len(words) < 2 or words[1] not in VERBS:
        raise ValueError(f"unknown step; choose from {', '.join(VERBS)}")
    count, usage = VERBS[words[1]]
    if len(words) - 2 != count:
        raise ValueError(f"{words[1]} takes {usage}")
    if words[1] == "votes":
        check_argument("COUNT", words[3])
    return Step(at, words[1], tuple(words[2:]))
