"""Two machines with one service, and a client host that polls it.

The machines, network, program, fence agent and client are the same for both cluster managers.
"""

from __future__ import annotations

import shlex
import signal
import sys
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType
from typing import ClassVar

from tests.drop_in.cluster import ClusterNode, DropInCluster
from tests.drop_in.pacemaker import Pacemaker
from tests.failover.outlets import NAME, Outlets
from tests.harness.answers import Answer, Observer, longest_outage
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

PORT = 8000
VIRTUAL = "10.77.0.100"
WEB = shlex.join([sys.executable, "-I", "-S", str(Path(__file__).parents[1] / "harness/web.py")])
START = 60.0
"""The timeout for both nodes to be ready, in seconds."""
WATCHED = 10.0
"""The minimum observation time after a fault, in seconds. It is longer than any lease."""
RECOVERY_TIMEOUT = 60.0
"""After this many seconds, the service counts as not recovered."""
DELAY = 5
"""The fence delay of the node that runs no service, in seconds."""

PROGRAM = f"""\
#!/bin/sh
[ -e PLACE/missing ] && exit 1
exec {WEB} serve {PORT}
"""


class Pair(ABC):
    """A context manager for the two nodes. The service starts on node 1."""

    kind: ClassVar[str]
    """The kind of both nodes, as a letter of a `DropInCluster` mix."""
    extra: ClassVar[str] = ""
    outlet: ClassVar[str] = ""
    token: ClassVar[int] = 3000
    """The token timeout in milliseconds, which is corosync's default."""
    system: ClassVar[dict[str, object]] = {"sched_rr": "no", "priority": "min"}
    """Both managers run at the same low priority, so that they do not starve the host."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._undo = ExitStack()
        self.program = directory / "program"
        self.program.write_text(PROGRAM.replace("PLACE", str(directory)))
        self.program.chmod(0o755)
        settings = Settings(
            totem={"token": self.token},
            quorum={"two_node": 1},
            system=self.system,
            extra=self.extra,
            outlet=self.outlet,
        )
        self.cluster = DropInCluster(self.kind * 2, directory / "cluster", settings)
        self._nodes = {node.name: node for node in self.cluster.nodes.values()}
        self.outlets = Outlets(directory / "outlets", self._nodes, self._switch_off)
        self.outlets.act_as_board()

    def __enter__(self) -> Pair:
        with ExitStack() as undo:
            undo.enter_context(self.cluster)
            nodes = self.cluster.nodes.values()
            undo.enter_context(self.outlets)
            for node in nodes:
                node.machine.prepare = self.prepare
            self._observer = Observer(
                self.cluster.network.add_host(9), [VIRTUAL], PORT, self.directory / "answers"
            )
            undo.callback(self._observer.close)
            self.configure()
            self.cluster.start()
            self.begin()
            self.wait_ready()
            self._undo = undo.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._undo.close()

    @property
    def prepare(self) -> str:
        """The shell commands that each machine runs when it boots."""
        return self.outlets.prepare

    def wait_ready(self) -> None:
        """Wait until the service answers and both nodes can run it."""

        wait_until(lambda: self.answers_now() and self.is_ready(), START, self.explain, poll=0.2)

    def explain(self) -> str:
        """Return the ends of both nodes' logs."""
        return "\n".join(node.log_end() for node in self.cluster.nodes.values())

    def wait_together(self) -> None:
        """Wait until both nodes are in the ring and the manager sees them."""
        self.cluster.wait_together(self.cluster.nodes)
        wait_until(self.sees_both, START, "both take part", poll=0.2)

    def answers(self) -> list[Answer]:
        return self._observer.answers()

    def answers_now(self) -> bool:
        """Return true if the service has answered in the last half second."""
        return any(one.asked > time.monotonic() - 0.5 for one in self.answers()[-1:])

    def outage(self, since: float) -> float | None:
        """Observe the service and return its longest outage after `since`, or None if it does not recover."""
        while (passed := time.monotonic() - since) < RECOVERY_TIMEOUT:
            if passed > WATCHED and self.answers_now():
                answers = self.answers()
                first = next(at for at, one in enumerate(answers) if one.received > since)
                return longest_outage(answers[max(0, first - 1) :])
            time.sleep(0.1)
        return None

    def lost(self) -> int:
        """Return the number of acknowledged writes that the service has lost."""
        return 0

    @property
    def active(self) -> ClusterNode:
        """The node that answered last."""
        name = self.answers()[-1].node
        return next(node for node in self.cluster.nodes.values() if node.name == name)

    @property
    def idle(self) -> ClusterNode:
        """The node that is not active."""
        return self.cluster[3 - self.active.nodeid]

    def _switch_off(self, name: str) -> None:
        # The network namespace outlives the machine, and would still answer for its addresses.
        self.unplug(self._nodes[name])
        self._nodes[name].machine.switch_off()

    # Faults.

    def lose_power(self, node: ClusterNode) -> None:
        """Power the node off at once, so that its fence device reports it off."""
        self._switch_off(node.name)
        self.outlets.report_off(node.name)

    def crash(self, node: ClusterNode) -> None:
        """Halt the node while its fence device still reports it on, as after a panic or behind an outlet."""
        self._switch_off(node.name)

    def switch_on(self, node: ClusterNode) -> None:
        """Boot the node. As after a real boot, it no longer has the virtual IP."""
        node.machine.cut_power()
        node.machine.host.ip("address", "flush", "dev", "eth0", "to", VIRTUAL)
        self.outlets.switch_on(node.name)
        self.plug_in(node)
        node.start()

    def unplug(self, node: ClusterNode) -> None:
        self.cluster.network.unplug(node.nodeid)

    def plug_in(self, node: ClusterNode) -> None:
        self.cluster.network.plug_in(node.nodeid)

    def kill_program(self) -> None:
        """Kill the service's program."""
        self.active.machine.run(["pkill", "-KILL", "-f", "web.py serve"])

    def set_prerequisite_missing(self, missing: bool) -> None:
        """Remove or restore a prerequisite of the program on both nodes."""
        (self.directory / "missing").touch() if missing else (self.directory / "missing").unlink()

    # Operations that depend on the cluster manager.

    @abstractmethod
    def configure(self) -> None:
        """Write the manager's configuration, before the machines boot."""

    @abstractmethod
    def begin(self) -> None:
        """Start the manager, after the ring has formed."""

    @abstractmethod
    def sees_both(self) -> bool:
        """Return true if the manager sees both nodes."""

    @abstractmethod
    def is_ready(self) -> bool:
        """Return true if both nodes are online and the manager has no pending actions."""

    @abstractmethod
    def move(self) -> None:
        """Move the service to the other node."""

    @abstractmethod
    def stop(self, node: ClusterNode) -> None:
        """Stop the cluster software on the node cleanly."""

    @abstractmethod
    def restart(self, node: ClusterNode) -> None:
        """Restart the cluster software on the node, as a package upgrade does."""

    @abstractmethod
    def maintain(self, on: bool) -> None:
        """Switch maintenance mode on or off."""


