"""Imports run downward only, and the pure rooms stay pure: read from the sources, nothing is imported."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("aisexec", "aisexec_guard", "aisexec_ipc", "libais", "tools")

BORDER = {
    f"aisexec_ipc.{name}" for name in ("_event_batch", "errors", "layout", "layouts", "state_keys", "votes")
}
"""What both sides of the process border have to know of each other."""

SHARED = {"aisexec.exit_codes", "aisexec.icmap", "aisexec.limits", "aisexec_ipc.ratelimit", "aisexec.version"}

MAY_IMPORT: dict[str, set[str]] = {
    "aisexec_guard": set(),
    "aisexec_ipc": set(),
    "libais": {"aisexec_ipc"},
    "tools": {
        "libais",
        "aisexec.config",
        "aisexec.version",
        "aisexec_guard",
        "aisexec_ipc.annotations",
        "aisexec_ipc.blackbox",
        "aisexec_ipc.jobs",
        "aisexec_ipc.state_keys",
        "aisexec_ipc.structure",
        "aisexec_ipc.votes",
    },
    # It reads and writes what an executive has on its disk, also when none runs.
    "tools.stored": {
        "aisexec.config",
        "aisexec.journal",
        "aisexec.host",
        "aisexec.services",
        "aisexec_ipc.layouts",
        "libais",
        "tools.tables",
    },
    # Leaves that every room of aisexec may know.
    "aisexec.exit_codes": set(),
    "aisexec.limits": set(),
    "aisexec.options": set(),
    "aisexec.version": set(),
    "aisexec.icmap": {"aisexec.limits", "aisexec.sorted_keys", *BORDER},
    "aisexec.sorted_keys": set(),
    # The rooms, from the wire up to the process.
    "aisexec.totem": {"aisexec_ipc.layout", "aisexec_ipc.ratelimit"},
    "aisexec.journal": {"aisexec_ipc.layout"},
    "aisexec.config": {
        "aisexec.totem.settings",
        "aisexec.net._libcrypto",
        "aisexec.net.knet.settings",
        "aisexec.net.knet.system_compression",
        "aisexec.net.settings",
        "aisexec.services.amf.fence_agents",
        "aisexec.services.amf.model",
        "aisexec.services.lease_length",
        "aisexec.services.options",
        "aisexec.services.votequorum.options",
        "aisexec_guard.identity",
        "aisexec_ipc.votes",
        "aisexec.exit_codes",
        "aisexec.icmap",
    },
    "aisexec.net": {"aisexec.totem", "aisexec.exit_codes", "aisexec_ipc.ratelimit", "aisexec_ipc.layout"},
    "aisexec.services": {"aisexec.journal", "aisexec.totem", "aisexec_guard.protocol", *SHARED, *BORDER},
    "aisexec.node": {"aisexec.journal", "aisexec.services", "aisexec.totem", *SHARED, *BORDER},
    "aisexec.sim": {
        "aisexec_ipc.jobs",
        "aisexec.diagnostics._timing",
        "aisexec.journal",
        "aisexec.net._transport",
        "aisexec.net.crypto",
        "aisexec.net.crypto_models",
        "aisexec.net.keys",
        "aisexec.net.knet",
        "aisexec.net.limits",
        "aisexec.net.sealed_frame",
        "aisexec.node",
        "aisexec.services",
        "aisexec.totem",
        "aisexec.turn",
        "aisexec_ipc.limits",
        "aisexec_ipc.ringset",
        "aisexec_ipc.server",
        *SHARED,
        *BORDER,
    },
    # It reads the files of a user's cluster.
    "aisexec.sim.rehearsal": {
        "aisexec.config",
        "aisexec.node",
        "aisexec.services",
        "aisexec.sim",
        "aisexec.totem",
        *SHARED,
        *BORDER,
    },
    "aisexec.diagnostics": {
        "aisexec.config.model",
        "aisexec.totem.types",
        "aisexec_ipc._histogram",
        "aisexec_ipc.blackbox",
        *SHARED,
    },
    "aisexec.host": {
        "aisexec.turn._environment",
        "aisexec.journal",
        "aisexec.services.machine",
        "aisexec.services.programs",
        "aisexec.totem.limits",
        "aisexec.totem.types",
        "aisexec_guard.executives",
        "aisexec_guard.launch",
        "aisexec_guard.lines",
        "aisexec_guard.protocol",
        *SHARED,
    },
    "aisexec.turn": {
        "aisexec.diagnostics._timing",
        "aisexec.net._transport",
        "aisexec.net.limits",
        "aisexec.node",
        "aisexec.services",
        "aisexec.totem",
        "aisexec_ipc",
        *SHARED,
        *BORDER,
    },
    "aisexec.loop": {
        "aisexec.config",
        "aisexec.journal",
        "aisexec.diagnostics",
        "aisexec.net",
        "aisexec.node",
        "aisexec.services",
        "aisexec.totem",
        "aisexec.turn",
        "aisexec_ipc",
        *SHARED,
    },
    "aisexec.keygen": {"aisexec.config"},
    "aisexec.checking": {
        "aisexec.config",
        "aisexec.diagnostics",
        "aisexec.host",
        "aisexec.net",
        "aisexec.options",
        *SHARED,
    },
    "aisexec.start": {"aisexec", "aisexec_ipc"},
    "aisexec.main": {"aisexec"},
}

PURE = (
    "aisexec.journal",
    "aisexec.totem",
    "aisexec.services",
    "aisexec.node",
    "aisexec.icmap",
    "aisexec.limits",
    "aisexec.net.crypto",
    "aisexec.net.knet.core",
)
WORLD = {
    "asyncio",
    "datetime",
    "fcntl",
    "gevent",
    "io",
    "logging",
    "mmap",
    "os",
    "pathlib",
    "posix_ipc",
    "random",
    "secrets",
    "select",
    "selectors",
    "shutil",
    "signal",
    "socket",
    "subprocess",
    "sys",
    "sysv_ipc",
    "tempfile",
    "threading",
    "time",
}
"""Clock, randomness, files, network, threads: what would make a pure room depend on more than its input."""


def module_name(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


SOURCES = {
    module_name(path): path
    for package in PACKAGES
    for path in sorted([*(ROOT / package).rglob("*.py"), *(ROOT / package).rglob("_*.pyx")])
}

COMPILED_IMPORT = re.compile(r"^\s*(?:from [\w.]+ )?c?import (?:\([^)]*\)|[^\n]+)", re.M)


@cache
def imported(module: str) -> tuple[str, ...]:
    """Names of the modules that a module imports."""
    path = SOURCES[module]
    package = module if path.name == "__init__.py" else module.rpartition(".")[0]
    source = path.read_text()
    if path.suffix == ".pyx":
        found = COMPILED_IMPORT.findall(source)
        source = "\n".join(statement.strip().replace("cimport", "import", 1) for statement in found)
    return tuple(imports(ast.parse(source), package))


def statements(tree: ast.AST, at_run_time: bool) -> Iterator[ast.AST]:
    """All of them, without what a type checker alone reads if they are those at run time."""
    if at_run_time and isinstance(tree, ast.If) and ast.unparse(tree.test) == "TYPE_CHECKING":
        return
    yield tree
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for statement in getattr(tree, block, ()):
            yield from statements(statement, at_run_time)


def imports(source: ast.AST, package: str, at_run_time: bool = False) -> Iterator[str]:
    """Names of the modules that a source in `package` imports, wherever in it."""
    for node in statements(source, at_run_time):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = node.module or ""
            if node.level:
                parents = package.split(".")
                kept = parents[: len(parents) - node.level + 1]
                base = ".".join([*kept, *([base] if base else [])])
            for alias in node.names:
                below = f"{base}.{alias.name}"
                yield below if below in SOURCES else base


def within(module: str, rooms: set[str] | tuple[str, ...]) -> bool:
    """Is it one of the rooms, or in one?"""
    return any(module == room or module.startswith(f"{room}.") for room in rooms)


def room_of(module: str) -> str | None:
    """The nearest entry of the table."""
    while module and module not in MAY_IMPORT:
        module = module.rpartition(".")[0]
    return module or None


def upward(names: Iterable[str], room: str) -> list[str]:
    """Those of the modules imported that the room must not know."""
    allowed = {room, *MAY_IMPORT[room]}
    return [name for name in names if within(name, PACKAGES) and not within(name, allowed)]


def reached(module: str) -> dict[str, str]:
    """All modules of the project that importing this one imports, each with the one that does it."""
    found = {module: module}
    waiting = [module]
    while waiting:
        current = waiting.pop()
        for name in imported(current):
            if name in SOURCES and name not in found:
                found[name] = current
                waiting.append(name)
    return found


@pytest.mark.parametrize("module", sorted(set(SOURCES) - {"aisexec", "tools"}))
def test_imports_run_downward(module: str) -> None:
    room = room_of(module)
    assert room is not None, f"{module} is in no room: add it to MAY_IMPORT with what it may know"
    assert upward(imported(module), room) == []


@pytest.mark.parametrize("module", sorted(name for name in SOURCES if within(name, PURE)))
def test_pure_rooms_do_not_reach_the_world(module: str) -> None:
    worldly = {
        f"{name} imports {outside}"
        for name in reached(module)
        for outside in imported(name)
        if outside.split(".")[0] in WORLD
    }
    assert worldly == set()


@pytest.mark.parametrize(
    ("package", "source"),
    [
        ("aisexec.totem", "from aisexec.services.base import Service"),
        ("aisexec.totem", "def f():\n    from ..services import base"),
        ("aisexec.services", "from aisexec_ipc.server.server import Server"),
        ("aisexec.net", "from aisexec import executive"),
        ("aisexec_guard", "from aisexec_ipc.errors import X"),
        ("aisexec_ipc", "from aisexec.limits import X"),
        ("libais", "import aisexec.config"),
        ("tools", "from aisexec.loop.driver import Driver"),
    ],
)
def test_an_upward_import_is_found(package: str, source: str) -> None:
    assert upward(imports(ast.parse(source), package), package) != []


@pytest.mark.parametrize("module", sorted(name for name in SOURCES if within(name, ("aisexec.turn",))))
def test_a_turn_gets_clock_and_sockets_from_outside(module: str) -> None:
    """So that the simulator can drive it."""
    assert {name.split(".")[0] for name in imported(module)} & WORLD == set()


@pytest.mark.parametrize("module", sorted(one for one in SOURCES if within(one, ("aisexec_ipc", "libais"))))
def test_programs_need_nothing_else_installed(module: str) -> None:
    """A system's Python finds these two, and none of the libraries that came with them."""
    compiled = {"cpython", "libc", "cython"}
    when_it_is_used = {"gevent", "posix_ipc"}
    outside = {name.split(".")[0] for name in imported(module)} - {"aisexec_ipc", "libais"}
    assert outside - compiled - when_it_is_used <= sys.stdlib_module_names


