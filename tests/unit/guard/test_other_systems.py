"""Tests that the product depends neither on how Python was built, nor on a new kernel or one architecture."""

import ast
import errno
import os
import re
import signal
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

from aisexec_guard import _linux
from aisexec_guard.kernel import handles
from aisexec_guard.kernel.handles import ProcessHandle
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.watches import Watches
from aisexec_guard.protocol import HUNG_BEFORE_EXEC, Ended, Ran, Run, Start, Started, StartTimeout, Watch
from tests.harness import abilities
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive

ROOT = Path(__file__).parents[3]
SOURCES = [
    path for top in ("aisexec", "guard", "ipc", "libais", "tools") for path in (ROOT / top).rglob("*.py")
]

NEWER_THAN_THE_OLDEST_GLIBC = re.compile(
    r"\b(os\.(closerange|memfd_create|MFD_\w+|pidfd_\w+|P_PIDFD|getrandom|GRND_\w+|copy_file_range|O_TMPFILE"
    r"|RWF_\w+|statx|setns|unshare|CLONE_\w+|timerfd_\w+|SCHED_DEADLINE)"
    r"|signal\.pidfd_send_signal|fcntl\.(F_OFD_\w+|F_\w+_SEALS|F_SEAL_\w+|FICLONE\w*)|select\.EPOLLEXCLUSIVE"
    r"|time\.CLOCK_TAI|mmap\.MADV_(FREE|POPULATE_\w+)|socket\.(AF_VSOCK|IPPROTO_MPTCP|TCP_NOTSENT_LOWAT"
    r"|IP_BIND_ADDRESS_NO_PORT|SO_BINDTOIFINDEX|SO_INCOMING_\w+))\b(?! would)"
)
"""What CPython lacks, or imitates too slowly, if it was built for glibc 2.17, as conda-forge's is."""


@pytest.mark.tier("ci")
def test_product_uses_nothing_that_depends_on_the_headers_of_pythons_build():
    found = [(path.name, NEWER_THAN_THE_OLDEST_GLIBC.search(path.read_text())) for path in SOURCES]
    assert [(name, match[0]) for name, match in found if match] == []


def test_no_ioctl_or_system_call_has_a_number_of_its_own():
    literals = []
    for path in SOURCES:
        text = path.read_text()
        if "ioctl" in text or "syscall" in text:
            literals += re.findall(r"ioctl\(.*, 0x\w+|syscall\(", text)
            numbers = {
                ast.unparse(getattr(node, "target", None) or node.targets[0])
                for node in ast.parse(text).body
                if isinstance(node, ast.Assign | ast.AnnAssign) and isinstance(node.value, ast.Constant)
            }
            literals += [name for name in numbers if re.search(rf"ioctl\([^,]+, {name}\b", text)]
    assert literals == []


@pytest.mark.tier("ci")
def test_ioctl_numbers_follow_the_headers_of_ppc64el(tmp_path):
    """The module's C declarations are compiled here, with that architecture's kernel headers."""
    headers = Path("/usr/powerpc64le-linux-gnu/include")
    if not (headers / "asm/ioctl.h").exists():
        pytest.skip("needs the package linux-libc-dev-ppc64el-cross")
    expected = {
        "WDIOC_GETSUPPORT": 0x40285700,
        "WDIOC_SETOPTIONS": 0x40045704,
        "WDIOC_KEEPALIVE": 0x40045705,
        "WDIOC_SETTIMEOUT": 0xC0045706,
        "WDIOC_GETTIMEOUT": 0x40045707,
    }
    source = (ROOT / "guard/_linux.pyx").read_text()
    checks = [f'_Static_assert({name} == {value:#x}, "{name}");' for name, value in expected.items()]
    (tmp_path / "check.c").write_text("\n".join(["#define _GNU_SOURCE", source.split('"""')[3], *checks]))
    command = ["gcc", "-fsyntax-only", "-D__powerpc64__", f"-I{headers}", tmp_path / "check.c"]
    subprocess.run(command, check=True, timeout=TIMEOUT)
    for name in expected:
        assert f'c_{name} "{name}"' in source
        assert f"\n{name} = c_{name}\n" in source