class Ours(Pair):
    """A pair that aisexec manages through amf.conf."""

    kind = "a"
    extra = f"amf {{\n    fence: {NAME}\n    fence_delay: {DELAY * 1000}\n}}\n"
    outlet = "plug={name}"

    @property
    def services(self) -> str:
        """The text of amf.conf."""
        return (
            f"service web {{\n    address = {VIRTUAL}/24\n    run = {self.program}\n"
            f"    check = {WEB} check {PORT}\n    every = 1s\n}}\n"
        )

    def configure(self) -> None:
        for node in self.cluster.nodes.values():
            node.machine.path("etc/corosync/amf.conf").write_text(self.services)

    def begin(self) -> None:
        pass

    def _aisctl(self, *words: str) -> tuple[int, str]:
        node = next(node for node in self.cluster.nodes.values() if node.machine.up)
        return node.machine.call([sys.executable, "-m", "aisexec_tools.aisctl", *words])

    def sees_both(self) -> bool:
        return "2 of 2 nodes" in self._aisctl("status")[1]

    def is_ready(self) -> bool:
        return self._aisctl("status")[0] == 0

    def move(self) -> None:
        self._aisctl("service", "move", "web")

    def stop(self, node: ClusterNode) -> None:
        node.stop()

    def restart(self, node: ClusterNode) -> None:
        node.stop(signal.SIGRTMIN)
        node.start()

    def maintain(self, on: bool) -> None:
        status, text = self._aisctl("maintenance", "on" if on else "off")
        assert status == 0, text


