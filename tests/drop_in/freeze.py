"""A program that makes the threads in its arguments hang until they are killed.

SIGSTOP is not enough for a hang, because systemd sends SIGCONT when it stops a unit.
"""

import contextlib
import ctypes
import os
import sys

PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207

if __name__ == "__main__":
    for thread in sys.argv[1:]:
        for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
            ctypes.CDLL(None).ptrace(request, int(thread), None, None)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
