"""The start raises the weights of the daemon's own scheduling groups, and no others, and restores them."""

import os
import signal
import subprocess
import sys

import pytest

from aisexec.host import early_priority
from aisexec.host.early_priority import raise_weights, restore_weights

UNIT = "corosync.service"
V2 = f"0::/system.slice/{UNIT}\n", f"system.slice/{UNIT}/cpu.weight"
V1 = f"3:cpuset:/\n2:cpu,cpuacct:/system.slice/{UNIT}\n0::/other\n", f"cpu/system.slice/{UNIT}/cpu.shares"


def make_files(directory, version, weight):
    """Stand in for /proc/self and /sys/fs/cgroup, and return the file of the cgroup's weight."""
    (directory / "autogroup").write_text("/autogroup-7 nice 3\n")
    (directory / "cgroup").write_text(version[0])
    file = directory / version[1]
    file.parent.mkdir(parents=True)
    file.write_text(f"{weight}\n")
    return file


def last_word(file):
    return file.read_text().split()[-1]


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(early_priority, "PROC", str(tmp_path))
    monkeypatch.setattr(early_priority, "CGROUPS", str(tmp_path))
    monkeypatch.setattr(os, "getsid", lambda pid: os.getpid())
    monkeypatch.setattr(os, "getpriority", lambda which, who: -20)
    yield tmp_path
    restore_weights()


@pytest.mark.parametrize(
    ("version", "before", "during", "after"),
    [
        (V2, "100", "8667", "100"),
        (V1, "1024", "88750", "1024"),
        (V2, "8667", "8667", "100"),
        (V2, "50", "50", "50"),
        (V2, "10000", "10000", "10000"),
    ],
    ids=["v2", "v1", "left by a killed daemon", "lowered by the operator", "raised by the operator"],
)
def test_weights_are_raised_only_during_the_start(host, version, before, during, after):
    files = make_files(host, version, before), host / "autogroup"
    raise_weights(UNIT)
    assert list(map(last_word, files)) == [during, "-20"]
    restore_weights()
    assert list(map(last_word, files)) == [after, "3"]


def test_weight_that_is_set_during_the_start_stays(host):
    weight = make_files(host, V2, 100)
    raise_weights(UNIT)
    weight.write_text("300\n")
    restore_weights()
    assert last_word(weight) == "300"


@pytest.mark.parametrize("unit", ["", "other.service"])
def test_groups_of_a_shell_are_not_raised(host, monkeypatch, unit):
    weight = make_files(host, V2, 100)
    monkeypatch.setattr(os, "getsid", lambda pid: os.getppid())
    raise_weights(unit)
    assert (last_word(weight), last_word(host / "autogroup")) == ("100", "3")


def test_session_that_the_daemon_will_leave_is_not_raised(host):
    make_files(host, V2, 100)
    raise_weights(UNIT, keeps_session=False)
    assert last_word(host / "autogroup") == "3"


def test_cgroup_is_not_raised_unless_the_daemon_outranks_its_services(host, monkeypatch):
    weight = make_files(host, V2, 100)
    monkeypatch.setattr(os, "getpriority", lambda which, who: 0)
    raise_weights(UNIT)
    assert last_word(weight) == "100"


def test_nothing_is_written_without_autogroup_and_the_cpu_controller(host):
    make_files(host, V2, 100).unlink()
    (host / "autogroup").unlink()
    raise_weights(UNIT)
    assert [path.name for path in host.rglob("*") if path.is_file()] == ["cgroup"]


def test_start_continues_if_the_kernel_refuses(host, monkeypatch):
    def refuse(path, value):
        refused.append(os.path.basename(path))
        raise PermissionError

    refused = []
    make_files(host, V2, 100)
    monkeypatch.setattr(early_priority, "_write", refuse)
    raise_weights(UNIT)
    restore_weights()
    assert refused == ["autogroup", "cpu.weight"]


FAILING_START = """
import os, sys
from aisexec import checking, main
from aisexec.host import early_priority
early_priority.PROC = early_priority.CGROUPS = sys.argv[1]
os.getpriority, os.setpriority = lambda *_: -20, lambda *_: None

def configuration_to_start(options):
    print(open(sys.argv[2]).read(), flush=True)
    return {failure}

checking.configuration_to_start = configuration_to_start
main.main(["-f"])
"""


@pytest.mark.tier("test")
@pytest.mark.parametrize(
    "failure", ["main.ExitCode.FAILURE", "1 / 0", f"os.kill(os.getpid(), {signal.SIGTERM:d})"]
)
def test_failed_start_restores_the_weight(tmp_path, failure):
    weight = make_files(tmp_path, V2, 100)
    command = [sys.executable, "-c", FAILING_START.format(failure=failure), tmp_path, weight]
    environment = {**os.environ, "AISEXEC_UNIT": UNIT}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, last_word(weight)) == ("8667\n", "100"), done.stderr
