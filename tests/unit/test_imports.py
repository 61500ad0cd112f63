"""Checks, by parsing the sources, that imports run downward and that the pure packages do no I/O."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("aisexec", "aisexec_guard", "aisexec_ipc", "libais", "aisexec_tools")

BORDER = {
    f"aisexec_ipc.{name}"
    for name in (
        "_event_batch", "errors", "history", "kv", "kv_codec", "kv_filters", "layout", "layouts", "limits",
        "cron_record", "state_keys", "status", "structure", "_structures", "votes",
    )
}
"""The IPC modules that both the daemon's services and their clients need."""

SHARED = {
    "aisexec.exit_codes", "aisexec.exit_limits", "aisexec.icmap", "aisexec.limits", "aisexec_ipc.ratelimit",
    "aisexec.version",
}

UNIT_DEFINITION = {
    f"aisexec_guard.core.{name}" for name in ("containers", "time_spans", "unit_members", "unit_names")
}

BELOW_SERVICES = {
    *UNIT_DEFINITION,
    "aisexec_guard.check_protocol",
    "aisexec.config.types", "aisexec.journal", "aisexec.totem", "aisexec_guard.protocol", *SHARED, *BORDER,
}

MAY_IMPORT: dict[str, set[str]] = {
    "aisexec_guard": set(),
    "aisexec_ipc": set(),
    "aisexec_ipc.status": {"aisexec_ipc.state_keys"},
    "libais": {"aisexec_ipc"},
    "aisexec_tools": {
        "libais",
        "aisexec.config",
        "aisexec.version",
        "aisexec_guard",
        "aisexec_ipc.blackbox",
        "aisexec_ipc.cron_record",
        "aisexec_ipc.deadline",
        "aisexec_ipc.kv",
        "aisexec_ipc.state_keys",
        "aisexec_ipc.status",
        "aisexec_ipc.structure",
        "aisexec_ipc.votes",
    },
    # This command reads and writes the daemon's files, even when no daemon runs.
    "aisexec_tools.common.stored": {
        "aisexec.config",
        "aisexec.journal",
        "aisexec.host",
        "aisexec.services",
        "aisexec_tools.common._key_count",
        "aisexec_ipc.kv",
        "aisexec_ipc.kv_codec",
        "aisexec_ipc.layouts",
        "libais",
        "aisexec_tools.common.tables",
    },
    # These commands read the fence devices as the daemon does, even when no daemon runs.
    "aisexec_tools.common.amf.fence_commands": {
        "aisexec.config", "aisexec.services.fencing.fence_topology", "libais", "aisexec_tools.common.amf",
    },
    # It prints a command's progress while the call waits.
    "aisexec_tools.common.amf.catch_up": {
        "aisexec_ipc.status", "aisexec_ipc.waiting", "libais", "aisexec_tools.common",
    },
    # This command runs the alerts as the daemon does.
    "aisexec_tools.aisctl.alert": {
        "aisexec.config", "aisexec.services", "aisexec_guard", "libais", "aisexec_tools.aisctl",
    },
    "aisexec_tools.common.amf.fence_test": {
        "aisexec.services.fencing.fence_agents",
        "aisexec.services.fencing.fence_topology",
        "aisexec.services.base.programs",
        "aisexec_guard.environment",
    },
    # The importers write configuration, and need the daemon's defaults for it.
    "aisexec_tools.importing": {
        "aisexec.config", "aisexec.config.types.cluster", "aisexec.services.fencing.fence_agents",
        "aisexec.services.fencing.fence_topology",
    },
    # The fixtures start daemons, and choose the one that a client connects to.
    "aisexec_tools.testing": {
        "aisexec.config", "aisexec_ipc.addresses", "aisexec_ipc.blackbox",
        "libais", "aisexec_tools.lab",
    },
    # This module finds the guard and the files of a killed daemon as its successor would.
    "aisexec_tools.testing.cleanup": {
        "aisexec.host.guard_files", "aisexec.host.number_file", "aisexec_guard", "aisexec_ipc.addresses",
        "aisexec_ipc.blackbox",
    },
    # The demo starts daemons, too.
    "aisexec_tools.demo": {
        "aisexec.config", "aisexec_ipc.addresses", "libais", "aisexec_tools.lab", "aisexec_tools.testing",
        "aisexec.version",
    },
    # The gateway passes many calls at once to the daemon, without the client library's layers.
    "aisexec_tools.gateway": {
        "aisexec.config", "aisexec.version", "aisexec_ipc.client", "aisexec_ipc.kv", "aisexec_ipc.kv_codec",
        "aisexec_ipc.kv_filters", "aisexec_ipc.limits", "aisexec_ipc.ring_sizes", "aisexec_ipc.state_keys",
        "aisexec_ipc.waiting",
    },
    # Before that, it reads its settings from cmap.
    "aisexec_tools.gateway.command": {"aisexec.config", "aisexec.version", "aisexec_tools.gateway", "libais"},
    # It also asks cmap whether the daemon is catching up, or has reloaded.
    "aisexec_tools.gateway.daemon_key": {"aisexec_ipc.kv", "aisexec_ipc.waiting", "libais"},
    # The exporter subscribes to notices that are no part of the library's API.
    "aisexec_tools.monitoring.exporter.active": {
        "aisexec_ipc.clocks", "aisexec_ipc.layouts", "aisexec_tools.common", "aisexec_tools.monitoring",
        "libais",
    },
    # This command runs the simulator.
    "aisexec_tools.aisctl.dev_node": {"aisexec.config.development", "aisexec_ipc.addresses"},
    "aisexec_tools.aisctl.rehearse": {"aisexec_tools.sim.rehearsal", "aisexec_tools.aisctl"},
    # These commands write the daemon's files, or send them to it.
    **{
        f"aisexec_tools.aisctl.{name}": {
            "aisexec.checking", "aisexec.config", "aisexec.host.config_files", "aisexec.keygen",
            "aisexec.net.interfaces", "aisexec.services.configuration.distribution.codec",
            "aisexec.services.configuration.distribution.limits",
            "aisexec.services.configuration.distribution.messages",
            "aisexec.config.types.options", "aisexec_ipc.layouts", "libais", "aisexec_tools.aisctl",
            "aisexec_tools.common.amf.fence_commands",  # to test the fence devices that they change
        }
        for name in (
            "changing", "config", "failover_preview", "files_client", "init", "membership", "new_nodes",
            "scripts",
        )
    },
    # Leaf modules that any package of aisexec may import.
    "aisexec.exit_codes": set(),
    "aisexec.exit_limits": set(),
    "aisexec.limits": set(),
    "aisexec.options": set(),
    "aisexec.version": set(),
    "aisexec.icmap": {"aisexec.limits", "aisexec.sorted_keys", *BORDER},
    "aisexec.sorted_keys": set(),
    # The packages, from the wire up to the process.
    "aisexec.totem": {"aisexec_ipc.layout", "aisexec_ipc.ratelimit"},
    "aisexec.journal": {"aisexec_ipc.layout"},
    "aisexec.config": {
        "aisexec.totem.settings",
        "aisexec.totem.ticks",
        "aisexec.net._libcrypto",
        "aisexec.net.knet.settings",
        "aisexec.net.knet.system_compression",
        "aisexec.net.rdma.limits",
        "aisexec.net.rdma.port",
        "aisexec.net.rdma.wire",
        "aisexec.net.settings",
        "aisexec.services.fencing.fence_agents",
        "aisexec.services.fencing.fence_topology",
        *UNIT_DEFINITION,
        "aisexec_guard._linux",
        "aisexec_guard.kernel.addresses",
        "aisexec_guard.kernel.accounts",
        "aisexec_guard.kernel.netlink",
        "aisexec_ipc.state_keys",
        "aisexec_ipc.structure",
        "aisexec_ipc.votes",
        "aisexec.exit_codes",
        "aisexec.icmap",
    },
    "aisexec.net": {
        "aisexec.totem", "aisexec.exit_codes", "aisexec_guard._linux", "aisexec_ipc.ratelimit",
        "aisexec_ipc.layout",
    },
    "aisexec.config.types": {"aisexec.totem", "aisexec_guard.protocol", *UNIT_DEFINITION, *SHARED, *BORDER},
    "aisexec.services.base": BELOW_SERVICES,
    "aisexec.services": BELOW_SERVICES,
    "aisexec.node": {"aisexec.services", *BELOW_SERVICES},
    "aisexec_tools.sim": {
        "aisexec_guard.codec",
        "aisexec_guard.core",
        "aisexec_guard.check_protocol",
        "aisexec_guard.protocol",
        "aisexec.config.types",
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
        "aisexec_ipc.ringset",
        "aisexec_ipc.server",
        "libais.lck._cron",
        *SHARED,
        *BORDER,
    },
    # The rehearsal reads the user's configuration files.
    "aisexec_tools.sim.rehearsal": {
        "aisexec.config",
        "aisexec.node",
        "aisexec.services",
        "aisexec_tools.sim",
        "aisexec.totem",
        *SHARED,
        *BORDER,
    },
    # The simulated operator runs the real commands, on clusters with real configuration files.
    "aisexec_tools.sim.operations": {
        "aisexec.config", "aisexec.journal", "aisexec.loop.compared", "aisexec.net.knet.settings",
        "aisexec.services", "aisexec_ipc.waiting", "aisexec_tools.aisctl", "aisexec_tools.common.stored",
        "aisexec_ipc.connection", "aisexec_tools.corosync.quorumtool", "aisexec_tools.sim", *SHARED, *BORDER,
    },
    "aisexec.diagnostics": {
        "aisexec.config.model",
        "aisexec.totem.types",
        "aisexec_ipc._histogram",
        "aisexec_ipc.shared_memory",
        "aisexec_ipc.blackbox",
        *SHARED,
    },
    "aisexec.host": {
        "aisexec_ipc.clocks",
        "aisexec_ipc.shared_memory",
        "aisexec.config.secrets",
        "aisexec.config.certificates",
        "aisexec.config.edits",
        "aisexec_guard._linux",
        "aisexec_guard.kernel.handles",
        "aisexec.config.types",
        "aisexec.turn._environment",
        "aisexec.journal",
        "aisexec.services.base.machine",
        "aisexec.services.base.guard_requests",
        "aisexec.services.base.programs",
        "aisexec.services.base.unit_disks",
        "aisexec.totem.limits",
        "aisexec.totem.types",
        "aisexec_guard.core.mount_table",
        "aisexec_guard.kernel.executives",
        "aisexec_guard.kernel.netlink",
        "aisexec_guard.launch",
        "aisexec_guard.codec",
        "aisexec_guard.protocol",
        *SHARED,
    },
    "aisexec.turn": {
        "aisexec.config.types",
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
        "aisexec.host.config_files",
        "aisexec.host.memory",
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
    "aisexec.dev": {"aisexec.config", "aisexec.host", "aisexec.options", "aisexec_ipc.addresses", *SHARED},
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
IO_MODULES = {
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
"""Modules for the clock, randomness, files, network and threads, which pure packages must not import."""


def module_name(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


SOURCES = {
    module_name(path): path
    for package in PACKAGES
    for path in sorted([*(ROOT / package).rglob("*.py"), *(ROOT / package).rglob("_*.pyx")])
}

COMPILED_IMPORT = re.compile(r"^\s*(?:from [\w.]+ )?c?import (?:\([^)]*\)|[^\n]+)", re.M)


def imported(module: str) -> tuple[str, ...]:
    """Return the names of the modules that a module imports."""
    return _parsed(module)[0]


@cache
def _parsed(module: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return all imports of a module, and those that it makes at run time."""
    path = SOURCES[module]
    package = module if path.name == "__init__.py" else module.rpartition(".")[0]
    source = path.read_text()
    if path.suffix == ".pyx":
        found = COMPILED_IMPORT.findall(source)
        source = "\n".join(statement.strip().replace("cimport", "import", 1) for statement in found)
    tree = ast.parse(source)
    return tuple(imports(tree, package)), tuple(imports(tree, package, at_run_time=True))


def statements(tree: ast.AST, at_run_time: bool) -> Iterator[ast.AST]:
    """Yield all statements. With `at_run_time`, skip the blocks under `if TYPE_CHECKING`."""
    if at_run_time and isinstance(tree, ast.If) and ast.unparse(tree.test) == "TYPE_CHECKING":
        return
    yield tree
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for statement in getattr(tree, block, ()):
            yield from statements(statement, at_run_time)


def imports(source: ast.AST, package: str, at_run_time: bool = False) -> Iterator[str]:
    """Yield the names of the modules that a source file in `package` imports anywhere."""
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


def within(module: str, entries: set[str] | tuple[str, ...]) -> bool:
    """Return True if the module is one of these packages or lies inside one."""
    return any(module == entry or module.startswith(f"{entry}.") for entry in entries)


def entry_of(module: str) -> str | None:
    """Return the nearest enclosing entry of MAY_IMPORT."""
    while module and module not in MAY_IMPORT:
        module = module.rpartition(".")[0]
    return module or None


def upward(names: Iterable[str], entry: str) -> list[str]:
    """Return the imported modules that the package must not import."""
    allowed = {entry, *MAY_IMPORT[entry]}
    return [name for name in names if within(name, PACKAGES) and not within(name, allowed)]


def reached(modules: Iterable[str]) -> set[str]:
    """Return these modules and the project modules that they import transitively."""
    found = set(modules)
    waiting = list(found)
    while waiting:
        current = waiting.pop()
        for name in imported(current):
            if name in SOURCES and name not in found:
                found.add(name)
                waiting.append(name)
    return found


def modules_in(*packages: str) -> list[str]:
    """Return the modules of these packages. An empty result would make a rule pass without checking."""
    found = [name for name in SOURCES if within(name, packages)]
    assert found, f"{packages} has no modules"
    return found


def offenders(modules: Iterable[str], is_forbidden: Callable[[str], bool]) -> str:
    """Return a line for each import of a forbidden top-level module."""
    pairs = sorted({(module, name) for module in modules for name in imported(module)})
    return "\n".join(f"{one} imports {name}" for one, name in pairs if is_forbidden(name.split(".")[0]))


def test_imports_run_downward() -> None:
    found = []
    for module in sorted(set(SOURCES) - {"aisexec", "aisexec_tools"}):
        if (entry := entry_of(module)) is None:
            found.append(f"{module} has no entry in MAY_IMPORT: add one that lists what it may import")
        else:
            found += [f"{module} imports {name}" for name in upward(imported(module), entry)]
    assert not found, "\n".join(found)


def test_pure_packages_do_no_io() -> None:
    found = offenders(reached(modules_in(*PURE)), lambda name: name in IO_MODULES)
    assert not found, f"a pure package contains or imports these modules:\n{found}"


@pytest.mark.parametrize(
    ("package", "source"),
    [
        ("aisexec.totem", "from aisexec.services.base.service import Service"),
        ("aisexec.totem", "def f():\n    from ..services import base"),
        ("aisexec.services", "from aisexec_ipc.server.server import Server"),
        ("aisexec.net", "from aisexec import executive"),
        ("aisexec_guard", "from aisexec_ipc.errors import X"),
        ("aisexec_ipc", "from aisexec.limits import X"),
        ("libais", "import aisexec.config"),
        ("aisexec_tools", "from aisexec.loop.driver import Driver"),
    ],
)
def test_an_upward_import_is_found(package: str, source: str) -> None:
    assert upward(imports(ast.parse(source), package), package) != []


def test_a_turn_gets_clock_and_sockets_from_outside() -> None:
    """The simulator can drive a turn only if this holds."""
    found = offenders(modules_in("aisexec.turn"), lambda name: name in IO_MODULES)
    assert not found, found


def test_client_library_needs_only_the_standard_library() -> None:
    """The packages install these two for the system's Python, without their other dependencies."""
    compiled = {"cpython", "libc", "cython"}
    when_it_is_used = {"gevent", "posix_ipc", "sysv_ipc"}  # test_dependencies.py imports libais without them
    allowed = {"aisexec_ipc", "libais", *compiled, *when_it_is_used, *sys.stdlib_module_names}
    build_file = "libais.examples.extension.setup"  # only pip runs it
    modules = set(modules_in("aisexec_ipc", "libais")) - {build_file}
    found = offenders(modules, lambda name: name not in allowed)
    assert not found, found


ALIASES = ("aisexec_ipc.health", "aisexec_ipc.steps")
"""The modules that exist only for the pickles that name them."""


def test_every_offender_is_reported() -> None:
    found = offenders(["aisexec.main", "aisexec.start"], lambda name: name == "os")
    assert found.splitlines() == ["aisexec.main imports os", "aisexec.start imports os"]


def test_imports_of_compiled_modules_are_seen() -> None:
    seen = set(imported("aisexec.services._multicasts"))
    assert {"aisexec.totem._assembly", "aisexec_ipc._event_batch"} <= seen
    assert "aisexec.services.corosync.cpg.joinlist" in seen
    assert "aisexec.totem._wire" in set(imported("aisexec.totem._visit"))
    assert "struct" in set(imported("aisexec.node._dispatch"))


COMMANDS_OF_SIM = (
    "aisexec_tools.sim.main",
    "aisexec_tools.sim.rehearsal.main",
    "aisexec_tools.sim.__main__",
    "aisexec_tools.sim.cluster.large",
    "aisexec_tools.sim.operations.terminal",  # it replaces the commands' clock and their standard streams
)


def test_a_simulated_cluster_depends_on_its_plan_alone() -> None:
    """Randomness comes from random.Random(seed), and only the commands do I/O."""
    forbidden = (IO_MODULES | {"concurrent", "multiprocessing", "uuid"}) - {"random"}
    modules = set(modules_in("aisexec_tools.sim")) - set(COMMANDS_OF_SIM)
    found = offenders(modules, lambda name: name in forbidden)
    assert not found, found


def test_importing_a_package_has_no_side_effects() -> None:
    for package in ("aisexec", "aisexec_tools"):
        assert SOURCES[package].read_text() == ""


def test_imports_have_no_cycle():
    graph = {module: set(_parsed(module)[1]) & SOURCES.keys() - {module} for module in SOURCES}
    TopologicalSorter(graph).prepare()  # This raises CycleError, which names the cycle.
    assert "aisexec.totem.ring" in graph["aisexec.totem.stack"]


def test_no_test_module_is_imported() -> None:
    """What several tests use belongs in tests/harness, or in a support module beside them."""
    importing = re.compile(r"^ *(?:from|import) tests\S*(?:\.| import .*\b)test_", re.M)
    assert importing.search("from tests.sim.test_amf import started")
    assert [path for path in (ROOT / "tests").rglob("*.py") if importing.search(path.read_text())] == []
