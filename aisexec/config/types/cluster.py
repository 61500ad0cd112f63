"""The parsed amf.conf as one immutable value. Files with the same meaning give equal values.

Entities are identified by their index in `Cluster`. The terms are the SA Forum's: a service unit is a set of
components on one node, and a service instance is work that is assigned to units. Times are in seconds.

Every class, field and enum member needs an entry in canonical.py, from which digests are computed.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum, IntEnum
from typing import Final

from aisexec.config.types.agents import UNKNOWN_AGENT, KnownAgent, agent_in, is_copy
from aisexec_ipc.structure import NamedTuple

DLM_AGENT: Final = "/usr/lib/ocf/resource.d/aisexec/dlm"
"""The name of ocf:aisexec:dlm in commands. It is the same on all nodes, wherever aisexec is installed."""

SHIPPED_SCRIPTS: Final = ("aisexec-follow-primary", "aisexec-pg_ctl")
"""The scripts that an agent's parameter or `prepare` line can name, wherever aisexec is installed."""

NODE_LIST: Final = "OCF_RESKEY_node_list"

ALL: Final = 0
"""The value that means "no limit" for a number of copies or assignments."""

OCF_ROOT: Final = "/usr/lib/ocf"
"""The directory of OCF resource agents and their shell libraries."""

META: Final = "OCF_RESKEY_CRM_meta_"
"""The prefix of the environment variables that hold an OCF resource's meta attributes."""


class Redundancy(Enum):
    """The redundancy model of a service group."""

    TWO_N = "2n"
    N_PLUS_M = "nplusm"
    N_WAY = "nway"
    N_WAY_ACTIVE = "nwayactive"
    NONE = "noredundancy"


class Kind(Enum):
    """The way in which a component is started and stopped."""

    PROGRAM = "program"
    """The instantiate command is the component's process, and runs until it is stopped."""
    COMMANDS = "commands"
    """One command starts the component and another stops it."""
    AGENT = "agent"
    """An OCF resource agent controls the component."""
    ADDRESS = "address"
    MOUNT = "mount"
    """The component is a mounted file system."""
    CLEANUP = "cleanup"
    """The component is only a command that runs when its unit stops."""
    EXTERNAL = "external"
    """Something other than AMF starts the component, which counts as running while it is registered."""


class Recovery(IntEnum):
    """The action to take when a component fails (SaAmfRecommendedRecoveryT)."""

    NO_RECOMMENDATION = 1
    COMPONENT_RESTART = 2
    COMPONENT_FAILOVER = 3
    NODE_SWITCHOVER = 4
    NODE_FAILOVER = 5
    NODE_FAILFAST = 6
    CLUSTER_RESET = 7
    APPLICATION_RESTART = 8


class Times(NamedTuple):
    """The timeouts of a component's commands and callbacks."""

    instantiate: float = 30.0
    terminate: float = 30.0
    cleanup: float = 30.0
    set_role: float = 10.0
    remove_role: float = 10.0
    end: float = 10.0
    quiesce: float = 60.0


DEFAULT_TIMES: Final = Times()

START_UNIT: Final = ("systemctl", "start")
"""The command that starts a systemd unit, without the unit's name."""


class Check(NamedTuple):
    """A periodic check: either a command, or an SA Forum healthcheck identified by `key`."""

    key: str
    argv: tuple[str, ...] = ()
    period: float = 10.0
    duration: float = 5.0


def mounted_check(directory: str) -> Check:
    """Return the built-in check of a file system."""
    return Check("mounted", ("mountpoint", "-q", directory))


HEARTBEAT: Final = Check("heartbeat", period=0.1, duration=0.1)
"""The health check of every component in a `group` block, as in OpenAIS. Its values are part of digests."""

HEARTBEAT_TIMEOUT: Final = 2.0
"""The seconds that apply instead of HEARTBEAT's duration, which is too short for a busy machine."""


