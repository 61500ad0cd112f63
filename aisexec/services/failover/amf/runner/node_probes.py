"""The probes that test this node: commands, network links, and the existence of systemd units.

A service avoids a node on which its systemd unit is missing or masked. The node notices an installed unit
within 10 seconds. A start that lacks the device of an address does not count towards migration_threshold. A
check that has failed during a short outage of the cluster's link is repeated before a service moves. Changing
a node check restarts nothing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from enum import Enum
from functools import partial
from math import inf
from typing import Final

from aisexec.config.types.cluster import NodeCheck
from aisexec.services.base.programs import (
    NODE_CHECK_PREFIX,
    Command,
    Ran,
    Watched,
    describe_failure,
)
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.systemd import MISSING_STATES, SHOW_LOAD_STATE
from aisexec.services.failover.amf.drivers.url_checks import describe_check, with_url_checker
from aisexec.services.failover.amf.messages import NO_TROUBLE, TroubleCause, TroubleReport
from aisexec.services.failover.amf.runner import own_checks
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, UNITS_PER_QUERY
from aisexec.services.failover.amf.table.records import MAKE_IT_A_STEP
from aisexec.totem.types import LOG_WARNING
from aisexec_guard.check_protocol import RESIDENT

KILLS_REPORTED_AFTER: Final = 3
"""A check is reported after so many runs in a row have left processes, as a child may just exit slowly."""

MISSING_UNIT_INTERVAL: Final = 10.0
"""Seconds between tests of whether a missing systemd unit has been installed."""

FLAPPING_TIME: Final = 10.0
"""A link that goes down within this many seconds after the end of a failure is flapping."""


class Confirmation(Enum):
    """What a new failure under a running service waits for, before it may move that service."""

    DONE = "nothing"
    ROTATION = "a rotation of the token, which shows that the other nodes could act on it"
    RESULT = "another result, because the ring was stalled during the last one"


class Probe:
    """Runs one node check. Calls `on_result` after each result.

    The verdict changes after `fall` consecutive failures or `rise` consecutive successes.

    The fault that fails a check may also cut the node off. The other nodes could then act on the failure only
    after it has ended, so `may_have_ended` tells the caller to leave it out of its report.
    """

    def __init__(
        self, host: Host, check: NodeCheck, on_result: Callable[[], None], is_serving: Callable[[], bool]
    ) -> None:
        self._host = host
        self._check = check
        self._on_result = on_result
        self._is_serving = is_serving
        self.problem: str | None = None if check.argv or check.name else ""
        """The reason why the check counts as failed, "" if it passes, or None before its first verdict."""
        self.last_failure = ""
        """The latest failed result. `problem` keeps the first one of a series."""
        self.has_just_passed = False
        """True if the latest result is a success, whatever the verdict is."""
        self._streak = 0
        """The number of consecutive results that contradict `problem`."""
        self._results_due = 0
        """The number of results that `check_again` has requested and that have not arrived yet."""
        self._recent: deque[bool] = deque(maxlen=2 * check.fall)
        """For each of the latest results since the verdict has changed, True if it was a failure."""
        self._request = 0
        """The request number of the pending timer or of the running command."""
        self._watch = 0
        """The request number of the link's watch or of the resident command, or 0."""
        self._argv = own_checks.substituted(check.argv)
        self._has_logged_fallback = False
        self._link_problem = ""
        self._link_returned_at = -inf
        """When the link last came back while it counted as failed."""
        self._is_flapping = False
        """True if the link last went down within FLAPPING_TIME of that."""
        self._confirmation = Confirmation.DONE
        self._failed_at = -inf
        """When the verdict last changed to a failure."""
        self._run_began_at = self._failed_test_began_at = -inf
        """When the latest command began, and the earliest time at which the test behind that failure did."""
        self._kills = 0
        """The number of consecutive runs after which the guard has killed processes."""

    @property
    def warning(self) -> TroubleReport | None:
        """The trouble of a check that keeps leaving processes running."""
        if self._kills < KILLS_REPORTED_AFTER:
            return None
        reason = f"node check {self._check.name} starts processes, which are killed after each check"
        return NO_TROUBLE._replace(reason=reason, cause=TroubleCause.CHECK_STARTS_PROCESSES)

    @property
    def is_settled(self) -> bool:
        """True if the latest result agrees with the verdict, and no result or confirmation is pending."""
        is_pending = self._streak or self._results_due or self._confirmation is not Confirmation.DONE
        return self.problem is not None and not is_pending

    @property
    def may_have_ended(self) -> bool:
        """True while a failure must not move a running service. That does not apply to a flapping link."""
        if not self.problem or self._is_flapping:
            return False
        is_link_back = not self._check.argv and self._streak > 0
        return (is_link_back or self._confirmation is not Confirmation.DONE) and self._is_serving()

    @property
    def wants_token(self) -> bool:
        """True while a new failure waits for `on_token_passed`."""
        return self._confirmation is Confirmation.ROTATION

    def on_token_passed(self) -> None:
        """Confirm a new failure once all members have had the token, or else have its command repeated."""
        context = self._host.context
        if not self.wants_token or context.rotation_began_at < self._failed_at:
            return
        self._confirmation = Confirmation.DONE
        # The kernel reports the return of a link, but a command's result can be as old as the outage.
        if self._check.argv and context.standstill_at > self._failed_test_began_at:
            self.check_again()
            self._confirmation = Confirmation.RESULT

    def start(self) -> None:
        """Start checking. This is called again whenever the guard has dropped all requests."""
        self.stop()
        check = self._check
        host = self._host
        if check.argv:
            self._run()
            return
        self._watch = host.dispatcher.register(self._on_link)
        self._link_problem = ""
        host.programs.watch_link(self._watch, check.address, check.link)
        if self.problem != "" or self._streak:
            # The guard sends no event for a link that works. A timer must therefore produce the successful
            # results that the verdict needs to become "passed".
            self._request = host.dispatcher.call_later(self._run, check.period)

    def stop(self) -> None:
        """Stop checking, and ignore the result of a command that is running."""
        self._host.dispatcher.cancel(self._request)
        if self._watch:
            self._host.dispatcher.cancel(self._watch)
            self._host.programs.unwatch(self._watch)
        self._request = self._watch = 0

    def check_again(self) -> None:
        """Run the check again at once.

        A link check is not repeated, because the kernel reports every change.
        """
        if not (self._check.argv and self._request):
            return
        # A run that has begun before the request must not confirm a failure.
        is_due_now = self.is_settled or (bool(self.problem) and not self._streak)
        self._results_due = max(self._results_due, self._results_to_confirm())
        if is_due_now:
            self.start()

    def start_afresh(self) -> None:
        """Abandon a running command, and run one that returns its result even if that is no news."""
        self._results_due = max(self._results_due, 1)
        self.start()

    def _results_to_confirm(self) -> int:
        """Return how many results confirm the verdict.

        A shared fault can end when another node has counted `fall` failures, and this node one fewer. This
        node is no fitter then, so it waits for longer than the other node needs to recover.
        """
        check = self._check
        has_nearly_failed = not self.problem and sum(self._recent) >= max(1, check.fall - 1)
        return check.rise + 2 * check.fall if has_nearly_failed else 1

    def _run(self, timer: object = None) -> None:
        if self._argv:
            self._execute(self._argv, self._environment())
        else:
            self._count(self._link_problem)

    def _execute(self, argv: tuple[str, ...], env: dict[str, str]) -> None:
        check = self._check
        host = self._host
        env = env | own_checks.pinger_variables(argv, host.table.cluster, host.context.nodeid)
        command = Command(argv, env, keeps=False, leased=False, user=check.user)
        self._request = host.dispatcher.register(partial(self._on_ran, command))
        self._watch = self._request if RESIDENT in env else 0
        self._run_began_at = host.context.now
        name = NODE_CHECK_PREFIX + check.name
        host.programs.run(self._request, name, with_url_checker(command, check.timeout), check.timeout)

    def _environment(self) -> dict[str, str]:
        """Return what a command needs to repeat its test in one process, unless a result is awaited."""
        # Only results that arrive here push a failure out of `_recent`.
        has_recent_failure = not self.problem and any(self._recent)
        if not self.is_settled or (has_recent_failure and own_checks.is_own(self._argv)):
            return {}
        check = self._check
        failure = self.last_failure if self.problem else ""
        is_resident = own_checks.can_be_resident(self._argv, self._host.programs)
        return own_checks.repeat_variables(failure, check.period, check.timeout, is_resident=is_resident)

    def _on_ran(self, command: Command, result: Ran) -> None:
        self._watch = 0
        if RESIDENT in command.env and own_checks.was_killed(result):
            self._execute(command.argv, {})
        elif command.argv != self._check.argv and own_checks.is_pinger_broken(result):
            self._log_fallback(result)
            self._execute(self._check.argv, {})
        else:
            self._count_run(result)

    def _log_fallback(self, result: Ran) -> None:
        if not self._has_logged_fallback:
            self._has_logged_fallback = True
            text = (
                f"Node check {self._check.name} pings its hosts in turn, including this node, because its"
                f" program has failed: {describe_failure(result)}; check that its user can run aisexec"
            )
            self._host.context.log(LOG_WARNING, text)

    def _count_run(self, result: Ran) -> None:
        self._kills = self._kills + 1 if result.survivors else 0
        if self._kills == KILLS_REPORTED_AFTER and (warning := self.warning) is not None:
            names = result.survivors
            self._host.context.log(LOG_WARNING, f"The {warning.reason}: {names}; {MAKE_IT_A_STEP}")
        problem = describe_check(self._check.argv, result) if result.status or result.timed_out else ""
        self._count(problem.removeprefix("failed: "))

    def _on_link(self, event: Watched) -> None:
        now = self._host.context.now
        if event.problem and not self._link_problem:
            self._is_flapping = now < self._link_returned_at + FLAPPING_TIME
        elif self.problem and self._link_problem and not event.problem:
            self._link_returned_at = now
        self._link_problem = event.problem
        self._host.dispatcher.cancel(self._request)
        self._count(event.problem)

    def _count(self, problem: str) -> None:
        check = self._check
        self._results_due = max(0, self._results_due - 1)
        self._recent.append(bool(problem))
        self.has_just_passed = not problem
        self.last_failure = problem or self.last_failure
        # Waiting for `fall` failures in a row protects a running service from a spurious failure. If no
        # service that uses the check runs here, the wait would only let one start on a failing node. In that
        # case, a failed first result or a dead link sets the verdict at once.
        is_first = self.problem is None
        is_urgent = (is_first or not check.argv) and not self._is_serving() if problem else is_first
        self._streak = 0 if bool(problem) == bool(self.problem) else self._streak + 1
        # While a command keeps failing, its first output is kept as the reason, because each new reason would
        # be multicast. Only the reason of a link check is updated.
        is_update = not self._streak and not check.argv
        if self._confirmation is Confirmation.RESULT and problem:
            self._confirmation = Confirmation.DONE
        if is_urgent or is_update or self._streak >= (check.fall if problem else check.rise):
            if bool(problem) != bool(self.problem):
                self._on_new_verdict(has_failed=bool(problem))
            self.problem = problem
            self._streak = 0
            self._results_due = 0
            self._recent.clear()
        needs_timer = check.argv or self._streak
        self._request = self._host.dispatcher.call_later(self._run, check.period) if needs_timer else 0
        self._on_result()

    def _on_new_verdict(self, *, has_failed: bool) -> None:
        self._confirmation = Confirmation.DONE
        if has_failed and self._is_serving() and not self._is_flapping:
            self._confirmation = Confirmation.ROTATION
            self._failed_at = self._host.context.now
            # A resident command repeats its test, and each test takes at most the timeout.
            self._failed_test_began_at = max(self._run_began_at, self._failed_at - self._check.timeout)


