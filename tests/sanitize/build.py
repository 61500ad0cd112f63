"""Compiles the modules with the sanitizers, and provides the environment in which they run."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Final

from tests.sanitize import tree

FLAGS: Final = (
    "-fsanitize=address,undefined",
    "-fno-sanitize-recover=undefined",
    "-fno-omit-frame-pointer",
    # This compiles three times as fast as -O1 -g, and a report needs only line numbers.
    "-O0",
    "-g1",
)
RUNTIMES: Final = ("libasan.so", "libubsan.so")
STATUS: Final = 99
"""The exit status of a process in which a sanitizer has found an error."""
BUILD_TIMEOUT: Final = 600.0
SUPPRESSIONS: Final = Path(__file__).with_name("suppressions.txt")


class SanitizeError(Exception):
    """The build failed. The message names the missing tool or holds the compiler's output."""


@cache
def _runtime(name: str) -> str:
    compiler = shutil.which("gcc")
    if compiler is None:
        return ""
    command = [compiler, f"-print-file-name={name}"]
    asked = subprocess.run(command, capture_output=True, text=True, check=False)
    path = asked.stdout.strip()
    return str(Path(path).resolve()) if os.path.isabs(path) and os.path.exists(path) else ""


def missing() -> str:
    """Return what must be installed first, or "" if nothing is missing."""
    try:
        import Cython  # noqa: F401
    except ModuleNotFoundError:
        return "Cython is needed: pip install 'cython>=3.1'"
    if shutil.which("gcc") is None:
        return "gcc is needed: apt-get install gcc libc6-dev python3-dev"
    absent = [name for name in RUNTIMES if not _runtime(name)]
    return f"gcc has no {' and '.join(absent)}: apt-get install libasan8 libubsan1" if absent else ""


def build(directory: Path) -> Path:
    """Build an instrumented copy of the source tree in `directory` and return its root."""
    if reason := missing():
        raise SanitizeError(reason)
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return _build(directory)


def _build(directory: Path) -> Path:
    copy = directory / "tree"
    tree.update(copy)
    tree.add_translated(copy)
    flags = " ".join(FLAGS)
    environment = {**os.environ, "CC": "gcc", "CFLAGS": flags, "LDFLAGS": flags}
    command = [sys.executable, "setup.py", "-q", "build_ext", "--inplace"]
    command += ["--build-temp", str(directory / "objects"), "--build-lib", str(directory / "lib")]
    done = subprocess.run(
        command, cwd=copy, env=environment, capture_output=True, text=True, timeout=BUILD_TIMEOUT, check=False
    )
    if done.returncode:
        raise SanitizeError(f"{done.stdout}\n{done.stderr}")
    return copy


def environment(reports: Path) -> dict[str, str]:
    """Return the environment for programs that import the instrumented modules.

    AddressSanitizer writes its reports to `reports`.*, and UndefinedBehaviorSanitizer to stderr.
    """
    common = f"halt_on_error=1:exitcode={STATUS}"
    # Leak detection is off because Python does not free all memory at exit. SIGBUS is left to ipc/guard.c,
    # which handles clients that truncate their rings.
    address = f"log_path='{reports}':detect_leaks=0:handle_sigbus=0:allocator_may_return_null=1"
    # A suppression needs a stack trace, and the default unwinder crashes while greenlet switches stacks.
    address += ":fast_unwind_on_fatal=1"
    return {
        **os.environ,
        # greenlet throws C++ exceptions, so libstdc++ must be loaded when the sanitizer starts.
        "LD_PRELOAD": f"{_runtime('libasan.so')} {_runtime('libstdc++.so.6')}",
        "ASAN_OPTIONS": f"{common}:{address}:suppressions='{SUPPRESSIONS}'",
        "UBSAN_OPTIONS": f"{common}:print_stacktrace=1",
        # For tests that compile a program over the client library.
        "AISEXEC_CORE_FLAGS": " ".join(FLAGS),
        # Python's own allocator would hide the boundaries between objects.
        "PYTHONMALLOC": "malloc",
        # The sanitizers do not support RTLD_DEEPBIND.
        "PYCRYPTODOME_DISABLE_DEEPBIND": "1",
        "HYPOTHESIS_STORAGE_DIRECTORY": str(reports.parent / "hypothesis"),
    }
