"""A real guard keeps the program of a repeated query running."""

import os

import gevent
import pytest

from aisexec.host import kept_clients
from aisexec.host.guard_files import record_of
from aisexec.services.base.programs import FINAL, NODE_CHECK_PREFIX, Ran
from aisexec_tools.testing.cleanup import clean_up_node
from tests.harness.shared.unit.host_programs import TIMEOUT, Service, shell
from tests.unit.guard.client import alive

pytestmark = pytest.mark.tier("ci")

NAME = f"{NODE_CHECK_PREFIX}query"
ANSWERS = "while read -r line; do echo $$; echo $line; done"


@pytest.fixture
def service(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_clients, "CLOSE_TIME", TIMEOUT)
    service = Service(tmp_path)
    yield service
    service.programs.close()
    record = record_of(str(tmp_path))
    pipes = list(record.parent.glob(f"{record.stem}.query-*"))
    clean_up_node(tmp_path)
    assert not pipes


def send(service, number, script=ANSWERS, timeout=TIMEOUT):
    command = shell(script, input="end\n", last_line="end", keeps=False, leased=False)
    service.programs.run(number, NAME, command, timeout)


def pid_that_answers(service, number, script=ANSWERS):
    send(service, number, script)
    result = service.next()
    pid = int(result.output.split()[0])
    assert result == Ran(number, 0, False, f"{pid}\nend")
    return pid


def await_exit(pid):
    with gevent.Timeout(TIMEOUT):
        while alive(pid):
            gevent.sleep(0.01)


def test_one_program_answers_until_the_command_changes(service):
    (pid,) = {pid_that_answers(service, number) for number in (1, 2, 3)}
    assert pid_that_answers(service, 4, f"{ANSWERS}; :") != pid
    await_exit(pid)


def test_program_has_ended_when_its_final_answer_arrives(service):
    send(service, 1, f"while read -r line; do echo $$; echo {FINAL}$line; done")
    result = service.next()
    pid = int(result.output.split()[0])
    assert result == Ran(1, 0, False, f"{pid}\n{FINAL}end")
    assert not alive(pid)


def test_old_program_is_replaced(service, monkeypatch):
    pid = pid_that_answers(service, 1)
    monkeypatch.setattr(kept_clients, "LIFETIME", 0.0)
    assert pid_that_answers(service, 2) != pid


def test_idle_program_ends(service, monkeypatch):
    monkeypatch.setattr(kept_clients, "IDLE_TIME", 0.01)
    await_exit(pid_that_answers(service, 1))
    assert not service.events


def test_program_ends_with_the_daemon(service):
    pid = pid_that_answers(service, 1)
    service.die()
    await_exit(pid)


def test_exit_answers_a_later_query_with_the_error(service):
    script = "read -r line; echo $$; echo end; read -r line; echo half; echo lost >&2; exit 3"
    pid = pid_that_answers(service, 1, script)
    send(service, 2, script)
    assert service.next() == Ran(2, 3, False, "half\nlost")
    assert pid_that_answers(service, 3, script) != pid


def test_program_that_omits_the_last_line_gets_the_end_of_its_input(service, monkeypatch):
    monkeypatch.setattr(kept_clients, "CLOSE_TIME", 0.01)
    send(service, 1, "while read -r line; do echo refused; done")
    assert service.next() == Ran(1, 0, False, "refused")


def test_hung_program_is_killed(service):
    script = "read -r line; echo $$; echo end; exec sleep 1000"
    pid = pid_that_answers(service, 1, script)
    send(service, 2, script, timeout=0.05)
    assert service.next() == Ran(2, -9, True, "")
    await_exit(pid)


def test_new_query_replaces_an_unanswered_one(service):
    send(service, 1, "exec sleep 1000")
    pid_that_answers(service, 2)
    assert not service.events


def test_program_runs_once_if_no_pipe_can_be_made(service, monkeypatch):
    def refuse(path, mode):
        raise OSError

    monkeypatch.setattr(os, "mkfifo", refuse)
    assert pid_that_answers(service, 1) != pid_that_answers(service, 2)
