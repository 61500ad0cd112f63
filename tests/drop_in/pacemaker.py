"""Configures and runs Pacemaker on a test cluster, and reads its status from crm_mon."""

from __future__ import annotations

import shutil
import subprocess
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from tests.drop_in.cluster import ClusterNode, DropInCluster

GROUP = ("database", "address", "website")
"""The resources of the group, in start order."""

TIMEOUT = 45.0
"""The timeout for Pacemaker to react to an event, in seconds."""

ENVIRONMENT = {"PCMK_logfile": "/var/log/pacemaker/pacemaker.log", "PCMK_debug": "no"}

OPTIONS = {
    # These machines have no fence device.
    "stonith-enabled": "false",
    # The time for which the first node waits for an existing DC.
    "dc-deadtime": "3s",
    "no-quorum-policy": "stop",
}


def cib(options: Mapping[str, str] = OPTIONS, resources: Iterable[str] = GROUP) -> str:
    """Return a CIB with these options and one group of ocf:pacemaker:Dummy resources."""
    pairs = "".join(
        f'<nvpair id="option-{name}" name="{name}" value="{value}"/>' for name, value in options.items()
    )
    primitives = "".join(
        f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Dummy"><operations>'
        f'<op id="{name}-monitor" name="monitor" interval="5s" timeout="20s"/></operations></primitive>'
        for name in resources
    )
    group = f'<group id="services">{primitives}</group>' if primitives else ""
    return (
        '<cib admin_epoch="0" epoch="1" num_updates="0" validate-with="pacemaker-3.0"><configuration>'
        f'<crm_config><cluster_property_set id="options">{pairs}</cluster_property_set></crm_config>'
        f"<nodes/><resources>{group}</resources><constraints/>"
        "</configuration><status/></cib>\n"
    )


@dataclass(frozen=True)
class Status:
    """The status that crm_mon reports on one node.

    placement: the nodes on which each resource is active.
    """

    online: frozenset[str] = frozenset()
    offline: frozenset[str] = frozenset()
    coordinator: str = ""
    stack: str = ""
    quorate: bool = False
    placement: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def home(self) -> str:
        """The one node that runs the whole group, or "" if there is none."""
        homes = {self.placement.get(name, ()) for name in GROUP}
        home = homes.pop() if len(homes) == 1 else ()
        return home[0] if len(home) == 1 else ""

    @property
    def idle(self) -> bool:
        """True if no resource of the group is active on any node."""
        return not any(self.placement.get(name) for name in GROUP)


def parse(text: str) -> Status:
    """Parse crm_mon's XML output."""
    root = ElementTree.fromstring(text)
    nodes = root.findall("./nodes/node")
    settled = {
        node.get("name", "")
        for node in nodes
        if (node.get("online"), node.get("pending"), node.get("unclean")) == ("true", "false", "false")
    }
    gone = {node.get("name", "") for node in nodes if node.get("online") == "false"}
    coordinator = root.find("./summary/current_dc")
    stack = root.find("./summary/stack")
    found = coordinator is not None and coordinator.get("present") == "true"
    return Status(
        online=frozenset(settled),
        offline=frozenset(gone),
        coordinator=coordinator.get("name", "") if found and coordinator is not None else "",
        stack=stack.get("type", "") if stack is not None else "",
        quorate=found and coordinator is not None and coordinator.get("with_quorum") == "true",
        placement={
            resource.get("id", ""): tuple(node.get("name", "") for node in resource.findall("node"))
            for resource in root.iter("resource")
            if resource.get("active") == "true" and resource.get("role") == "Started"
        },
    )


class Pacemaker:
    """Controls Pacemaker on all nodes of a cluster."""

    def __init__(self, cluster: DropInCluster) -> None:
        self.cluster = cluster
        self.known: set[int] = set()
        """The nodes on which Pacemaker has been started."""
        self._daemons: dict[int, subprocess.Popen[str]] = {}

    def configure(self, text: str = "") -> None:
        """Write the same CIB to all nodes, before their first start."""
        for node in self.cluster.nodes.values():
            file = node.machine.path("var/lib/pacemaker/cib/cib.xml")
            file.parent.mkdir(exist_ok=True)
            file.write_text(text or cib())
            file.chmod(0o600)
            shutil.chown(file, "hacluster", "haclient")

    def start(self, nodeid: int) -> None:
        """Start Pacemaker on a node whose cluster daemon is running."""
        machine = self.cluster[nodeid].machine
        self.known.add(nodeid)
        self._daemons[nodeid] = machine.daemon(["pacemakerd"], "pacemakerd", ENVIRONMENT)

    def stop(self, nodeid: int) -> int:
        """Stop Pacemaker cleanly, which moves its resources away, and return its exit status."""
        return self.cluster[nodeid].machine.end(self._daemons.pop(nodeid))

    def status(self, node: ClusterNode) -> Status:
        """Return the status on this node, which is empty if crm_mon fails."""
        if not node.machine.up:
            return Status()
        code, text = node.machine.call(["crm_mon", "--output-as=xml", "--inactive"])
        return parse(text) if code == 0 else Status()

    def wait(
        self, online: Iterable[int], *, running: bool = True, quorate: bool = True, timeout: float = TIMEOUT
    ) -> Status:
        """Wait until exactly these nodes are online, agree on the status, and have nothing left to do.

        running: true if one of them must run the whole group, and false if none may.
        """
        nodes = [self.cluster[nodeid] for nodeid in online]
        names = frozenset(node.name for node in nodes)
        others = frozenset(self.cluster[nodeid].name for nodeid in self.known) - names
        seen: dict[str, Status] = {}

        def settled() -> Status | None:
            seen.update({node.name: self.status(node) for node in nodes})
            one, *rest = (seen[node.name] for node in nodes)
            right = (
                one.online == names
                and one.offline == others
                and one.coordinator in names
                and one.stack == "corosync"
                and one.quorate == quorate
                and (one.home in names if running else one.idle)
                and all(other == one for other in rest)
                and self.idle(nodes[0], one.coordinator)
            )
            return one if right else None

        what = f"{sorted(names)} online, group {'on one of them' if running else 'stopped'}"
        try:
            status = self.cluster.wait_for(settled, timeout, what)
        except AssertionError as error:
            raise AssertionError(f"{error}\ncrm_mon: {seen}") from None
        assert status is not None
        return status

    def idle(self, node: ClusterNode, coordinator: str) -> bool:
        """Return true if the DC has no pending actions."""
        _, state = node.machine.call(["crmadmin", "--quiet", "--status", coordinator])
        return state.strip() == "S_IDLE"
