"""The phases of a run with an operator: the plan, the recovery, the trial, and the recovery from that.

1. Recovery. The operator first gives the daemons time to notice a lost member or a full disk. The operator
   then reads `aisctl status --json` until it stops changing, and takes the first next step that is possible.
   This repeats until the services run, all locks are granted and the store accepts a write. If a node without
   quorum advises starting a destroyed node, the operator reads the status again after `amf.boot_time`. If a
   majority runs with intact disks after plain failures, the operator takes no step at all, unless the plan
   has a replicated database.
2. Trial. If any server's status says "healthy", an active node is disconnected for 1.5 s. Then the operator
   asks `what-if`, and that node is destroyed. A degraded cluster has this trial too, if `what-if` predicts a
   failover.
3. Recovery from that loss.

The checkers are those in `WITH_OPERATOR` (checkers/registry.py). Commands that run programs or use the state
directory are not available. A backup and its restore therefore share only the file format with `aisctl
state`, and an advised `fence-test` is skipped.
"""

from __future__ import annotations

from aisexec.icmap import text
from aisexec_tools.sim.cluster.run import EVENTS_MAX, Simulation
from aisexec_tools.sim.operations.chores import Chores
from aisexec_tools.sim.operations.knet_site import KnetSite
from aisexec_tools.sim.operations.machines import Site
from aisexec_tools.sim.operations.operator import Operator
from aisexec_tools.sim.operations.probes import Probes
from aisexec_tools.sim.operations.terminal import Terminal
from aisexec_tools.sim.operations.trial import put_to_the_test
from aisexec_tools.sim.plans.plan import OPERATOR_VERBS, Plan, Step, Votes
from aisexec_tools.sim.plans.steps import StepRunner
from aisexec_tools.sim.services.amf.cluster import DISK_KEY


class OperatedSimulation(Simulation):
    """A plan with the line `init`, and its cluster. The members start at time 0."""

    def __init__(self, plan: Plan, *, trace: bool, events_max: int = EVENTS_MAX) -> None:
        assert plan.setup is not None
        self.plan, self.events_max = plan, events_max
        kind = KnetSite if plan.network.knet else Site
        self.network = self.site = site = kind(plan, events_max, traced=trace)
        self.settings, self.terminal = site.first.settings, Terminal(site)
        history, quorum = site.history, site.first.options.quorum
        history.keys = {**site.first.keys, **({DISK_KEY: text("mount")} if plan.setup.disk else {})}
        history.votes = Votes(two_node=quorum.two_node, device=plan.setup.device, qnetd=plan.setup.device)
        history.weights, history.voted_for = dict.fromkeys(site.members, 1), site.arbiter.voted_for
        history.shares_fence_network = bool(plan.setup.shared)
        for nodeid in site.members:
            site.machines[nodeid].is_previous_release = (
                Step(0.0, "release", (str(nodeid), "previous")) in plan.steps
            )
            site.later(0.0, site.machines[nodeid].start)
        faults = plan.with_steps(step for step in plan.steps if step.verb not in OPERATOR_VERBS)
        self.conductor = StepRunner(site, faults)
        self.conductor.schedule()
        site.services = ("amf",)
        chores = Chores(site, self.terminal)
        self._chores = [(step.at, chores.prepare(step)) for step in plan.steps if step.verb in OPERATOR_VERBS]

    def _follow_plan(self) -> None:
        site = self.site
        for at, chore in self._chores:
            site.wait(max(0.0, at - site.now))
            chore()
        site.wait(max(0.0, self._last_step() - site.now))
        site.do(self.conductor.heal)

    def _phases(self) -> None:
        site, plan = self.site, self.plan
        assert plan.setup is not None
        self._follow_plan()
        probes = Probes(site)
        operator = Operator(site, plan, self.terminal, probes, Chores(site, self.terminal))
        if not operator.recover():
            return
        if plan.setup.tidy:
            operator.tidy_up()
            if not operator.recover():
                return
        if put_to_the_test(site, plan, operator, self.terminal, probes):
            operator.recover()
