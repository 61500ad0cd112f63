"""Tests of the guard with real programs, including misbehaving ones."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec_guard.codec import decode_report
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.executives import find_guard
from aisexec_guard.kernel.processes import parent_of
from aisexec_guard.launch import launch
from aisexec_guard.protocol import (
    OUTPUT_MAX,
    UNKNOWN_STATUS,
    Alive,
    Clean,
    Ended,
    Lease,
    Notification,
    Ran,
    Run,
    Start,
    Started,
    Stop,
    Stopped,
    Unwatch,
    Watch,
)
from tests.harness import abilities
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive, processes_with, soon

pytestmark = pytest.mark.tier("ci")


@pytest.fixture(params=["cgroups", "sessions"])
def record(request, tmp_path):
    """Return a previous guard's record, which makes the new guard run with or without cgroups."""
    path = tmp_path / "record.json"
    groups = "/proc/none"
    if request.param == "cgroups":
        abilities.require("cgroups")
        groups = next(filter(cgroups.create, cgroups.own_cgroup(f"test-{uuid.uuid4()}")))
        cgroups.remove(groups)
    path.write_text(json.dumps({"groups": groups}))
    return path


@pytest.fixture
def guard(record, request):
    client = GuardClient(f"test-{uuid.uuid4()}", record)
    without = any("Cannot create cgroups" in notice for notice in client.notices)
    assert without == ("sessions" in request.node.name)
    yield client
    client.close()


def shell(script):
    return ["/bin/sh", "-c", script]


def awaits(file):
    """Return a shell command that ends once the file exists."""
    return f"until [ -e {file} ]; do sleep 0.02; done"


def run(guard, script, timeout=TIMEOUT, keeps=False):
    return guard.call(Run, "web", shell(script), {}, [], timeout, keeps, answer=Ran)


def start(guard, argv, component="web", ending=()):
    """Start a program and return the request number that its Ended report will carry."""
    started = guard.call(Start, component, argv, {}, list(ending), answer=Started)
    assert started.problem == ""
    return started.number


def background(guard, script):
    """Leave a program running in the background and return its process id."""
    return int(run(guard, f"{script} >&- & echo $!", keeps=True).output)


def test_run_reports_exit_status_and_output(guard):
    assert run(guard, "echo one; echo two >&2; exit 3")[1:4] == (3, False, "one\ntwo")
    assert run(guard, "kill -USR1 $$").status == -signal.SIGUSR1


@pytest.mark.tier("all", after=1)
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
def test_exec_failure_names_the_program_and_the_reason(guard, kind, program, why):
    if kind is Run:
        problem = guard.call(Run, "web", [program], {}, [], TIMEOUT, answer=Ran).output
    else:
        problem = guard.call(Start, "web", [program], {}, [], answer=Started).problem
    assert problem == f"{program} cannot be started: {why}"


def test_missing_interpreter_is_distinguished_from_a_missing_script(guard, tmp_path):
    script = tmp_path / "script"
    script.write_text("#!/no/python\n")
    script.chmod(0o755)
    problem = guard.call(Start, "web", [str(script)], {}, [], answer=Started).problem
    assert "the interpreter in its #! line does not exist" in problem


def test_command_that_times_out_is_killed_with_its_descendants(guard):
    word = str(uuid.uuid4())
    began = time.monotonic()
    answer = run(guard, f"echo waiting; sh -c 'sleep 1000; :' {word} & sleep 1000", 2.0)
    assert answer.timed_out
    assert answer.output == "waiting"
    assert time.monotonic() - began < TIMEOUT / 2
    wait_until(lambda: not processes_with(word), TIMEOUT, "all have ended")


def test_program_exit_is_reported_with_its_last_output(guard):
    number = start(guard, shell("echo no such port >&2; exit 1"))
    assert guard.expect(Ended) == Ended(number, 1, "no such port")


def start_and_wait(guard, script):
    """Start a script and wait until its child sleeps. Return the request number and the process id."""
    marker = guard.record.with_name(str(uuid.uuid4()))
    number = start(guard, shell(f"echo $$ >{marker}; {script}"))
    wait_until(lambda: marker.exists() and marker.read_text().endswith("\n"), TIMEOUT, "pid written")
    pid = int(marker.read_text())
    wait_until(lambda: child_sleeps(pid), TIMEOUT, "it runs")
    return number, pid


def child_sleeps(pid):
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return children and Path(f"/proc/{children[0]}/comm").read_text() == "sleep\n"


def test_program_gets_time_to_handle_sigterm(guard, tmp_path):
    bye = tmp_path / "bye"
    start_and_wait(guard, f"trap 'echo >{bye}; exit 0' TERM; sleep 1000 & wait")
    guard.call(Stop, "web", TIMEOUT, answer=Stopped)
    assert bye.exists()


