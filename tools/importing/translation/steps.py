"""Convert a primitive resource and its operations to a step with its options.

An agent becomes a built-in step only if that step can express all its parameters.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Final

from aisexec.config.types.agents import KNOWN_AGENTS
from aisexec_tools.importing.accounting import Element, Outcome
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.draft import Line
from aisexec_tools.importing.translation.settings import Option, Setting, Settings, claim

NEED_PACEMAKER: Final = frozenset(
    {
        *(name for name, agent in KNOWN_AGENTS.items() if agent.needs_pacemaker),
        "remote", "ClusterMon", "SysInfo", "SystemHealth", "HealthCPU", "HealthIOWait",
        "HealthSMART", "attribute", "ifspeed", "pingd", "diskd", "NodeUtilization", "o2cb",
    }
)  # fmt: skip
"""The agents that work only with Pacemaker's daemons, or only feed its rules."""

SHARED_STORAGE: Final = ("controld", "lvmlockd", "clvm", "LVM-activate", "Filesystem")
"""The agents whose clones commonly have `on-fail=fence`, to protect a disk that all nodes use."""

DLM_PARAMETERS: Final[Mapping[str, Option]] = {
    "daemon": Option(("dlm_controld",), Outcome.NOT_CONVERTED, "ocf:aisexec:dlm runs only dlm_controld"),
    "args": Option(("", "-s 0"), Outcome.NOT_CONVERTED, "put the daemon's options into /etc/dlm/dlm.conf"),
    "allow_stonith_disabled": Option((), Outcome.IRRELEVANT, "aisexec runs DLM only with fencing"),
}

UNUSED_ACTIONS: Final = (
    "reload", "reload-agent", "migrate_to", "migrate_from", "validate-all", "meta-data", "methods",
)  # fmt: skip

OPERATION_OPTIONS: Final[Mapping[str, Option]] = {
    "start-delay": Option(("0",), Outcome.DIFFERENT, "the action is not delayed"),
    "interval-origin": Option((), Outcome.DIFFERENT, "checks do not run at fixed times of day"),
    "enabled": Option(("true",), Outcome.DIFFERENT, "the action cannot be disabled"),
    "record-pending": Option((), Outcome.IRRELEVANT, "it affects only Pacemaker's status"),
    "requires": Option(
        ("fencing", "unfencing"), Outcome.DIFFERENT, "every start waits for quorum and fencing"
    ),
    **dict.fromkeys(
        ("OCF_CHECK_LEVEL", "depth"),
        Option(("0",), Outcome.NOT_CONVERTED, "aisexec runs only the basic monitor"),
    ),
}
OPERATION_KEYS: Final = ("timeout", "interval", "on-fail", "role", *OPERATION_OPTIONS)

_WORD: Final = re.compile(r"[\w/][\w/.,:@=+%-]*")
_TYPE: Final = re.compile(r"[\w.-]+")
_UNIT_SUFFIX: Final = re.compile(
    r"\.(service|socket|mount|automount|timer|path|target|swap|slice|scope|device)$"
)


@dataclass(slots=True, eq=False)
class Primitive:
    """A primitive with what it inherits from its template, its parents and the defaults."""

    element: Element
    agent: Element
    """The primitive or its template, whichever names the agent."""
    parameters: Settings
    meta: Settings
    operations: list[Element]

    @property
    def name(self) -> str:
        return self.element.get("id")

    @property
    def type(self) -> str:
        return self.agent.get("type")

    @property
    def standard(self) -> str:
        return self.agent.get("class")

    @property
    def is_dlm(self) -> bool:
        return (self.standard, self.type) == ("ocf", "controld")


@dataclass(slots=True, eq=False)
class Step:
    """A step's own line and its options."""

    primitive: Primitive
    key: str
    value: str
    options: list[Line] = field(default_factory=list)


