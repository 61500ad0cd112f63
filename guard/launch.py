"""Build the command line of a guard process, using a bare interpreter that is small and starts quickly."""

from __future__ import annotations

import shlex
import sys
import zlib
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final

START: Final = "import sys; sys.path[:0] = {path!r}; from {package}.{module} import main; main()"

LIBRARY: Final = "jeepney"
"""The optional library that the guard imports on demand for D-Bus."""

AGENTS_COMMANDS: Final = Path(__file__).parents[1] / "libais" / "ocf" / "bin"
"""The directory of the commands that OCF agents call, under Pacemaker's names (see libais.ocf)."""


def launch(module: str, *arguments: object, package: str = "aisexec_guard") -> list[str]:
    """Return the command that runs `main()` of a module of this package, or of one beside it."""
    path = [str(Path(__file__).parents[1])]
    library = find_spec(LIBRARY)
    if library is not None and library.origin is not None:
        path.append(str(Path(library.origin).parents[1]))
    start = START.format(path=path, package=package, module=module)
    return [sys.executable, "-I", "-S", "-c", start, *map(str, arguments)]


def launch_or(fallback: Sequence[str], module: str, *arguments: object) -> list[str]:
    """Return a command like that of `launch`, which runs `fallback` if its user cannot run the module.

    That happens if aisexec is installed in a private directory, or an upgrade of Python has moved its files.
    """
    script = f'[ -r "$0" ] && [ -x "$1" ] && exec "$@"; exec {shlex.join(fallback)}'
    source = Path(__file__).with_name(f"{module}.py")
    return ["/bin/sh", "-c", script, str(source), *launch(module, *arguments)]


def is_launch_of(module: str, argv: Sequence[str]) -> bool:
    """Return True if `launch` has built a command for this module, in this installation or another."""
    match argv:
        case [_, "-I", "-S", "-c", start, *_]:
            return f"from aisexec_guard.{module} import" in start
    return False


def build() -> str:
    """Return a checksum of the guard's installed files. It changes with a fix that keeps the release."""
    top = Path(__file__).parent
    files = sorted(
        path for pattern in ("*.py", "*.so", "*/*.py", "kernel/shim") for path in top.glob(pattern)
    )
    stamps = [(str(path), path.stat().st_size, path.stat().st_mtime_ns) for path in files]
    return f"{zlib.crc32(ascii(stamps).encode()):08x}"
