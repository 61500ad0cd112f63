"""What a connection loads at its start, and how libais reaches asyncio without loading it."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from types import ModuleType

import pytest

from libais._common import lazy_asyncio
from libais._common.lazy_asyncio import is_cancellation, running_loop, running_task

SLOW = {"asyncio", "ssl", "subprocess", "secrets", "hashlib", "random", "gevent", "json"}
"""Modules that take milliseconds to load, and that blocking calls do not need."""

FOR_FINALIZERS = {"logging", "concurrent.futures", "inspect", "dis"}
"""Modules that libais imports inside functions, which may run where a first import could deadlock."""

CONNECT = """
import sys
before = set(sys.modules)
import libais
with libais.connect(lazy=True) as cluster:
    cluster.kv
print(*set(sys.modules) - before)
print(*sys.modules)
"""


def test_connect_loads_what_finalizers_need_and_no_slow_module() -> None:
    ended = subprocess.run([sys.executable, "-c", CONNECT], capture_output=True, text=True, timeout=60)
    assert ended.returncode == 0, ended.stderr
    added, loaded = (set(line.split()) for line in ended.stdout.splitlines())
    assert "libais.connection.kv" in added
    assert added & SLOW == set()
    assert FOR_FINALIZERS - loaded == set()


def test_a_half_imported_asyncio_counts_as_absent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "asyncio", ModuleType("asyncio"))
    assert (running_loop(), running_task(), is_cancellation(KeyboardInterrupt())) == (None, None, False)


def test_a_coroutine_finds_its_loop_and_task() -> None:
    async def check() -> None:
        assert (running_loop(), running_task()) == (asyncio.get_running_loop(), asyncio.current_task())

    asyncio.run(check())
    assert (running_loop(), running_task(), is_cancellation(asyncio.CancelledError())) == (None, None, True)


def test_asyncio_stays_usable_after_imports_have_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    fresh = type(lazy_asyncio.asyncio)()
    assert fresh.sleep is asyncio.sleep
    monkeypatch.setitem(sys.modules, "asyncio", None)  # importing it now raises
    assert fresh.CancelledError is asyncio.CancelledError
