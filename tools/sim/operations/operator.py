"""The simulated operator, who reads `aisctl status` and takes its next steps.

The operator knows the machines, and so does only what is possible and confirms only what is true. The status
alone decides what is tried.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import Final, NamedTuple

from aisexec.config.types.options import AMF_CONF
from aisexec.journal.recovery import recover
from aisexec.services.failover.amf.health.elections import SCORE_WAIT
from aisexec_ipc.status.advice import Act, Advice, Condition, Fact, Step
from aisexec_ipc.status.health import ClusterHealth, Health
from aisexec_tools.sim.checkers.standing import boot_time
from aisexec_tools.sim.operations.chores import Chores
from aisexec_tools.sim.operations.logbook import STEPS_MAX, Forced, Recovery, Refusal, Risk
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site
from aisexec_tools.sim.operations.probes import Probes
from aisexec_tools.sim.operations.terminal import Terminal, is_allowed
from aisexec_tools.sim.plans.plan import Plan

POLL_INTERVAL: Final = 2.0
"""Seconds between two readings of the status."""

STEADY_POLLS: Final = 3
"""The operator acts on a status only after reading it this many times in a row."""

WATCH_TIMEOUT: Final = 45.0
"""Seconds for which the operator waits for a cluster that offers no step. Leases and fences take less."""

FULL_DISK_NOTICED: Final = 11.5
"""Seconds after which the status shows the full disk of an idle node. The manual says about 11."""

FORMED_BY: Final = 3.0
"""The time by which a new cluster has stored its first term."""

INFORMATIVE: Final = (("aisctl", "status"), ("aisctl", "service", "why"), ("aisctl", "state", "status"))
"""The commands that change nothing, and so are no way out."""

FENCE: Final = ("aisctl", "node", "fence")
FENCE_TEST: Final = ("aisctl", "node", "fence-test")
PROMOTE: Final = ("aisctl", "service", "promote")
RESTART: Final = ("systemctl", "restart", "corosync")

Action = Callable[[], object]


class Reading(NamedTuple):
    """A status, and the node that has given it."""

    node: ConfiguredNode
    health: ClusterHealth


def advice_in(health: ClusterHealth) -> Iterator[Advice]:
    """Yield the advice of a status, in the order in which `aisctl status` prints it."""
    yield from (problem.advice for problem in health.problems)
    if health.quorate and health.durable.state.exit_status:
        yield health.durable.advice
    services = sorted(health.services, key=lambda service: -service.state.severity)
    yield from (service.advice for service in services if service.state is not Health.HEALTHY)
    yield from (node.advice for node in health.nodes)


def _lacking(node: ConfiguredNode) -> int:
    """Return the number of acknowledged rows that a node's databases lack."""
    return sum(server.witness.lacking() for server in node.databases.values())


def _is_promotion(step: Step) -> bool:
    return step.argv[: len(PROMOTE)] == PROMOTE


def _hastily(advice: Advice) -> list[tuple[Step, ...]]:
    """Return the most drastic alternatives first. The replicas are still tried in their listed order."""
    promotions = [steps for steps in advice.alternatives if _is_promotion(steps[-1])]
    return promotions + [steps for steps in reversed(advice.alternatives) if steps not in promotions]


