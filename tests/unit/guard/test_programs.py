"""Real programs, also such that behave badly."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec_guard.groups import Groups, own_cgroup, remove_cgroup
from aisexec_guard.lines import decode_report
from aisexec_guard.protocol import (
    OUTPUT_MAX,
    UNKNOWN_STATUS,
    Alive,
    Clean,
    Ended,
    Heard,
    Lease,
    Ran,
    Run,
    Start,
    Started,
    Stop,
    Stopped,
    Unwatch,
    Watch,
)
from tests.harness.wait import wait_until
from tests.unit.guard.talk import PATIENCE, Talk, alive, processes_with, soon


@pytest.fixture(params=["cgroups", "sessions"])
def record(request, tmp_path):
    """Of a guard before, that had its programs in cgroups, or could not."""
    path = tmp_path / "record.json"
    groups = "/proc/none"
    if request.param == "cgroups":
        found = Groups(f"test-{uuid.uuid4()}", "")
        groups = found.place
        if not groups:
            pytest.skip("needs cgroup v2 that we may write")
        found.remove()
    path.write_text(json.dumps({"groups": groups, "addresses": [], "endings": {}}))
    return path


@pytest.fixture
def guard(record, request):
    talk = Talk(f"test-{uuid.uuid4()}", record)
    without = any("No cgroup can be made" in notice for notice in talk.notices)
    assert without == ("sessions" in request.node.name)
    yield talk
    talk.close()


def shell(script):
    return ["/bin/sh", "-c", script]


def run(guard, script, timeout=PATIENCE, keeps=False):
    return guard.ask(Run, "web", shell(script), {}, [], timeout, keeps, answer=Ran)


def start(guard, argv, component="web", ending=()):
    """The number, by which its end is told."""
    started = guard.ask(Start, component, argv, {}, list(ending), answer=Started)
    assert started.problem == ""
    return started.number


def background(guard, script):
    """The process id of a program that is left running."""
    return int(run(guard, f"{script} >&- & echo $!", keeps=True).output)


def test_a_command_says_how_it_has_ended(guard):
    assert run(guard, "echo one; echo two >&2; exit 3")[1:] == (3, False, "one\ntwo")
    assert run(guard, "kill -USR1 $$").status == -signal.SIGUSR1


@pytest.mark.parametrize("kind", [Run, Start])
@pytest.mark.parametrize(
    ("program", "why"),
    [
        ("/no/such/program", "No such file or directory"),
        ("no-such-program", "No such file or directory"),
        ("/etc/passwd", "Permission denied"),
        ("/", "Permission denied"),
    ],
)
def test_what_cannot_be_executed_is_named_with_the_reason(guard, kind, program, why):
    if kind is Run:
        problem = guard.ask(Run, "web", [program], {}, [], PATIENCE, answer=Ran).output
    else:
        problem = guard.ask(Start, "web", [program], {}, [], answer=Started).problem
    assert problem == f"{program} cannot be started: {why}"


def test_a_script_whose_interpreter_is_missing_is_not_called_missing(guard, tmp_path):
    script = tmp_path / "script"
    script.write_text("#!/no/python\n")
    script.chmod(0o755)
    problem = guard.ask(Start, "web", [str(script)], {}, [], answer=Started).problem
    assert "the interpreter that its first line names does not exist" in problem


def test_a_command_that_hangs_is_killed_with_what_it_has_started(guard):
    word = str(uuid.uuid4())
    began = time.monotonic()
    answer = run(guard, f"echo waiting; sh -c 'sleep 1000; :' {word} & sleep 1000", 0.3)
    assert answer.timed_out
    assert answer.output == "waiting"
    assert time.monotonic() - began < PATIENCE / 2
    wait_until(lambda: not processes_with(word), PATIENCE, "all have ended")


def test_a_check_that_leaves_a_child_behind_is_answered_at_once_and_the_child_killed(guard):
    answer = run(guard, "sleep 1000 & echo $!")
    assert answer.status == 0
    wait_until(lambda: not alive(int(answer.output)), PATIENCE, "its child has ended")


def test_what_a_start_command_leaves_running_belongs_to_the_component(guard):
    pid = background(guard, "setsid sleep 1000")
    assert run(guard, "true").status == 0
    assert alive(pid)
    assert guard.ask(Stop, "web", PATIENCE, answer=Stopped).problem == ""
    assert not alive(pid)


def test_a_program_that_ends_is_reported_with_its_last_words(guard):
    number = start(guard, shell("echo no such port >&2; exit 1"))
    assert guard.hear(Ended) == Ended(number, 1, "no such port")


def test_a_program_that_ignores_sigterm_is_killed_after_the_time_out(guard):
    _, pid = start_and_wait(guard, "trap '' TERM; while :; do sleep 1000; done")
    began = time.monotonic()
    assert guard.ask(Stop, "web", 0.5, answer=Stopped).problem == ""
    assert time.monotonic() - began >= 0.5
    assert not alive(pid)


def start_and_wait(guard, script):
    """Number and process id, when its child sleeps."""
    told = guard.record.with_name(str(uuid.uuid4()))
    number = start(guard, shell(f"echo $$ >{told}; {script}"))
    wait_until(lambda: told.exists() and told.read_text().endswith("\n"), PATIENCE, "it says who it is")
    pid = int(told.read_text())
    wait_until(lambda: child_sleeps(pid), PATIENCE, "it runs")
    return number, pid


def child_sleeps(pid):
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return children and Path(f"/proc/{children[0]}/comm").read_text() == "sleep\n"


def test_a_program_is_given_the_time_to_end_by_itself(guard, tmp_path):
    bye = tmp_path / "bye"
    start_and_wait(guard, f"trap 'echo >{bye}; exit 0' TERM; sleep 1000 & wait")
    guard.ask(Stop, "web", PATIENCE, answer=Stopped)
    assert bye.exists()


def test_a_program_that_was_asked_to_end_by_a_command_gets_no_signal_until_its_time_is_over(guard, tmp_path):
    begged = tmp_path / "begged"
    _, pid = start_and_wait(guard, f"trap 'echo >{begged}' TERM; sleep 1000 & wait; wait")
    assert guard.ask(Stop, "web", 0.5, True, answer=Stopped).problem == ""
    assert not alive(pid)
    assert not begged.exists()


def test_a_program_that_is_stopped_can_be_ended(guard):
    _, pid = start_and_wait(guard, "sleep 1000 & wait")
    os.kill(pid, signal.SIGSTOP)
    began = time.monotonic()
    guard.ask(Stop, "web", PATIENCE, answer=Stopped)
    assert time.monotonic() - began < PATIENCE / 2
    assert not alive(pid)


def test_to_stop_what_does_not_run_is_done(guard):
    assert guard.ask(Stop, "other", 1, answer=Stopped).problem == ""


def test_what_runs_elsewhere_is_ended_by_its_command(guard, tmp_path):
    """As a unit of systemd."""
    elsewhere = tmp_path / "elsewhere"
    touch, remove = ["touch", str(elsewhere)], ["rm", str(elsewhere)]
    guard.ask(Run, "unit", touch, {}, remove, PATIENCE, answer=Ran)
    assert elsewhere.exists()
    assert guard.ask(Stop, "unit", PATIENCE, answer=Stopped).problem == ""
    assert not elsewhere.exists()
    guard.ask(Run, "unit", touch, {}, remove, PATIENCE, answer=Ran)
    guard.tell(Lease(soon(0)))
    guard.hear(Clean)
    assert not elsewhere.exists()
    guard.tell(Heard())
    guard.tell(Lease(soon(60)))
    guard.ask(Run, "unit", touch, {}, remove, PATIENCE, answer=Ran)
    guard.kill()
    Talk(guard.name, guard.record).close()
    assert not elsewhere.exists()


def test_ending_commands_run_while_systemd_removes_empty_cgroups(guard, tmp_path):
    """As it does when the executive has died."""
    files = [tmp_path / str(number) for number in range(20)]
    for file in files:
        guard.ask(Run, file.name, ["touch", str(file)], {}, ["rm", str(file)], PATIENCE, answer=Ran)
    place = json.loads(guard.record.read_text())["groups"]
    following = range(len(files) + 1, 2 * len(files) + 1)
    guard.socket.shutdown(socket.SHUT_RDWR)
    while guard.process.poll() is None:
        for number in following:
            with suppress(OSError):
                os.rmdir(f"{place}/{number}")
    assert not any(file.exists() for file in files)


def test_an_ending_command_that_fails_is_told(guard):
    guard.ask(Run, "unit", ["true"], {}, shell("echo cannot; exit 5"), PATIENCE, answer=Ran)
    problem = guard.ask(Stop, "unit", PATIENCE, answer=Stopped).problem
    assert "failed with status 5: cannot" in problem


def test_who_was_ended_by_the_ending_command_is_not_waited_for(guard, tmp_path):
    pid = tmp_path / "pid"
    ending = shell(f"kill $(cat {pid}); while kill -0 $(cat {pid}); do sleep 0.01; done; sleep 0.2")
    begin = shell(f"sleep 1000 >&- 2>&- & echo $! >{pid}")
    assert guard.ask(Run, "db", begin, {}, ending, PATIENCE, True, answer=Ran).status == 0
    assert guard.ask(Stop, "db", 50 * PATIENCE, answer=Stopped).problem == ""


def test_what_could_not_end_while_others_used_it_ends_behind_them(guard, tmp_path):
    """As a volume below a file system, each with its agent."""
    below, above = tmp_path / "below", tmp_path / "above"
    endings = {below: f"test ! -e {above} && rm {below}", above: f"sleep 0.5; rm {above}"}
    for file, ending in endings.items():
        guard.ask(Run, file.name, ["touch", str(file)], {}, shell(ending), PATIENCE, answer=Ran)
    guard.socket.shutdown(socket.SHUT_RDWR)
    guard.process.wait(PATIENCE)
    assert not above.exists()
    assert not below.exists()


def test_a_program_that_prints_without_end_keeps_nobody_waiting(guard):
    number = start(guard, shell("yes all work & sleep 0.5; kill $!; exit 1"), "noisy")
    began = time.monotonic()
    for _ in range(10):
        assert run(guard, "echo here").output == "here"
    assert time.monotonic() - began < PATIENCE / 2
    ended = guard.hear(Ended)
    assert ended.number == number
    assert set(ended.output.splitlines()) <= {"all work", "Terminated"}
    assert len(ended.output) <= OUTPUT_MAX
    status = Path(f"/proc/{guard.pid}/status").read_text()
    assert int(status.partition("VmHWM:")[2].split()[0]) < 40_000, "kB of memory"


def test_bytes_that_are_no_text_are_still_an_answer(guard):
    assert run(guard, r"printf '\377\000\001'").output == "\ufffd\0\1"


def test_nothing_of_the_executive_is_inherited(guard):
    show = (
        "import os, resource, signal;"
        "print(os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0),"
        " open('/proc/self/oom_score_adj').read().strip(),"
        " sorted(os.listdir('/proc/self/fd')), os.getcwd(),"
        " sorted(signal.pthread_sigmask(signal.SIG_BLOCK, ())),"
        " signal.getsignal(signal.SIGHUP) is signal.SIG_DFL, resource.getrlimit(resource.RLIMIT_RTPRIO)[0],"
        " os.getpid() == os.getsid(0), sorted(os.environ))"
    )
    env = {"SA_AMF_COMPONENT_NAME": "web", "PATH": "/usr/bin", "LC_CTYPE": "C.UTF-8"}
    answer = guard.ask(Run, "web", [sys.executable, "-SEc", show], env, [], PATIENCE, answer=Ran)
    words = answer.output.replace("'AISEXEC_GUARD', ", "")
    # The fourth descriptor is the one that reads the directory.
    assert words.startswith("0 0 0 ['0', '1', '2', '3'] / [] True 0 True"), answer
    assert "NOTIFY_SOCKET" not in words


def test_everything_ends_with_the_executive(guard):
    pids = [start_and_wait(guard, "trap '' TERM; setsid sleep 1000 & wait")[1]]
    pids.append(background(guard, "setsid sleep 1000"))
    guard.close()
    assert not any(map(alive, pids))


def test_everything_ends_with_the_lease(guard):
    guard.tell(Lease(soon(60)))
    _, pid = start_and_wait(guard, "trap '' TERM; sleep 1000 & wait")
    guard.tell(Lease(soon(0.2)))
    assert guard.hear(Clean) == Clean("the lease has ended")
    assert not alive(pid)


def test_nothing_is_begun_without_a_lease(guard):
    guard.tell(Lease(soon(0)))
    guard.say(Start, "web", ["sleep", "1000"], {}, [])
    assert guard.hear(Clean) == Clean("the lease has ended")
    guard.tell(Lease(soon(60)))
    guard.say(Start, "web", ["sleep", "1000"], {}, [])  # by an executive that does not know yet
    guard.tell(Heard())
    assert run(guard, "true").status == 0


def test_some_commands_need_no_lease(guard):
    """As one that switches off a lost node."""
    program, command = guard.say(Start, "web", ["sleep", "1000"], {}, []), next(guard.numbers)
    assert guard.hear(Started).number == program
    guard.tell(Run(command, "fence=beta", shell("sleep 0.3; echo off"), {}, [], PATIENCE, False, False))
    guard.tell(Lease(soon(0)))
    assert guard.hear(Clean) == Clean("the lease has ended")
    guard.tell(Heard())
    assert guard.hear(Ran) == Ran(command, 0, False, "off")
    guard.tell(Run(command + 1, "fence=beta", ["true"], {}, [], PATIENCE, False, False))
    assert guard.hear(Ran).status == 0


def test_a_command_reads_what_it_is_given(guard):
    """Passwords are not for its command line, which everybody sees."""
    command = next(guard.numbers)
    words = command, "fence=beta", ["cat"], {}, [], PATIENCE
    guard.tell(Run(*words, keeps=False, leased=False, input="ip=192.0.2.1\npassword=\u00e4\n"))
    assert guard.hear(Ran) == Ran(command, 0, False, "ip=192.0.2.1\npassword=\u00e4")


def test_a_lease_that_ends_when_nothing_runs_is_no_news(guard):
    guard.tell(Lease(soon(0)))
    assert guard.ask(Stop, "web", PATIENCE, answer=Stopped).problem == ""


def test_a_lease_that_is_renewed_does_not_end(guard):
    pid = background(guard, "sleep 1000")
    until = time.monotonic() + 0.6
    while time.monotonic() < until:
        guard.tell(Lease(soon(0.3)))
        assert run(guard, "sleep 0.02").status == 0
    assert alive(pid)


def test_a_watched_process_is_reported_with_its_status(guard):
    pid = background(guard, "setsid sleep 1000")
    first, second = guard.say(Watch, "other", pid, 0), guard.say(Watch, "other", pid, 0)
    guard.tell(Unwatch(first))
    assert run(guard, "true").status == 0
    os.kill(pid, signal.SIGTERM)
    assert guard.hear(Ended) == Ended(second, -signal.SIGTERM, "")
    number = guard.say(Watch, "other", pid, 0)
    assert guard.hear(Ended) == Ended(number, UNKNOWN_STATUS, f"process {pid}: No such process")


def test_a_child_of_a_process_of_others_counts_when_asked_for(guard):
    shown = subprocess.Popen(shell("sleep 1000 & wait; exec sleep 1000"))
    wait_until(lambda: child_sleeps(shown.pid), PATIENCE, "it has a child")
    child = int(Path(f"/proc/{shown.pid}/task/{shown.pid}/children").read_text())
    alone = guard.say(Watch, "other", shown.pid, 0)
    number = guard.say(Watch, "other", shown.pid, -1)
    assert run(guard, "true").status == 0
    os.kill(child, signal.SIGKILL)
    assert guard.hear(Ended) == Ended(number, UNKNOWN_STATUS, f"process {child} has ended")
    shown.kill()
    shown.wait(PATIENCE)
    assert guard.hear(Ended).number == alone


FAR = "setsid env -i sh -c 'sleep 1000 & echo $! >{told}; wait' >&- 2>&- &"
"""A program in a session of its own, without a parent and with nothing in its environment."""


def far_away(guard, tmp_path):
    told = tmp_path / str(uuid.uuid4())
    assert run(guard, FAR.format(told=told), keeps=True).status == 0
    wait_until(lambda: told.exists() and told.read_text().endswith("\n"), PATIENCE, "it says who it is")
    return int(told.read_text())


def test_what_has_gone_far_away_still_belongs_to_its_component(guard, tmp_path):
    pid = far_away(guard, tmp_path)
    other = background(guard, "sleep 1000")
    assert guard.ask(Stop, "other", PATIENCE, answer=Stopped).problem == ""
    assert alive(pid)
    assert guard.ask(Stop, "web", PATIENCE, answer=Stopped).problem == ""
    assert not alive(pid)
    assert not alive(other)


def test_what_a_login_has_moved_to_another_cgroup_still_belongs_to_its_component(guard, tmp_path):
    """As `su -` and `runuser -l` do where systemd-logind runs."""
    if any("No cgroup can be made" in notice for notice in guard.notices):
        pytest.skip("without cgroups it cannot be moved")
    session = next(own_cgroup(f"{guard.name}-session"))
    session.mkdir()
    told = tmp_path / "told"
    login = f"echo $$ >{session}/cgroup.procs; {FAR.format(told=told)} sleep 0.1"
    other = background(guard, "sleep 1000")
    assert guard.ask(Run, "login", shell(login), {}, [], PATIENCE, answer=Ran).status == 0
    wait_until(lambda: told.exists() and told.read_text().endswith("\n"), PATIENCE, "it says who it is")
    assert guard.ask(Stop, "login", PATIENCE, answer=Stopped).problem == ""
    assert not alive(int(told.read_text()))
    assert alive(other)
    remove_cgroup(session)


@pytest.mark.parametrize("dies", ["guard", "parent", "executive"])
def test_nothing_is_left_whoever_dies(guard, tmp_path, dies):
    pids = [far_away(guard, tmp_path), start_and_wait(guard, "sleep 1000 & wait")[1]]
    if dies == "executive":
        guard.socket.shutdown(socket.SHUT_RDWR)
    else:
        os.kill(guard.pid if dies == "guard" else guard.process.pid, signal.SIGKILL)
    wait_until(lambda: not any(map(alive, pids)), PATIENCE, "all have ended")


def test_leases_are_answered_while_many_programs_are_started_and_all_end_within_seconds(guard):
    word = str(uuid.uuid4())
    many = 300
    for number in range(many):
        guard.say(Start, f"web{number}", shell(f"sleep 1000; : {word}"), {}, [])
    guard.tell(Lease(soon(3600)))
    started = 0
    while not isinstance(report := decode_report(guard.lines.readline()), Alive) or not started:
        started += isinstance(report, Started)
    assert started < many / 2
    while started < many:
        assert guard.hear(Started).problem == ""
        started += 1
    began = time.monotonic()
    guard.close()
    assert time.monotonic() - began < PATIENCE / 4


def test_what_a_killed_guard_leaves_is_ended_by_the_next(guard):
    pid = background(guard, "setsid sleep 1000")
    _, program = start_and_wait(guard, "sleep 1000 & wait")
    guard.kill()
    wait_until(lambda: not alive(program), PATIENCE, "a program itself does not outlive the guard")
    assert alive(pid)
    following = Talk(guard.name, guard.record)
    assert not alive(pid)
    assert any("earlier guard" in notice for notice in following.notices)
    following.close()
    assert not guard.record.exists()


def test_what_is_no_request_is_said_and_nothing_else_happens(guard):
    guard.socket.sendall(b'\n{"do": "Run"}\n[]\n"x"\n{"do": "Nothing", "number": 1}\n')
    assert run(guard, "true").status == 0
    assert len([notice for notice in guard.notices if "does not understand" in notice]) == 5


def test_only_cgroups_are_removed(tmp_path):
    (tmp_path / "empty").mkdir()
    remove_cgroup(tmp_path)
    assert (tmp_path / "empty").exists()