class MissingUnits:
    """Finds the systemd units that this node lacks. Calls `on_result` after each answer from systemd."""

    def __init__(self, host: Host, on_result: Callable[[], None]) -> None:
        self._host = host
        self._on_result = on_result
        self.states: dict[str, str] = {}
        """The LoadState of each systemd unit that is missing or masked, by name."""
        self._timer = 0

    def query(self, units: Iterable[str]) -> None:
        """Ask systemd about these units."""
        names = sorted(set(units))
        host = self._host
        for first in range(0, len(names), UNITS_PER_QUERY):
            batch = names[first : first + UNITS_PER_QUERY]
            command = Command((*SHOW_LOAD_STATE, *batch), {}, keeps=False, leased=False)
            number = host.dispatcher.register(partial(self._on_states, batch))
            host.programs.run(number, "copies=systemd", command, PROBE_TIMEOUT)

    def _on_states(self, batch: list[str], result: Ran) -> None:
        states = result.output.split()
        # If the command failed or its output is incomplete, systemd did not answer. Keep the known states.
        if result.status == 0 and len(states) == len(batch):
            for name, state in zip(batch, states, strict=True):
                self.states.pop(name, None)
                if state in MISSING_STATES:
                    self.states[name] = state
        self._host.dispatcher.cancel(self._timer)
        if self.states:
            self._timer = self._host.dispatcher.call_later(self._on_timer, MISSING_UNIT_INTERVAL)
        self._on_result()

    def _on_timer(self, timer: object) -> None:
        self.query(self.states)
