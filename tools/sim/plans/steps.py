"""Executes the steps of a plan on a simulated cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf
from typing import Any

from aisexec.services.base.machine import Pace
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.cluster.boots import boot
from aisexec_tools.sim.cluster.history import NetworkFault
from aisexec_tools.sim.cluster.knet import KnetNetwork
from aisexec_tools.sim.cluster.network import Fault, Network
from aisexec_tools.sim.cluster.slow_sync import SYNCHRONISED
from aisexec_tools.sim.cluster.stall_sample import sample_while
from aisexec_tools.sim.plans.plan import (
    EDIT_VERBS,
    OPERATOR_VERBS,
    SERVICE_VERBS,
    Plan,
    PlanError,
    Step,
    check_argument,
    parameters,
)
from aisexec_tools.sim.programs.program import Program
from aisexec_tools.sim.services.amf.cluster import EDITIONS, edited
from aisexec_tools.sim.services.amf.forecasts import note_step
from aisexec_tools.sim.services.registry import PROGRAMS

FACTOR_MIN = 0.2
"""The smallest factor of the `configure` step. Shorter timeouts would expire in the plan's network."""

TOKEN_FACTOR_MAX = 10.0
"""The largest factor of the `token` step."""

SLOW_PART_BYTES = 512
"""The size of the parts in which a node with `slow-data` sends the store, and writes a copy."""


