"""Read the CIB's sections, its nodes and its cluster properties."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.config.limits import NODES_MAX
from aisexec_tools.importing.accounting import Element, Outcome
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.draft import Draft
from aisexec_tools.importing.translation.settings import Option, Sets, Settings, claim, refuse_all

CONTENTS: Final[Mapping[str, tuple[str, ...]]] = {
    "": ("cib", "configuration", "resources", "constraints"),
    "cib": ("configuration", "status"),
    "configuration": (
        "crm_config", "nodes", "resources", "constraints", "rsc_defaults", "op_defaults", "fencing-topology",
        "tags", "alerts", "acls",
    ),
    "resources": ("primitive", "group", "clone", "master", "bundle", "template"),
    "constraints": ("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"),
}  # fmt: skip
"""The children of each container. Any other child may concern every service."""

BOOKKEEPING: Final = (
    "crm_feature_set", "validate-with", "epoch", "num_updates", "admin_epoch", "cib-last-written",
    "update-origin", "update-client", "update-user", "have-quorum", "dc-uuid", "execution-date",
    "no-quorum-panic",
)  # fmt: skip
"""The attributes of `cib` that describe the copy and not the cluster."""

INTERNAL: Final = (
    "dc-version", "cluster-infrastructure", "cluster-name", "last-lrm-refresh", "expected-quorum-votes",
    "have-watchdog", "cluster-recheck-interval", "dc-deadtime", "election-timeout", "shutdown-escalation",
    "join-integration-timeout", "join-finalization-timeout", "crmd-integration-timeout",
    "crmd-finalization-timeout", "transition-delay", "crmd-transition-delay", "cluster-delay",
    "pe-input-series-max", "pe-error-series-max", "pe-warn-series-max", "cluster-ipc-limit", "load-threshold",
    "migration-limit", "shutdown-lock-limit", "node-health-base", "node-health-green", "node-health-yellow",
    "node-health-red", "node-pending-timeout",
)  # fmt: skip
"""The properties that tune Pacemaker's own daemons, or matter only together with one that is reported."""

_DIFFERENT, _LOST = Outcome.DIFFERENT, Outcome.NOT_CONVERTED
_UNMANAGED: Final = "aisexec would manage the resources; end the maintenance, and export the CIB again"
_NO_LIMIT: Final = "aisexec does not limit how many actions run at once"

PROPERTIES: Final[Mapping[str, Option]] = {
    "no-quorum-policy": Option(
        ("stop",), _DIFFERENT,
        "a partition without quorum always stops its services; for two nodes, see two-servers.md",
    ),
    "start-failure-is-fatal": Option((), _DIFFERENT, "a failed start is retried, and then the service moves"),
    "maintenance-mode": Option(("false",), _LOST, _UNMANAGED),
    "is-managed-default": Option(("true",), _LOST, _UNMANAGED),
    "node-health-strategy": Option(("none",), _LOST, "write a node_check for each health attribute"),
    "shutdown-lock": Option(("false",), _LOST, "services always move when their node shuts down"),
    "enable-startup-probes": Option(("true",), _DIFFERENT, "aisexec always looks for running resources"),
    "stop-orphan-resources": Option(("true",), _DIFFERENT, "a service that you remove is always stopped"),
    "stop-orphan-actions": Option(("true",), _DIFFERENT, "a check that you remove always ends"),
    "remove-after-stop": Option(("false",), _DIFFERENT, "aisexec keeps its record of a stopped service"),
    "batch-limit": Option(("0",), _DIFFERENT, _NO_LIMIT),
    "node-action-limit": Option(("0",), _DIFFERENT, _NO_LIMIT),
    "enable-acl": Option(("false",), _DIFFERENT, "only section rights of corosync.conf gives users access"),
    "startup-fencing": Option(("true",), _DIFFERENT, "a node that is missing at the start is fenced"),
    "concurrent-fencing": Option(("true",), _DIFFERENT, "several lost nodes may be fenced at once"),
    "stonith-max-attempts": Option((), _DIFFERENT, "fencing is retried until it succeeds"),
    "fence-reaction": Option((), _DIFFERENT, "a node that is cut off from storage stops its services"),
}  # fmt: skip

RENAMED: Final = {
    **{
        f"fencing-{name}": f"stonith-{name}"
        for name in ("enabled", "action", "timeout", "watchdog-timeout", "max-attempts")
    },
    "fencing-reaction": "fence-reaction",
    "stop-removed-resources": "stop-orphan-resources",
}
"""The earlier name of each property that Pacemaker 3 has renamed. The import uses the earlier names."""

OLD_DEFAULTS: Final = {
    "rsc_defaults": {"default-resource-stickiness": "resource-stickiness"},
    "op_defaults": {"default-action-timeout": "timeout"},
}
"""The properties that Pacemaker 1 uses where a section of defaults has no value."""