class CheckOptions(NamedTuple):
    """How a component's check is run and judged."""

    fall: int = 1
    """The number of consecutive failures after which the component has failed."""
    rise: int = 1
    """The number of consecutive successes after which the component has started."""
    user: str = ""
    """The NAME or NAME:GROUP that the check runs as. Empty means the component's user."""


DEFAULT_CHECK_OPTIONS: Final = CheckOptions()


class NodeCheck(NamedTuple):
    """A test of a node, which runs on every node that could host the service: a command, or else a link."""

    name: str
    """The name in amf.conf, or an empty string for the link of a virtual IP."""
    argv: tuple[str, ...] = ()
    link: str = ""
    address: str = ""
    """A virtual IP, whose network selects the device if `link` is empty."""
    period: float = 2.0
    timeout: float = 5.0
    fall: int = 1
    rise: int = 1
    user: str = ""
    weight: int = 1
    """A service prefers the nodes on which the weights of its failing checks have the lowest sum."""
    stops: bool = False
    """True if the service must not run where the check fails, even if no other node is left."""


LINK_CHECK: Final = NodeCheck("", period=0.25, fall=3, rise=5)
"""The defaults for a link: it has failed after half a second, and has recovered after one second."""


class LocalState(Enum):
    """The state of a service on one node, as its hooks see it."""

    ACTIVE = "active"
    STANDBY = "standby"
    """The service is not active here, and this node could take over."""
    STOPPED = "stopped"
    FAILED = "failed"


HOOK_TIMEOUT: Final = 30.0


class Hook(NamedTuple):
    """A command that runs on a node after a service has entered a state there."""

    state: LocalState | None
    """None stands for every state."""
    argv: tuple[str, ...]
    user: str = ""
    timeout: float = HOOK_TIMEOUT


class EventKind(Enum):
    """The kinds of event that alerts report."""

    SERVICE_MOVED = "service_moved"
    SERVICE_FAILED = "service_failed"
    SERVICE_UNKNOWN = "service_unknown"
    SERVICE_DEGRADED = "service_degraded"
    SERVICE_RECOVERED = "service_recovered"
    SERVICE_STOPPED = "service_stopped"
    SERVICE_STARTED = "service_started"
    NODE_LOST = "node_lost"
    NODE_LEFT = "node_left"
    NODE_FENCED = "node_fenced"
    NODE_RETURNED = "node_returned"
    QUORUM_LOST = "quorum_lost"
    QUORUM_REGAINED = "quorum_regained"
    FENCING_BROKEN = "fencing_broken"
    FENCING_RECOVERED = "fencing_recovered"
    STORE_NEARLY_FULL = "store_nearly_full"
    STORE_FULL = "store_full"
    STORE_RECOVERED = "store_recovered"
    QUEUE_NEARLY_FULL = "queue_nearly_full"
    QUEUE_RECOVERED = "queue_recovered"
    DISK_NEARLY_FULL = "disk_nearly_full"
    DISK_SLOW = "disk_slow"
    DISK_RECOVERED = "disk_recovered"
    CERTIFICATE_EXPIRING = "certificate_expiring"
    CERTIFICATE_EXPIRED = "certificate_expired"
    CERTIFICATE_RENEWED = "certificate_renewed"
    TEST = "test"

    @property
    def topic(self) -> str:
        """The first word of the name, which selects all such events in amf.conf."""
        return self.value.partition("_")[0]


class WebhookFormat(Enum):
    """The kind of request that a webhook expects. amf.conf has it before the URL, as in slack+https://."""

    EVENT = ""
    SLACK = "slack"
    MATTERMOST = "mattermost"
    DISCORD = "discord"
    TEAMS = "teams"
    NTFY = "ntfy"
    ALERTMANAGER = "alertmanager"


