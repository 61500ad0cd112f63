"""What amf.conf describes, as one value: the same on all nodes whose files mean the same.

Entities stand in tuples and know their places: by these nodes speak of them.  Words are the specification's:
a service unit is a set of components on one node, a service instance is work that units are given.
Times are seconds.
"""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from enum import Enum, IntEnum
from typing import Any, Final, NamedTuple

ALL: Final = 0
"""As a number of copies or assignments that are wanted."""

OCF_ROOT: Final = "/usr/lib/ocf"
"""Where resource agents and their libraries are."""


def added(default: Any) -> Any:
    """A member that older versions do not have: at its default it does not change the digest.

    Nodes of both run the same services together while a cluster is upgraded.
    """
    return field(default=default, metadata={"added": True})


class Described:
    """Its text is that of a dataclass, but for added members at their defaults: the digest is made of it."""

    __slots__ = ()

    def __repr__(self) -> str:
        members = [
            f"{one.name}={value!r}"
            for one in fields(self)  # type: ignore[arg-type]
            if (value := getattr(self, one.name)) != one.default or not one.metadata
        ]
        return f"{type(self).__qualname__}({', '.join(members)})"


class Redundancy(Enum):
    """Who of a group gets work."""

    TWO_N = "2n"
    N_PLUS_M = "nplusm"
    N_WAY = "nway"
    N_WAY_ACTIVE = "nwayactive"
    NONE = "noredundancy"


class Kind(Enum):
    """How a component is started."""

    PROGRAM = "program"
    """Its first command is the component: it runs until it is ended."""
    COMMANDS = "commands"
    """Commands start and end it."""
    AGENT = "agent"
    """An OCF resource agent does: see aisexec.services.amf.agents."""
    ADDRESS = "address"
    MOUNT = "mount"
    """A file system, which is mounted."""
    CLEANUP = "cleanup"
    """Nothing but a command that is run when it ends."""
    EXTERNAL = "external"
    """By whoever likes; it counts from its registration on."""


class Recovery(IntEnum):
    """SaAmfRecommendedRecoveryT: what is done when a component fails."""

    NO_RECOMMENDATION = 1
    COMPONENT_RESTART = 2
    COMPONENT_FAILOVER = 3
    NODE_SWITCHOVER = 4
    NODE_FAILOVER = 5
    NODE_FAILFAST = 6
    CLUSTER_RESET = 7
    APPLICATION_RESTART = 8


class Times(NamedTuple):
    """Of a component's commands and callbacks, at most."""

    instantiate: float = 30.0
    terminate: float = 30.0
    cleanup: float = 30.0
    set_role: float = 10.0
    remove_role: float = 10.0
    end: float = 10.0
    quiesce: float = 60.0


DEFAULT_TIMES: Final = Times()

START_UNIT: Final = ("systemctl", "start")
"""With the name of a unit behind it: how one is started."""


class Check(NamedTuple):
    """A command that tells whether a component works, or a healthcheck that a program takes part in."""

    key: str
    argv: tuple[str, ...] = ()
    period: float = 10.0
    duration: float = 5.0


class Allowance(NamedTuple):
    """So many within a period, which begins with the first."""

    most: int
    period: float


COMPONENT_RESTARTS: Final = Allowance(3, 60.0)
UNIT_RESTARTS: Final = Allowance(2, 300.0)
REPAIRS: Final = Allowance(1, 1200.0)


