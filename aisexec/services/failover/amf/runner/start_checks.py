"""Keeps checking that this node could start its services. The findings reach only the status and `what-if`.

A round has the guard run one command at a time: the inspector (aisexec.config.inspection), and then the
agents' `validate-all`. The commands take no slot and belong to no service, so no action waits for them.
Any other action of a step cancels its validation. A command that times out degrades the service, and the next
one waits until its process is gone. A round takes about 0.2 CPU seconds with 5 systemd units, and 10 ms for
each further one, plus each `validate-all`.

aisexec.config.types.prerequisites decides what is skipped. aisexec.config.unit_inspection checks the units,
and falls back on their files if systemd is slow or a node has many units.

The first round runs 10 s after a start or a reload, and the next ones every 55 s. Only `service` blocks are
checked. `validate-all` runs only for a first step, only where the service is stopped, and never for a replica
or in maintenance. Its exit statuses 4, 5 and 6 are findings.

`--allow-missing` accepts the findings that the command has shown, in addition to earlier ones. It shows up to
50 for each node, and a failed `validate-all` only once the status has it.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.hazards import DISK_NEEDS, HAZARD_NEEDS, list_disk_conflicts, list_hazards
from aisexec.config.types.prerequisites import (
    BOOT_NEEDS,
    VALIDATE,
    Need,
    Prerequisite,
    Unmet,
    fails_validation,
    first_agent,
    key_of,
    prerequisites,
)
from aisexec.services.base.accepted import load_accepted, prerequisite_of
from aisexec.services.base.programs import Command, Ran, Stopped, describe_failure
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import TEXT_MAX
from aisexec.services.failover.amf.messages import NO_TROUBLE, TroubleCause, TroubleReport
from aisexec.services.failover.amf.names import cut_text
from aisexec.services.failover.amf.runner.action_results import without_secrets
from aisexec.services.failover.amf.runner.local_units import START_CHECKS, LocalUnits
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

FIRST_DELAY: Final = 10.0
"""Seconds from the daemon's start or a reload to the next round. The services start in that time."""
PERIOD: Final = 55.0
"""Seconds between the beginnings of two rounds, so that a finding ends within a minute of the repair."""
TIMEOUT: Final = 30.0
REQUEST_MAX: Final = 30_000
"""The most bytes of input for the inspector. With every byte escaped, they still fit into a guard request."""
LOW_PRIORITY: Final = ("nice", "-n", "10")

_LOOK_FOR_HANG: Final = "look for a hung file system or an overload"

_HEADINGS: Final = {
    TroubleCause.MAY_NOT_START: "its start may fail",
    TroubleCause.STARTS_AT_BOOT: "a boot would start it outside cluster control",
    TroubleCause.UNCHECKED: "its start checks have no result",
    TroubleCause.REPLICA_DISKS: "it is unsafe",
}
_HAZARD_HEADING: Final = "it is unsafe"


