"""Tests of waiting for the network while the machine boots."""

from __future__ import annotations

import pytest

from aisexec.host.boot import BOOT_TIME, Boot

pytestmark = pytest.mark.tier("test")


def test_waiting_ends_at_boot_time_limit(capsys: pytest.CaptureFixture[str]) -> None:
    now = [BOOT_TIME - 3.5]

    def sleep(seconds: float) -> None:
        now[0] += seconds

    boot = Boot(lambda: now[0], sleep)
    waits = 0
    while boot.wait(["corosync.conf:8: cannot resolve node2"]):
        waits += 1
    assert waits == 4
    output = capsys.readouterr().err
    assert output.count("cannot resolve node2") == output.count("s for the network") == 1


def test_no_waiting_long_after_boot(capsys: pytest.CaptureFixture[str]) -> None:
    assert not Boot(lambda: BOOT_TIME + 1, lambda seconds: None).wait(["wrong"])
    assert capsys.readouterr().err == ""
