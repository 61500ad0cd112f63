"""Checks that the client library works on a Python that lacks the daemon's dependencies."""

from __future__ import annotations

import subprocess
import sys

PROGRAM = """
import importlib, pkgutil, sys
sys.modules.update(posix_ipc=None, sysv_ipc=None, gevent=None)  # importing them now raises
import libais
for module in pkgutil.walk_packages(libais.__path__, "libais."):
    print(importlib.import_module(module.name).__name__)
"""


def test_libais_imports_without_posix_ipc_sysv_ipc_and_gevent() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert {"libais.cpg", "libais.lck", "libais.ocf.command"} <= set(done.stdout.split())
