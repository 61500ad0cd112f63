"""Tests the SIGBUS guard in a process with two copies of it, as with aisexec_ipc._ring and libais.so."""

from __future__ import annotations

import errno
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[3] / "ipc" / "guard.c"

PROGRAM = """
import ctypes, mmap, sys, tempfile

guards = [ctypes.CDLL(path) for path in sys.argv[1:]]
file = tempfile.TemporaryFile(dir="/dev/shm")
file.truncate(4096)
shared = mmap.mmap(file.fileno(), 4096)
start = ctypes.addressof(ctypes.c_char.from_buffer(shared))
file.truncate(0)
here = ctypes.create_string_buffer(100)

def fault(guard):
    return guard.ipc_guarded_copy(ctypes.c_void_p(start), ctypes.c_size_t(4096), here,
                                  ctypes.c_void_p(start), ctypes.c_size_t(100))

for guard in guards:
    guard.ipc_guard_install()
for again in [*guards, *guards[::-1]]:
    for guard in guards * 2:
        print(fault(guard), flush=True)
    again.ipc_guard_install()
print("now unguarded", flush=True)
ctypes.string_at(start, 1)
"""


@pytest.mark.skipif(shutil.which("cc") is None, reason="needs a C compiler (cc)")
def test_each_copy_repeatedly_catches_its_own_faults(tmp_path: Path) -> None:
    copies = [str(tmp_path / name) for name in ("one.so", "two.so")]
    for copy in copies:
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-pthread", "-o", copy, str(SOURCE)], check=True)
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, *copies], capture_output=True, text=True, timeout=30, check=False
    )
    *faults, last = done.stdout.splitlines()
    assert last == "now unguarded", done.stderr
    assert len(faults) == 16
    assert set(faults) == {str(-errno.EIDRM)}
    assert done.returncode == -signal.SIGBUS
