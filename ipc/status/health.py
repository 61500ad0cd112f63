"""The types of the health model, which the daemon computes and its clients display.

aisexec.services.failover.amf.health holds the rules for services and nodes. The verdict on the whole cluster
is derived here, because a client receives the services in several pages. Reasons are sentences, and
next steps are data (aisexec_ipc.status.advice).
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import Any, Final, Self

from aisexec_ipc.status.advice import NAMED_MAX as NAMED_MAX
from aisexec_ipc.status.advice import NO_ADVICE, Act, Advice, act
from aisexec_ipc.status.advice import abbreviate as abbreviate
from aisexec_ipc.status.durable import CATCHING_UP, describe_wait

READ_ATTEMPTS_MAX: Final = 5
"""How often a client starts to read the pages before it gives up on a cluster that keeps changing."""

ADDRESSES_MAX: Final = 16
"""The most virtual IPs in the record of a service. A page of records must fit into one response."""

LOCKS_WAIT: Final = "locks wait"
"""The summary of a `Problem` that keeps free locks from being granted."""

NO_SERVICES: Final = 0xFFFFFFFF
"""The `skip` value of a request that wants no services."""

EXTENDED_START: Final = "extended start"
"""The name of a running start whose systemd unit has extended its timeout."""

REPEATED_CHECK: Final = "repeated check"
"""The name of the running action that repeats a failed check before a planned stop."""

STARTING: Final = "starting"
MOVING: Final = "moving"
"""The values of `ServiceHealth.transition`."""


class Health(StrEnum):
    """The state of a service, of durable state or of the cluster."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    """It works, but it has a fault or would not survive the loss of its node."""
    FAILED = "failed"
    """It should work and does not, or it runs twice."""
    STOPPED = "stopped"
    """It is stopped on purpose."""
    UNKNOWN = "unknown"
    """This node cannot tell."""

    @property
    def severity(self) -> int:
        """A sort key that is higher for states that need attention more urgently."""
        return _SEVERITIES.index(self)

    @property
    def exit_status(self) -> int:
        """The exit status of `aisctl status`, which follows the convention of monitoring plugins."""
        return _EXIT_STATUSES.get(self, 0)


_SEVERITIES: Final = (Health.STOPPED, Health.HEALTHY, Health.DEGRADED, Health.UNKNOWN, Health.FAILED)
_URGENT_WORDS: Final = (Health.FAILED.value, Health.UNKNOWN.value, STARTING, MOVING)
_EXIT_STATUSES: Final = {Health.DEGRADED: 1, Health.FAILED: 2, Health.UNKNOWN: 3}


class NodeState(StrEnum):
    """The state of a node."""

    ONLINE = "online"
    STANDBY = "standby"
    """An operator has barred the node from running services."""
    MAINTENANCE = "maintenance"
    LOST = "lost"
    """The node is absent from a partition that has quorum."""
    OFF = "off"
    """The node has left cleanly, has been fenced or has been confirmed off."""
    UNKNOWN = "unknown"
    """The node is absent, and this partition has no quorum."""


class NoticeKind(StrEnum):
    """What a notice is about, the most urgent first."""

    DELIVERY_STALLED = "delivery_stalled"
    STORE_FULL = "store_full"
    CATCHING_UP = "catching_up"
    CERTIFICATE_EXPIRED = "certificate_expired"
    STORE_NEARLY_FULL = "store_nearly_full"
    QUEUE_NEARLY_FULL = "queue_nearly_full"
    DISK_NEARLY_FULL = "disk_nearly_full"
    DISK_SLOW = "disk_slow"
    LINK_DOWN = "link_down"
    LINK_AVOIDED = "link_avoided"
    CERTIFICATE_EXPIRING = "certificate_expiring"
    FILES_EDITED = "files_edited"

    @property
    def is_of_node(self) -> bool:
        """True if such a notice is about one node, and not about the cluster."""
        return self not in (NoticeKind.STORE_FULL, NoticeKind.STORE_NEARLY_FULL, NoticeKind.QUEUE_NEARLY_FULL)

    @property
    def degrades(self) -> bool:
        """True if such a notice is a problem, and not only a warning."""
        return self in (
            NoticeKind.DELIVERY_STALLED,
            NoticeKind.STORE_FULL,
            NoticeKind.CATCHING_UP,
            NoticeKind.CERTIFICATE_EXPIRED,
        )


class Release(IntEnum):
    """What a takeover from a lost node waits for. A row of WHAT_IF carries it in `presence`."""

    TIME = 0
    """The node's lease has to expire."""
    FENCE = 1
    OPERATOR = 2
    """An operator has to confirm that the node is off."""


