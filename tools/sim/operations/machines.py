"""Machines that run with configuration files, and whose faults last until an operator repairs them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf
from typing import Any, cast

from aisexec.config.types.options import FileTask
from aisexec_tools.sim.cluster.agents import PATIENT_METADATA
from aisexec_tools.sim.cluster.fence_devices import Action, FenceDevices
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.cluster.redis_agent import SCORE
from aisexec_tools.sim.guard.network import DEFAULT_DEVICE
from aisexec_tools.sim.operations import files
from aisexec_tools.sim.operations.logbook import Fenced
from aisexec_tools.sim.plans.plan import Plan, PlanError
from aisexec_tools.sim.rehearsal.qnetd import Qnetd


class ConfiguredNode(Node):
    """A node whose daemon reads corosync.conf and amf.conf at each start and reload."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.texts: dict[str, str] = {}
        """The configuration files by name. They are on another disk than the state directory."""
        self.is_destroyed = self.is_full = False
        self.filled_at = -inf
        """The time at which the disk last became full."""
        self.powered, self.stop_scale = False, 1.0
        self.on_installed: Callable[[], None] = lambda: None

    @property
    def name(self) -> str:
        return files.name_of(self.nodeid)

    @property
    def is_isolated(self) -> bool:
        """True while the cable is out that carries the cluster's frames and the virtual IPs."""
        return DEFAULT_DEVICE in self.guard.kernel.dead_links

    @is_isolated.setter
    def is_isolated(self, is_isolated: bool) -> None:
        self.guard.kernel.set_carrier(DEFAULT_DEVICE, is_up=not is_isolated)
        if self.world.history.shares_fence_network:
            cut_off = self.world.fence_devices.cut_off
            (cut_off.add if is_isolated else cut_off.discard)(self.nodeid)

    @property
    def can_start(self) -> bool:
        """True if the machine works, and has files with which a daemon starts."""
        return self.can_start_with(self.texts)

    def can_start_with(self, texts: Mapping[str, str]) -> bool:
        """Return True if the machine works, and its daemon would start with these files."""
        return not self.is_destroyed and files.read(texts, self.nodeid).reconfiguration is not None

    @property
    def listed(self) -> tuple[int, ...]:
        """The nodelist that the daemon uses."""
        return tuple(self.executive.options.addresses)

    def start(self) -> None:
        if not self.up:
            found = files.read(self.texts, self.nodeid).reconfiguration
            if self.is_destroyed or found is None:
                return
            self.config_files.settings, self.options = found.settings, found.options
        super().start()

    def _on_configuration_read(self, serial: int, task: FileTask | None) -> None:
        merged = {**self.texts, **(task.files if task else {})}
        texts = {name: text for name, text in merged.items() if text is not None}
        result = files.read(texts, self.nodeid)
        if task is not None and task.installs and result.reconfiguration is not None:
            self.texts, result = texts, result._replace(is_installed=True)
            self.on_installed()
        self.executive.configuration_read(serial, result, self.process.now())
        self.runner.carry_out()

    def destroy(self) -> None:
        """Lose the machine permanently."""
        self.is_destroyed = True
        self.power_off()

    def replace_disk(self) -> None:
        """Power the machine off, and give it an empty state directory."""
        self.power_off()
        self.disk, self.is_full = self._new_disk(), False
        self.world.history.disks_lost.add(self.nodeid)

    def set_full(self, is_full: bool) -> None:
        if is_full and not self.is_full:
            self.filled_at = self.world.now
        self.is_full = is_full
        self.disk.fill(inf if is_full else 0.0)

    def heal(self) -> None:
        super().heal()
        self.set_full(self.is_full)


class _LoggedFenceDevices(FenceDevices):
    def __init__(self, site: Site) -> None:
        super().__init__(site.machines, {})
        self._site = site

    def switch_power(self, asked: Action, caller: int) -> int:
        site = self._site
        before = {nodeid: machine.incarnation for nodeid, machine in site.machines.items() if machine.powered}
        status = super().switch_power(asked, caller)
        for nodeid, incarnation in before.items():
            if not site.machines[nodeid].powered or site.machines[nodeid].incarnation != incarnation:
                site.history.logbook.append(Fenced(site.now, nodeid, caller))
        return status