class StartChecks:
    """Runs the rounds, and keeps `LocalUnit.finding` up to date."""

    def __init__(self, local: LocalUnits) -> None:
        self._local = local
        self._host = local.host
        self._machine = local.host.context.machine
        self._of_unit: dict[int, list[Prerequisite]] | None = None
        """The prerequisites of each local unit. A reload leaves their calculation to the next round."""
        self._unmet: dict[Prerequisite, tuple[TroubleCause, Unmet]] = {}
        self._accepted: dict[str, list[str]] = {}
        """The keys that `--allow-missing` has stored, by the key of their prerequisite."""
        self._to_inspect: deque[Prerequisite] = deque()
        self._to_validate: deque[tuple[int, Prerequisite]] = deque()
        self._validated = ""
        """The name of the step whose `validate-all` is running."""
        self._may_run = False
        """True from the request for a command until its process is known to be gone."""
        self._request = 0
        """The number of the pending timer, command or stop. It is 0 until the guard is ready."""
        self._began = 0.0
        self.finished_rounds = 0
        local.actions.on_action = self._on_action
        local.neighbours.on_disks_reported = self._on_disks_reported

    def on_guard_ready(self) -> None:
        """Begin again, because the guard has dropped all requests. It may still have an earlier command."""
        if self._machine.inspector:
            self._may_run = True
            self._wait(FIRST_DELAY)

    def load(self) -> None:
        """Switch to the host's current table. Prerequisites that have not changed keep their findings."""
        self._of_unit = None
        if self._unmet:
            self._publish(self._local.runners)
        if self._validated:
            self._kill(partial(self._wait, FIRST_DELAY))
        elif self._request:
            self._wait(FIRST_DELAY)

    def failed_validations(self, new: Cluster) -> list[tuple[str, str]]:
        """Return the text and the key of each finding of `validate-all` whose agent is unchanged in `new`."""
        found = []
        kept = {step.name: (step.instantiate, step.env) for unit in new.units for step in unit.components}
        for number, some in self._prerequisites.items():
            for wanted in (one for one in some if one.need is Need.VALID_AGENT and one in self._unmet):
                unit, (_, unmet) = self._local.runners[number].unit, self._unmet[wanted]
                step = first_agent(unit.config.components)
                if step is not None and kept.get(step.name) == (step.instantiate, step.env):
                    problem = without_secrets(unit, unmet.problem)
                    found.append((f"service {unit.group.label}: {problem}; {unmet.remedy}", key_of(wanted)))
        return found

    @property
    def _prerequisites(self) -> dict[int, list[Prerequisite]]:
        if self._of_unit is None:
            cluster, context = self._host.table.cluster, self._host.context
            self._of_unit = prerequisites(cluster, context.nodeid)
            has_provider = context.options.votequorum
            conflicts = list_disk_conflicts(cluster, context.nodeid)
            for number, some in self._of_unit.items():
                some[:0] = [wanted for _, wanted in conflicts.get(number, ())]
                hazards = list_hazards(cluster, cluster.units[number], has_provider=has_provider)
                some[:0] = [wanted for _, wanted in hazards]  # a unit shows only its first finding
        return self._of_unit

    # A round.

    def _wait(self, seconds: float) -> None:
        self._to_inspect.clear()
        self._to_validate.clear()
        self._host.dispatcher.cancel(self._request)
        self._request = self._host.dispatcher.call_later(self._begin, seconds)

    def _begin(self, timer: object) -> None:
        self._began = self._host.context.now
        self._accepted = {}
        for key in sorted(load_accepted(self._machine)):
            self._accepted.setdefault(prerequisite_of(key), []).append(key)
        units = {wanted: number for number, some in self._prerequisites.items() for wanted in some}
        self._unmet = {wanted: found for wanted, found in self._unmet.items() if wanted in units}
        for wanted, number in units.items():
            if wanted.need is Need.VALID_AGENT:
                self._to_validate.append((number, wanted))
            else:
                self._to_inspect.append(wanted)
        self._continue()

    def _continue(self) -> None:
        if self._may_run:
            self._kill(self._continue)
            return
        if self._to_inspect:
            self._inspect()
            return
        while self._to_validate:
            if self._validate(*self._to_validate.popleft()):
                return
        self.finished_rounds += 1
        self._wait(max(FIRST_DELAY, self._began + PERIOD - self._host.context.now))

    def _run(self, command: Command, on_result: Callable[[Ran], None]) -> None:
        def on_ran(result: Ran) -> None:
            self._may_run = result.timed_out
            self._validated = ""
            on_result(result)
            self._continue()

        self._may_run = True
        self._request = self._host.dispatcher.register(on_ran)
        command = command._replace(argv=(*LOW_PRIORITY, *command.argv), keeps=False, leased=False)
        # `Host.programs` would make the agent's real actions wait for this one.
        self._machine.programs.run(self._request, START_CHECKS, command, TIMEOUT)

    def _kill(self, proceed: Callable[[], None]) -> None:
        """Kill the last command, and proceed when it is gone. One that survives ends the round."""

        def on_stopped(event: object) -> None:
            if not isinstance(event, Stopped):
                return
            if not event.problem:
                self._may_run = False
                proceed()
                return
            self._give_up(self._to_inspect, "an earlier check still hangs")
            self._publish(self._prerequisites)
            self._wait(PERIOD)

        self._validated = ""
        self._host.dispatcher.cancel(self._request)
        self._request = self._host.dispatcher.register(on_stopped)
        self._machine.programs.stop(self._request, START_CHECKS, 0.0)

    # The inspector.

    def _inspect(self) -> None:
        batch: dict[Prerequisite, str] = {}
        size = 0
        while self._to_inspect:
            wanted = self._to_inspect[0]
            text = json.dumps(wanted._replace(accepted=self._accepted_for(wanted)), separators=(",", ":"))
            if len(text) >= REQUEST_MAX:  # it fits into no request, and stays unchecked
                self._to_inspect.popleft()
                continue
            size += len(text) + 1
            if size > REQUEST_MAX:
                break
            batch[self._to_inspect.popleft()] = text
        request = f"[{','.join(batch.values())}]"
        command = Command(self._machine.inspector, self._machine.agent_environment, input=request)
        self._run(command, partial(self._on_inspected, list(batch)))

    def _on_inspected(self, batch: list[Prerequisite], result: Ran) -> None:
        answers = _parse_answers(result)
        for wanted, unmet in zip(batch, answers, strict=False):
            self._record(wanted, unmet)
        self._to_inspect.extendleft(reversed(batch[len(answers) :]))
        if not answers:
            self._give_up(self._to_inspect, describe_failure(result))
            self._to_inspect.clear()
        if not self._to_inspect:
            self._publish(self._prerequisites)

    # The agents.

    def _validate(self, number: int, wanted: Prerequisite) -> bool:
        """Start an agent's `validate-all` and return True, unless the agent may be at work."""
        unit = self._local.runners[number].unit
        step = first_agent(unit.config.components)
        if step is None or unit.is_busy or unit.may_be_run_by_hand:
            self._record(wanted, None)
            self._publish([number])
            return False
        if self._host.mode is not Mode.RUN or self._local.actions.is_acting(step.name):
            return False
        self._validated = step.name
        command = unit.agent.action_command(step, ocf.Action(VALIDATE, TIMEOUT))
        self._run(command, partial(self._on_validated, number, wanted, step.instantiate[0]))
        return True

    def _on_validated(self, number: int, wanted: Prerequisite, agent: str, result: Ran) -> None:
        problem = f"{agent.rpartition('/')[2]} {VALIDATE}: {ocf.describe_result(result)}"
        if result.timed_out:
            self._record(wanted, Unmet(problem, _LOOK_FOR_HANG), TroubleCause.UNCHECKED)
        elif fails_validation(result.status):
            self._record(wanted, Unmet(problem, "provide what the agent needs"))
        else:
            self._record(wanted, None)
        self._publish([number])

    def _on_action(self, step: str) -> None:
        if step == self._validated:
            self._kill(self._continue)

    # The findings.

    def _record(
        self, wanted: Prerequisite, unmet: Unmet | None, cause: TroubleCause = TroubleCause.MAY_NOT_START
    ) -> None:
        if unmet is None or key_of(wanted) in self._accepted_for(wanted):
            self._unmet.pop(wanted, None)
        else:
            can_start = wanted.need in (*BOOT_NEEDS, *HAZARD_NEEDS)
            self._unmet[wanted] = (TroubleCause.STARTS_AT_BOOT if can_start else cause, unmet)

    def _accepted_for(self, wanted: Prerequisite) -> list[str]:
        # A disk in fstab and a hazard are always reported, because they can destroy data.
        if not self._accepted or wanted.need in (Need.NO_FSTAB_LINE, *HAZARD_NEEDS):
            return []
        return self._accepted.get(key_of(wanted), [])

    def _give_up(self, unchecked: Iterable[Prerequisite], problem: str) -> None:
        for wanted in unchecked:
            self._unmet.setdefault(wanted, (TroubleCause.UNCHECKED, Unmet(problem, _LOOK_FOR_HANG)))

    def _on_disks_reported(self) -> None:
        if self._unmet:
            self._publish(self._prerequisites)

    def _publish(self, numbers: Iterable[int]) -> None:
        for number in numbers:
            runner = self._local.runners[number]
            unit = runner.unit
            finding = NO_TROUBLE
            found = [wanted for wanted in self._prerequisites.get(number, ()) if wanted in self._unmet]
            if found and unit.neighbours.has_own_disks(unit.group.label):
                found = [wanted for wanted in found if wanted.need not in DISK_NEEDS]
            for wanted in found[:1]:
                cause, unmet = self._unmet[wanted]
                is_hazard = wanted.need in HAZARD_NEEDS and cause is not TroubleCause.UNCHECKED
                # The status names the node, and is also read on the others.
                problem = without_secrets(unit, unmet.problem).removesuffix(" on this node")
                remedy = without_secrets(unit, unmet.remedy)
                finding = describe_finding(cause, problem, remedy, is_hazard=is_hazard)
                if disks := cut_text(unmet.uuid, TEXT_MAX):
                    finding = finding._replace(reason="", cause=TroubleCause.REPLICA_DISKS, disks=disks)
            if finding == unit.finding:
                continue
            text = f"{finding.description}; {finding.remedy}" if finding.reason else "the finding has ended"
            text = f"Start checks of {unit.group.label}: {text}"
            if finding.reason or unit.finding.reason:
                self._host.context.log(LOG_WARNING if finding.reason else LOG_NOTICE, text)
            unit.finding = finding
            runner.report_trouble()


def describe_finding(
    cause: TroubleCause, problem: str, remedy: str, *, is_hazard: bool = False
) -> TroubleReport:
    """Return a finding whose texts fit into a message. Its reason cuts a long problem, to keep the remedy."""
    description = cut_text(f"{_HAZARD_HEADING if is_hazard else _HEADINGS[cause]}: {problem}", TEXT_MAX)
    remedy = cut_text(remedy, TEXT_MAX)
    end = cut_text(f"; {remedy}", TEXT_MAX // 2)
    reason = cut_text(description, TEXT_MAX - len(end.encode())) + end
    return TroubleReport(0, reason, cause=cause, description=description, remedy=remedy, is_hazard=is_hazard)


def _parse_answers(result: Ran) -> list[Unmet | None]:
    """Return the inspector's answers to the first prerequisites of its request, or [] if it has failed."""
    try:
        answers = json.loads(result.output.rpartition("\n")[2])
        return [Unmet(*answer) if answer else None for answer in answers]
    except (ValueError, TypeError):
        return []