@dataclass(frozen=True)
class _Record:
    """A record whose fields are the members of its JSON object."""

    def as_json(self) -> dict[str, Any]:
        """Return the record as plain JSON values."""
        return {key: _plain(value) for key, value in vars(self).items()}


@dataclass(frozen=True)
class _Advised(_Record):
    """A record whose fields `next_step` and `may_lose_data` follow from its `advice`, if it has any.

    They keep the daemon's text if this release does not know its advice.
    """

    advice: Advice = field(default=NO_ADVICE, kw_only=True)
    """What an operator should do."""

    def __post_init__(self) -> None:
        if self.advice:
            vars(self).update(next_step=self.advice.text, may_lose_data=self.advice.may_lose_data)


def _plain(value: object) -> object:
    if isinstance(value, tuple):
        return [_plain(item) for item in value]
    if isinstance(value, _Record | Advice):
        return value.as_json()
    return value.value if isinstance(value, StrEnum) else value


def _fields(kind: Any, data: Mapping[str, Any], /, **typed: Any) -> dict[str, Any]:
    """Return the arguments for a record, without the members that a later release has added."""
    known = {key: value for key, value in data.items() if key in kind.__dataclass_fields__}
    return known | typed | {"advice": Advice.from_json(data.get("advice"))}


@dataclass(frozen=True)
class RunningAction(_Record):
    """An action of a service's step, such as its start, that has been running for more than a second."""

    node: str
    step: str
    action: str
    since: float
    """The Unix time when it began."""


@dataclass(frozen=True)
class ServiceHealth(_Advised):
    """The health of one service."""

    name: str
    state: Health
    reason: str = ""
    next_step: str = ""
    """The text of `advice`, or an empty string if there is nothing to do."""
    may_lose_data: bool = False
    """True if following `next_step` can lose data. Its text says so, too."""
    since: float | None = None
    """The Unix time when its state began, or None if that is unknown."""
    active: tuple[str, ...] = ()
    """The members on which it runs, as their guards report. Absent nodes are never listed."""
    standby: tuple[str, ...] = ()
    """The members that are ready to take over."""
    in_transition: bool = False
    """True while the cluster is starting, stopping or moving it, so that the state is about to change."""
    failures: dict[str, int] = field(default_factory=dict, kw_only=True, hash=False)
    """The failure count on each member that has one, by node name."""
    actions: tuple[RunningAction, ...] = field(default=(), kw_only=True)
    last_failure: str = field(default="", kw_only=True)
    """The action that has failed in the last attempt to bring it up, while the cluster tries again."""
    slow_stops: tuple[str, ...] = field(default=(), kw_only=True)
    """For each planned stop that takes long, a sentence with its limit and the way to end a hung unit."""
    attributes: dict[str, dict[str, str]] = field(default_factory=dict, kw_only=True, hash=False)
    """The node attributes that the agents of its replicas have set, by node name and attribute name."""
    lag: dict[str, dict[str, int]] = field(default_factory=dict, kw_only=True, hash=False)
    """By node name, the seconds by which what a replica has `received` and `applied` is behind."""
    degraded_as_planned: bool = field(default=False, kw_only=True)
    """True if it is degraded only because it lacks the nodes that are `off_as_planned`."""
    addresses: tuple[str, ...] = field(default=(), kw_only=True)
    """Its first ADDRESSES_MAX virtual IPs, whether or not it runs."""
    transition: str = field(default="", kw_only=True)
    """STARTING or MOVING if its state is FAILED only because it is not up yet, and nothing has failed."""

    @property
    def shown_state(self) -> str:
        """The state as people read it. Scripts, metrics and alerts use `state`."""
        return self.transition or self.state.value

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        active, standby = tuple(data["active"]), tuple(data["standby"])
        keys = RunningAction.__dataclass_fields__
        actions = tuple(RunningAction(*(action[key] for key in keys)) for action in data.get("actions", ()))
        state = Health(data["state"])
        lists = {"active": active, "standby": standby, "slow_stops": tuple(data.get("slow_stops", ()))}
        lists["addresses"] = tuple(data.get("addresses", ()))
        return cls(**_fields(cls, data, state=state, actions=actions, **lists))