@dataclass(frozen=True, slots=True, repr=False)
class Component(Described):
    """One program, address or set of commands."""

    name: str
    """Its DN."""
    kind: Kind
    aware: bool = False
    """It registers, and is told its role."""
    instantiate: tuple[str, ...] = ()
    terminate: tuple[str, ...] = ()
    cleanup: tuple[str, ...] = ()
    env: tuple[tuple[str, str], ...] = ()
    address: str = ""
    device: str = ""
    check: Check | None = None
    healthchecks: tuple[Check, ...] = ()
    times: Times = DEFAULT_TIMES
    attempts: int = 2
    """To instantiate it, at once ..."""
    late_attempts: int = 0
    """... and then with a pause before each."""
    pause: float = 1.0
    level: int = 0
    """Lower ones are started first."""
    recovery: Recovery = Recovery.COMPONENT_RESTART
    restarts: bool = True
    """Else a failure is one of the whole unit."""
    max_active: int = 64
    max_standby: int = 64
    both: bool = False
    """It can be active for some and standby for others."""
    types: tuple[str, ...] = ()
    """Of service instances' parts that it can do; none: those of its own name."""
    user: str = added("")
    """NAME or NAME:GROUP whose its commands are; empty: root."""
    directory: str = added("/")
    """In which they run."""
    limits: tuple[tuple[str, int, int], ...] = added(())
    """See Command in aisexec.services.programs."""
    mount: tuple[str, str, str, str] = added(("", "", "", ""))
    """Device, directory, type and options: see Mount in aisexec.services.programs."""
    carries: bool = added(False)
    """File systems lie on it: also when the guard ends all at once, it ends behind them."""
    instance: str = added("")
    """Label of the service instance that it is for; empty: for each that its unit has."""
    prepare: tuple[str, ...] = added(())
    """Has to succeed before each start."""
    standby: bool = added(False)
    """It runs where its unit is standby, too."""
    promotes: bool = added(False)
    """Its agent is promoted where its unit is active."""
    on_demand: bool = added(False)
    """Its proxy starts it when it is told that it is active, and is not asked to before."""

    @property
    def systemd_unit(self) -> str:
        """That it is; empty: none."""
        is_one = self.instantiate[:2] == START_UNIT and len(self.instantiate) == 3
        return self.instantiate[2] if is_one else ""

    @property
    def key(self) -> str:
        """By which an executive knows what the one before it has started in the same way."""
        from hashlib import blake2b  # most nodes have no amf.conf

        return blake2b(repr(self).encode("utf-8", "surrogateescape"), digest_size=8).hexdigest()


@dataclass(frozen=True, slots=True, repr=False)
class Unit(Described):
    """Components that work together on one node."""

    number: int
    name: str
    label: str
    """For people: what tells it from others of its group."""
    group: int
    node: str
    nodeid: int
    """0: wherever its components register."""
    components: tuple[Component, ...]
    """In the order in which they are started."""
    in_order: bool = added(False)
    """Each needs those before it: when one has failed, those behind it are ended and started with it."""

    @property
    def waits(self) -> bool:
        """Nothing of it runs before it gets work."""
        return not any(component.aware for component in self.components)

    @property
    def replica(self) -> Component | None:
        """What is promoted where it is active."""
        return next((one for one in self.components if one.promotes), None)


class Part(NamedTuple):
    """A component service instance: what one component of a unit does."""

    name: str
    type: str = ""
    attributes: tuple[tuple[str, str], ...] = ()
    needs: tuple[str, ...] = ()
    """Other parts that are active before it."""
    members: tuple[str, ...] = ()
    """Components that do it, where they are named."""


@dataclass(frozen=True, slots=True, repr=False)
class Instance(Described):
    """Work that is given to a unit as a whole."""

    number: int
    name: str
    label: str
    group: int
    parts: tuple[Part, ...] = ()
    active: int = 1
    """Units that are to be active for it."""
    standby: int = 1


@dataclass(frozen=True, slots=True, repr=False)
class Group(Described):
    """Units that stand in for each other."""

    number: int
    name: str
    label: str
    redundancy: Redundancy
    units: tuple[int, ...]
    """First choice first."""
    instances: tuple[int, ...]
    """The most important first."""
    active: int = 1
    """Units that are to be active ..."""
    standby: int = 1
    """... and standby."""
    max_active: int = ALL
    """Instances for which a unit is active at most ..."""
    max_standby: int = ALL
    """... and standby."""
    component_restarts: Allowance = COMPONENT_RESTARTS
    unit_restarts: Allowance = UNIT_RESTARTS
    repairs: Allowance = REPAIRS
    """A unit that has failed may get work again by itself."""
    adjusts: bool = False
    """Work goes back to the first choice by itself."""
    beside: tuple[int, ...] = added(())
    """Groups on whose nodes it is active, and nowhere else."""
    needs: tuple[int, ...] = added(())
    """Groups that are active before it, and until it has stopped."""


@dataclass(frozen=True, slots=True, repr=False)
class Node(Described):
    """A node that has units."""

    name: str
    nodeid: int
    failovers: Allowance | None = None
    """Units that may fail before the node gets no work any more; None: any number."""


@dataclass(frozen=True, slots=True, repr=False)
class Cluster(Described):
    """Everything."""

    digest: int = 0
    """Of what it means: nodes with the same work together."""
    startup: float = 5.0
    """How long nodes are waited for before anything starts, and units before work is given out."""
    nodes: tuple[Node, ...] = ()
    groups: tuple[Group, ...] = ()
    units: tuple[Unit, ...] = ()
    instances: tuple[Instance, ...] = ()


NOTHING: Final = Cluster()
"""There is no amf.conf."""