CLOSING = """
import errno, os, resource, sys
from aisexec_guard.kernel import child

def refuse(first, last):
    raise OSError(errno.ENOSYS, "")

if sys.argv[1] == "old":
    child.close_range = refuse
for fd in (3, 4, 5, 6, 900):
    os.dup2(0, fd)
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
child.close_descriptors(int(sys.argv[2]))
print(*(fd for fd in range(1000) if os.path.lexists(f"/proc/self/fd/{fd}")))
"""


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("keep", ["3", "5"])
@pytest.mark.parametrize("kernel", ["old", "new"])
def test_descriptors_are_closed_with_and_without_close_range(kernel, keep):
    command = [sys.executable, "-c", CLOSING, kernel, keep]
    output = subprocess.check_output(command, stdin=subprocess.DEVNULL, text=True, timeout=TIMEOUT)
    assert output.split() == ["0", "1", "2", keep]


def test_memory_file_is_not_inherited():
    with open(_linux.memfd_create(b"secret"), "rb") as file:
        assert not os.get_inheritable(file.fileno())


@pytest.fixture(params=[0, errno.ENOSYS, errno.EPERM], ids=["pidfd", "old kernel", "seccomp"])
def other(request, monkeypatch):
    """Provide the id of a process that is not a child of this one, on a kernel with or without pidfds."""

    def refuse(pid):
        raise OSError(request.param, os.strerror(request.param))

    if request.param:
        monkeypatch.setattr(handles, "pidfd_open", refuse)
    script = "sleep 1000 & echo $!; wait"
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE, process_group=0) as parent:
        yield int(parent.stdout.readline())
        os.killpg(parent.pid, signal.SIGKILL)


def test_handle_signals_a_process_and_notices_its_exit(other):
    handle = ProcessHandle(other)
    assert not handle.has_exited(0.01)
    handle.send_signal(signal.SIGTERM)
    assert handle.has_exited(TIMEOUT)
    wait_until(lambda: not Path(f"/proc/{other}").exists(), TIMEOUT, "it is reaped")
    assert handle.has_exited()
    handle.send_signal(signal.SIGTERM)
    handle.close()
    with pytest.raises(ProcessLookupError):
        ProcessHandle(other)


def test_exit_of_a_watched_process_is_reported(other):
    loop, reports = Loop(), []
    Watches(loop, reports.append, lambda pid: False).add(Watch(7, "web", other, 0))
    loop.call_later(0, lambda: None)
    loop.run_once()
    assert reports == []
    os.kill(other, signal.SIGKILL)
    while not reports:
        loop.run_once()
    assert [(type(one), one.number, one.output) for one in reports] == [(Ended, 7, f"process {other} exited")]


@pytest.fixture
def guard(tmp_path):
    """Provide a guard whose user database never answers: its /etc/passwd is a FIFO without a writer."""
    abilities.require("mounts")
    os.mkfifo(tmp_path / "passwd")
    script = 'mount --bind "$0" /etc/passwd && exec "$@"'
    enter = ["unshare", "--mount", "sh", "-c", script, tmp_path / "passwd"]
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json", enter)
    yield client
    client.close()


def children(guard):
    return list(filter(alive, Path(f"/proc/{guard.pid}/task/{guard.pid}/children").read_text().split()))


@pytest.mark.tier("ci")
def test_step_that_hangs_before_exec_fails_by_its_timeout(guard):
    guard.send(StartTimeout(0.2))
    started = guard.call(Start, "web", ["/bin/true"], {}, [], "nobody", answer=Started)
    assert started.problem == f"/bin/true timed out: {HUNG_BEFORE_EXEC}"
    ran = guard.call(Run, "web", ["/bin/true"], {}, [], 0.2, False, True, "nobody", answer=Ran)
    assert (ran.timed_out, ran.output) == (True, HUNG_BEFORE_EXEC)
    wait_until(lambda: not children(guard), TIMEOUT, "the hung processes are killed")


@pytest.mark.tier("ci")
def test_start_timeout_spares_a_program_that_was_executed(guard):
    guard.send(StartTimeout(2.0))
    assert guard.call(Start, "web", ["sleep", "1000"], {}, [], answer=Started).problem == ""
    ran = guard.call(Run, "web", ["sleep", "1000"], {}, [], 2.1, False, answer=Ran)
    assert (ran.timed_out, ran.output) == (True, "")
    wait_until(lambda: len(children(guard)) == 1, TIMEOUT, "only the program remains")