def test_cleanup_commands_run_while_systemd_removes_empty_cgroups(guard, tmp_path):
    """systemd removes the empty cgroups of the executive's unit after the executive has died."""
    files = [tmp_path / str(number) for number in range(20)]
    for file in files:
        guard.call(Run, file.name, ["touch", str(file)], {}, ["rm", str(file)], TIMEOUT, answer=Ran)
    place = json.loads(guard.record.read_text())["groups"]
    guard.socket.shutdown(socket.SHUT_RDWR)
    while guard.process.poll() is None:
        with suppress(OSError):
            for one in os.scandir(place):
                with suppress(OSError):
                    os.rmdir(one.path)
    assert not any(file.exists() for file in files)


def test_output_flood_does_not_delay_other_requests(guard, tmp_path):
    go = tmp_path / "go"
    number = start(guard, shell(f"yes all work & sleep 0.5; {awaits(go)}; kill $!; exit 1"), "noisy")
    began = time.monotonic()
    for _ in range(10):
        assert run(guard, "echo here").output == "here"
    assert time.monotonic() - began < TIMEOUT / 2
    go.touch()
    ended = guard.expect(Ended)
    assert ended.number == number
    assert set(ended.output.splitlines()) <= {"all work", "Terminated"}
    assert len(ended.output) <= OUTPUT_MAX
    status = Path(f"/proc/{guard.pid}/status").read_text()
    assert int(status.partition("VmHWM:")[2].split()[0]) < 40_000, "kB of memory"


def test_invalid_utf8_in_output_is_replaced(guard):
    assert run(guard, r"printf '\377\000\001'").output == "\ufffd\0\1"


def test_program_inherits_no_process_state_from_the_executive(guard):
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
    answer = guard.call(Run, "web", [sys.executable, "-SEc", show], env, [], TIMEOUT, answer=Ran)
    words = answer.output
    # The fourth descriptor is the one that reads the directory.
    assert words.startswith("0 0 0 ['0', '1', '2', '3'] / [] True 0 True"), answer
    assert "NOTIFY_SOCKET" not in words


def test_all_programs_are_killed_when_the_executive_exits(guard):
    pids = [start_and_wait(guard, "trap '' TERM; setsid sleep 1000 & wait")[1]]
    pids.append(background(guard, "setsid sleep 1000"))
    guard.close()
    assert not any(map(alive, pids))


def test_all_programs_are_killed_when_the_lease_expires(guard):
    guard.send(Lease(soon(60)))
    _, pid = start_and_wait(guard, "trap '' TERM; sleep 1000 & wait")
    guard.send(Lease(soon(0.2)))
    assert guard.expect(Clean) == Clean("the lease expired")
    assert not alive(pid)


def test_command_receives_its_standard_input(guard):
    """Passwords go to standard input, because every user can read a command line."""
    command = next(guard.numbers)
    words = command, "fence=beta", ["cat"], {}, [], TIMEOUT
    guard.send(Run(*words, keeps=False, leased=False, input="ip=192.0.2.1\npassword=\u00e4\n"))
    assert guard.expect(Ran) == Ran(command, 0, False, "ip=192.0.2.1\npassword=\u00e4")


def test_watched_process_is_reported_with_its_status(guard):
    pid = background(guard, "setsid sleep 1000")
    first, second = guard.request(Watch, "other", pid, 0), guard.request(Watch, "other", pid, 0)
    guard.send(Unwatch(first))
    assert run(guard, "true").status == 0
    os.kill(pid, signal.SIGTERM)
    assert guard.expect(Ended) == Ended(second, -signal.SIGTERM, "")
    number = guard.request(Watch, "other", pid, 0)
    assert guard.expect(Ended) == Ended(number, UNKNOWN_STATUS, f"process {pid}: No such process")


def test_watch_covers_descendants_only_on_request(guard):
    shown = subprocess.Popen(shell("sleep 1000 & wait; exec sleep 1000"))
    wait_until(lambda: child_sleeps(shown.pid), TIMEOUT, "it has a child")
    child = int(Path(f"/proc/{shown.pid}/task/{shown.pid}/children").read_text())
    alone = guard.request(Watch, "other", shown.pid, 0)
    number = guard.request(Watch, "other", shown.pid, -1)
    assert run(guard, "true").status == 0
    os.kill(child, signal.SIGKILL)
    assert guard.expect(Ended) == Ended(number, UNKNOWN_STATUS, f"process {child} exited")
    shown.kill()
    shown.wait(TIMEOUT)
    assert guard.expect(Ended).number == alone


DAEMONISE = "setsid env -i sh -c 'sleep 1000 & echo $! >{marker}; wait' >&- 2>&- &"
"""A script that daemonises a program: new session, no parent, empty environment."""