def step_of(primitive: Primitive, route_sources: Container[str], *, is_clone: bool) -> Step:
    """Return the step that replaces a primitive, still without its operations.

    An address among `route_sources` keeps its agent, because IPsrcaddr must stop before it is removed.
    """
    agent, name, step = primitive.agent, primitive.type, None
    if primitive.standard in ("systemd", "service", "lsb") and _WORD.fullmatch(name.replace("\\", "")):
        return _unit(primitive)
    if primitive.standard != "ocf" or not all(
        _TYPE.fullmatch(word) for word in (agent.get("provider"), name)
    ):
        agent.refuse("aisexec runs only OCF agents, systemd units and LSB scripts with valid names")
    elif name in NEED_PACEMAKER:
        agent.refuse(f"the agent {name} needs Pacemaker")
    elif primitive.is_dlm:
        step = _dlm(primitive)
    elif agent.get("provider") == "heartbeat" and name in ("IPaddr2", "IPaddr", "IPv6addr"):
        if is_clone:
            primitive.element.refuse("an address can be on only one node")
        if primitive.parameters.peek(_address_key(primitive)) not in route_sources:
            step = _address(primitive)
    elif (agent.get("provider"), name, is_clone) == ("heartbeat", "Filesystem", False):
        step = _mount(primitive)
    elif name == "IPsrcaddr":
        primitive.element.differ(
            "its stop can fail while the link has no carrier; if the lease has expired, aisexec still removes"
            " the address, and the node loses its default route until you add it again"
        )
    if step is not None:
        return step
    words = values.assignments(primitive.parameters.assignable(primitive.parameters))
    return Step(primitive, "agent", " ".join([f"ocf:{agent.get('provider')}:{name}", *words]))


def _unit(primitive: Primitive) -> Step:
    name = primitive.type
    step = Step(primitive, "unit", name if _UNIT_SUFFIX.search(name) else f"{name}.service")
    if primitive.standard == "lsb":
        # The unit that systemd generates from a script stays active when the daemon dies.
        step.options.append(("check", f"/etc/init.d/{name} status"))
        primitive.element.differ(
            "systemd starts and stops the script, through the unit that it generates; from systemd 260, you"
            " must write that unit"
        )
    elif primitive.standard == "service":
        primitive.element.differ("the systemd unit is used, even if there is an LSB script of that name")
    return step


def _dlm(primitive: Primitive) -> Step:
    primitive.parameters.judge(DLM_PARAMETERS)
    if "gfs" in primitive.name.lower() and "daemon" not in primitive.parameters:
        primitive.element.refuse("with this name, the agent runs gfs_controld, which GFS2 no longer needs")
    primitive.element.differ("ocf:aisexec:dlm replaces controld; see gfs2.md for its requirements")
    return Step(primitive, "agent", "ocf:aisexec:dlm")


def _address_key(primitive: Primitive) -> str:
    return "ipv6addr" if primitive.type == "IPv6addr" else "ip"


def _address(primitive: Primitive) -> Step | None:
    given = primitive.parameters
    key = _address_key(primitive)
    device = given.peek("nic")
    if not set(given) <= {key, "cidr_netmask", "nic"} or not re.fullmatch(r"([A-Za-z][\w.-]*)?", device):
        return None
    try:
        address = ipaddress.ip_interface(f"{given.peek(key)}/{given.peek('cidr_netmask')}")
    except ValueError:
        return None  # Without a prefix length, only the agent can find it out on the node.
    if "%" in given.peek(key):
        return None
    given.assignable(given)
    return Step(primitive, "address", f"{address.with_prefixlen} {device}".rstrip())


def _mount(primitive: Primitive) -> Step | None:
    given = primitive.parameters
    names = ("device", "directory", "fstype", "options")
    words = [given.peek(name) for name in names[: 4 if given.peek("options") else 3]]
    if found := re.fullmatch(r"-([UL])\s*(\S+)", words[0]):
        words[0] = f"{'UUID' if found[1] == 'U' else 'LABEL'}={found[2]}"
    words[1] = words[1].rstrip("/")
    if not set(given) <= set(names) or not all(map(_WORD.fullmatch, words)):
        return None
    given.assignable(given)
    return Step(primitive, "mount", " ".join(words))


