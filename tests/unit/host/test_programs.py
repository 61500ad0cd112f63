"""Tests of the executive's client for the guard, with a real guard and a real event loop."""

import os
import signal
import uuid
from pathlib import Path

import gevent
import pytest

from aisexec.config.types.wrappers import KILL_UNIT, STOP_REPLICA, UNLESS_MISSING, without_wrappers
from aisexec.services.base.programs import (
    Addressed,
    Clean,
    Command,
    Ended,
    GuardLost,
    Held,
    Ran,
    Resumed,
    Started,
    Stopped,
)
from aisexec_guard.protocol import HUNG_BEFORE_EXEC, Start, StartTimeout
from aisexec_tools.testing.cleanup import clean_up_node
from tests.harness.shared.unit.host_programs import TIMEOUT, Service, shell
from tests.harness.wait import wait_until
from tests.unit.guard.client import alive, processes_with

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def service(tmp_path):
    service = Service(tmp_path)
    yield service
    service.programs.close()
    clean_up_node(tmp_path)


def test_guard_gets_the_timeout_before_each_start(service, monkeypatch):
    sent = []
    with monkeypatch.context() as patch:
        patch.setattr(service.programs, "_send", sent.append)
        service.programs.start(1, "web", shell("true", start_timeout=7.0))
    assert [type(request) for request in sent] == [StartTimeout, Start]
    assert sent[0].seconds == 7.0


def test_run_start_and_stop(service):
    programs = service.programs
    programs.run(1, "web", shell("echo $WHO; exit 4"), TIMEOUT)
    assert service.next() == Ran(1, 4, False, "web")
    programs.run(2, "web", shell("exec sleep 1000"), 0.1)
    # On a busy machine the timeout can expire before the shell is executed, and the guard then says so.
    assert service.next() in [Ran(2, -signal.SIGKILL, True, output) for output in ("", HUNG_BEFORE_EXEC)]
    programs.start(3, "web", shell("sleep 0.1; echo end; exit 5"))
    assert [service.next(), service.next()] == [Started(3, ""), Ended(3, 5, "end")]
    programs.start(4, "web", shell("exec sleep 1000"))
    assert service.next() == Started(4, "")
    programs.stop(5, "web", TIMEOUT)
    assert service.next() == Stopped(5, "")


@pytest.mark.parametrize(
    ("wrapped", "shown"),
    [
        ((*STOP_REPLICA, "pgsql", "stop"), "pgsql stop"),
        (("/bin/sh", "-c", "pgsql stop"), "/bin/sh -c pgsql stop"),
    ],
    ids=["replica", "the user's own shell"],
)
def test_failed_stop_names_the_users_command(service, tmp_path, wrapped, shown):
    """The history, status and alerts quote `Stopped`. When the lease expires, the log has the text."""
    (tmp_path / "pgsql").write_text(f"#!/bin/sh\n[ -e {tmp_path}/repaired ] || {{ echo busy; exit 1; }}\n")
    (tmp_path / "pgsql").chmod(0o755)
    service.programs.run(1, "db", Command(("true",), {"PATH": f"{tmp_path}:/bin"}, wrapped), TIMEOUT)
    assert service.next().status == 0
    service.programs.stop(2, "db", TIMEOUT)
    problem = service.next().problem
    service.renew(0)
    service.next()
    (tmp_path / "repaired").touch()
    assert problem.startswith(f"{shown} failed with status 1: busy")
    assert f"db: {problem}" in service.lines


def test_older_guards_text_about_a_unit_names_the_users_command():
    text = " ".join((*UNLESS_MISSING, *KILL_UNIT, "web.service failed"))
    assert without_wrappers(text) == "systemctl stop web.service failed"


def test_process_watches_and_addresses(service):
    programs = service.programs
    programs.run(9, "web", shell("sleep 1000 >&- 2>&- & echo $!"), TIMEOUT)
    pid = int(service.next().output)
    programs.watch(1, "other", pid, 0)
    programs.watch(2, "other", pid, 0)
    programs.unwatch(1)
    programs.stop(3, "web", TIMEOUT)
    assert service.next() == Ended(2, -signal.SIGTERM, "")
    assert service.next() == Stopped(3, "")
    programs.add_address(3, "web", "192.0.2.1/24", "no-such")
    assert service.next() == Addressed(3, "192.0.2.1/24: there is no network device no-such", True)
    programs.remove_address(4, "web", "192.0.2.1/24")
    assert service.next() == Addressed(4, "")
    programs.announce()


def test_oversized_command_is_rejected(service):
    long = Command(("true",), {"LONG": "x" * 70_000})
    service.programs.run(1, "web", long, TIMEOUT)
    service.programs.start(2, "web", long)
    first, second = service.next(), service.next()
    assert (first.number, first.status, second.number) == (1, 127, 2)
    assert "too long" in first.output
    assert "too long" in second.problem


def test_lease_expiry_stops_all_programs(service):
    word = str(uuid.uuid4())
    service.programs.start(1, "web", shell("sleep 1000; :", words=[word]))
    assert service.next() == Started(1, "")
    service.renew(0.1)
    assert service.next() == Clean("the lease expired")
    assert not processes_with(word)


def guard_of(service):
    """Return the guard's pid. Its parent process only waits for it."""
    parent = service.programs._process.pid
    return int(Path(f"/proc/{parent}/task/{parent}/children").read_text())