def daemonise(guard, tmp_path):
    marker = tmp_path / str(uuid.uuid4())
    assert run(guard, DAEMONISE.format(marker=marker), keeps=True).status == 0
    wait_until(lambda: marker.exists() and marker.read_text().endswith("\n"), TIMEOUT, "pid written")
    return int(marker.read_text())


def test_daemonised_process_still_belongs_to_its_component(guard, tmp_path):
    pid = daemonise(guard, tmp_path)
    other = background(guard, "sleep 1000")
    assert guard.call(Stop, "other", TIMEOUT, answer=Stopped).problem == ""
    assert alive(pid)
    assert guard.call(Stop, "web", TIMEOUT, answer=Stopped).problem == ""
    assert not alive(pid)
    assert not alive(other)


def test_process_moved_to_a_login_cgroup_still_belongs_to_its_component(guard, tmp_path):
    """`su -` and `runuser -l` move a process to another cgroup when systemd-logind is running."""
    if any("Cannot create cgroups" in notice for notice in guard.notices):
        pytest.skip("without cgroups it cannot be moved")
    session = Path(next(cgroups.own_cgroup(f"{guard.name}-session")))
    session.mkdir()
    marker = tmp_path / "marker"
    login = f"echo $$ >{session}/cgroup.procs; {DAEMONISE.format(marker=marker)} sleep 0.1"
    other = background(guard, "sleep 1000")
    assert guard.call(Run, "login", shell(login), {}, [], TIMEOUT, answer=Ran).status == 0
    wait_until(lambda: marker.exists() and marker.read_text().endswith("\n"), TIMEOUT, "pid written")
    assert guard.call(Stop, "login", TIMEOUT, answer=Stopped).problem == ""
    assert not alive(int(marker.read_text()))
    assert alive(other)
    cgroups.remove(str(session))


@pytest.mark.parametrize("dies", ["guard", "parent", "executive"])
def test_no_process_survives_the_death_of_guard_parent_or_executive(guard, tmp_path, dies):
    pids = [daemonise(guard, tmp_path), start_and_wait(guard, "sleep 1000 & wait")[1]]
    if dies == "executive":
        guard.socket.shutdown(socket.SHUT_RDWR)
    else:
        os.kill(guard.pid if dies == "guard" else guard.process.pid, signal.SIGKILL)
    wait_until(lambda: not any(map(alive, pids)), TIMEOUT, "all have ended")


@pytest.mark.tier("all")
@pytest.mark.alone
def test_mass_start_does_not_delay_lease_replies_and_stops_within_seconds(guard):
    word = str(uuid.uuid4())
    many = 300
    for number in range(many):
        guard.request(Start, f"web{number}", shell(f"sleep 1000; : {word}"), {}, [])
    guard.send(Lease(soon(3600)))
    started = 0
    while not isinstance(report := decode_report(guard.lines.readline()), Alive) or not started:
        started += isinstance(report, Started)
    assert started < many / 2
    while started < many:
        assert guard.expect(Started).problem == ""
        started += 1
    began = time.monotonic()
    guard.close()
    assert time.monotonic() - began < TIMEOUT / 4


def test_processes_end_when_guard_and_parent_are_killed_together(guard):
    pids = background(guard, "setsid sleep 1000"), start_and_wait(guard, "sleep 1000 & wait")[1]
    guard.kill()
    wait_until(lambda: not any(map(alive, pids)), TIMEOUT, "the shims have killed them")
    GuardClient(guard.name, guard.record).close()
    assert not guard.record.exists()


def shim_of(pid):
    """Return the program's shim, which gets its name only after it has forked the program."""

    def search(ancestor=pid):
        while ancestor and Path(f"/proc/{ancestor}/comm").read_text() != "aisexec-shim\n":
            ancestor = parent_of(ancestor)
        return ancestor

    return wait_until(search, TIMEOUT, "the shim runs")


def test_next_guard_is_clean_only_when_the_earlier_guards_processes_are_gone(guard, tmp_path):
    pid = daemonise(guard, tmp_path)
    shim = shim_of(pid)
    os.kill(shim, signal.SIGSTOP)
    guard.kill()
    was_alive = []
    resume = threading.Timer(0.5, lambda: (was_alive.append(alive(shim)), os.kill(shim, signal.SIGCONT)))
    resume.start()
    following = GuardClient(guard.name, guard.record)
    assert (was_alive, alive(pid), alive(shim)) == ([True], False, False)
    following.close()


def test_killed_shim_takes_only_its_own_processes_with_it(guard, tmp_path):
    other = daemonise(guard, tmp_path)
    number, pid = start_and_wait(guard, "setsid sleep 1000 & wait")
    child = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
    os.kill(shim_of(pid), signal.SIGKILL)
    assert guard.expect(Ended)[:2] == (number, -signal.SIGKILL)
    wait_until(lambda: not alive(child), TIMEOUT, "the orphan is killed")
    assert alive(other)