class Site(Network):
    """The machines of a plan with the line `init`, including those that are not yet in the cluster."""

    node_type = ConfiguredNode

    def __init__(self, plan: Plan, events_max: int, *, traced: bool) -> None:
        assert plan.setup is not None
        spares = {int(step.arguments[0]) for step in plan.steps if step.verb == "spare"}
        self.voters = {
            int(step.arguments[0]): step.arguments[1] for step in plan.steps if step.verb == "voter"
        }
        """The kind of files of each node that only votes."""
        self.members = members = tuple(nodeid for nodeid in plan.nodes if nodeid not in spares)
        """The nodes that `aisctl init` was given."""
        servers = [nodeid for nodeid in members if nodeid not in self.voters]
        if members != tuple(range(1, len(members) + 1)) or not servers:
            raise PlanError("init needs nodes that are numbered from 1, with the spares last, and a server")
        texts = {nodeid: files.initial_texts(plan, members, self.voters, nodeid) for nodeid in members}
        result = files.read(texts[servers[0]], servers[0])
        if result.reconfiguration is None:
            raise PlanError(f"init gives invalid files: {'; '.join(map(str, result.errors))}")
        self.first = first = result.reconfiguration
        """The configuration with which the servers start."""
        super().__init__(plan.nodes, plan.seed, first.settings, plan.network, first.options, traced=traced)
        self.machines = cast("Mapping[int, ConfiguredNode]", self.nodes)
        self.fence_devices = _LoggedFenceDevices(self)
        self.fence_broken_at = -inf
        """The time when a fence device last broke."""
        self._events_max = events_max
        for nodeid in members:
            self.machines[nodeid].texts = texts[nodeid]
        for agents in (machine.guard.software.agents for machine in self.machines.values()):
            if plan.setup.patient:
                agents.metadata = PATIENT_METADATA
            if plan.setup.redis:
                agents.scorer = lambda: SCORE
        if (device := first.options.quorum.device) is not None:
            self.arbiter = Qnetd(device, lambda nodeid: not self.nodes[nodeid].paused)
            self.arbiter.TRUST = device.timeout / 1000

    def _transmit(self, source: int, target: int, frame: bytes) -> None:
        """Drop the frames of an isolated node, and, as knet does, those to or from an unlisted one."""
        sender, receiver = self.machines[source], self.machines[target]
        if sender.is_isolated or receiver.is_isolated or target not in sender.executive.options.addresses:
            return
        if not receiver.up or source in receiver.executive.options.addresses:
            super()._transmit(source, target, frame)

    def is_cut(self, one: int, other: int) -> bool:
        return any(self.machines[end].is_isolated for end in (one, other)) or super().is_cut(one, other)

    def wait(self, seconds: float, condition: Callable[[], bool] | None = None) -> bool:
        """Let time pass. Return True as soon as the condition holds."""
        if condition is not None and condition():
            return True
        return self.run(self.now + seconds, self._events_max, condition)

    def do(self, action: Callable[[], object]) -> None:
        """Run an action as an event, in which a daemon may block."""
        done: list[object] = []
        self.later(0.0, lambda: done.append(action()))
        self.wait(inf, lambda: bool(done))

    def named(self, name: str) -> ConfiguredNode | None:
        """Return the machine with this name or id."""
        return next(
            (machine for machine in self.machines.values() if name in (machine.name, str(machine.nodeid))),
            None,
        )

    @property
    def running(self) -> list[ConfiguredNode]:
        return [machine for machine in self.machines.values() if machine.up]

    def is_fence_broken(self, nodeid: int) -> bool:
        return files.board_of(nodeid) in self.fence_devices.unreachable

    def set_fence_broken(self, nodeid: int, is_broken: bool) -> None:
        devices = self.fence_devices
        devices.unreachable.discard(files.board_of(nodeid))
        if is_broken:
            devices.unreachable.add(files.board_of(nodeid))
            devices.was_broken, self.fence_broken_at = True, self.now
