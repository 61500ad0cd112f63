"""Commands that scripts call in loops import what the call needs, and nothing more."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.tier("test")

OURS = {
    "aisexec_tools.corosync.console", "aisexec_tools.corosync.stock_options", "aisexec_ipc._event_batch",
    "aisexec_ipc._channel", "aisexec_ipc._ring", "aisexec_ipc.addresses", "aisexec_ipc.client",
    "aisexec_ipc.connection", "aisexec_ipc.deadline", "aisexec_ipc.errors", "aisexec_ipc.layout",
    "aisexec_ipc._cleanup", "aisexec_ipc.layouts", "aisexec_ipc.split_message",
    "aisexec_ipc.layouts.calls", "aisexec_ipc.layouts.cmap", "aisexec_ipc.layouts.headers",
    "aisexec_ipc.limits", "aisexec_ipc.ring_sizes", "aisexec_ipc.structure", "aisexec_ipc.waiting",
    "libais._common", "libais._common.handle", "libais._common.iteration",
    "libais._common.misuse", "libais._common.types", "libais.cmap", "libais.cmap._iteration",
    "libais.cmap._keys", "libais.cmap._mapping", "libais.cmap._types", "libais.errors", "libais.limits",
    "libais._common.send_check", "aisexec_ipc._forks", "libais._common.finalizing",
    "libais._common.process_bound", "libais._common.finalizers", "libais._common.background",
    "aisexec_ipc._collector", "libais._common.buffers",
    "libais._common.postponed_call", "libais._common.snapshot", "libais._common.held_locks",
    "libais._common.owners", "libais._common.publishers", "libais._common.lazy_asyncio",
    "libais._cmap_types", "libais._types",  # second names of two of these, for pickles
}  # fmt: skip
"""The project's modules that all three commands need."""

COMMANDS = {
    "cmapctl": set(),
    "cfgtool": {"aisexec_ipc.layouts.cfg", "libais.cfg"},
    "quorumtool": {
        "aisexec_tools.corosync.connections", "aisexec_tools.corosync.quorum_report",
        "aisexec_tools.corosync.quorum_state", "aisexec_ipc.layouts.cfg", "aisexec_ipc.layouts.quorum",
        "aisexec_ipc.layouts.votequorum", "libais.cfg", "libais._common.threads", "libais.quorum",
        "libais.votequorum",
    },
}  # fmt: skip

PYTHONS = {
    "abc", "array", "collections", "contextlib", "cython_runtime", "enum", "errno", "functools", "importlib",
    "itertools", "keyword", "math", "operator", "reprlib", "select", "selectors", "signal", "socket",
    "contextvars", "copyreg", "re", "struct", "threading", "types", "typing", "warnings", "weakref",
    "atexit", "gc",
}  # fmt: skip
"""The allowed standard library modules. Their private helper modules are not listed."""

LIST = """\
import sys
before = set(sys.modules)
from aisexec_tools.corosync.{name} import main
main({arguments})
print(*sorted(set(sys.modules) - before), file=sys.stderr)
"""


@pytest.mark.parametrize("name", COMMANDS)
def test_command_imports_only_the_expected_modules(name: str) -> None:
    program = LIST.format(name=name, arguments=["-h"])
    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True
    )
    found = set(ended.stderr.split())
    packages = {"aisexec", "aisexec_tools", "aisexec_tools.corosync", "aisexec_ipc", "libais"}
    ours = {module for module in found if module.partition(".")[0] in packages}
    assert ours - packages == OURS | COMMANDS[name] | {f"aisexec_tools.corosync.{name}"}
    others = {module.partition(".")[0] for module in found - ours}
    assert {module for module in others if not module.startswith("_")} <= PYTHONS


WATCH_GC = """\
import gc, sys
from aisexec_tools.aisctl.start import main

def on_call(frame, event, argument):
    if frame.f_globals["__name__"] == "aisexec_tools.aisctl.{module}" and frame.f_code.co_name == "{name}":
        print(gc.isenabled(), gc.get_freeze_count() > 0, len(collections))
        sys.exit(0)

collections = []
gc.collect()
gc.callbacks.append(lambda phase, details: gc.get_freeze_count() or collections.append(phase))
sys.settrace(on_call)
main()
"""


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("module", "name", "words"),
    [
        ("status", "status", "status --watch"),
        ("lock", "run", "lock run report -- true"),
        ("kv", "watch", "kv watch key"),
    ],
)
def test_aisctl_collects_garbage_only_after_its_imports(module: str, name: str, words: str) -> None:
    """The program exits as the command begins, and so needs no daemon."""
    command = [sys.executable, "-c", WATCH_GC.format(module=module, name=name), *words.split()]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert ended.stdout.split() == ["True", "True", "0"]


@pytest.mark.tier("all")
def test_command_starts_within_four_times_an_empty_interpreter(tmp_path: Path) -> None:
    """The fastest of several runs is used, because other load affects it least."""
    environment = {**os.environ, "PYTHONPYCACHEPREFIX": str(tmp_path), "PYTHONDONTWRITEBYTECODE": ""}

    def shortest(program: str) -> float:
        return min(processor_time([sys.executable, "-c", program], environment) for _ in range(10))

    nothing = shortest("pass")
    for name in COMMANDS:
        program = f"from aisexec_tools.corosync.start import {name}; {name}()"
        assert shortest(f"import sys; sys.argv = ['', '-h']; {program}") < 4 * nothing, name


def processor_time(command: list[str], environment: dict[str, str]) -> float:
    process = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL)
    _, status, used = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0
    return used.ru_utime + used.ru_stime
