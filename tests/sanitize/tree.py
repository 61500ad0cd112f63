"""Maintains a copy of the source tree, so that instrumented modules never replace the normal ones."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
FOLDERS: Final = ("aisexec", "docs", "etc", "guard", "ipc", "libais", "tests", "tools")
FILES: Final = ("README.md", "LICENSE", "pyproject.toml", "setup.cfg", "setup.py")
MADE: Final = (".so", ".c")
"""The suffixes of the files that the build puts beside a .pyx file."""


def sources() -> Iterator[Path]:
    """Yield the relative paths of all files that are not generated."""
    yield from map(Path, FILES)
    for folder in FOLDERS:
        for path in (ROOT / folder).rglob("*"):
            if path.is_file() and "__pycache__" not in path.parts and not generated(path):
                yield path.relative_to(ROOT)


def generated(path: Path) -> bool:
    """Return true for a compiled library or a C file from Cython, even if its .pyx file is gone."""
    return ".so" in path.suffixes or (path.suffix == ".c" and path.name.startswith("_"))


def update(copy: Path) -> None:
    """Synchronise `copy` with the source tree. Unchanged files keep their times, so they are not rebuilt."""
    wanted = set(sources())
    for path in wanted:
        old, new = ROOT / path, copy / path
        new.parent.mkdir(parents=True, exist_ok=True)
        if not new.exists() or _stamp(new) != _stamp(old):
            shutil.copy2(old, new)
    for path in list(copy.rglob("*")):
        if path.is_file() and path.suffix != ".pyc" and path.relative_to(copy) not in wanted:
            source = path.with_name(path.name.split(".")[0] + ".pyx")
            if not (path.suffix in MADE and source.relative_to(copy) in wanted):
                path.unlink()


def add_translated(copy: Path) -> None:
    """Copy the C files that Cython has already generated, to save translating them again."""
    for folder in FOLDERS:
        for source in (ROOT / folder).rglob("_*.pyx"):
            made = source.with_suffix(".c")
            new = copy / made.relative_to(ROOT)
            if made.exists() and (not new.exists() or _stamp(new) != _stamp(made)):
                shutil.copy2(made, new)


def _stamp(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_size, status.st_mtime_ns