@dataclass(frozen=True, slots=True)
class Alert:
    """A command or a webhook that is told of events. Only its name may be shown: the rest can be secret."""

    name: str
    argv: tuple[str, ...] = ()
    url: str = ""
    recipients: tuple[str, ...] = ()
    """The command runs once for each recipient, or once if there is none."""
    headers: tuple[tuple[str, str], ...] = ()
    env: tuple[tuple[str, str], ...] = ()
    events: tuple[EventKind, ...] = ()
    """The kinds of event to send. Empty means all."""
    user: str = ""
    timeout: float = 30.0
    timestamp_format: str = "%H:%M:%S.%06N"
    format: WebhookFormat = WebhookFormat.EVENT


class Allowance(NamedTuple):
    """A rate limit: at most `most` events within `period` seconds, counted from the first event."""

    most: int
    period: float


COMPONENT_RESTARTS: Final = Allowance(3, 60.0)
UNIT_RESTARTS: Final = Allowance(2, 300.0)
REPAIRS: Final = Allowance(1, 1200.0)

MIGRATION_THRESHOLD: Final = 4
FAILURE_TIMEOUT: Final = 600.0


@dataclass(frozen=True, slots=True)
class Component:
    """The smallest entity that AMF starts and stops, such as a process, an address or a file system."""

    name: str
    """The distinguished name (DN) of the component."""
    kind: Kind
    aware: bool = False
    """True if the component is SA-aware: it registers with AMF and receives its role by callback."""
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
    """The number of start attempts that are made without waiting for `pause`."""
    late_attempts: int = 0
    """The number of additional start attempts after `attempts`. Each waits `pause` seconds first."""
    pause: float = 1.0
    level: int = 0
    """The instantiation level. Components with lower levels start first."""
    recovery: Recovery = Recovery.COMPONENT_RESTART
    restarts: bool = True
    """False if a failure restarts the whole unit instead of only this component."""
    max_active: int = 64
    max_standby: int = 64
    both: bool = False
    """True if the component can be active for some CSIs and standby for others at the same time."""
    types: tuple[str, ...] = ()
    """The CSI types that the component can serve. If empty, the only type is the component's name."""
    user: str = ""
    """The NAME or NAME:GROUP that the component's commands run as. Empty means root."""
    directory: str = "/"
    """The working directory of the component's commands."""
    limits: tuple[tuple[str, int, int], ...] = ()
    """The resource limits of the component's commands, as in `programs.Command`."""
    mount: tuple[str, str, str, str] = ("", "", "", "")
    """The device, directory, type and options of a file system, as in `programs.Mount`."""
    carries: bool = False
    """True if file systems depend on the component. The guard unmounts them before it stops the component."""
    instance: str = ""
    """If set, the component runs only for the service instance with this label; otherwise for all."""
    prepare: tuple[str, ...] = ()
    """A command that must succeed before each start."""
    standby: bool = False
    """True if the component runs in a standby unit as well as in an active one."""
    promotes: bool = False
    """True if the component is a replica: its OCF agent promotes it when the unit becomes active."""
    timeouts: tuple[tuple[str, float], ...] = ()
    """The timeouts of an OCF agent's actions other than start and stop, by action."""
    on_demand: bool = False
    """True if the proxy starts the component only when it gets an active assignment.

    The SA Forum calls such a component non-pre-instantiable.
    """
    check_options: CheckOptions = DEFAULT_CHECK_OPTIONS
    probes: bool = True
    """False if a virtual IP is added without a probe for a duplicate."""
    check_only_reports: bool = False
    """True if a failed check only degrades the service. It is never set for a step's built-in check."""

    @property
    def wants_notifications(self) -> bool:
        """True if the agent is told of the starts, stops and role changes of its copies."""
        return dict(self.env).get(f"{META}notify", "true" if self.promotes else "false") == "true"

    @property
    def setup(self) -> Component:
        """The component without its check. A running component is restarted only if this changes."""
        recovery = Recovery.COMPONENT_RESTART if self.kind is Kind.ADDRESS else self.recovery
        return replace(
            self,
            check=None,
            check_options=DEFAULT_CHECK_OPTIONS,
            check_only_reports=False,
            timeouts=(),
            recovery=recovery,
            probes=True,
        )

    @property
    def known_agent(self) -> KnownAgent:
        """The traits of the component's agent. They are the defaults for any other kind of component."""
        return agent_in(self.instantiate[0]) if self.kind is Kind.AGENT else UNKNOWN_AGENT

    @property
    def is_agent_copy(self) -> bool:
        """True for an agent under another provider. Stored and exchanged keys do not show it as a disk."""
        return self.kind is Kind.AGENT and is_copy(self.instantiate[0])

    @property
    def takes_node_list(self) -> bool:
        """True if the component is a replica whose agent ignores the nodes that its `node_list` lacks."""
        return self.promotes and self.known_agent.takes_node_list

    @property
    def is_dlm(self) -> bool:
        """True if the component runs dlm_controld, which abandons its locks when the daemon exits."""
        return self.instantiate[:1] == (DLM_AGENT,)

    @property
    def systemd_unit(self) -> str:
        """The name of the systemd unit that this component starts, or an empty string."""
        is_one = self.instantiate[:2] == START_UNIT and len(self.instantiate) == 3
        return self.instantiate[2] if is_one else ""


