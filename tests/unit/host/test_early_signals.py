"""Tests of signals that arrive while the executive starts."""

import signal
import subprocess
import sys

import pytest

pytestmark = pytest.mark.tier("test")

PROGRAM = """
import os, signal
from aisexec.host.early_signals import defer_stop_signals, take_early_signals
take_early_signals()
for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
    os.kill(os.getpid(), number)
received = {setup}
print("continues", flush=True)

class Finalised:
    def __del__(self):
        os.kill(os.getpid(), {number})

Finalised()
print(*received)
"""


def run(setup: str, number: int) -> tuple[int, str, str]:
    command = [sys.executable, "-c", PROGRAM.format(setup=setup, number=int(number))]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout, done.stderr


def test_only_stop_signals_exit_even_inside_a_finaliser() -> None:
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGRTMIN):
        assert run("()", number) == (0, "continues\n", "")


def test_deferred_signal_is_collected() -> None:
    assert run("defer_stop_signals()", signal.SIGTERM) == (0, "continues\n15\n", "")