class StepRunner:
    """Turns the steps of a plan into scheduled actions on the network."""

    def __init__(self, network: Network, plan: Plan) -> None:
        self.network = network
        self.plan = plan
        self._pauses: dict[int, int] = {}

    def schedule(self) -> None:
        """Schedule all steps. Raises PlanError if one is invalid."""
        network = self.network
        network.recording = any(step.verb == "replay" for step in self.plan.steps)
        used = {step.arguments[2] for step in self.plan.steps if step.verb == "use"}
        if any(step.verb == "lck.job" for step in self.plan.steps):
            used.add("ckpt")  # a cron job keeps its record in a checkpoint
        network.services = tuple(sorted(used - {"cpg"}))
        for step in self.plan.steps:
            try:
                action = _ACTIONS[step.verb](self, step)
            except (ValueError, KeyError) as error:
                raise PlanError(f"step '{step}': {error}") from None
            network.at(step.at, self._do, step, action)
        history, profile = network.history, self.plan.network
        history.early_consensus = bool(self.plan.timeouts.get("early_consensus"))
        history.drift = profile.drift
        history.fence = network.fence_devices.hardware = self.plan.fence
        history.slow_offs = network.fence_devices.slow_offs
        if profile.loss or profile.corrupt:
            history.network_faults.append(NetworkFault(0.0, inf))

    def _note_fault(self, seconds: float, sides: Mapping[int, int] | None = None) -> None:
        now, history = self.network.now, self.network.history
        history.network_faults.append(NetworkFault(now, min(now + seconds, self.plan.heal), sides))

    def _do(self, step: Step, action: Callable[[], None]) -> None:
        self.network.mark(None, "work" if step.verb in _WORK else "fault", str(step).split(" ", 1)[1])
        self.network.history.steps.append((self.network.now, step.verb, step.arguments))
        if "amf" in self.network.services and self.plan.setup is None:
            note_step(self.network, self.plan, step)
        action()

    def do(self, step: Step) -> None:
        """Execute a step now, whether or not it is in the plan."""
        self._do(step, _ACTIONS[step.verb](self, step))

    def heal(self) -> None:
        """Remove all injected faults."""
        self.network.faults.clear()
        self.network.arbiter.heal()
        for node in self.network.nodes.values():
            node.heal()
        self.network.mark(None, "fault", "all faults removed")

    # Faults.

    def _temporarily(self, fault: Fault, seconds: str) -> Callable[[], None]:
        network = self.network
        span = float(seconds)

        def end() -> None:
            if fault in network.faults:
                network.faults.remove(fault)

        def begin() -> None:
            if network.now < self.plan.heal:
                network.faults.append(fault)
                self._note_fault(span, fault.sides)
                network.later(span, end)

        return begin

    def _node(self, word: str) -> int:
        if int(word) not in self.network.nodes:
            raise ValueError(f"node {word} is not in the plan")
        return int(word)

    def _end(self, step: Step) -> Callable[[], None]:
        node = self.network.nodes[self._node(step.arguments[0])]
        how = {"crash": "crash", "lose": "lost"}[step.verb]
        return lambda: node.end(how)

    def _boot(self, step: Step) -> Callable[[], None]:
        node = self.network.nodes[self._node(step.arguments[0])]
        check_argument("SECONDS", step.arguments[1])
        return lambda: boot(node, float(step.arguments[1]))

    def _unplug(self, step: Step) -> Callable[[], None]:
        return self.network.nodes[self._node(step.arguments[0])].power_off

    def _rewind(self, step: Step) -> Callable[[], None]:
        node, count = self.network.nodes[self._node(step.arguments[0])], step.arguments[1]
        check_argument("COUNT", count)
        return lambda: node.power_off(ring_ids_lost=int(count))

    def _disk(self, step: Step) -> Callable[[], None]:
        node, seconds = self.network.nodes[self._node(step.arguments[0])], float((*step.arguments, "0")[1])

        def act() -> None:
            if self.network.now >= self.plan.heal:
                return
            match step.verb:
                case "stall":
                    node.disk.stall(seconds)
                case "slow-data":
                    node.machine.pace = Pace(0, seconds, SLOW_PART_BYTES, seconds, 1, SLOW_PART_BYTES)
                case "full":
                    node.disk.fill(seconds)
                case "rot":
                    node.disk.rot()
                    self.network.history.disks_lost.add(node.nodeid)

        return act

    def _slow_sync(self, step: Step) -> Callable[[], None]:
        node, service = self.network.nodes[self._node(step.arguments[0])], step.arguments[1]
        seconds = float(step.arguments[2])
        if service not in SYNCHRONISED:
            raise ValueError(f"unknown service; choose from {', '.join(SYNCHRONISED)}")

        def act() -> None:
            if self.network.now < self.plan.heal:
                node.slow_sync.hold(SYNCHRONISED[service], seconds)

        return act

    def _confirm_off(self, step: Step) -> Callable[[], None]:
        nodeid, absent = map(self._node, step.arguments)
        return lambda: self.network.nodes[nodeid].confirm_off(absent)

    def _go_on(self, step: Step) -> Callable[[], None]:
        nodes = self.network.nodes
        node = nodes[self._node(step.arguments[0])]

        def act() -> None:
            if node.up and set(node.members) == {nodeid for nodeid in nodes if nodes[nodeid].up}:
                node.go_on()

        return act

    def _leave(self, step: Step) -> Callable[[], None]:
        node, lingering = self.network.nodes[self._node(step.arguments[0])], float((*step.arguments, "0")[1])
        return lambda: node.leave(lingering)

    def _restart(self, step: Step) -> Callable[[], None]:
        node, away = self.network.nodes[self._node(step.arguments[0])], float(step.arguments[1])
        return lambda: node.restart(away)

    def _start(self, step: Step) -> Callable[[], None]:
        return self.network.nodes[self._node(step.arguments[0])].start

    def _pause(self, step: Step) -> Callable[[], None]:
        nodeid = self._node(step.arguments[0])
        node, span = self.network.nodes[nodeid], float(step.arguments[1])

        def resume() -> None:
            self._pauses[nodeid] -= 1
            if not self._pauses[nodeid]:
                node.resume()

        def pause() -> None:
            if node.up and self.network.now < self.plan.heal:
                node.pause()
                self._pauses[nodeid] = self._pauses.get(nodeid, 0) + 1
                self.network.later(span, resume)

        return pause

    def _snapshot(self, step: Step) -> Callable[[], None]:
        names, span = step.arguments[0].split(","), step.arguments[1]
        daemons = [self._pause(Step(step.at, "pause", (name, span))) for name in names]
        nodes = [self.network.nodes[self._node(name)] for name in names]

        def pause() -> None:
            for node, pause_daemon in zip(nodes, daemons, strict=True):
                if node.up and not node.paused and self.network.now + float(span) < self.plan.heal:
                    node.guard.pause()
                    self.network.later(float(span), node.guard.resume)
                    pause_daemon()

        return pause

    def _unvoted(self, step: Step) -> Callable[[], None]:
        network, node, span = self.network, self._node(step.arguments[0]), float(step.arguments[1])
        return lambda: network.arbiter.cut_off(node, min(network.now + span, self.plan.heal))

    def _slow(self, step: Step) -> Callable[[], None]:
        node, delay, span = step.arguments
        return self._temporarily(Fault(delay=float(delay), target=self._node(node)), span)

    def _busy(self, step: Step) -> Callable[[], None]:
        node, turn, span = self.network.nodes[self._node(step.arguments[0])], *map(float, step.arguments[1:])

        def end() -> None:
            node.turn = 0.0

        def begin() -> None:
            if self.network.now < self.plan.heal:
                node.turn = turn
                self._note_fault(span)
                self.network.later(span, end)

        return begin

    def _cut(self, step: Step) -> Callable[[], None]:
        source, target, span = step.arguments
        return self._temporarily(Fault(loss=1.0, source=self._node(source), target=self._node(target)), span)

    def _lossy(self, step: Step) -> Callable[[], None]:
        source, target, loss, span = step.arguments
        fault = Fault(loss=float(loss), source=self._node(source), target=self._node(target))
        return self._temporarily(fault, span)

    def _bad_line(self, step: Step) -> Callable[[], None]:
        node, direction, amount, span = step.arguments
        if direction not in ("in", "out"):
            raise ValueError("the direction must be in or out")
        fault = Fault(size_max=int(amount)) if step.verb == "filter" else Fault(datagram_loss=float(amount))
        fault.source, fault.target = (0, self._node(node)) if direction == "in" else (self._node(node), 0)
        begin = self._temporarily(fault, span)
        others = (other for other in self.plan.steps if other is not step)
        if any(other.verb != "raw" and (other.verb, other.at) != ("start", 0) for other in others):
            return begin  # something else could delay a message

        def begin_and_sample() -> None:
            begin()
            sample_while(self.network, fault)

        return begin_and_sample

    def _partition(self, step: Step) -> Callable[[], None]:
        sides, span = step.arguments
        side = {self._node(n): i for i, part in enumerate(sides.split("/")) for n in part.split(",")}
        return self._temporarily(Fault(loss=1.0, sides=side), span)

    def _everywhere(self, step: Step) -> Callable[[], None]:
        amount, span = step.arguments
        change: dict[str, Any] = {step.verb: float(amount)}
        return self._temporarily(replace(Fault(), **change), span)

    def _configure(self, step: Step) -> Callable[[], None]:
        node, factor = self.network.nodes[self._node(step.arguments[0])], float(step.arguments[1])
        if factor and not FACTOR_MIN <= factor <= 1.0:
            raise ValueError(f"FACTOR must be 0, or between {FACTOR_MIN} and 1")
        return lambda: node.config_files.scale_timeouts(factor)

    def _for_whole_run(self, step: Step) -> Callable[[], None]:
        """Validate a step that has taken effect when the cluster was built."""
        self._node(step.arguments[0])
        return lambda: None

    def _release(self, step: Step) -> Callable[[], None]:
        node, release = self.network.nodes[self._node(step.arguments[0])], step.arguments[1]
        if release not in ("previous", "current"):
            raise ValueError("the release must be previous or current")
        return lambda: setattr(node, "is_previous_release", release == "previous")
    def _needs_operator(self, step: Step) -> Callable[[], None]:
        raise ValueError(f"{step.verb} needs an operator: add the line 'init'")

    def _token(self, step: Step) -> Callable[[], None]:
        node, factor = self.network.nodes[self._node(step.arguments[0])], float(step.arguments[1])
        if not 1.0 <= factor <= TOKEN_FACTOR_MAX:
            raise ValueError(f"FACTOR must be between 1 and {TOKEN_FACTOR_MAX:g}")
        return lambda: setattr(node, "options", node.config_files.scale_token(factor, node.options))

    def _tie_breaker(self, step: Step) -> Callable[[], None]:
        node, choice = self.network.nodes[self._node(step.arguments[0])], step.arguments[1]
        if node.options.quorum.tie_breaker is TieBreaker.NONE:
            raise ValueError("tie-breaker needs a cluster that has one: add 'quorum tie_breaker=1'")
        breaker = {"lowest": TieBreaker.LOWEST, "highest": TieBreaker.HIGHEST}.get(choice)
        if breaker is None:
            raise ValueError("the tie breaker must be lowest or highest")

        def act() -> None:
            quorum = replace(node.options.quorum, tie_breaker=breaker, configured_tie_breaker=breaker)
            node.options = replace(node.options, quorum=quorum)

        return act

    def _own_files(self, step: Step) -> Callable[[], None]:
        for node in self.network.nodes.values():
            node.uses_own_file = True  # now, so that it precedes the starts at time 0
        return lambda: None

    def _edit(self, step: Step) -> Callable[[], None]:
        node, edition = self.network.nodes[self._node(step.arguments[0])], step.arguments[1]
        if edition not in EDITIONS:
            raise ValueError(f"unknown edition; choose from {', '.join(EDITIONS)}")

        def act() -> None:
            if "amf" in self.network.services:
                node.options = edited(node.options, self.plan.aisexec_nodes, edition)

        return act

    def _reload(self, step: Step) -> Callable[[], None]:
        return self.network.nodes[self._node(step.arguments[0])].reload

    def _rekey(self, step: Step) -> Callable[[], None]:
        network = self.network
        if not isinstance(network, KnetNetwork):
            raise ValueError("rekey needs knet: add 'network knet=1'")
        node = network.nodes[self._node(step.arguments[0])]

        def act() -> None:
            network.change_key()
            node.reload()

        return act

    def _clock(self, step: Step) -> Callable[[], None]:
        machine = self.network.nodes[self._node(step.arguments[0])].machine
        seconds = float(step.arguments[1])

        def act() -> None:
            machine.ahead += seconds
            self.network.history.clocks_set = True

        return act

    def _callback_fault(self, step: Step) -> Callable[[], None]:
        """Return an action that injects a fault into a client's callbacks."""
        node, pid = self.network.nodes[self._node(step.arguments[0])], int(step.arguments[1])
        first, last = float(step.arguments[2]), float(step.arguments[-1])

        def act() -> None:
            if self.network.now >= self.plan.heal:
                return
            callback_faults = node.clients.callback_faults(pid)
            match step.verb:
                case "die":
                    callback_faults.die(int(first))
                case "hang":
                    callback_faults.hang(int(first), last)
                case "lag":
                    callback_faults.lag(first, self.network.now + last)

        return act

    def _replay(self, step: Step) -> Callable[[], None]:
        count, node = int(step.arguments[0]), self._node(step.arguments[1])
        return lambda: self.network.replay(count, node)

    # Workload.

    def _connect(self, step: Step) -> Callable[[], None]:
        """Return an action that connects a client to the step's service, by default CPG."""
        node, pid = self.network.nodes[self._node(step.arguments[0])], int(step.arguments[1])
        service = (*step.arguments, "cpg")[2]
        if service not in PROGRAMS:
            raise ValueError(f"unknown service; choose from {', '.join(PROGRAMS)}")
        return lambda: node.clients.use(pid, service)

    def _program(self, step: Step) -> Callable[[], None]:
        """Return an action that calls the client's method for the verb: ckpt.open calls want_open."""
        node, pid = self.network.nodes[self._node(step.arguments[0])], int(step.arguments[1])
        service, _, verb = step.verb.rpartition(".")
        arguments = step.arguments[2:]
        for name, word in zip(parameters(step.verb)[2:], arguments, strict=True):
            check_argument(name, word)

        def act(program: Program) -> None:
            getattr(program, f"want_{verb}")(*arguments)

        return lambda: node.clients.run_on_program(pid, service or "cpg", act)

    def _exit(self, step: Step) -> Callable[[], None]:
        node, pid = self.network.nodes[self._node(step.arguments[0])], int(step.arguments[1])
        return lambda: node.clients.exit(pid)

    def _raw(self, step: Step) -> Callable[[], None]:
        node = self.network.nodes[self._node(step.arguments[0])]
        count, size, guarantee = int(step.arguments[1]), int(step.arguments[2]), step.arguments[3]
        if guarantee not in ("agreed", "safe"):
            raise ValueError("the guarantee must be agreed or safe")

        def act() -> None:
            for _ in range(count):
                node.submit(self.network.new_message(size), safe=guarantee == "safe")

        return act


