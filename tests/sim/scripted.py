"""A simulated cluster on which a test runs `aisctl` as a script would."""

from __future__ import annotations

from contextlib import contextmanager

from aisexec_tools.aisctl.entities import connect
from aisexec_tools.sim.cluster.run import simulation_of
from aisexec_tools.sim.plans.plan import parse


class Scripted:
    """Fenced nodes that have applied `services`, and the machine node4 without files."""

    def __init__(self, services, seed=1, members="1 2 3"):
        plan = parse(f"seed {seed}\nnodes {members} 4\ninit fence=1\nheal 1\n0 spare 4")
        simulation = simulation_of(plan, trace=False)
        self.site = simulation.site
        self.nodes = self.site.machines
        self._terminal = simulation.terminal
        self.files = {"amf.conf": services}
        """The script's own files."""
        for line in "status --wait", "config apply amf.conf", "status --wait":
            self.run(line)

    def run(self, line, on=1, status=0):
        """Run a command, and check its exit status unless that is None."""
        command = self._terminal.run(self.nodes[on], "aisctl", *line.split(), given=self.files)
        assert status in (None, command.status), f"{line}\n{command.output}{command.errors}"
        return command

    @contextmanager
    def connected(self, on=1):
        """Provide a handle of `libais.amf_admin`, as a script in Python would have."""
        with self._terminal._on(self.nodes[on], {}), connect() as amf:
            yield amf

    def shut_down(self, nodeid):
        node = self.nodes[nodeid]
        self.site.do(node.leave)
        assert self.site.wait(30.0, lambda: not node.up)
        self.site.do(node.power_off)
        assert self.site.wait(30.0, lambda: all(nodeid not in members for members in self._memberships()))

    def _memberships(self):
        return [node.executive.totem.core.memb for node in self.site.running]
