"""Tests of daemonising, the lock, systemd notification, scheduling and memory locking, in real processes."""

from __future__ import annotations

import os
import resource
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.host.lock import LOCK_FILE, LockError, NodeLock
from aisexec.host.realtime import OPEN_FILES_WANTED, parse_priority
from aisexec.host.systemd import STOP_TIMEOUT, ExtendedStopTimeout, Notifier
from tests.harness import abilities

pytestmark = pytest.mark.tier("ci")

ROOT = Path(__file__).parents[3]
TIMEOUT = 20.0


def run(script: str, *wrapper: str) -> subprocess.CompletedProcess[str]:
    """Run a Python script that can import the package, and wait for it to exit."""
    return subprocess.run(
        [*wrapper, sys.executable, "-c", textwrap.dedent(script)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )


# Background


@pytest.fixture
def trace(tmp_path: Path) -> Iterator[Path]:
    """A file for the daemon's pid. The daemon is killed after the test."""
    path = tmp_path / "pid"
    yield path
    if path.exists():
        try:
            os.kill(int(path.read_text()), signal.SIGKILL)
        except ProcessLookupError:
            return


DAEMON = """
import os, sys, time
from pathlib import Path
from aisexec.host.daemon import go_to_background
from aisexec.exit_codes import ExitCode
print("before", flush=False)
startup = go_to_background()
Path({trace!r}).write_text(str(os.getpid()))
"""


def test_command_exits_zero_after_daemon_starts(trace: Path) -> None:
    done = run(
        DAEMON.format(trace=str(trace))
        + "print('said', os.umask(0o077) == 0o027, file=sys.stderr); startup.succeeded(); time.sleep(60)"
    )
    # run() returned while the daemon is alive, so the daemon holds none of the command's streams.
    assert (done.returncode, done.stdout, done.stderr) == (0, "before\n", "said True\n")
    pid = int(trace.read_text())
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    parent, session, terminal = int(fields[1]), int(fields[3]), int(fields[4])
    assert session not in (pid, os.getsid(0))
    assert terminal == 0
    assert parent != os.getpid()
    for fd in (0, 1, 2):
        assert os.readlink(f"/proc/{pid}/fd/{fd}") == "/dev/null"


def test_command_exits_with_daemon_status(trace: Path) -> None:
    done = run(
        DAEMON.format(trace=str(trace))
        + "print('port taken', file=sys.stderr); startup.failed(ExitCode.FATAL_ERROR); sys.exit(15)"
    )
    assert (done.returncode, done.stderr) == (15, "port taken\n")


def test_command_detects_daemon_death(trace: Path) -> None:
    done = run(DAEMON.format(trace=str(trace)) + "os.kill(os.getpid(), 9)")
    assert done.returncode == ExitCode.FATAL_ERROR
    assert "exited during start-up" in done.stderr


def test_startup_in_foreground_leaves_streams_open(capfd: pytest.CaptureFixture[str]) -> None:
    from aisexec.host.daemon import Startup

    Startup().succeeded()
    Startup().failed(ExitCode.FATAL_ERROR)
    os.write(1, b"still here\n")
    assert capfd.readouterr().out == "still here\n"


def test_hub_works_after_daemonising(trace: Path) -> None:
    done = run(
        "import gevent; gevent.get_hub(); gevent.sleep(0)\n"
        + DAEMON.format(trace=str(trace))
        + "gevent.get_hub().threadpool.apply(os.getpid); startup.failed(ExitCode.PLOAD); os._exit(0)"
    )
    assert (done.returncode, done.stderr) == (99, "")


# Lock


def test_lock_error_names_holder(tmp_path: Path) -> None:
    lock = NodeLock(str(tmp_path))
    lock.acquire()
    assert (tmp_path / LOCK_FILE).read_text() == f"{os.getpid()}\n"
    done = run(
        f"""
        import sys
        from aisexec.host.lock import LockError, NodeLock
        try:
            NodeLock({str(tmp_path)!r}).acquire()
        except LockError as error:
            print(error.text)
            sys.exit(error.exit_code)
        """
    )
    assert done.returncode == ExitCode.ALREADY_RUNNING
    assert f"process {os.getpid()} ({' '.join(sys.orig_argv)})" in done.stdout
    assert (tmp_path / LOCK_FILE).read_text() == f"{os.getpid()}\n"
    lock.release()
    lock.release()
    again = NodeLock(str(tmp_path))
    again.acquire()
    again.release()


def test_killed_holder_releases_lock(tmp_path: Path) -> None:
    done = run(
        f"""
        import os
        from aisexec.host.lock import NodeLock
        NodeLock({str(tmp_path)!r}).acquire()
        os.kill(os.getpid(), 9)
        """
    )
    assert done.returncode == -signal.SIGKILL
    lock = NodeLock(str(tmp_path))
    lock.acquire()
    assert (tmp_path / LOCK_FILE).read_text() == f"{os.getpid()}\n"
    lock.release()


def test_children_do_not_inherit_lock(tmp_path: Path) -> None:
    lock = NodeLock(str(tmp_path))
    lock.acquire()
    with subprocess.Popen(["sleep", "60"], close_fds=False) as child:
        try:
            lock.release()
            again = NodeLock(str(tmp_path))
            again.acquire()
            assert child.poll() is None
            assert Path(again.path).read_text() == f"{os.getpid()}\n"
            again.release()
        finally:
            child.kill()


def test_lock_in_missing_directory_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(LockError, match="Cannot take the lock") as caught:
        NodeLock(str(tmp_path / "none")).acquire()
    assert caught.value.exit_code == ExitCode.ACQUIRE_LOCK


# Service manager


@pytest.mark.parametrize("abstract", [False, True])
def test_notifier_sends_systemd_messages(tmp_path: Path, abstract: bool) -> None:
    name = f"@aisexec-test-{os.getpid()}" if abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(name.replace("@", "\0"))
        manager.settimeout(5)
        environment = {"NOTIFY_SOCKET": name, "HOME": "/"}
        notifier = Notifier(environment)
        assert environment == {"HOME": "/"}
        assert notifier.wanted
        assert notifier.status("gathering\nmembers")
        assert manager.recv(1000) == b"STATUS=gathering members"
        assert notifier.ready("3 members")
        assert manager.recv(1000) == f"READY=1\nSTATUS=3 members\nMAINPID={os.getpid()}".encode()
        assert notifier.extend_timeout(30)
        assert manager.recv(1000) == b"EXTEND_TIMEOUT_USEC=30000000"
        assert notifier.stopping("asked to")
        assert manager.recv(1000) == b"STOPPING=1\nSTATUS=asked to"


def test_ready_is_sent_with_first_membership(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(5)
        notifier = Notifier({"NOTIFY_SOCKET": str(tmp_path / "notify")})
        assert notifier.synchronised("members 1")
        assert manager.recv(1000).startswith(b"READY=1\nSTATUS=members 1\n")
        assert notifier.synchronised("members 1 2")
        assert manager.recv(1000) == b"STATUS=members 1 2"


def test_notifier_without_service_manager_does_nothing(tmp_path: Path) -> None:
    assert not Notifier({}).wanted
    assert Notifier({}).ready("x")
    assert not Notifier({"NOTIFY_SOCKET": str(tmp_path / "none")}).ready("x")


def test_notifier_does_not_block_on_full_socket(tmp_path: Path) -> None:
    name = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(name)
        notifier = Notifier({"NOTIFY_SOCKET": name})
        deadline = time.monotonic() + TIMEOUT
        while notifier.status("x" * 1000):
            assert time.monotonic() < deadline


# Scheduling and memory

REPORT = """
import os, sys
sys.path.insert(0, '.')
import gevent, gevent.hub, configobj, argparse, logging
from aisexec.net import transports
from aisexec.host import daemon
from aisexec.host import lock
from aisexec.host import realtime
from aisexec.host import state
from aisexec.host import systemd
lines = []
log = lambda priority, text: lines.append((priority, text))
def memory(key):
    for line in open('/proc/self/status'):
        if line.startswith(key + ':'):
            return int(line.split()[1])
"""


@pytest.mark.needs("priority")
def test_real_time_scheduling_is_not_inherited() -> None:
    done = run(
        REPORT
        + """
realtime.apply_scheduling(realtime.Scheduling(move_to_root_cgroup="no"), log)
policy = os.sched_getscheduler(0)
print(policy & ~os.SCHED_RESET_ON_FORK == os.SCHED_RR, os.sched_getparam(0).sched_priority, lines, flush=True)
os.execvp("sh", ["sh", "-c", "chrt -p $$; sh -c 'chrt -p $$' || true"])
"""
    )
    first, *rest = done.stdout.splitlines()
    assert first == "True 99 []", done
    policies = [line for line in rest if "policy" in line]
    assert "SCHED_RR" in policies[0]
    assert "SCHED_OTHER" in policies[1]


@pytest.mark.needs("priority")
def test_nice_value_is_applied_without_real_time() -> None:
    done = run(
        REPORT
        + """
realtime.apply_scheduling(realtime.Scheduling(realtime=False, nice=-7, move_to_root_cgroup="no"), log)
print(os.sched_getscheduler(0) == os.SCHED_OTHER, os.getpriority(os.PRIO_PROCESS, 0), lines)
"""
    )
    assert done.stdout == "True -7 []\n", done


@pytest.mark.needs("locked memory")
def test_memory_is_locked_and_stays_small() -> None:
    done = run(
        REPORT
        + """
import mmap
print(realtime.lock_memory(log), lines)
print(memory('VmLck') > 10000)
rings = [mmap.mmap(-1, 8 << 20) for _ in range(10)]
gevent.get_hub().threadpool.apply(os.getpid)
print(memory('VmRSS'))
"""
    )
    first, second, resident = done.stdout.splitlines()
    assert (first, second) == ("True []", "True")
    # The 80 MB of untouched mappings must not become resident.
    assert int(resident) < 45_000


@pytest.mark.needs("locked memory")
def test_locking_reads_in_mapped_files_but_no_reserve(tmp_path) -> None:
    (tmp_path / "code").write_bytes(bytes(20 << 20))
    done = run(
        REPORT
        + f"""
import mmap
reserve = mmap.mmap(-1, 80 << 20, flags=mmap.MAP_PRIVATE)
code = mmap.mmap(os.open({str(tmp_path / "code")!r}, os.O_RDONLY), 0, prot=mmap.PROT_READ)
before = memory('VmRSS')
realtime.lock_memory(log)
print(memory('VmRSS') - before)
"""
    )
    assert 19_000 < int(done.stdout) < 60_000, done


@pytest.mark.needs("namespaces")
def test_root_of_a_user_namespace_does_not_lock_memory_under_a_limit() -> None:
    hard = resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]
    limit = 160 << 20 if hard == resource.RLIM_INFINITY else hard
    script = REPORT + "print(realtime.lock_memory(log), memory('VmLck'), lines)"
    done = run(script, "prlimit", f"--memlock={limit}", "unshare", "--map-root-user")
    assert done.stdout.startswith("False 0 "), done
    assert "not locking memory" in done.stdout


def test_missing_privileges_only_cause_warnings() -> None:
    drop = "os.setgroups([]); os.setgid(65534); os.setuid(65534)" if abilities.has("other users") else ""
    done = run(
        REPORT
        + f"""
import resource
resource.setrlimit(resource.RLIMIT_MEMLOCK, (65536, 65536))
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 200))
{drop}
realtime.apply_scheduling(realtime.Scheduling(), log)
print(realtime.lock_memory(log))
print(realtime.raise_open_files(log), resource.getrlimit(resource.RLIMIT_NOFILE))
for priority, text in lines:
    if priority <= 4: print(text)
"""
    )
    locked, files, *warnings = done.stdout.splitlines()
    assert (locked, files) == ("False", "200 (200, 200)"), done
    for part in ("SCHED_RR at priority 99", "set priority -20", "RLIMIT_MEMLOCK", "RLIMIT_NOFILE is 200"):
        assert [part in text for text in warnings].count(True) == 1, (part, warnings)


def test_open_files_are_raised_within_the_hard_limit() -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if hard != resource.RLIM_INFINITY and hard < OPEN_FILES_WANTED:
        pytest.skip(f"the hard limit of open files is {hard} here")
    done = run(
        REPORT
        + """
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
print(realtime.raise_open_files(log), resource.getrlimit(resource.RLIMIT_NOFILE), lines)
"""
    )
    assert done.stdout == f"{OPEN_FILES_WANTED} {(OPEN_FILES_WANTED, hard)} []\n", done


@pytest.mark.parametrize(("text", "nice"), [("max", -20), ("min", 19), ("5", 5), ("-3", -3)])
def test_parse_priority(text: str, nice: int) -> None:
    assert parse_priority(text) == nice


def test_invalid_priority_is_rejected() -> None:
    with pytest.raises(ValueError, match="high is invalid"):
        parse_priority("high")


def test_extended_stop_timeout_has_a_drop_in_only_while_it_exceeds_that_of_the_unit(tmp_path, monkeypatch):
    unit = (Path(__file__).parents[3] / "etc/corosync.service").read_text()
    assert f"TimeoutStopSec={STOP_TIMEOUT:g}\n" in unit
    monkeypatch.setenv("AISEXEC_UNIT", "corosync.service")
    timeout = ExtendedStopTimeout(tmp_path)
    timeout.set(STOP_TIMEOUT)
    assert not list(tmp_path.iterdir())
    timeout.set(130.2)
    (drop_in,) = tmp_path.glob("corosync.service.d/*")
    assert drop_in.read_text().endswith("[Service]\nTimeoutStopSec=130\n")
    ExtendedStopTimeout(tmp_path)  # the next daemon
    assert not list(tmp_path.iterdir())
