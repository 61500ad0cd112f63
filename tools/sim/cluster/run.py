"""One simulator run: inject faults, remove them, then check the history (after TigerBeetle's VOPR)."""

from __future__ import annotations

import importlib
import traceback
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, fields, replace
from functools import partial
from itertools import takewhile
from math import inf
from typing import Any

from aisexec.config.types.failover_time import RESET_FACTOR
from aisexec.config.types.lease_length import lease_length, takeover_time
from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec.icmap import Value, text, u8, u32
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.corosync.watchdog.engine import SELF_FENCE_KEY, TIMEOUT
from aisexec.services.fencing.boot_wait import BOOT_TIME_KEY
from aisexec.services.fencing.power_restore import RETRY_INTERVAL, SETTLE_TIME
from aisexec.totem.settings import Settings
from aisexec_ipc.errors import CsError
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.checkers.registry import ALL, WITH_EDITS, WITH_OPERATOR, WITHOUT_LOSS
from aisexec_tools.sim.checkers.standing import assumed_stop_time
from aisexec_tools.sim.cluster._agenda import TooManyEventsError
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.history import Answered, History, ProgramSent, Regular, Violation
from aisexec_tools.sim.cluster.knet import KnetNetwork, address
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.sealed import SealedNetwork
from aisexec_tools.sim.cluster.settling import awaits_checkpoint, have_same_position, is_synchronised
from aisexec_tools.sim.cluster.sizes import limits
from aisexec_tools.sim.durable.go_on import has_given_up_data
from aisexec_tools.sim.plans.plan import Plan, Votes, lifetime
from aisexec_tools.sim.plans.step import Step
from aisexec_tools.sim.plans.steps import StepRunner
from aisexec_tools.sim.services.ckpt.handles import PROMISED_WAIT
from aisexec_tools.sim.services.ckpt.retention import CLOCK_TOLERANCE
from aisexec_tools.sim.services.registry import SERVICES

Checker = Callable[[History], None]

EVENTS_MAX = 2_000_000
"""The event limit for up to 16 nodes. It grows quadratically beyond that, as the membership traffic does."""

SETTLE_ROUNDS = 12
"""The settling deadline, in ring formations of one token and one consensus timeout each."""

WORK_ROUNDS = 36
"""Extra rounds that are allowed while the ring is stable and client calls keep returning."""

LONG_MESSAGE = 500_000
"""The bytes from which one message can outlast a round on a slow network, so that no call returns in it."""

STABLE_TIMEOUTS = 3.0
"""The number of token timeouts for which a settled cluster must remain stable."""

REST = 2.0
"""Extra seconds to wait for cleanup after the clients have exited and the retention times have expired."""

REST_MAX = 60.0
"""The longest retention time that a run waits for, in seconds."""

LEASED = frozenset({"lck", "amf", "ckpt", "msg"})
"""The services that may have to wait for the lease of an absent node."""

FENCE_COMMAND = "/usr/local/sbin/power-off"
"""Replaces a seed's fence agent if there is no nodelist, which would have the agent's options."""

LATE_SWITCHES_MAX = 10
"""How often slow fence devices may switch after the faults have ended, for each node."""

SAMPLES = 6
"""The number of size samples in each of the two phases."""

DEFAULTS: dict[str, Any] = {
    "token": 1.0,
    "token_retransmit": 0.238,
    "hold": 0.18,
    "join": 0.05,
    "consensus": 1.2,
    "merge": 0.2,
}
"""The Totem settings whose simulator defaults differ from those of corosync.conf."""


@dataclass
class Result:
    """The outcome of a run."""

    plan: Plan
    history: History
    violation: Violation | None = None
    crash: str = ""
    """The traceback of an exception from the code under test."""
    events: int = 0
    """The number of frames, timers and steps processed."""
    virtual: float = 0.0
    """The duration in virtual seconds."""

    @property
    def failed(self) -> bool:
        """True if a property was violated or the code crashed."""
        return self.violation is not None or bool(self.crash)

    @property
    def what(self) -> str:
        """A one-line description of the failure, or "" if the run passed."""
        if self.crash:
            return "crash: " + self.crash.strip().splitlines()[-1]
        return str(self.violation) if self.violation is not None else ""