def test_dead_guard_is_replaced_and_its_programs_killed(service):
    service.programs.run(1, "web", shell("setsid sleep 1000 >&- 2>&- & echo $!"), TIMEOUT)
    pid = int(service.next().output)
    guard = guard_of(service)
    os.kill(guard, signal.SIGKILL)
    assert isinstance(service.next(), GuardLost)
    assert service.next() == Clean("the guard has died")
    assert not alive(pid)
    assert any("has died" in line for line in service.lines)
    service.programs.run(2, "web", shell("true"), TIMEOUT)
    assert service.next() == Ran(2, 0, False, ""), "the old lease must still apply"


def test_hung_guard_is_replaced(service, monkeypatch):
    monkeypatch.setattr("aisexec.host.programs.ANSWER_TIMEOUT", 0.2)
    guard = guard_of(service)
    os.kill(guard, signal.SIGSTOP)
    with gevent.Timeout(TIMEOUT):
        while not service.events:
            for _ in range(3):
                service.renew(60)
            gevent.sleep(0.05)
    assert sum("is not responding" in line for line in service.lines) == 1
    assert [type(service.next()) for _ in range(2)] == [GuardLost, Clean]
    assert not alive(guard)


def test_guard_may_stall_for_the_token_timeout(service, monkeypatch):
    monkeypatch.setattr("aisexec.host.programs.ANSWER_TIMEOUT", 0.0)
    service.programs.token_timeout = lambda: 3600.0
    for _ in range(3):  # The loop does not run, so no answer is read.
        service.renew(60)
    assert not any("is not responding" in line for line in service.lines)
    service.programs.token_timeout = lambda: 0.0
    for _ in range(3):
        service.renew(60)
    assert any("is not responding" in line for line in service.lines)
    assert [type(service.next()) for _ in range(2)] == [GuardLost, Clean]


class TestAnotherExecutive:
    """A new executive starts after the previous one has died."""

    @pytest.fixture(autouse=True)
    def _quick(self, service, tmp_path):
        """Allow programs to outlive the executive, and mark the program `kept` to do so."""
        self.service, self.directory, self.word = service, tmp_path, str(uuid.uuid4())
        service.renew(60, outlives=True)
        self.start(1, "kept")

        def only_process():
            """While the shell forks, two processes match for a moment."""
            found = processes_with(self.word)
            return len(found) == 1 and found[0]

        self.pid = wait_until(only_process, TIMEOUT, "the program runs")
        service.programs.keep("kept", "key")
        yield
        Service(tmp_path).programs.close()
        assert not processes_with(self.word)

    def start(self, number, component, script="sleep 1000; :"):
        self.service.programs.start(number, component, shell(script, words=[self.word]))
        assert self.service.next() == Started(number, "")

    def test_adopts_kept_program(self):
        self.start(2, "begun")
        self.service.die()
        wait_until(lambda: processes_with(self.word) == [self.pid], TIMEOUT, "the other program is stopped")
        after = Service(self.directory)
        kept, *_ = sorted(after.first.held, key=lambda held: held.number or 9)
        assert kept == Held("kept", "key", 1)
        os.kill(self.pid, signal.SIGKILL)
        assert after.next() == Ended(1, -signal.SIGKILL, "")
        after.programs.run(3, "web", shell("true"), TIMEOUT)
        assert after.next() == Ran(3, 0, False, "")
        after.die()

    def test_receives_exit_that_happened_in_between(self):
        self.service.die()
        os.kill(self.pid, signal.SIGKILL)
        wait_until(lambda: not processes_with(self.word), TIMEOUT, "the program exits")
        after = Service(self.directory)
        assert after.first == Resumed((Held("kept", "key", 1),))
        assert after.next() == Ended(1, -signal.SIGKILL, "")
        after.die()

    def test_receives_exit_that_predecessor_did_not_handle(self):
        os.kill(self.pid, signal.SIGKILL)
        assert self.service.next() == Ended(1, -signal.SIGKILL, "")
        self.service.die()
        after = Service(self.directory)
        assert after.first == Resumed((Held("kept", "key", 1),))
        assert after.next() == Ended(1, -signal.SIGKILL, "")
        after.die()

    def test_finds_nothing_after_lease_expiry(self):
        self.service.renew(0.5, outlives=True)
        self.service.die()
        wait_until(lambda: not processes_with(self.word), TIMEOUT, "the program exits")
        after = Service(self.directory)
        assert isinstance(after.first, Clean)

    def test_programs_stop_if_lease_does_not_allow_outliving(self):
        self.service.renew(60)
        self.service.die()
        wait_until(lambda: not processes_with(self.word), TIMEOUT, "the program exits")

    def test_can_stop_adopted_program(self):
        self.service.die()
        after = Service(self.directory)
        after.programs.stop(4, "kept", TIMEOUT)
        assert after.next() == Stopped(4, "")
        assert not processes_with(self.word)

    def test_older_version_starts_its_own_guard(self, monkeypatch):
        self.service.die()
        monkeypatch.setattr("aisexec.host.programs.find_guard", lambda record: None)
        assert isinstance(Service(self.directory).first, Clean)
        assert not processes_with(self.word)


def test_close_stops_guard_and_all_programs(service):
    word = str(uuid.uuid4())
    service.programs.start(1, "web", shell("trap '' TERM; sleep 1000; :", words=[word]))
    assert service.next() == Started(1, "")
    service.programs.close()
    assert not processes_with(word)
    assert not processes_with(service.programs._name)