class Operator:
    """Brings a cluster back into service."""

    def __init__(self, site: Site, plan: Plan, terminal: Terminal, probes: Probes, chores: Chores) -> None:
        assert plan.setup is not None
        self._site, self._plan, self._setup = site, plan, plan.setup
        self._terminal, self._probes, self._chores = terminal, probes, chores
        self._order = Random(f"operator {plan.seed}").sample(plan.nodes, len(plan.nodes))
        """The order in which the operator logs in to the nodes."""
        self._taken: set[tuple[Step, ...]] = set()

    # Reading the status.

    def readings(self) -> Iterator[Reading]:
        """Yield the status of each node that answers, the servers first."""
        site = self._site
        for nodeid in sorted(self._order, key=site.voters.__contains__):
            if (node := site.machines[nodeid]).up:
                document = json.loads(self._terminal.run(node, "aisctl", "status", "--json").output or "{}")
                if "nodes" in document:
                    yield Reading(node, ClusterHealth.from_json(document))

    def read(self) -> Reading | None:
        """Return the first status with quorum, or else the first."""
        first = None
        for reading in self.readings():
            if reading.health.quorate:
                return reading
            first = first or reading
        return first

    def watch(self, seconds: float) -> Iterator[tuple[Reading | None, bool]]:
        """Yield the status for `seconds` and a slow fence, with whether it has stopped changing."""
        site, last, polls = self._site, None, 0
        until = site.now + seconds + self._plan.fence.extra_time
        while site.now < until:
            reading = self.read()
            seen = reading and (reading.node, reading.health.summary, list(advice_in(reading.health)))
            last, polls = seen, polls + 1 if seen == last else 1
            is_informed = self._are_rings_formed() and self._are_disks_tested()
            yield reading, polls >= STEADY_POLLS and is_informed
            site.wait(POLL_INTERVAL)

    def _are_rings_formed(self) -> bool:
        """Return False while a daemon has yet to notice that a member is gone, which a person never sees."""
        machines = self._site.machines
        return all(
            node.serving and machines[member].up and not (node.is_isolated or machines[member].is_isolated)
            for node in self._site.running
            for member in node.executive.totem.core.memb
            if member != node.nodeid
        )

    def _are_disks_tested(self) -> bool:
        """Return False while a daemon may not have written to its disk since that became full."""
        return all(self._site.now > node.filled_at + FULL_DISK_NOTICED for node in self._site.running)

    # Following it.

    def recover(self) -> bool:
        """Follow the status until the cluster serves, and log the outcome. Return True if it serves."""
        site, steps = self._site, list[str]()
        if not any(
            machine.can_start and machine.nodeid not in site.voters for machine in site.machines.values()
        ):
            return False
        began, stored = site.now, self._stored_keys()
        needs_no_operator = bool(stored) and self._needs_no_operator()  # a first write needs every node
        self._taken.clear()
        while True:
            may_act = len(steps) < STEPS_MAX and not needs_no_operator
            reading, lack, step = self._serve_or_act(may_act=may_act)
            if not step:
                break
            steps.append(step)
        shown = self._probes.keys(reading.node) if reading and not lack else frozenset[bytes]()
        health = reading.health if reading else None
        outcome = Recovery(began, site.now, tuple(steps), lack, health, needs_no_operator, stored, shown)
        site.history.logbook.append(outcome)
        return not lack

    def _serve_or_act(self, *, may_act: bool) -> tuple[Reading | None, str, str]:
        """Wait until the cluster serves or a step is taken. Return the status, the lack and that step."""
        patience = WATCH_TIMEOUT + SCORE_WAIT * self._setup.database
        reading, lack, step = self._follow(patience + (0.0 if may_act else self._boot_wait()), may_act)
        if lack and may_act and not step and reading and self._awaits_reboot(reading):
            self._site.wait(boot_time(self._site.history))
            return self._follow(patience, may_act)
        return reading, lack, step

    def _awaits_reboot(self, reading: Reading) -> bool:
        """Return True if a node without quorum gives a destroyed one time to boot after its shutdown."""
        steps = (step for problem in reading.health.problems for step in problem.advice.steps)
        awaited = (self._named(step.nodes, reading) for step in steps if step.act is Act.START)
        return not reading.health.quorate and any(node.is_destroyed for nodes in awaited for node in nodes)

    def _follow(self, seconds: float, may_act: bool) -> tuple[Reading | None, str, str]:
        reading, lack = None, ""
        for reading, is_steady in self.watch(seconds):
            lack = self._probes.lack(reading.node) if reading else "no daemon runs"
            if not lack:
                break
            if is_steady and may_act and (step := self._act(reading)):
                return reading, lack, step
        return reading, lack, ""

    def _boot_wait(self) -> float:
        """Return the seconds for which the cluster may take an absent machine that has power for booting."""
        site = self._site
        absent = (machine for machine in site.machines.values() if machine.is_isolated or not machine.up)
        may_wait = self._setup.fence and any(machine.powered for machine in absent)
        return boot_time(site.history) if may_wait else 0.0

    def tidy_up(self) -> None:
        """Take the steps that are left in the status of a cluster that serves."""
        for _ in range(STEPS_MAX):
            reading = next((seen for seen, is_steady in self.watch(WATCH_TIMEOUT) if is_steady), None)
            if reading is None or not self._act(reading):
                return

    def _act(self, reading: Reading | None) -> str:
        """Take the first step that is possible, and return its text. Return "" if there is none."""
        site = self._site
        if reading is None:  # the error of `aisctl status` refers to systemctl
            stopped = [machine for machine in site.machines.values() if machine.can_start and not machine.up]
            for node in stopped:
                site.do(node.start)
            return "Start the nodes." if stopped else ""
        for advice in advice_in(reading.health):
            for steps in _hastily(advice) if self._setup.hasty else advice.alternatives:
                actions = [self._actions(step, reading) for step in steps]
                if steps in self._taken or None in actions or not any(actions):
                    continue
                self._taken.add(steps)
                site.mark(None, "fault", f"operator: {(text := Advice.of(*steps).text)}")
                for action in (listed_action for some in actions for listed_action in some or ()):
                    action()
                return text
        return ""

    def _actions(self, step: Step, reading: Reading) -> list[Action] | None:
        """Return what a step takes, which is nothing if it would change nothing, or None if it cannot be."""
        site, here = self._site, reading.node
        nodes = self._named(step.nodes, reading)
        found: list[Action] = []
        for condition in step.requires:
            concerned = self._named(condition.nodes, reading)
            if not self._can_be_true(condition, concerned, reading):
                return None
            if condition.fact is Fact.OFF:
                found += [partial(site.do, machine.power_off) for machine in concerned if machine.powered]
        # A step that needs only nodes to be off is risky only if they are running, which they are not.
        if step.may_lose_data and {required.fact for required in step.requires} != {Fact.OFF}:
            found.append(lambda: site.history.logbook.append(Risk(site.now, Advice.of(step).text)))
        if _is_promotion(step):
            found.append(partial(self._note_choice, step.argv[len(PROMOTE) + 1], reading))
        match step.act:
            case Act.RUN if step.argv[:-1] == FENCE and any(
                site.is_fence_broken(machine.nodeid) for machine in self._named(step.argv[-1:], reading)
            ):
                return None
            case Act.RUN:
                command = self._command(
                    step, next((machine for machine in nodes if step.nodes and machine.up), here)
                )
                return [] if command is None else [*found, command]
            case Act.START | Act.BRING_BACK:
                usable = [machine for machine in nodes if machine.can_start]
                found += [partial(site.do, machine.start) for machine in usable if not machine.up]
                if step.act is Act.BRING_BACK and usable:
                    cut_off = (machine for machine in (here, *usable) if machine.is_isolated)
                    found += [partial(setattr, machine, "is_isolated", False) for machine in cut_off]
                # An interrupted `aisctl node add` can take effect, and leave the new node without its files.
                listed = (machine for machine in nodes if machine.can_start_with(here.texts))
                new = [machine for machine in listed if self._chores.may_set_up(here, machine)]
                found += [partial(self._chores.set_up, here, machine) for machine in new]
                return found if usable or new else None
            case Act.POWER_OFF:
                return found + [partial(site.do, machine.power_off) for machine in nodes if machine.powered]
            case Act.REPAIR_DISK:
                full = (machine for machine in (nodes if step.nodes else [here]) if machine.is_full)
                return found + [partial(machine.set_full, False) for machine in full]
            case Act.REPAIR_FENCE:
                broken = [machine for machine in nodes if site.is_fence_broken(machine.nodeid)]
                if any(machine.is_destroyed for machine in broken):
                    return None
                return found + [partial(site.set_fence_broken, machine.nodeid, False) for machine in broken]
            case Act.WAIT | Act.READ_LOG | Act.REPAIR_VOTE | Act.REPAIR_LINK | Act.REMOVE_CAUSE:
                return []  # no plan leaves such a fault behind
            case _:
                return None

    def _named(self, names: Sequence[str], reading: Reading) -> list[ConfiguredNode]:
        """Return the named machines, or else the absent ones."""
        names = names or [
            node_health.name for node_health in reading.health.nodes if not node_health.is_member
        ]
        return [node for node in map(self._site.named, names) if node is not None]

    def _can_be_true(self, condition: Condition, nodes: Sequence[ConfiguredNode], reading: Reading) -> bool:
        """Return True if a condition holds, or holds once the operator has powered its nodes off."""
        if condition.fact is Fact.GONE:
            return all(machine.is_destroyed for machine in nodes)
        if condition.fact is Fact.DATA_LOST:
            return all(map(self._has_no_data, nodes))
        if condition.fact is Fact.NEWEST:
            # The status cannot rank the replicas that it offers, so the operator compares them.
            steps = (step for advice in advice_in(reading.health) for step in advice.steps)
            offered = (one for step in steps for one in step.requires if one.fact is Fact.NEWEST)
            rivals = [name for one in offered for name in one.nodes]
            return max(map(_lacking, nodes)) <= min(map(_lacking, self._named(rivals, reading)))
        return True

    def _has_no_data(self, node: ConfiguredNode) -> bool:
        """Return True if a node's disk is lost, or if the node runs but has never been able to store data."""
        is_lost = node.is_destroyed or node.nodeid in self._site.history.disks_lost
        return is_lost or (node.up and not recover(node.disk.peek()).entries)

    def _command(self, step: Step, node: ConfiguredNode) -> Action | None:
        argv, site = step.argv, self._site
        if argv == RESTART:
            return partial(site.do, lambda: node.restart(0.3))
        if any(argv[: len(command)] == command for command in (*INFORMATIVE, FENCE_TEST)):
            return None

        def run() -> None:
            assert is_allowed(argv), f"the operator cannot run the advised command {' '.join(argv)}"
            servers = (machine for machine in site.running if machine.nodeid not in site.voters)
            given = {"FILE": next(servers, node).texts.get(AMF_CONF, "")}
            if (command := self._terminal.run(node, *argv, given=given)).status:
                site.history.logbook.append(Refusal(command))

        return run

    # What the checker needs to know of the machines.

    def _note_choice(self, name: str, reading: Reading) -> None:
        """Log what each member's running replica lacks, whether the status has offered it or not."""
        (chosen,) = self._named([name], reading)
        members = self._named([node.name for node in reading.health.nodes if node.is_member], reading)
        running = (node for node in members if any(server.runs for server in node.databases.values()))
        lacking = {node.nodeid: _lacking(node) for node in (chosen, *running) if not node.is_full}
        self._site.history.logbook.append(Forced(self._site.now, chosen.nodeid, lacking))

    def _stored_keys(self) -> frozenset[bytes]:
        planned = (step.arguments[2].encode() for step in self._plan.steps if step.verb == "kv.put")
        segments = [
            data for machine in self._site.nodes.values() for data in machine.disk.peek().segments.values()
        ]
        keys = (*planned, *self._probes.written)
        return frozenset(key for key in keys if any(key in data for data in segments))

    def _needs_no_operator(self) -> bool:
        """Return True if a majority runs with intact disks, in a cluster that has only had plain failures."""
        site, history = self._site, self._site.history
        unusual = {"add", "remove", "expect", "maintenance", "restore", "board", "space", "full", "stall"}
        for at, verb, _ in history.steps:
            if verb in unusual or (at < FORMED_BY and verb not in ("spare", "voter")):
                return False
        if self._setup.database:
            return False  # its agent does not elect among a mere majority
        if self._setup.device or (self._setup.disk and not self._setup.fence):
            return False
        intact = {machine.nodeid for machine in site.running if not (machine.is_isolated or machine.leaving)}
        intact -= history.disks_lost
        return 2 * len(intact) > len(site.members) and bool(intact - site.voters.keys())