@dataclass(frozen=True)
class NodeHealth(_Advised):
    """The health of one node, whether or not it hosts services."""

    name: str
    nodeid: int
    state: NodeState
    reason: str = ""
    next_step: str = ""
    may_lose_data: bool = False
    since: float | None = None
    """The Unix time when an absent node was last seen from here, or None."""
    has_fault: bool = False
    """True if the node is a member, but has failed or uses other definitions."""
    lacks_fence: bool = False
    """True if a takeover can depend on fencing this node, and its devices fail their test."""
    off_as_planned: bool = field(default=False, kw_only=True)
    """True if the node has left cleanly, and is in standby or can run none of the services."""

    @property
    def is_member(self) -> bool:
        """True if the node is in this node's partition."""
        return self.state in (NodeState.ONLINE, NodeState.STANDBY, NodeState.MAINTENANCE)

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        return cls(**_fields(cls, data, state=NodeState(data["state"])))


@dataclass(frozen=True)
class DurableHealth(_Advised):
    """The health of durable state on this node. It is STOPPED without a quorum provider."""

    state: Health
    reason: str = ""
    next_step: str = ""
    may_lose_data: bool = False

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        return cls(**_fields(cls, data, state=Health(data["state"])))


@dataclass(frozen=True)
class Problem(_Advised):
    """Something that the cluster waits for, or that would hold up a failover. It degrades the cluster."""

    summary: str
    """A few words for the cluster's summary."""
    reason: str
    next_step: str = ""
    may_lose_data: bool = False

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        return cls(**_fields(cls, data))


@dataclass(frozen=True)
class Notice(_Advised):
    """A line, a store, a queue, a disk or a certificate that needs care, or a node that is catching up."""

    kind: NoticeKind
    node: str
    """The node's name, or an empty string if the notice is about the cluster."""
    reason: str
    next_step: str = ""
    may_lose_data: bool = False

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        return cls(**_fields(cls, data, kind=NoticeKind(data["kind"])))


@dataclass(frozen=True)
class ClusterHealth(_Record):
    """The health of the cluster, as one node sees it."""

    name: str
    here: str
    """The name of the node that has answered."""
    quorate: bool
    """True if this partition may act. That is always so without a quorum provider."""
    nodes: tuple[NodeHealth, ...] = ()
    services: tuple[ServiceHealth, ...] = ()
    durable: DurableHealth = DurableHealth(Health.HEALTHY)
    warnings: tuple[str, ...] = ()
    problems: tuple[Problem, ...] = ()
    """The problems that belong to no single service or node, the most urgent first."""
    notices: tuple[Notice, ...] = field(default=(), kw_only=True)
    """The notices as data. Each is also among `problems` or `warnings`."""
    pending: tuple[str, ...] = field(default=(), kw_only=True)
    """What the cluster will finish by itself, apart from timers and from services that are `in_transition`.

    Each phrase follows "waiting for".
    """

    @property
    def state(self) -> Health:
        """The worst state of any service. Any other problem, such as an absent node, degrades the cluster."""
        states = {
            Health.HEALTHY if self.quorate else Health.UNKNOWN,
            *(service.state for service in self.services),
        }
        if self._other_problems():
            states.add(Health.DEGRADED)
        return max(states, key=lambda state: state.severity)

    @property
    def exit_status(self) -> int:
        """0 if the cluster is healthy, 1 if degraded, 2 if a service has failed, and 3 if unknown."""
        return self.state.exit_status

    @property
    def summary(self) -> str:
        """One line that names what needs attention, most urgent first, or else says "healthy"."""
        return self._summarise(lambda service: service.state)

    @property
    def shown_summary(self) -> str:
        """The summary as people read it, with each service's `shown_state`."""
        return self._summarise(lambda service: service.shown_state)

    @property
    def shown_state(self) -> str:
        """The state as people read it. It is "failed" only if a service is shown as failed."""
        shown = {service.shown_state for service in self.services}
        return next((word for word in _URGENT_WORDS if word in shown), self.state.value)

    def _summarise(self, word_of: Callable[[ServiceHealth], str]) -> str:
        if not self.quorate:
            absent = [node for node in self.nodes if not node.is_member]
            off = abbreviate([node.name for node in absent if node.state is NodeState.OFF])
            unknown = abbreviate([node.name for node in absent if node.state is not NodeState.OFF])
            details = (off and f"{off}: off", unknown and f"state on {unknown} unknown")
            return "; ".join(filter(None, ("no quorum on this node", *details)))
        parts = [*self._named(word_of, *_URGENT_WORDS, Health.DEGRADED), *self._other_problems()]
        return "; ".join(parts or ["healthy", *self._named(word_of, Health.STOPPED)])

    @property
    def stall(self) -> Notice | None:
        """The notice that delivery is stalled, if there is one."""
        return next((one for one in self.notices if one.kind is NoticeKind.DELIVERY_STALLED), None)

    @property
    def lock_problems(self) -> tuple[Problem, ...]:
        """The problems that keep a free lock from being granted."""
        stalled = self.stall.reason if self.stall else None
        return tuple(
            problem
            for problem in self.problems
            if problem.summary == LOCKS_WAIT or problem.reason == stalled or not self.quorate
        )

    def _named(self, word_of: Callable[[ServiceHealth], str], *words: str) -> list[str]:
        names = {word: [one.name for one in self.services if word_of(one) == word] for word in words}
        return [f"{abbreviate(found)}: {word}" for word, found in names.items() if found]

    def _other_problems(self) -> list[str]:
        groups: dict[str, list[str]] = {}
        for node in self.nodes:
            if node.has_fault or not node.is_member:
                groups.setdefault("faulty" if node.has_fault else node.state, []).append(node.name)
            if node.lacks_fence:
                groups.setdefault("cannot be fenced", []).append(node.name)
        problems = [f"{abbreviate(names)}: {word}" for word, names in groups.items()]
        is_impaired = self.durable.state in (Health.DEGRADED, Health.FAILED)
        is_impaired &= self.durable.reason != CATCHING_UP  # the node's notice says so already
        problems += dict.fromkeys(problem.summary for problem in self.problems)
        return problems + [f"durable state: {self.durable.state}"] * is_impaired

    def as_json(self) -> dict[str, Any]:
        """Return the record as plain JSON values, with `state`, `summary` and `exit_status`."""
        verdict = {"state": self.state.value, "summary": self.summary, "exit_status": self.exit_status}
        return {"name": self.name, **verdict, **super().as_json()}

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Self:
        """Return the record that `as_json` has described."""
        notices = (notice for notice in data.get("notices", ()) if notice["kind"] in tuple(NoticeKind))
        return cls(
            data["name"],
            data["here"],
            data["quorate"],
            tuple(map(NodeHealth.from_json, data["nodes"])),
            tuple(map(ServiceHealth.from_json, data["services"])),
            DurableHealth.from_json(data["durable"]),
            tuple(data["warnings"]),
            tuple(map(Problem.from_json, data.get("problems", ()))),
            notices=tuple(map(Notice.from_json, notices)),
            pending=tuple(dict.fromkeys(data.get("pending", ()))),
        )


