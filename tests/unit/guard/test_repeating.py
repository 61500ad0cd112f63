"""Resident checks: their loop, their output, and a real guard that times them."""

import os
import signal
import sys
import uuid
from unittest.mock import Mock

import pytest

from aisexec_guard import repeating
from aisexec_guard.kernel.output import Output
from aisexec_guard.launch import launch
from aisexec_guard.protocol import Lease, Ran, Recalled, Run, Upgrade
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, processes_with, soon

ENV = {repeating.FAILURE: "", repeating.EVERY: "0.125", repeating.TIMEOUT: "2", repeating.RESIDENT: "1"}


@pytest.mark.parametrize(
    ("results", "problem", "announced"),
    [
        (["ill"], "ill", 0),
        (["", "", "ill"], "ill", 2),
        (["", ImportError], "", 1),
        ([""] * 99, "", 16),
    ],
)
def test_check_announces_each_test_until_it_has_news(results, problem, announced, monkeypatch, capfd):
    slept = []
    clock = Mock(sleep=slept.append, monotonic=lambda: sum(slept), clock_gettime=lambda _: sum(slept))
    monkeypatch.setattr(repeating, "time", clock)
    monkeypatch.setattr(repeating, "LIFETIME", 2)
    for name, value in ENV.items():
        monkeypatch.setenv(name, value)
    assert repeating.repeat(Mock(side_effect=results)) == problem
    times = [int(line.split()[-1]) for line in capfd.readouterr().out.splitlines()]
    assert times == [125 * (test + 1) for test in range(announced)]


def test_announcement_is_no_output_and_no_secret_hides_it():
    output, writer = Output.open(Mock(), secrets=["1234"])
    output.is_resident = True
    os.write(writer, repeating.NEXT_TEST + b"1000\n" + repeating.NEXT_TEST + b"123400\nill\n")
    os.close(writer)
    assert (output.text(), output.next_test_at) == ("ill", 123.4)
    output.close()
    assert Output.resume(Mock(), -1, output.snapshot()).next_test_at == 123.4
    assert not Output.resume(Mock(), -1, output.snapshot()[:6]).is_resident  # as from release 1.9.0


@pytest.mark.tier("all")
def test_check_outlasts_its_timeout_and_an_upgrade_until_it_hangs(tmp_path):
    tests = tmp_path / "tests"
    tests.touch()
    code = "import sys; from aisexec_guard.repeating import repeat; log = open(sys.argv[1], 'wb', 0)\n"
    argv = [sys.executable, "-c", code + "repeat(lambda: log.write(b'.') and '')", str(tests)]
    guard = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    try:
        number = guard.request(Run, "node_check=own", argv, ENV, [], 2.0, False, False)
        wait_until(tests.read_text, TIMEOUT, "the check runs")
        guard.send(Upgrade(launch("main"), "9.0", "another"))
        guard.send(Lease(soon(3600)))
        guard.expect(Recalled)
        enough = tests.stat().st_size + 36
        wait_until(lambda: tests.stat().st_size > enough, TIMEOUT, "two timeouts have passed")
        (pid,) = processes_with(str(tests))
        os.kill(pid, signal.SIGSTOP)
        assert guard.expect(Ran) == Ran(number, -signal.SIGKILL, True, "")
    finally:
        guard.close()