def settings_of(plan: Plan) -> Settings:
    """Return the Totem settings of a plan. Raises ValueError for an unknown name."""
    kinds = {f.name: f.type for f in fields(Settings)}
    values = dict(DEFAULTS)
    for name, value in plan.timeouts.items():
        if name not in kinds:
            raise ValueError(f"unknown timeout {name}; choose from {', '.join(kinds)}")
        values[name] = value if kinds[name] == "float" else int(value)
    return Settings(**values)


def _device(votes: Votes) -> DeviceOptions | None:
    """Return the quorum device's options. Its sync timeout covers the arbiter's longest wait."""
    timeout = round((votes.device_timeout or Arbiter.TRUST) * 1000)
    sync_timeout = round(Arbiter.SILENCE * 2000)
    return DeviceOptions(votes=1, timeout=timeout, sync_timeout=sync_timeout) if votes.device else None


def _value(word: str) -> Value:
    return u32(int(word)) if word.isdecimal() else text(word)


def _keys(votes: Votes, expected: int) -> dict[str, Value]:
    """Return the quorum keys of the configuration file, which a reload reads again."""
    two_node = u8(int(votes.two_node))
    keys: dict[str, Value] = {"quorum.expected_votes": u32(expected), "quorum.two_node": two_node}
    if (device := _device(votes)) is not None:
        keys["quorum.device.model"] = text("net")
        for name in ("votes", "timeout", "sync_timeout"):
            keys[f"quorum.device.{name}"] = u32(getattr(device, name))
    if votes.takeover:
        keys |= dict.fromkeys(("lck.two_node_takeover", "amf.two_node_takeover"), text("yes"))
    return keys


def run(
    plan: Plan,
    *,
    trace: bool = False,
    mutation: str = "",
    checkers: Sequence[Checker] | None = None,
    events_max: int = EVENTS_MAX,
) -> Result:
    """Run a plan and check its history, by default with all checkers.

    `trace` keeps marks for the views. `mutation` names a planted fault of aisexec_tools.sim.plans.mutations.
    Raises PlanError or ValueError for an invalid plan.
    """
    if checkers is None:
        checkers = ALL
    if plan.setup is not None:
        checkers = [check for check in checkers if check in (WITH_EDITS if plan.has_edits else WITH_OPERATOR)]
    with _mutated(mutation):
        simulation = simulation_of(plan, trace=trace, events_max=events_max)
        result = simulation.run()
        simulation.network.end()
    if has_given_up_data(result.history):
        checkers = [check for check in checkers if check not in WITHOUT_LOSS]
    if not result.failed:
        for check in checkers:
            try:
                check(result.history)
            except Violation as violation:
                result.violation = violation
                break
    return result


def simulation_of(plan: Plan, *, trace: bool, events_max: int = EVENTS_MAX) -> Simulation:
    """Return the simulation for a plan. Only one with an operator loads aisctl and the configuration code."""
    kind: type[Simulation] = Simulation
    if plan.has_edits:
        kind = importlib.import_module("aisexec_tools.sim.operations.editing").EditedSimulation
    elif plan.setup is not None:
        kind = importlib.import_module("aisexec_tools.sim.operations.run").OperatedSimulation
    return kind(plan, trace=trace, events_max=events_max)


def _mutated(name: str) -> AbstractContextManager[None]:
    if not name:
        return nullcontext()
    mutations = importlib.import_module("aisexec_tools.sim.plans.mutations").MUTATIONS
    context: AbstractContextManager[None] = mutations[name].apply()
    return context


