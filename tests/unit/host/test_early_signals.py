"""Tests of signals that arrive while the executive starts."""

import subprocess
import sys

PROGRAM = """
import os, signal
from aisexec.host.early_signals import take_early_signals
take_early_signals()
try:
    for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        os.kill(os.getpid(), number)
    print("goes on")
    os.kill(os.getpid(), signal.{0})
    signal.pause()
finally:
    print("tidies up")
"""


def test_only_termination_signals_exit_and_run_cleanup() -> None:
    for ending in ("SIGTERM", "SIGINT", "SIGQUIT"):
        command = [sys.executable, "-c", PROGRAM.format(ending)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert (done.returncode, done.stdout, done.stderr) == (0, "goes on\ntidies up\n", "")
