"""Tests corosync-objctl against a real daemon."""

from __future__ import annotations

import subprocess
import sys

import pytest

from aisexec_tools.corosync import objctl
from tests.harness.cluster import Cluster
from tests.harness.node import TIMEOUT

OBJCTL = [sys.executable, "-m", "aisexec_tools.corosync.objctl"]


def test_objects_are_written_printed_tracked_and_deleted(ring: Cluster) -> None:
    node = ring[1]

    def run(*arguments: str) -> list[str]:
        return node.run([*OBJCTL, *arguments]).splitlines()

    def refusal(*arguments: str) -> str:
        program = node.popen([*OBJCTL, *arguments], stderr=subprocess.STDOUT)
        output, _ = program.communicate(timeout=TIMEOUT)
        assert program.returncode == 1
        return output

    node.run([sys.executable, "-m", "aisexec_tools.corosync.cmapctl", "-s", "shop.limit", "u8", "1"])
    tracker = node.popen([*OBJCTL, "-t", "shop"], stdin=subprocess.PIPE)
    assert tracker.stdout is not None
    assert "to finish" in tracker.stdout.readline()

    run("-c", "shop")
    run("-w", "shopping.list=long", "shop.limit=20", "shop.rule=a=b")
    assert [tracker.stdout.readline() for _ in range(2)] == [
        "modify> shop.limit=20\n",
        "create> shop.rule=a=b\n",
    ]
    assert run("shop") == ["shop.limit=20", "shop.rule=a=b"]
    assert "not valid u8" in refusal("-w", "shop.limit=300")
    assert "Write KEY=VALUE" in refusal("-w", "shop.limit")
    assert "no such key" in refusal("-d", "")
    run("-d", "shop.rule=a=b")
    assert run("shop.limit", "shop.rule") == ["shop.limit=20"]
    run("-d", "shop")
    assert [line for line in run("-a") if line.startswith("shop")] == ["shopping.list=long"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [(["-x"], "invalid option"), (["-w"], "needs at least one"), (["-w", "-d", "a"], "only one of")],
)
def test_usage_errors(arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert objctl.main(arguments) == 1
    assert message in capsys.readouterr().err