class Simulation:
    """A plan and the simulated cluster on which it runs."""

    def __init__(self, plan: Plan, *, trace: bool, events_max: int = EVENTS_MAX) -> None:
        settings = settings_of(plan)
        votes = plan.votes or Votes(wait_for_all=plan.seed % 2)
        keys = {key: value for each in SERVICES.values() for key, value in each.keys(plan.seed).items()}
        keys[BOOT_TIME_KEY] = u32(0)  # machines boot at once, unless a plan has late boots and sets the key
        keys |= {key: _value(word) for key, word in plan.keys.items()}
        if "amf.fence" in keys:
            fence_settings = plan.fence.settings(keys["amf.fence"].text)
            keys |= {f"amf.{key}": _value(word) for key, word in fence_settings.items()}
        keys |= {f"nodelist.node.{place}.nodeid": u32(nodeid) for place, nodeid in enumerate(plan.nodes)}
        for name in ("token", "consensus", "hold", "early_token", "lease"):
            keys[f"runtime.config.totem.{name}"] = u32(round(getattr(settings, name) * 1000))
        weights = plan.weights
        for place, weight in enumerate(weights.values()):
            if weight != 1:
                keys[f"nodelist.node.{place}.quorum_votes"] = u32(weight)
        total, tie_breaker = sum(weights.values()), TieBreaker(int(votes.tie_breaker))
        keys.update(_keys(votes, total + int(votes.device)))
        if votes.unlisted:
            keys = {key: value for key, value in keys.items() if not key.startswith("nodelist.")}
            if "amf.fence" in keys.keys() - plan.keys.keys():
                keys["amf.fence"] = text(FENCE_COMMAND)
        options = ExecutiveOptions(
            votequorum=bool(votes.provider),
            quorum=QuorumOptions(
                expected_votes=total,  # a device's votes are added when it registers
                device=_device(votes),
                two_node=bool(votes.two_node),
                wait_for_all=bool(votes.wait_for_all),
                # As in aisexec.config.quorum, an odd total needs wait_for_all.
                tie_breaker=tie_breaker if votes.wait_for_all or total % 2 == 0 else TieBreaker.NONE,
                configured_tie_breaker=tie_breaker,
            ),
            addresses={nodeid: address(0, nodeid) for nodeid in plan.nodes if not votes.unlisted},
            unlisted=bool(votes.unlisted),
            keys=keys,
        )
        used = {step.arguments[2] for step in plan.steps if step.verb == "use"}
        for name in sorted(used & SERVICES.keys()):
            options = SERVICES[name].configure(options, plan.aisexec_nodes)
        self.plan = plan
        self.events_max = int(events_max * max(1.0, (len(plan.nodes) / 16) ** 2))
        network = KnetNetwork if plan.network.knet else SealedNetwork if plan.network.sealed else Network
        self.network = network(plan.nodes, plan.seed, settings, plan.network, options, traced=trace)
        history = self.network.history
        history.keys, history.votes, history.weights = keys, votes, weights
        history.corosync = frozenset(plan.nodes) - frozenset(plan.aisexec_nodes)
        arbiter = self.network.arbiter
        arbiter.is_hasty, arbiter.TRUST = not votes.qnetd, votes.device_timeout or Arbiter.TRUST
        history.voted_for, history.device_interrupted_at = arbiter.voted_for, arbiter.interrupted_at
        for nodeid, node in self.network.nodes.items():
            node.is_corosync = nodeid in history.corosync
            if weights[nodeid] != 1:
                own_keys = {**node.options.keys, "quorum.votes": u32(weights[nodeid])}
                own_quorum = replace(node.options.quorum, votes=weights[nodeid])
                node.options = replace(node.options, quorum=own_quorum, keys=own_keys)
        self.conductor = StepRunner(self.network, plan)
        self.conductor.schedule()
        factor = max((float(step.arguments[1]) for step in plan.steps if step.verb == "token"), default=1.0)
        token, consensus = settings.token * factor, settings.consensus * factor
        self.settings = replace(settings, token=token, consensus=consensus)
        """The timeouts of the slowest node, on which the run's deadlines are based."""
        lease = lease_length(token, consensus, settings.lease)
        history.takeover_time = takeover_time(lease) * (1 + plan.network.drift)
        history.separate_lease = lease if settings.lease else 0.0
        self._usual_token = settings.token

    def run(self) -> Result:
        """Run the fault phase and the settling phase, without running the checkers."""
        network, history = self.network, self.network.history
        history.limits = limits(self.settings)
        history.healed_at = self.plan.heal
        jitters = (float(step.arguments[0]) for step in self.plan.steps if step.verb == "jitter")
        history.jitter = max(jitters, default=0.0)
        result = Result(self.plan, history)
        try:
            self._phases()
        except TooManyEventsError as error:
            result.violation = Violation("boundedness", str(error))
        except Exception:
            result.crash = traceback.format_exc()
        result.events = network.events
        result.virtual = history.ended_at = network.now
        history.send_cutoff = network.now - 2 * self.settings.token
        history.alive = self._alive()
        history.fences_broken = network.fence_devices.was_broken
        return result

    def _phases(self) -> None:
        network, history = self.network, self.network.history
        self._run_sampling(self.plan.heal)
        self.conductor.heal()
        round_time = self.settings.token + self.settings.consensus
        self._await_fence_devices(round_time)
        history.must_settle_by = max(self._last_step(), network.now) + SETTLE_ROUNDS * round_time
        if self._settle(history.must_settle_by) or self._await_checkpoints() or self._drain_work(round_time):
            history.settled_at = network.now
            # The cluster must settle despite background packet loss. Stability is checked without loss,
            # because enough of it occasionally loses a token.
            network.profile = replace(network.profile, loss=0.0)
            network.sample()
            self._run_sampling(network.now + STABLE_TIMEOUTS * self._usual_token)
            self._await_takeover(round_time)
            self._stop_clients()
            if not self._settle(network.now + round_time):
                history.settled_at = None
        network.sample()

    def _await_fence_devices(self, round_time: float) -> None:
        """Wait until slow devices have stopped switching. They can cut the power long after a fault."""
        network = self.network
        devices = network.fence_devices
        hardware = self.plan.fence
        if not hardware.seconds:
            return
        history = network.history
        next_fence = round_time + history.takeover_time + 2 * hardware.delay + hardware.seconds
        quiet_time = max(next_fence, RETRY_INTERVAL) + SETTLE_TIME
        for _ in range(LATE_SWITCHES_MAX * len(network.nodes)):
            count = len(devices.switched)
            has_switched = partial(lambda before: len(devices.switched) > before, count)
            if network.run(network.now + quiet_time, self.events_max, has_switched):
                history.healed_at = network.now
            elif not devices.stopping:
                return
        raise TooManyEventsError("the fence devices keep switching after all faults have ended")

    def _await_takeover(self, round_time: float) -> None:
        """Wait until the leases of absent nodes have expired, and the clients that this held up are done."""
        network = self.network
        if 0 < len(self._alive()) < len(network.nodes) and LEASED.intersection(network.services):
            formed = max(node.synchronised_since for node in network.nodes.values())
            reset_time = RESET_FACTOR * TIMEOUT if self.plan.keys.get(SELF_FENCE_KEY) == "yes" else 0.0
            until = formed + network.history.takeover_time + reset_time + self._usual_token
            network.run(max(network.now, until), self.events_max)
            self._settle(network.now + SETTLE_ROUNDS * round_time)

    def _await_checkpoints(self) -> bool:
        """Extend the deadline once if calls wait for the checkpoint of a dead node. Return True if settled.
        """
        history = self.network.history
        if not any(map(awaits_checkpoint, self.network.nodes.values())):
            return False
        history.must_settle_by += PROMISED_WAIT * (1 + CLOCK_TOLERANCE)
        return self._settle(history.must_settle_by)

    def _drain_work(self, round_time: float) -> bool:
        """Extend the deadline while client calls keep returning, or a long message is being sent, as on a
        slow network. Return True if settled.
        """
        network, history = self.network, self.network.history
        queued: float = inf
        for _ in range(WORK_ROUNDS):
            last = list(
                takewhile(lambda record: record.at > network.now - round_time, reversed(history.records))
            )
            answers = (
                record
                for record in last
                if isinstance(record, Answered) and record.error != CsError.TRY_AGAIN
            )
            queued_before = queued
            queued = self._queued_packets()
            # The queue grows again when a client submits its next long message, which is progress too.
            has_moved = queued < queued_before or any(isinstance(record, ProgramSent) for record in last)
            is_sending = queued > 0 and has_moved and any(map(_has_long_messages, self.plan.steps))
            if not (any(answers) or is_sending) or any(isinstance(record, Regular) for record in last):
                return False
            history.must_settle_by += round_time
            if self._settle(history.must_settle_by):
                return True
        return False

    def _queued_packets(self) -> int:
        nodes = (self.network.nodes[nodeid] for nodeid in self._alive())
        return sum(len(node.executive.totem.core.q_new) for node in nodes)

    def _stop_clients(self) -> None:
        """Kill the clients of the services other than CPG, and wait until the retention times have expired.
        """
        network = self.network
        if not network.services:
            return
        self._settle(network.now + self.settings.token)  # a final message may still be in flight
        # Workers with a backlog keep the cluster from settling, so look for a moment between two messages.
        if not self._is_at_one_position():
            network.run(network.now + self.settings.token, self.events_max, self._is_at_one_position)
        for node in network.nodes.values():
            node.hold("end")

        def is_recorded() -> bool:
            return not any(node.owes_snapshot for node in network.nodes.values())

        if not is_recorded():
            network.run(network.now + self.settings.token, self.events_max, is_recorded)
        for node in network.nodes.values():
            node.clients.kill_clients(network.services)
        longest = min(max(map(lifetime, self.plan.steps), default=0.0), REST_MAX)
        begin = network.now
        network.run(begin + longest / 4, self.events_max)
        for node in network.nodes.values():
            node.hold("soon")
        network.run(begin + longest + REST, self.events_max)
        if "amf" in network.services and len(self._alive()) < len(network.nodes):
            network.run(network.now + assumed_stop_time(network.history), self.events_max)
        self._settle(network.now + self.settings.token)  # a token that is held early delays safe messages
        for node in network.nodes.values():
            node.hold("rest")

    def _is_at_one_position(self) -> bool:
        """Return True if all running nodes have delivered the same messages, and are between two turns."""
        running = (node for node in self.network.nodes.values() if node.up)
        return have_same_position(running) and not self.network.has_blocked_process

    def _last_step(self) -> float:
        """Return the time of the last step or of healing. Workload steps may follow the last fault."""
        return max([self.plan.heal, *(step.at for step in self.plan.steps)])

    def _run_sampling(self, until: float) -> None:
        begin = self.network.now
        for i in range(1, SAMPLES + 1):
            self.network.run(begin + (until - begin) * i / SAMPLES, self.events_max)
            self.network.sample()

    def _alive(self) -> tuple[int, ...]:
        return tuple(sorted(n for n, node in self.network.nodes.items() if node.up))

    def _settle(self, deadline: float) -> bool:
        """Run until the cluster has settled. Return False if the deadline passes first."""
        network = self.network
        # A token that was dropped before healing may time out afterwards.
        quiet = max(self._last_step(), self.plan.heal + self.settings.token)
        network.run(min(deadline, quiet), self.events_max)
        pause = 0.23 * self._usual_token  # avoids locking step with the 4 Hz lease renewals
        while not self.settled():
            if network.now >= deadline:
                return False
            network.run(min(deadline, network.now + pause), self.events_max)
        return True

    def settled(self) -> bool:
        """Return True if all running nodes form one synchronised ring and have delivered the same messages.
        """
        if any(node.may_be_reset for node in self.network.nodes.values()):
            return False
        members = self._alive()
        nodes = [self.network.nodes[n] for n in members]
        return all(is_synchronised(node, members) for node in nodes) and have_same_position(nodes)


def _has_long_messages(step: Step) -> bool:
    return step.verb == "mix" and int(step.arguments[3]) >= LONG_MESSAGE