class Cluster:
    """What all parts of the translation share."""

    def __init__(self, root: Element) -> None:
        self.root = root
        self.sets = Sets(root)
        self._sections: dict[str, list[Element]] = {}
        self.nodes: dict[str, Settings] = {}
        """The permanent attributes of each cluster node."""
        self.node_ids: dict[str, str] = {}
        self.standby: set[str] = set()
        self.stop_policies: list[Settings] = []
        """The settings of each stop operation. aisexec has one `on-fail` for all of them."""
        common = list(self._read_container(root))
        for section in self.sections("nodes"):
            for node in section.all("node"):
                self._read_node(node)
        if len(self.nodes) > NODES_MAX:
            raise UnreadableError(0, f"the cluster has more than {NODES_MAX} nodes")
        self.draft = Draft(list(self.nodes))
        self.draft.inputs += [*common, *self.sections("nodes", "rsc_defaults", "op_defaults", "tags")]
        self.properties = self._read_properties()
        self.is_symmetric = self.properties.flag("symmetric-cluster", otherwise=True)
        self.has_fencing = self.properties.flag("stonith-enabled", otherwise=True)
        for acls in self.sections("acls"):
            if acls.children:
                refuse_all(acls, "give users access in section rights of corosync.conf")

    def sections(self, *tags: str) -> list[Element]:
        return [section for tag in tags for section in self._sections.get(tag, ())]

    def children(self, section: str, *tags: str) -> list[Element]:
        """Return the children with one of the tags of all sections of a kind."""
        return [child for one in self.sections(section) for child in one.all(*tags)]

    def defaults(self, section: str, subject: Mapping[str, Element]) -> Settings:
        """Return the resource or operation defaults that apply to a subject."""
        found = (self.sets.read(one, "meta_attributes", subject) for one in self.sections(section))
        return sum(found, Settings()) + self.properties.selected(OLD_DEFAULTS[section])

    def _read_container(self, container: Element) -> Iterator[Element]:
        """Index a container's sections, and yield the unknown elements."""
        self._sections.setdefault(container.tag, []).append(container)
        claim(container)
        if container.tag == "cib":
            container.ignore("it describes this copy of the CIB", *BOOKKEEPING)
            for name in container.attributes.keys() & {"remote-tls-port", "remote-clear-port"}:
                if container.take(name) != "0":
                    container.differ("aisexec accepts commands only on the nodes themselves", name)
        for child in container.children if container.tag in CONTENTS else ():
            if child.tag not in CONTENTS[container.tag]:
                yield child
            elif child.tag == "status":
                for one in child.walk():
                    one.ignore("it is state and not configuration", *one.attributes)
            elif container.tag not in ("resources", "constraints"):
                yield from self._read_container(child)

    def _read_node(self, node: Element) -> None:
        claim(node, "uname", "type")
        name = node.get("uname") or node.get("id")
        if node.get("type", "member") not in ("member", "normal"):
            refuse_all(node, "aisexec has only full cluster nodes")
            return
        if not values.NAME.fullmatch(name):
            node.refuse("this is not a valid node name")
            return
        attributes = self.nodes[name] = self.sets.read(node, "instance_attributes")
        self.node_ids[name] = node.get("id")
        self.ignore_utilization(node)
        if attributes.flag("standby", otherwise=False):
            self.standby.add(name)
            attributes.differ("standby", f"{name} is left out of every 'nodes' line; add it when it is ready")
        if attributes.flag("maintenance", otherwise=False):
            attributes.refuse("maintenance", _UNMANAGED)
        for key in attributes:
            if key not in ("standby", "maintenance"):
                attributes.differ(key, "the attribute is not copied, so agents cannot read it")

    def ignore_utilization(self, holder: Element) -> None:
        utilization = self.sets.read(holder, "utilization")
        utilization.ignore(utilization, "it matters only with a placement-strategy")

    def _read_properties(self) -> Settings:
        sections = self.sections("crm_config")
        found = sum((self.sets.read(one, "cluster_property_set") for one in sections), Settings())
        found = found.renamed(RENAMED)
        found.ignore(INTERNAL, "it tunes Pacemaker's own daemons")
        found.judge(PROPERTIES)
        for name in (name for names in OLD_DEFAULTS.values() for name in names):
            found.ignore([name], "it applies to no service")
            if not found.peek("dc-version").startswith("1."):
                found.differ(name, "it counts as a default, as in Pacemaker 1; later releases ignore it")
        if found.take("placement-strategy", "default") != "default":
            needs = (one for section in self.sections("resources") for one in section.find("utilization"))
            if any(one.children or "id-ref" in one.attributes for one in needs):
                found.refuse("placement-strategy", "aisexec does not place services by utilization")
            else:
                found.differ("placement-strategy", "no resource needs capacity, and 'nodes' decides a tie")
        # Agents keep their state in sets of their own. That is reported, but holds no service back.
        for one in (child for section in sections for child in section.children):
            if one.tag != "cluster_property_set" or not _is_agent_state(one):
                self.draft.inputs.append(one)
        return found


def _is_agent_state(properties: Element) -> bool:
    """Return True for a named set other than Pacemaker's own, in which no pair is a cluster property."""
    prefixes = (
        *PROPERTIES, "stonith-", "fencing-", "symmetric-", "default-", "stop-", "priority-", "placement-",
    )  # fmt: skip
    return properties.get("id") not in ("", "cib-bootstrap-options") and all(
        pair.tag == "nvpair" and "name" in pair.attributes and not pair.get("name").startswith(prefixes)
        for pair in properties.children
    )
