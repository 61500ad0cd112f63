"""The failures that a rehearsal injects, with their descriptions and actions."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, cast

from aisexec.config.types.cluster import Kind as ComponentKind
from aisexec_ipc.layouts.amf import SERVICE_NAME
from aisexec_tools.sim.plans.step import Step
from aisexec_tools.sim.rehearsal.fixture import RehearsedCluster
from aisexec_tools.sim.rehearsal.model import BOARDS, ClusterModel
from aisexec_tools.sim.rehearsal.qnetd import Qnetd
from aisexec_tools.sim.services.amf.program import AmfProgram

SLOW_START: Final = 20.0
"""The start time, in seconds, of a program that must first recover its data."""
SLOW_STOP: Final = 20.0
SLOW_ANSWER: Final = 3.0
"""Seconds that a health check takes on an overloaded machine."""
BUSY_TIME: Final = 60.0
"""Seconds for which the machine is overloaded."""
CHECKS_TIME: Final = 30.0
"""Seconds that failing node checks are given to reach their `fall`."""
RESTART_TIME: Final = 10.0
"""Seconds for which a restarted daemon is down."""
OFF_TIME: Final = 30.0
"""The duration of a power cut, in seconds."""
OPERATOR: Final = 900
"""The pid of the simulated operator's command."""
UPGRADE_PAUSE: Final = 15.0
"""Seconds between two nodes of a rolling restart."""


class Failure(NamedTuple):
    """One injected failure."""

    kind: str
    """A key of KINDS."""
    nodes: tuple[int, ...] = ()
    service: str = ""
    link: int = 0

    def text(self, names: Mapping[int, str], *, nodes: str = "") -> str:
        """Describe the failure as a clause. `nodes` overrides the node names."""
        nodes = nodes or listed([names[one] for one in self.nodes])
        return KINDS[self.kind].text.format(nodes=nodes, service=self.service, link=self.link)


class Kind(NamedTuple):
    """The description, action and duration of a kind of failure."""

    text: str
    do: Callable[[RehearsedCluster, Failure], None]
    lasts: bool = True
    """True if the failure persists until it is repaired."""
    is_latent: bool = False
    """True if the failure is latent: it has no effect until something else fails."""
    lasting: float = 0.0
    """The fixed part of the failure's duration, in seconds."""
    for_each: float = 0.0
    """The additional duration for each affected node, in seconds."""

    def seconds(self, failure: Failure) -> float:
        """Return the total duration of a failure of this kind."""
        return self.lasting + self.for_each * len(failure.nodes)


def listed(words: Sequence[str], last: str = "and") -> str:
    """Join words as in "alpha, beta and gamma"."""
    return f" {last} ".join(filter(None, (", ".join(words[:-1]), words[-1]))) if words else ""


def _each_node(do: Callable[[RehearsedCluster, int], None]) -> Callable[[RehearsedCluster, Failure], None]:
    def act(stage: RehearsedCluster, failure: Failure) -> None:
        for nodeid in failure.nodes:
            do(stage, nodeid)

    return act


def _switch_off(stage: RehearsedCluster, nodeid: int) -> None:
    stage.nodes[nodeid].power_off()


def _die(stage: RehearsedCluster, nodeid: int) -> None:
    stage.halted.add(nodeid)
    _switch_off(stage, nodeid)


def _lose_power(stage: RehearsedCluster, nodeid: int) -> None:
    stage.unreachable_fence_devices.add(nodeid)
    _die(stage, nodeid)


def _pause(stage: RehearsedCluster, nodeid: int) -> None:
    stage.pause(nodeid)
    stage.later(stage.subject.lease + 5.0, lambda: stage.resume(nodeid))


def _snapshot(stage: RehearsedCluster, nodeid: int) -> None:
    guard = stage.nodes[nodeid].guard
    guard.pause()
    stage.later(stage.subject.lease + 5.0, guard.resume)
    _pause(stage, nodeid)


def _restart(stage: RehearsedCluster, nodeid: int) -> None:
    stage.nodes[nodeid].leave()
    _start_when_down(stage, nodeid)


def _start_when_down(stage: RehearsedCluster, nodeid: int) -> None:
    node = stage.nodes[nodeid]
    if node.up:
        stage.later(1.0, lambda: _start_when_down(stage, nodeid))
    else:
        stage.later(RESTART_TIME, node.start)


def _upgrade(stage: RehearsedCluster, failure: Failure) -> None:
    for place, nodeid in enumerate(failure.nodes):
        stage.later(place * (RESTART_TIME + UPGRADE_PAUSE) + 0.001, partial(_restart, stage, nodeid))