def pack_page(health: ClusterHealth, version: str, left: int) -> bytes:
    """Encode a response to HEALTH. `left` services follow those in `health`."""
    return json.dumps({"version": version, "left": left, "health": health.as_json()}).encode()


def read_pages(request: Callable[[int], bytes], *, services: bool = True) -> ClusterHealth | None:
    """Join the pages that `request` returns for each `skip`. Return None if they never belong together."""
    for _ in range(READ_ATTEMPTS_MAX):
        first = page = json.loads(request(0 if services else NO_SERVICES))
        listed = first["health"]["services"]
        while page["left"] and page["version"] == first["version"]:
            page = json.loads(request(len(listed)))
            listed += page["health"]["services"]
            first["health"].setdefault("pending", []).extend(page["health"].get("pending", ()))
        if page["version"] == first["version"]:
            return ClusterHealth.from_json(first["health"])
    return None


def durable_health(
    awaited: str,
    disk_error: str,
    *,
    quorate: bool,
    is_open: bool = True,
    lost: str = "",
    others: Sequence[str] = (),
    describe: Callable[[str, str], tuple[str, Advice]] = describe_wait,
) -> DurableHealth:
    """Judge durable state by the values of AWAITED_KEY and DISK_KEY.

    `is_open` is False if the daemon knows of any other reason why it accepts no changes. `others` are
    the other members that cannot write their journals. For `lost` and `describe`, see `describe_wait`.
    """
    disk = f" Cannot write the journal on this node: {disk_error}" if disk_error else ""
    if not quorate:
        reason = "Durable state is unavailable on this node (no quorum): reads and writes block."
        return DurableHealth(Health.FAILED, reason + disk, advice=Advice.of(act(Act.BRING_BACK)))
    if awaited or lost:
        reason, advice = describe(awaited, lost)
        return DurableHealth(Health.FAILED, reason + disk, advice=advice)
    if disk:
        state = Health.DEGRADED if is_open else Health.FAILED
        reason = disk.lstrip() if is_open else f"Durable state is unavailable.{disk}"
        return DurableHealth(state, reason, advice=Advice.of(act(Act.REPAIR_DISK)))
    if not is_open:
        reason = "Durable state is unavailable: too few members can store it."
        if others:
            reason += f" The journal cannot be written on {', '.join(others)}."
        return DurableHealth(Health.FAILED, reason, advice=Advice.of(act(Act.REPAIR_DISK, *others)))
    return DurableHealth(Health.HEALTHY, "Durable state is available.")