@dataclass(frozen=True, slots=True)
class Unit:
    """A service unit: components that run together on one node."""

    number: int
    name: str
    label: str
    """The short name that distinguishes the unit within its group."""
    group: int
    node: str
    nodeid: int
    """The node that hosts the unit, or 0 if it runs wherever its components register."""
    components: tuple[Component, ...]
    """The components in the order in which they start."""
    in_order: bool = False
    """True if each component depends on the earlier ones, so that a failure also restarts the later ones."""
    unfenced_takeover: bool = False
    """True if another node may mount the unit's exclusive disks without proof that this one has let go."""

    @property
    def is_sa_aware(self) -> bool:
        """True if a component is SA-aware. Such a unit is started before it has an assignment."""
        return any(component.aware for component in self.components)

    @property
    def is_aware_service(self) -> bool:
        """True for a `service` block with `amf_aware`. The OpenAIS formats have no Kind.PROGRAM."""
        programs = (step for step in self.components if step.kind is Kind.PROGRAM)
        return any(step.aware and step.recovery is Recovery.COMPONENT_FAILOVER for step in programs)

    @property
    def replica(self) -> Component | None:
        """The component that is promoted while the unit is active, if there is one."""
        return next((component for component in self.components if component.promotes), None)


class Part(NamedTuple):
    """A component service instance (CSI): the part of a service instance's work that one component does."""

    name: str
    type: str = ""
    attributes: tuple[tuple[str, str], ...] = ()
    needs: tuple[str, ...] = ()
    """The CSIs that must be assigned before this one."""
    members: tuple[str, ...] = ()
    """The components that serve this CSI, if amf.conf lists them."""


@dataclass(frozen=True, slots=True)
class Instance:
    """A service instance: work that is assigned to a unit as a whole."""

    number: int
    name: str
    label: str
    group: int
    parts: tuple[Part, ...] = ()
    active: int = 1
    """The number of units that should be active for the instance."""
    standby: int = 1