def _black_out(stage: RehearsedCluster, failure: Failure) -> None:
    for place, nodeid in enumerate(failure.nodes):
        stage.nodes[nodeid].power_off()
        stage.later(OFF_TIME + 2.0 * place, stage.nodes[nodeid].power_on)


def _lose_device(stage: RehearsedCluster, failure: Failure) -> None:
    cast("Qnetd", stage.arbiter).is_lost = True


def _break_fencing(stage: RehearsedCluster, failure: Failure) -> None:
    stage.fence_fails = True


def _crash(stage: RehearsedCluster, failure: Failure) -> None:
    stage.kill(failure.service)


def _move(stage: RehearsedCluster, failure: Failure) -> None:
    """Move a service, as `aisctl service move` does. The operator tries again until a daemon answers."""
    node = next((node for node in stage.nodes.values() if node.serving), None)
    if node is None:
        stage.later(1.0, lambda: _move(stage, failure))
        return
    entity = stage.cluster.instances[stage.group(failure.service).instances[0]].name
    node.clients.use(OPERATOR, SERVICE_NAME)
    node.clients.run_on_program(
        OPERATOR, SERVICE_NAME, lambda program: cast("AmfProgram", program).want_order("si_swap", entity)
    )


def _slow_start(stage: RehearsedCluster, failure: Failure) -> None:
    stage.behaviour_of(failure.service).start = SLOW_START
    _crash(stage, failure)


def _slow_stop(stage: RehearsedCluster, failure: Failure) -> None:
    stage.slow_down_stop(failure.service, SLOW_STOP)


def _fail_stops(stage: RehearsedCluster, failure: Failure) -> None:
    for nodeid in stage.timelines[failure.service].where(stage.now):
        stage.nodes[nodeid].guard.inject("wedged", failure.service, float("inf"))


def _slow_answer(stage: RehearsedCluster, failure: Failure) -> None:
    behaviour = stage.behaviour_of(failure.service)
    before, behaviour.answer = behaviour.answer, SLOW_ANSWER
    stage.later(BUSY_TIME, lambda: setattr(behaviour, "answer", before))


def _refuse(stage: RehearsedCluster, failure: Failure) -> None:
    stage.behaviour_of(failure.service).refuses |= set(failure.nodes)


def _break(stage: RehearsedCluster, failure: Failure) -> None:
    stage.behaviour_of(failure.service).refuses |= set(stage.timelines[failure.service].where(stage.now))
    _crash(stage, failure)


def _lose_carrier(stage: RehearsedCluster, nodeid: int) -> None:
    for device in _devices(stage.subject, nodeid):
        stage.nodes[nodeid].guard.kernel.set_carrier(device, is_up=False)


def _devices(model: ClusterModel, nodeid: int) -> list[str]:
    """Return the network devices that amf.conf names for a node's virtual IPs."""
    units = (unit for unit in model.services.units if unit.nodeid == nodeid)
    return sorted({one.device for unit in units for one in unit.components} - {""})


def _fail_node_checks(stage: RehearsedCluster, failure: Failure) -> None:
    for nodeid in failure.nodes:
        guard = stage.nodes[nodeid].guard
        for check in stage.group(failure.service).node_checks:
            guard.software.failing_checks.add(check.name)
            if check.link:
                guard.kernel.set_carrier(check.link, is_up=False)


