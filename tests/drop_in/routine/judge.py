"""Plays one act, a move and a crash, and allows no loss or wait beyond docs/operating/guarantees.md."""

import json
import shlex
import time
from collections.abc import Callable
from typing import NamedTuple

from tests.drop_in.year.servers import TIMEOUT
from tests.harness.wait import wait_until

PAUSE_MAX = 25.0 + 15.0
"""The guarantees' seconds until a service is back, and an allowance for the fence, stops and starts."""

ADVICE_DELAY = 12.0
"""The seconds for which the status must give the same advice before the judge follows it."""

RECOVERY_MAX = 120.0
"""The seconds in which the advice must lead to a healthy cluster."""

RESTART_LOOP = 60.0
"""A second kill on one node within these seconds would leave the service degraded for as long."""


class Act(NamedTuple):
    play: Callable
    interrupts: bool = False
    """True if the act restarts or moves the primary. Otherwise the primary's server must keep running."""
    diverges: bool = False
    """True if the act makes the first replica diverge. It is repaired only after the move and the crash."""
    crash: str = "kill"
    """How the primary crashes. "cut_power" also tests a failover without the old primary, and is slower."""


class Judge:
    def __init__(self, database):
        self._database = database
        self._servers = database.servers
        self._writer = database.writer

    def play(self, act):
        database = self._database
        unfit = database.replicas()[:1] if act.diverges else []
        self._servers.fenced.clear()
        self._act(act)
        if not unfit:
            self._recover()
        self._move(unfit)
        if not unfit:
            self._recover()
        self._crash(act.crash, unfit)
        self._recover()
        database.assert_no_row_is_lost("the recovery")
        assert not self._servers.fenced, f"a running node was fenced\n{database.evidence()}"

    def _act(self, act):
        server, began = self._primary_server(), time.monotonic()
        act.play(self._database)
        self._await_service("the act", began)
        self._database.assert_no_row_is_lost("the act")
        if not act.interrupts:
            assert self._primary_server() == server, f"the primary was stopped\n{self._database.evidence()}"

    def _primary_server(self):
        primary = self._database.primary()
        return primary, self._servers[primary].call(f"cat {self._database.pid_file}")

    def _move(self, unfit):
        database, began = self._database, time.monotonic()
        target = min((name for name in database.replicas() if name not in unfit), key=database.killed_at.get)
        database.order(f"service move db {target}")
        self._await_service("the move", began)
        assert database.primary() == target, database.evidence()
        database.assert_no_row_is_lost("the move")

    def _crash(self, event, unfit):
        """Only asynchronous replication may lose rows, and none that a replica was seen to have."""
        database = self._database
        replicated = self._writer.acknowledged()
        fit = [name for name in database.replicas() if name not in unfit]
        database.wait(lambda: all(replicated <= database.rows(name) for name in fit))
        database.wait(lambda: set(fit) <= set(self._service()["standby"]))
        old, began = database.primary(), time.monotonic()
        is_loop = began - database.killed_at[old] < RESTART_LOOP
        getattr(database, "cut_power" if is_loop else event)(old)
        latest = self._writer.acknowledged() - replicated
        self._await_service("the crash", began)
        if not database.is_synchronous:
            self._writer.give_up(latest - database.rows(database.primary()))
        database.assert_no_row_is_lost("the crash")
        if old not in self._servers.running():
            self._servers.switch_on(old)

    def _await_service(self, event, began):
        """Wait for new writes. If they do not come by themselves, also report what the advice costs."""
        database = self._database
        wanted = len(self._writer.acknowledged()) + 10

        def serves():
            return len(self._writer.acknowledged()) >= wanted

        try:
            wait_until(serves, PAUSE_MAX, "writes")
        except AssertionError:
            print(f"After {event}, the service stays down.\n{database.evidence()}")
            self._follow_advice_until(serves)
            database.assert_no_row_is_lost(f"the advice after {event}")
            raise AssertionError(f"after {event}, the service has waited for an operator") from None
        pause = self._writer.longest_pause(began)
        print(f"{event}: the writes paused for {pause:.1f} s")
        assert pause <= PAUSE_MAX, database.evidence()

    def _recover(self):
        self._follow_advice_until(lambda: self._database.aisctl("status")[0] == 0)
        self._database.await_replication()

    def _status(self):
        output = self._database.aisctl("status --json")[1]
        return json.loads(output) if output.startswith("{") else {}

    def _service(self):
        (service,) = self._status()["services"]
        return service

    def _first_alternative(self):
        status = self._status()
        subjects = [subject for key in ("services", "problems", "nodes") for subject in status.get(key, ())]
        return next((steps for subject in subjects for steps in subject["advice"]["alternatives"]), [])

    def _follow_advice_until(self, is_done):
        advice, since = [], time.monotonic()

        def follow():
            nonlocal advice, since
            if is_done():
                return True
            if (steps := self._first_alternative()) != advice:
                advice, since = steps, time.monotonic()
            elif time.monotonic() - since > ADVICE_DELAY:
                print(f"The judge follows this advice:\n{self._database.aisctl('status')[1]}")
                for step in steps:
                    self._take(step)
                since = time.monotonic()
            return False

        wait_until(follow, RECOVERY_MAX, self._database.evidence, poll=1.0)

    def _was_killed(self, name):
        return time.monotonic() - self._database.killed_at[name] < RESTART_LOOP

    def _take(self, step):
        """Take a step as an operator who trusts the status, and so does not check its conditions."""
        running = self._servers.running()
        match step["act"]:
            case "wait" | "look" | "read_log":
                pass
            case "run":
                name = (step["nodes"] or running)[0]
                print(*self._servers[name].call(shlex.join(step["argv"]), TIMEOUT))
            case "start" | "bring_back":
                for name in set(step["nodes"] or self._database.nodes) - set(running):
                    self._servers.switch_on(name)
            case "remove_cause" if "a copy of the primary's" in step["subject"]:
                for name in step["nodes"]:
                    self._database.replace_data(name)
            case "remove_cause" if "check " in step["subject"]:
                pass  # The judge has broken nothing that it could find.
            case "remove_cause" if not step["subject"] and all(map(self._was_killed, step["nodes"])):
                pass  # The cause was the judge's own kill.
            case _:
                raise AssertionError(f"the judge cannot take the step {step}\n{self._database.evidence()}")


def watch(database, seconds, is_right):
    """Assert for so long that the service's status is right."""
    end = time.monotonic() + seconds

    def has_lasted():
        (service,) = json.loads(database.aisctl("status --json")[1])["services"]
        assert is_right(service), f"{service}\n{database.evidence()}"
        return time.monotonic() > end

    wait_until(has_lasted, seconds + TIMEOUT, "the status answers", poll=2.0)


def is_healthy(service):
    return service["state"] == "healthy"


def runs(service):
    return service["state"] in ("healthy", "degraded")