def test_process_that_has_copied_a_services_environment_survives_the_next_guard(guard):
    """tmux and at(1) start such processes."""
    env = dict(line.split("=", 1) for line in run(guard, "env").output.splitlines())
    with subprocess.Popen(["sleep", "1000"], env=env) as bystander:
        guard.kill()
        GuardClient(guard.name, guard.record).close()
        assert bystander.poll() is None
        bystander.kill()


def test_process_of_another_pid_namespace_is_never_signalled_as_pid_0(tmp_path):
    """A cgroup lists it as 0, and kill(0) would hit the guard's own process group."""
    (tmp_path / "cgroup.procs").write_text("0\n")
    script = f"from aisexec_guard.kernel import cgroups; cgroups.kill({str(tmp_path)!r})"
    assert subprocess.run([sys.executable, "-c", script], start_new_session=True).returncode == 0


def test_parent_passes_on_a_signal_that_arrives_just_after_its_fork(tmp_path):
    script = f"""if True:
        import os, signal, time
        from aisexec_guard.main import _fork_from_parent
        os.register_at_fork(after_in_parent=lambda: os.kill(os.getpid(), signal.SIGTERM))
        _fork_from_parent(0, "test", {str(tmp_path / "record")!r})
        time.sleep({TIMEOUT})
    """
    assert subprocess.run([sys.executable, "-c", script], stdin=subprocess.DEVNULL).returncode == 1


def test_malformed_requests_are_reported_and_ignored(guard):
    guard.socket.sendall(b'\n{"do": "Run"}\n[]\n"x"\n{"do": "Nothing", "number": 1}\n')
    assert run(guard, "true").status == 0
    assert len([notice for notice in guard.notices if "does not understand" in notice]) == 5


def test_remove_cgroup_leaves_ordinary_directories_alone(tmp_path):
    (tmp_path / "empty").mkdir()
    cgroups.remove(str(tmp_path))
    assert (tmp_path / "empty").exists()


def test_cleanup_command_runs_last_even_if_an_earlier_command_has_recorded_it(guard):
    prepare = Run(1, "disk", ["true"], {}, ["true"], TIMEOUT)
    for request in (prepare, prepare._replace(last=True), prepare._replace(last=True)):
        guard.send(request)
        guard.expect(Ran)
    assert [one["is_last"] for one in json.loads(guard.record.read_text())["resources"]] == [True]


def test_process_that_has_inherited_a_guard_is_not_taken_for_its_parent(guard, tmp_path):
    """The daemon sends that parent SIGQUIT, on which systemd freezes, and waits for it to exit."""
    stopping, go = tmp_path / "stopping", tmp_path / "go"
    guard.call(Run, "db", ["true"], {}, shell(f"touch {stopping}; {awaits(go)}"), TIMEOUT, answer=Ran)
    pid = guard.pid
    guard.process.kill()
    guard.process.wait(TIMEOUT)
    try:
        wait_until(stopping.exists, TIMEOUT, "the guard stops everything")
        assert find_guard(guard.record) is None
    finally:
        go.touch()
        wait_until(lambda: not alive(pid), TIMEOUT, "the guard has exited")


def executable(path, content):
    path.write_bytes(content)
    path.chmod(0o755)
    return str(path)


def test_script_without_interpreter_line_runs_in_the_shell(guard, tmp_path):
    script = executable(tmp_path / "check", b'echo "$1"; exit 3\n')
    for program in (script, "check"):
        ran = guard.call(Run, "web", [program, "a  b"], {"PATH": str(tmp_path)}, [], TIMEOUT, answer=Ran)
        assert (ran.status, ran.output) == (3, "a  b")


def test_damaged_file_or_agent_without_interpreter_line_does_not_succeed(guard, tmp_path):
    for component, env, content in [
        ("web", {}, b""),
        ("web", {}, b"\0" * 100),
        ("web", {"OCF_RESOURCE_INSTANCE": "web"}, b"exit 0\n"),
        ("fence=beta", {}, b"exit 0\n"),
    ]:
        program = executable(tmp_path / "program", content)
        ran = guard.call(Run, component, [program], env, [], TIMEOUT, answer=Ran)
        assert ran.output == f"{program} cannot be started: Exec format error"


def test_hook_without_interpreter_line_runs_in_the_shell(tmp_path):
    hook = executable(tmp_path / "hook", b'echo "$1"\n')
    request = json.dumps(Notification([hook, "MASTER"], env={}, user="", timeout=TIMEOUT)._asdict())
    assert subprocess.check_output(launch("notifier"), input=request, text=True) == "MASTER\n"