def test_imports_of_compiled_modules_are_seen() -> None:
    seen = set(imported("aisexec.services._multicasts"))
    assert {"aisexec.totem._assembly", "aisexec_ipc._event_batch", "copy"} <= seen
    assert "aisexec.services.cpg.joinlist" in seen
    assert "aisexec.totem._wire" in set(imported("aisexec.totem._visit"))


COMMANDS_OF_SIM = (
    "aisexec.sim.main",
    "aisexec.sim.rehearsal.main",
    "aisexec.sim.__main__",
    "aisexec.sim.cluster.large",
)


@pytest.mark.parametrize(
    "module", sorted({name for name in SOURCES if within(name, ("aisexec.sim",))} - set(COMMANDS_OF_SIM))
)
def test_a_simulated_cluster_depends_on_its_plan_alone(module: str) -> None:
    """Randomness comes from random.Random(seed); the rest of the world is the commands' affair."""
    outside = {name.split(".")[0] for name in imported(module)}
    assert outside & (WORLD | {"concurrent", "multiprocessing", "uuid"}) <= {"random"}


def test_packages_do_not_do_things_when_imported() -> None:
    for package in ("aisexec", "tools"):
        assert SOURCES[package].read_text() == ""


def test_modules_do_not_import_each_other_in_a_circle():
    graph = {}
    for module, path in SOURCES.items():
        if path.suffix == ".pyx":
            found = set(imported(module))
        else:
            package = module if path.name == "__init__.py" else module.rpartition(".")[0]
            found = set(imports(ast.parse(path.read_text()), package, at_run_time=True))
        graph[module] = found & SOURCES.keys() - {module}
    TopologicalSorter(graph).prepare()  # raises CycleError, which names the circle
    assert "aisexec.totem.ring" in graph["aisexec.totem.stack"]