_WORK = {"connect", "use", "join", "quit", "exit", "send", "flood", "mix", "pieces", "raw", *SERVICE_VERBS}

_ACTIONS: dict[str, Callable[[StepRunner, Step], Callable[[], None]]] = {
    "crash": StepRunner._end,
    "lose": StepRunner._end,
    "boot": StepRunner._boot,
    "unplug": StepRunner._unplug,
    "rewind": StepRunner._rewind,
    "stall": StepRunner._disk,
    "slow-data": StepRunner._disk,
    "slow-sync": StepRunner._slow_sync,
    "full": StepRunner._disk,
    "confirm-off": StepRunner._confirm_off,
    "go-on": StepRunner._go_on,
    "rot": StepRunner._disk,
    "leave": StepRunner._leave,
    "stop": StepRunner._leave,
    "restart": StepRunner._restart,
    "start": StepRunner._start,
    "pause": StepRunner._pause,
    "snapshot": StepRunner._snapshot,
    "unvoted": StepRunner._unvoted,
    "slow": StepRunner._slow,
    "busy": StepRunner._busy,
    "cut": StepRunner._cut,
    "lossy": StepRunner._lossy,
    "datagram-loss": StepRunner._bad_line,
    "filter": StepRunner._bad_line,
    "partition": StepRunner._partition,
    "loss": StepRunner._everywhere,
    "duplicate": StepRunner._everywhere,
    "corrupt": StepRunner._everywhere,
    "jitter": StepRunner._everywhere,
    "configure": StepRunner._configure,
    "corosync": StepRunner._for_whole_run,
    "release": StepRunner._release,
    "votes": StepRunner._for_whole_run,
    "token": StepRunner._token,
    "tie-breaker": StepRunner._tie_breaker,
    "own-files": StepRunner._own_files,
    "edit": StepRunner._edit,
    "reload": StepRunner._reload,
    "rekey": StepRunner._rekey,
    "replay": StepRunner._replay,
    "clock": StepRunner._clock,
    "die": StepRunner._callback_fault,
    "hang": StepRunner._callback_fault,
    "lag": StepRunner._callback_fault,
    "connect": StepRunner._connect,
    "use": StepRunner._connect,
    "join": StepRunner._program,
    "quit": StepRunner._program,
    "exit": StepRunner._exit,
    "send": StepRunner._program,
    "flood": StepRunner._program,
    "mix": StepRunner._program,
    "pieces": StepRunner._program,
    "raw": StepRunner._raw,
    **dict.fromkeys(SERVICE_VERBS, StepRunner._program),
    **dict.fromkeys(OPERATOR_VERBS | EDIT_VERBS, StepRunner._needs_operator),
}