CIB = """\
<cib admin_epoch="0" epoch="1" num_updates="0" validate-with="pacemaker-3.0"><configuration>
<crm_config><cluster_property_set id="options">
<nvpair id="o1" name="stonith-action" value="off"/>
<nvpair id="o2" name="dc-deadtime" value="3s"/>
<nvpair id="o3" name="priority-fencing-delay" value="{delay}s"/>
</cluster_property_set></crm_config><nodes/>
<resources>{fences}{resources}</resources><constraints>{constraints}</constraints>
</configuration><status/></cib>
"""
GROUP = """
<group id="web"><meta_attributes id="web-meta">
<nvpair id="web-stays" name="resource-stickiness" value="100"/>
<nvpair id="web-priority" name="priority" value="10"/></meta_attributes>
<primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a">
<nvpair id="a1" name="ip" value="{address}"/>
<nvpair id="a2" name="cidr_netmask" value="24"/></instance_attributes>
<operations><op id="a-monitor" name="monitor" interval="1s" timeout="20s"/></operations></primitive>
<primitive id="server" class="ocf" provider="heartbeat" type="anything"><instance_attributes id="s">
<nvpair id="s1" name="binfile" value="{program}"/><nvpair id="s2" name="pidfile" value="/run/web.pid"/>
<nvpair id="s3" name="monitor_hook" value="{check}"/></instance_attributes>
<operations><op id="s-monitor" name="monitor" interval="1s" timeout="20s"/></operations></primitive>
</group>"""
FIRST = '<rsc_location id="first" rsc="web" node="node1" score="50"/>'
FENCE = """
<primitive id="outlet-{node}" class="stonith" type="{agent}"><instance_attributes id="{node}-a">
<nvpair id="{node}-1" name="plug" value="{node}"/><nvpair id="{node}-2" name="pcmk_host_list" value="{node}"/>
</instance_attributes></primitive>"""


class Pacemakers(Pair):
    """A pair that Pacemaker manages on corosync."""

    kind = "s"
    resources: ClassVar[str] = GROUP
    constraints: ClassVar[str] = FIRST

    def configure(self) -> None:
        nodes = [node.name for node in self.cluster.nodes.values()]
        self._pacemaker = Pacemaker(self.cluster)
        fences = "".join(FENCE.format(node=node, agent=NAME) for node in nodes)
        # The agent also runs the check right after a start, when the server may not listen yet. That would
        # count as a failed start, so the check is repeated then.
        check = f"until {WEB} check {PORT}; do [ $__OCF_ACTION = start ] || exit 1; sleep 0.02; done"
        resources = self.resources.format(address=VIRTUAL, program=self.program, check=check)
        about = {"fences": fences, "resources": resources, "constraints": self.constraints}
        self._pacemaker.configure(CIB.format(delay=DELAY, **about))

    def begin(self) -> None:
        for nodeid in self.cluster.nodes:
            self._pacemaker.start(nodeid)

    def sees_both(self) -> bool:
        return len(self._pacemaker.status(self.active).online) == 2

    def is_ready(self) -> bool:
        status = self._pacemaker.status(self.active)
        return len(status.online) == 2 and self._pacemaker.idle(self.active, status.coordinator)

    def _call(self, *words: str) -> None:
        self.active.machine.run(words)

    def move(self) -> None:
        self._call("crm_resource", "--move", "--resource", "web")

    def stop(self, node: ClusterNode) -> None:
        self._pacemaker.stop(node.nodeid)
        node.stop()

    def restart(self, node: ClusterNode) -> None:
        self.stop(node)
        node.start()
        self._pacemaker.start(node.nodeid)

    def maintain(self, on: bool) -> None:
        self._call("crm_attribute", "--name", "maintenance-mode", "--update", "true" if on else "false")