KINDS: Final[Mapping[str, Kind]] = {
    "node": Kind("{nodes} dies", _each_node(_die)),
    "off": Kind("{nodes} is powered off, and its fence device says so", _each_node(_switch_off)),
    "power": Kind("{nodes} and its management controller lose power", _each_node(_lose_power)),
    "cable": Kind("{nodes} is disconnected", lambda stage, failure: stage.cut(failure.nodes)),
    "network": Kind(
        "the switch of ring{link}_addr fails", lambda stage, failure: stage.cut(failure.nodes, [failure.link])
    ),
    "switch": Kind(
        "the switch of {nodes} fails", lambda stage, failure: stage.cut(failure.nodes, [failure.link])
    ),
    "uplink": Kind(
        "the switch of {nodes} loses its uplink",
        lambda stage, failure: stage.split_link(failure.nodes, failure.link),
    ),
    "device": Kind("the quorum device is unreachable", _lose_device, is_latent=True),
    "fence": Kind("fencing fails", _break_fencing, is_latent=True),
    "pause": Kind("{nodes} hangs temporarily", _each_node(_pause), lasts=False),
    "snapshot": Kind("all nodes are paused, as in a host snapshot", _each_node(_snapshot), lasts=False),
    "restart": Kind("{nodes} is restarted", _each_node(_restart), lasts=False, lasting=RESTART_TIME),
    "upgrade": Kind(
        "all nodes are restarted in turn", _upgrade, lasts=False, for_each=RESTART_TIME + UPGRADE_PAUSE
    ),
    "blackout": Kind("all nodes lose power for 30 s", _black_out, lasts=False, lasting=OFF_TIME),
    "crash": Kind("the program of {service} dies", _crash, lasts=False),
    "broken": Kind("{service} dies and cannot start on that node again", _break),
    "move": Kind("an operator moves {service}", _move, lasts=False),
    "hang": Kind(
        "the program of {service} hangs", lambda stage, failure: stage.hang(failure.service), lasts=False
    ),
    "slow start": Kind(f"{{service}} dies, and takes {SLOW_START:.0f} s to start", _slow_start),
    "busy": Kind(
        f"checks of {{service}} take {SLOW_ANSWER:.0f} s for a minute",
        _slow_answer,
        lasts=False,
        lasting=BUSY_TIME,
    ),
    "slow stop": Kind(f"{{service}} takes {SLOW_STOP:.0f} s to stop", _slow_stop, is_latent=True),
    "carrier": Kind("the virtual IPs of {nodes} lose their link", _each_node(_lose_carrier)),
    "node check": Kind(
        "the node checks of {service} fail on {nodes}", _fail_node_checks, lasting=CHECKS_TIME
    ),
    "failed stop": Kind("the agent of {service} cannot stop it", _fail_stops, is_latent=True),
    "refusal": Kind("{service} cannot start on {nodes}", _refuse, is_latent=True),
}


def single(model: ClusterModel, together: Sequence[Failure]) -> Iterator[Failure]:
    """Yield every single failure of the cluster, most informative first in case time runs out.

    `together` holds the switch failures from the command line.
    """
    nodes = tuple(model.options)
    yield from together
    for kind in ("node", "cable"):
        yield from (Failure(kind, (nodeid,)) for nodeid in nodes)
    yield from (Failure("network", nodes, link=link.number) for link in model.links)
    yield from _of_services(model, "crash", "slow start")
    followers = {group.label for group in model.simulated if group.beside and not group.optional}
    yield from (one for one in _of_services(model, "broken") if one.service in followers)
    for kind in ("restart", "pause"):
        yield from (Failure(kind, (nodeid,)) for nodeid in nodes)
    if any(agent.startswith(BOARDS) for agent in model.fence_agents):
        yield from (Failure("power", (nodeid,)) for nodeid in nodes)
    if next(iter(model.options.values())).quorum.device is not None:
        yield Failure("device")
    if model.fence_agents:
        yield Failure("fence")
        yield from (Failure("off", (nodeid,)) for nodeid in nodes)
    yield from _of_services(model, "hang", "move", "busy", "slow stop")
    for group in model.simulated:
        units = (model.services.units[number] for number in group.units)
        yield from (Failure("refusal", (unit.nodeid,), group.label) for unit in units)
    yield from (Failure("carrier", (nodeid,)) for nodeid in nodes if _devices(model, nodeid))
    for group in (group for group in model.simulated if group.node_checks):
        hosts = tuple(model.services.units[number].nodeid for number in group.units)
        for some in dict.fromkeys((*((one,) for one in hosts), hosts)):
            yield Failure("node check", some, group.label)
    for group in model.simulated:
        if any(one.kind is ComponentKind.AGENT for one in model.services.units[group.units[0]].components):
            yield Failure("failed stop", service=group.label)
    yield Failure("blackout", nodes)
    yield Failure("upgrade", nodes)
    yield Failure("snapshot", nodes)


def _of_services(model: ClusterModel, *kinds: str) -> Iterator[Failure]:
    """Yield failures of the given kinds for each service that runs a program."""
    programs = {ComponentKind.PROGRAM, ComponentKind.COMMANDS, ComponentKind.AGENT}
    for group in model.simulated:
        components = (one for number in group.units for one in model.services.units[number].components)
        if any(one.kind in programs for one in components):
            yield from (Failure(kind, service=group.label) for kind in kinds)


def step_of(at: float, failure: Failure) -> Step | None:
    """Return the closest plan step, for the picture, or None if there is none."""
    numbers = [str(nodeid) for nodeid in failure.nodes]
    match failure.kind:
        case "cable" | "switch" | "network":
            return Step(at, "partition", ("/".join(numbers), "1000000"))
        case "uplink":
            return Step(at, "partition", (",".join(numbers), "1000000"))
    return None