@dataclass(frozen=True, slots=True)
class Group:
    """A service group: units that can take over from each other."""

    number: int
    name: str
    label: str
    redundancy: Redundancy
    units: tuple[int, ...]
    """The group's units in order of preference."""
    instances: tuple[int, ...]
    """The group's instances in order of importance."""
    active: int = 1
    """The preferred number of active units."""
    standby: int = 1
    """The preferred number of standby units."""
    max_active: int = ALL
    """The most instances that one unit may be active for."""
    max_standby: int = ALL
    """The most instances that one unit may be standby for."""
    component_restarts: Allowance = COMPONENT_RESTARTS
    unit_restarts: Allowance = UNIT_RESTARTS
    repairs: Allowance = REPAIRS
    """How many times a failed unit is repaired automatically, and so stays eligible for assignments."""
    adjusts: bool = False
    """True if instances fail back to their preferred units automatically."""
    beside: tuple[int, ...] = ()
    """The groups that must be active on a node for this group to run there (`with` in amf.conf)."""
    needs: tuple[int, ...] = ()
    """The groups that start before this one and stop after it (`after` in amf.conf)."""
    node_checks: tuple[NodeCheck, ...] = ()
    optional: bool = False
    """True if the groups in `beside` stay where they are when this group cannot run there."""
    apart: tuple[int, ...] = ()
    """The groups that this one gives way to, and is never active beside. The relation has no cycles."""
    prefers_apart: tuple[int, ...] = ()
    """The groups that this one gives way to if it has another node (`prefer_apart` in amf.conf)."""
    failback: float | None = None
    """The time for which a preferred node must be usable before the group returns to it. None means never."""
    enabled: bool = True
    """False if the group is defined but must not run."""
    hooks: tuple[Hook, ...] = ()
    migration_threshold: int = MIGRATION_THRESHOLD
    """The number of failures on one node at which a `service` block moves to another. 0 means never."""
    failure_timeout: float = FAILURE_TIMEOUT
    """The time without a failure after which a node's failure count returns to zero. 0 means never."""
    leader_check: NodeCheck | None = None
    """Passes on the node that another program has elected. The group runs only there."""
    switchover: str = ""
    """The command with which an operator changes that leader. It is shown, and never run."""
    takeover_check: NodeCheck | None = None
    """Passes on the nodes that could take over. It affects reports and planned moves, but no failover."""
    restarts_with: tuple[int, ...] = ()
    """The groups among `needs` whose restart also restarts this one (`restart_with` in amf.conf)."""
    accepts_lost_commits: bool = False
    """True if the group may use DRBD without its fence handler or quorum. It changes nothing at run time."""

    @property
    def role_checks(self) -> tuple[NodeCheck, ...]:
        """The leader check and the takeover check, as far as the group has them."""
        return tuple(check for check in (self.leader_check, self.takeover_check) if check)

    @property
    def is_single_copy(self) -> bool:
        """True if all the work of the group is on one node."""
        return self.redundancy is Redundancy.TWO_N and self.active == 1

    @property
    def avoided(self) -> tuple[int, ...]:
        """The groups that this one gives way to, strictly or by preference."""
        return self.apart + self.prefers_apart


@dataclass(frozen=True, slots=True)
class Node:
    """A node that hosts units."""

    name: str
    nodeid: int
    failovers: Allowance | None = None
    """How many unit failures are tolerated before the node gets no more work. None means no limit."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """The whole of amf.conf."""

    digest: int = 0
    """A hash of the configuration. Only nodes with the same digest run services together."""
    startup: float = 5.0
    """How long each startup phase waits for missing nodes or units."""
    nodes: tuple[Node, ...] = ()
    groups: tuple[Group, ...] = ()
    units: tuple[Unit, ...] = ()
    instances: tuple[Instance, ...] = ()
    alerts: tuple[Alert, ...] = ()
    any_node: bool = False
    """True if components may register on nodes that `nodes` lacks, as in a `group` without a nodelist."""


def is_service_block(group: Group, unit: Unit) -> bool:
    """Return True if a group and one of its units have the shape that a `service` block gives them.

    The definitions cannot record their syntax, because they must stay equal to those of release 1.5.0.
    """
    return (
        group.name == f"safSg={group.label},safApp={group.label}"
        and unit.name == f"safSu={unit.node},{group.name}"
        and (group.component_restarts, group.unit_restarts) == (COMPONENT_RESTARTS, UNIT_RESTARTS)
        and not any(
            component.aware or component.kind is Kind.EXTERNAL or not component.restarts
            for component in unit.components
        )
    )


NOTHING: Final = Cluster()
"""The configuration of a node without amf.conf."""