def operation_settings(operation: Element, cluster: Cluster) -> Settings:
    """Return an operation's own settings."""
    claim(operation, "name")
    own = Settings(
        (name, Setting(operation, name)) for name in OPERATION_KEYS if name in operation.attributes
    )
    return (
        own
        + cluster.sets.read(operation, "meta_attributes")
        + cluster.sets.read(operation, "instance_attributes")
    )


def add_operations(
    step: Step, cluster: Cluster, *, has_options: bool, is_promotable: bool, is_clone: bool
) -> None:
    """Convert timeouts and intervals. `has_options` is False if amf.conf cannot give this step any."""
    primitive = step.primitive
    implied = ["start", "stop", "monitor", *(("promote", "demote", "notify") if is_promotable else ())]
    declared = {one.get("name") for one in primitive.operations}
    operations = primitive.operations + [
        Element("op", {"name": one}) for one in implied if one not in declared
    ]
    times: dict[str, list[tuple[int, Settings, str]]] = {}
    for operation in operations:
        action = "monitor" if operation.get("name") == "status" else operation.get("name")
        subject = {"rsc_expression": primitive.agent, "op_expression": operation}
        own = operation_settings(operation, cluster)
        if action in UNUSED_ACTIONS or (action in ("promote", "demote", "notify") and step.key != "agent"):
            own.ignore(own, "aisexec does not run this action")
            continue
        if action not in ("start", "stop", "monitor", "promote", "demote", "notify"):
            operation.refuse("aisexec does not run this action")
        settings = own + cluster.defaults("op_defaults", subject)
        settings.judge(OPERATION_OPTIONS)
        if action == "stop":
            cluster.stop_policies.append(settings)
        else:
            _check_failure_policy(settings, is_shared=is_clone and primitive.type in SHARED_STORAGE)
        settings.parsed("role", values.role, "")
        if interval := own.parsed("interval", values.milliseconds, 0):
            if action == "monitor":
                times.setdefault("every", []).append((interval, own, "interval"))
            else:
                own.refuse("interval", "only a monitor can recur")
        if timeout := settings.parsed("timeout", values.milliseconds, 0):
            key = "check_timeout" if action == "monitor" else action
            times.setdefault(key, []).append((timeout, settings, "timeout"))
    timeouts = []
    for key, found in times.items():
        chosen = (min if key == "every" else max)(ms for ms, _, _ in found)
        is_fixed = not has_options or (step.key == "address" and key != "start")
        for ms, settings, name in found:
            if is_fixed:
                settings.differ(name, f"the built-in {step.key} step uses its own timeouts and checks")
            elif ms != chosen:
                settings.differ(
                    name, "all roles share one monitor: the shortest interval, the longest timeout"
                )
        if key in ("promote", "demote", "notify"):
            timeouts.append(f"{key}={values.duration(chosen)}")
        elif not is_fixed:
            step.options.append((key, values.duration(chosen)))
    if timeouts:
        step.options.append(("timeouts", " ".join(sorted(timeouts))))
    step.options.sort()


def _check_failure_policy(settings: Settings, *, is_shared: bool) -> None:
    """Accept the policies whose purpose a restart also serves. The others forbid the restart."""
    policy = settings.take("on-fail", "restart").lower()
    if policy == "demote":
        settings.differ("on-fail", "a failed primary is also restarted, and not only demoted")
    elif policy == "fence" and is_shared:
        settings.differ("on-fail", "the step is restarted, and its node is fenced only if the stop fails")
    elif policy != "restart":
        settings.refuse("on-fail", "aisexec restarts a failed step, and then moves its service")
