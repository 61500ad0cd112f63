"""Tests the C library's timer service, with a fake clock and in real time."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.node import ROOT
from tests.harness.programs import compiled

TIMEOUT = 30.0

pytestmark = pytest.mark.skipif(shutil.which("gcc") is None, reason="needs a C compiler (gcc)")


def output(program: Path) -> str:
    run = subprocess.run([program], stdout=subprocess.PIPE, text=True, timeout=TIMEOUT)
    assert run.returncode == 0, run.stdout
    return run.stdout


def test_timers_expire_on_schedule(tmp_path: Path) -> None:
    program = tmp_path / "tmr_schedule"
    flags = ["-std=gnu11", "-O1", "-g", "-Wall", "-Wextra", "-Werror", "-Ilibais/include", "-Ilibais/src"]
    sources = ["tests/c/tmr_schedule.c", "libais/src/tmr_schedule.c"]
    subprocess.run(["gcc", *flags, "-o", str(program), *sources], cwd=ROOT, check=True)
    assert output(program).count("\n") == 7


def test_threads_callbacks_and_forks() -> None:
    assert output(compiled("tmr_dispatch")).count("\n") == 6
