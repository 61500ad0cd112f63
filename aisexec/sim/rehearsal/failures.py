"""What can fail in a cluster, in words and in deeds."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, cast

from aisexec.services.amf.model import Kind as ComponentKind
from aisexec.sim.plans.step import Step
from aisexec.sim.rehearsal.reading import Subject
from aisexec.sim.rehearsal.stage import Stage
from aisexec.sim.rehearsal.voter import Voter
from aisexec.sim.services.amf.program import AmfProgram
from aisexec_ipc.layouts.amf import SERVICE_NAME

SLOW_START: Final = 20.0
"""Seconds that a program takes which has something to repair first."""
SLOW_STOP: Final = 20.0
SLOW_ANSWER: Final = 3.0
"""Seconds that a check takes on a busy machine."""
BUSY_TIME: Final = 60.0
"""For how long it is busy."""
RESTART_TIME: Final = 10.0
"""Seconds until an executive is there again that was restarted."""
OFF_TIME: Final = 30.0
"""Seconds for which the power fails."""
OPERATOR: Final = 900
"""Process id of a command."""
UPGRADE_PAUSE: Final = 15.0
"""Seconds from one node to the next."""

BOARDS: Final = (
    "fence_ipmilan",
    "fence_ilo",
    "fence_idrac",
    "fence_drac",
    "fence_imm",
    "fence_redfish",
    "fence_ipmi",
)
"""Agents that ask a board inside the machine."""


class Failure(NamedTuple):
    """One thing that fails."""

    kind: str
    """One of KINDS."""
    nodes: tuple[int, ...] = ()
    service: str = ""
    link: int = 0

    def text(self, names: Mapping[int, str], *, nodes: str = "") -> str:
        """In words, as a sentence without its end.  nodes: other ones."""
        nodes = nodes or listed([names[one] for one in self.nodes])
        return KINDS[self.kind].text.format(nodes=nodes, service=self.service, link=self.link)


class Kind(NamedTuple):
    """Of failures."""

    text: str
    do: Callable[[Stage, Failure], None]
    lasts: bool = True
    """Until somebody repairs it; else it is over by itself."""
    waits: bool = False
    """Nobody notices before something else fails."""
    lasting: float = 0.0
    """Seconds until it is over, ..."""
    for_each: float = 0.0
    """... and for each node."""

    def seconds(self, failure: Failure) -> float:
        """Until it is over."""
        return self.lasting + self.for_each * len(failure.nodes)


def listed(words: Sequence[str], last: str = "and") -> str:
    """alpha, beta and gamma"""
    return f" {last} ".join(filter(None, (", ".join(words[:-1]), words[-1]))) if words else ""


def _each_node(do: Callable[[Stage, int], None]) -> Callable[[Stage, Failure], None]:
    def act(stage: Stage, failure: Failure) -> None:
        for nodeid in failure.nodes:
            do(stage, nodeid)

    return act


def _die(stage: Stage, nodeid: int) -> None:
    stage.nodes[nodeid].power_off()


def _lose_power(stage: Stage, nodeid: int) -> None:
    stage.unreachable_outlets.add(nodeid)
    _die(stage, nodeid)


def _stand_still(stage: Stage, nodeid: int) -> None:
    stage.pause(nodeid)
    stage.later(stage.subject.lease + 5.0, lambda: stage.resume(nodeid))


def _restart(stage: Stage, nodeid: int) -> None:
    stage.nodes[nodeid].leave()
    _start_when_down(stage, nodeid)


def _start_when_down(stage: Stage, nodeid: int) -> None:
    node = stage.nodes[nodeid]
    if node.up:
        stage.later(1.0, lambda: _start_when_down(stage, nodeid))
    else:
        stage.later(RESTART_TIME, node.start)


def _upgrade(stage: Stage, failure: Failure) -> None:
    for place, nodeid in enumerate(failure.nodes):
        stage.later(place * (RESTART_TIME + UPGRADE_PAUSE) + 0.001, partial(_restart, stage, nodeid))


def _black_out(stage: Stage, failure: Failure) -> None:
    for place, nodeid in enumerate(failure.nodes):
        stage.nodes[nodeid].power_off()
        stage.later(OFF_TIME + 2.0 * place, stage.nodes[nodeid].power_on)


def _lose_device(stage: Stage, failure: Failure) -> None:
    cast("Voter", stage.arbiter).is_lost = True


def _spoil_fence(stage: Stage, failure: Failure) -> None:
    stage.fence_fails = True


def _crash(stage: Stage, failure: Failure) -> None:
    stage.die(failure.service)


def _move(stage: Stage, failure: Failure) -> None:
    """As `aisexec-amf move` does it."""
    node = next(node for node in stage.nodes.values() if node.serving)
    entity = stage.cluster.instances[stage.group(failure.service).instances[0]].name
    node.clients.use(OPERATOR, SERVICE_NAME)
    node.clients.have_do(
        OPERATOR, SERVICE_NAME, lambda program: cast("AmfProgram", program).want_order("si_swap", entity)
    )


def _slow_start(stage: Stage, failure: Failure) -> None:
    stage.conduct_of(failure.service).start = SLOW_START
    _crash(stage, failure)


def _slow_stop(stage: Stage, failure: Failure) -> None:
    stage.conduct_of(failure.service).stop = SLOW_STOP


def _slow_answer(stage: Stage, failure: Failure) -> None:
    conduct = stage.conduct_of(failure.service)
    before, conduct.answer = conduct.answer, SLOW_ANSWER
    stage.later(BUSY_TIME, lambda: setattr(conduct, "answer", before))


def _refuse(stage: Stage, failure: Failure) -> None:
    stage.conduct_of(failure.service).refuses |= set(failure.nodes)


KINDS: Final[Mapping[str, Kind]] = {
    "node": Kind("{nodes} dies", _each_node(_die)),
    "power": Kind("{nodes} loses its power, and its management board with it", _each_node(_lose_power)),
    "cable": Kind("{nodes} is cut off", lambda stage, failure: stage.cut(failure.nodes)),
    "network": Kind(
        "the switch of ring{link}_addr fails", lambda stage, failure: stage.cut(failure.nodes, [failure.link])
    ),
    "switch": Kind(
        "the switch of {nodes} fails", lambda stage, failure: stage.cut(failure.nodes, [failure.link])
    ),
    "uplink": Kind(
        "the switch of {nodes} loses the others",
        lambda stage, failure: stage.part(failure.nodes, failure.link),
    ),
    "device": Kind("the quorum device is not reached", _lose_device, waits=True),
    "fence": Kind("the fence does not work", _spoil_fence, waits=True),
    "pause": Kind("{nodes} stands still for a while", _each_node(_stand_still), lasts=False),
    "restart": Kind("{nodes} is restarted", _each_node(_restart), lasts=False, lasting=RESTART_TIME),
    "upgrade": Kind(
        "all nodes are restarted in turn", _upgrade, lasts=False, for_each=RESTART_TIME + UPGRADE_PAUSE
    ),
    "blackout": Kind(
        "the power fails everywhere for half a minute", _black_out, lasts=False, lasting=OFF_TIME
    ),
    "crash": Kind("the program of {service} dies", _crash, lasts=False),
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
    "slow stop": Kind(f"{{service}} takes {SLOW_STOP:.0f} s to stop", _slow_stop, waits=True),
    "refusal": Kind("{service} cannot start on {nodes}", _refuse, waits=True),
}


def single(subject: Subject, together: Sequence[Failure]) -> Iterator[Failure]:
    """Each thing that can fail in this cluster, what tells most first: there may be no time for all.

    together: switches that the user has told of.
    """
    nodes = tuple(subject.options)
    yield from together
    for kind in ("node", "cable"):
        yield from (Failure(kind, (nodeid,)) for nodeid in nodes)
    yield from (Failure("network", nodes, link=link.number) for link in subject.links)
    yield from _of_services(subject, "crash", "slow start")
    for kind in ("restart", "pause"):
        yield from (Failure(kind, (nodeid,)) for nodeid in nodes)
    if subject.fence.rpartition("/")[2].startswith(BOARDS):
        yield from (Failure("power", (nodeid,)) for nodeid in nodes)
    if next(iter(subject.options.values())).quorum.device is not None:
        yield Failure("device")
    if subject.fence:
        yield Failure("fence")
    yield from _of_services(subject, "hang", "move", "busy", "slow stop")
    for group in subject.played:
        units = (subject.services.units[number] for number in group.units)
        yield from (Failure("refusal", (unit.nodeid,), group.label) for unit in units)
    yield Failure("blackout", nodes)
    yield Failure("upgrade", nodes)


def _of_services(subject: Subject, *kinds: str) -> Iterator[Failure]:
    """Of those that run something."""
    programs = {ComponentKind.PROGRAM, ComponentKind.COMMANDS, ComponentKind.AGENT}
    for group in subject.played:
        components = (one for number in group.units for one in subject.services.units[number].components)
        if any(one.kind in programs for one in components):
            yield from (Failure(kind, service=group.label) for kind in kinds)


def step_of(at: float, failure: Failure) -> Step | None:
    """For the picture, as near as a plan of aisexec-sim can say it."""
    numbers = [str(nodeid) for nodeid in failure.nodes]
    match failure.kind:
        case "cable" | "switch" | "network":
            return Step(at, "partition", ("/".join(numbers), "1000000"))
        case "uplink":
            return Step(at, "partition", (",".join(numbers), "1000000"))
    return None
