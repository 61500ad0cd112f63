"""Records the traces of the tree in the current directory. It reads its order as JSON from standard input.

This file runs as a script in the trees of other commits, so it imports nothing from its own checkout.
A trace has a line for each AMF message, each request to a guard and each step of a daemon's exit, with its
virtual time, and ends with the result. The part of a line after a tab only explains it, and is not compared.
"""

from __future__ import annotations

import gzip
import importlib
import json
import re
import sys
from collections.abc import Generator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

VARYING = re.compile(r"(?<= at )0x[0-9a-f]+|/pytest-of-[^/]+/pytest-\d+/[^/']+")
"""Addresses of objects and temporary directories differ between two runs."""

EXIT_LINES = ("Shutdown", "Stopping after", "Restarting although")
"""The beginnings of the log lines about the waits of an exit."""

INTERRUPTED = 130
"""The simulator's exit status after Ctrl-C or SIGTERM."""

lines: list[str] = []


def module_with(package: str, definition: str) -> ModuleType:
    """Import the module that has this definition, wherever the commit keeps it."""
    found = [path for path in Path(package).rglob("*.py") if definition in path.read_text()]
    if len(found) != 1:
        sys.exit(f"{len(found)} files in {package} have {definition!r}; adapt {__file__}")
    return importlib.import_module(".".join(found[0].with_suffix("").parts))


def install_hooks() -> None:
    codec = module_with("aisexec", "def encode(message: AmfMessage")
    guard = module_with("aisexec_guard", "\nclass Guard:").Guard
    requests = module_with("aisexec_guard", "\nclass Recall(").__name__
    encode, handle = codec.encode, guard.handle

    def traced_encode(message: object, time: int, *rest: object) -> bytes:
        data: bytes = encode(message, time, *rest)
        lines.append(f"message {data.hex()}\tat {time / 1e9:.6f}: {message!r}")
        return data

    def traced_handle(self: object, event: object, now: float) -> object:
        if type(event).__module__ == requests:
            lines.append(VARYING.sub("", f"request at {now!r}: {event!r}"))
        return handle(self, event, now)

    codec.encode, guard.handle = traced_encode, traced_handle  # type: ignore[attr-defined]
    trace_exits(importlib.import_module("aisexec.node.executive").Executive)


def trace_exits(executive: Any) -> None:
    prepare_leave, leave, emit = executive.prepare_leave, executive.leave, executive.emit

    def traced_prepare_leave(self: Any, now: float) -> object:
        lines.append(f"node {self.nodeid} prepares to leave at {now!r}")
        return prepare_leave(self, now)

    def traced_leave(self: Any, now: float) -> None:
        lines.append(f"node {self.nodeid} leaves at {now!r}")
        leave(self, now)

    def traced_emit(self: Any, effect: Any) -> None:
        if type(effect).__name__ == "Log" and effect.text.startswith(EXIT_LINES):
            lines.append(f"node {self.nodeid} logs at {self.now!r}: {effect!r}")
        emit(self, effect)

    executive.prepare_leave, executive.leave = traced_prepare_leave, traced_leave
    executive.emit = traced_emit


def take(result: str) -> str:
    trace = "\n".join([*lines, result])
    lines.clear()
    return trace


def save(file: str, traces: dict[str, str]) -> None:
    """Write the file in one step, so that an interrupted run leaves no partial entry in the cache."""
    partial = Path(f"{file}.new")
    partial.write_bytes(gzip.compress(json.dumps(traces).encode(), 1))
    partial.replace(file)


class Plugin:
    """Saves the traces of each test file when its last test has ended."""

    def __init__(self, files: dict[str, str]) -> None:
        self._files = files
        self._traces: dict[str, dict[str, str]] = {path: {} for path in files}
        self._result = "passed"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._result = report.outcome

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self._result = "passed"
        outcome = yield
        path, _, name = item.nodeid.partition("::")
        self._traces[path][name] = take(self._result)
        if len(self._traces[path]) == sum(each.path == item.path for each in item.session.items):
            save(self._files.pop(path), self._traces.pop(path))
        return outcome

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        lines.clear()
        if not session.testsfailed:
            for path in self._files.keys() - {item.nodeid.partition("::")[0] for item in session.items}:
                save(self._files.pop(path), {})


def record(order: dict[str, Any]) -> None:
    # An editable installation would supply the checkout's version of a module that this tree lacks.
    sys.meta_path[:] = [each for each in sys.meta_path if "__editable__" not in each.__module__]
    sys.path[0] = str(Path.cwd())
    install_hooks()
    for profile, seed, file in order["seeds"]:
        simulate = importlib.import_module("aisexec_tools.sim.main").main
        status = simulate(["--profile", profile, "--seed", str(seed)])
        if status == INTERRUPTED:  # the trace is incomplete, and must not be cached
            sys.exit(status)
        save(file, {f"seed {seed}": take("failed" if status else "passed")})
    if files := order["tests"]:
        options = ["-q", "--tb=line", "--durations=1", "-p", "no:cacheprovider", *order["options"]]
        pytest.main([*options, *files], [Plugin(dict(files))])


if __name__ == "__main__":
    record(json.load(sys.stdin))
