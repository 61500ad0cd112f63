"""Checks out commits, or the uncommitted state, into a directory in which their tests can run."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
LINKS = {"aisexec_guard": "guard", "aisexec_ipc": "ipc", "aisexec_tools": "tools"}
CODE = ("aisexec", "etc", "guard", "ipc", "libais", "tests", "tools", "pyproject.toml")
"""The paths on which a trace depends. A change to the manual does not outdate the cache."""
COMPILED = ("aisexec", "guard", "ipc", "tools")
COMPILED_SUFFIXES = (".pyx", ".pxd", ".c", ".h")


def git(*words: str, index: Path | None = None) -> str:
    environment = os.environ | ({"GIT_INDEX_FILE": str(index)} if index else {})
    command = ["git", *words]
    return subprocess.check_output(command, cwd=ROOT, env=environment, text=True).strip()


def digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def uncommitted_tree(directory: Path) -> str:
    """Return a git tree of the checkout's files, including new ones. The checkout's index stays as it is."""
    index = directory / "uncommitted.index"
    shutil.copy2(ROOT / git("rev-parse", "--git-path", "index"), index)
    git("add", "--all", index=index)
    return git("write-tree", index=index)


def code_digest(tree: str) -> str:
    return digest(git("ls-tree", tree, *CODE))


def files_of(tree: str) -> list[str]:
    return git("ls-tree", "-r", "--name-only", tree).splitlines()


def _compiled_sources(tree: str) -> list[str]:
    entries = git("ls-tree", "-r", tree, *COMPILED).splitlines()
    return [entry for entry in entries if entry.endswith(COMPILED_SUFFIXES)]


def check_out(tree: str, directory: Path) -> Path:
    """Return a directory with this tree and its compiled modules.

    All trees that have the same compiled sources share a directory, so that git rewrites only the files that
    differ, and the bytecode of the others stays valid.
    """
    sources = _compiled_sources(tree)
    place = directory / f"tree-{digest(sources)}"
    place.mkdir(exist_ok=True)
    git(f"--work-tree={place}", "read-tree", "--reset", "-u", tree, index=place.with_suffix(".index"))
    if not (stamp := place / ".compiled").exists():
        if sources == _compiled_sources(uncommitted_tree(directory)):
            _link_compiled(place)
        else:
            subprocess.run([sys.executable, "setup.py", "-q", "build_ext", "-i"], cwd=place, check=True)
        stamp.touch()
    return place


def _link_compiled(place: Path) -> None:
    """Use hard links, which keep these versions if the checkout is rebuilt."""
    modules = [path for folder in COMPILED for path in (ROOT / folder).rglob("*.so")]
    for path in [*modules, *ROOT.glob("libais/lib/*"), ROOT / "guard/kernel/shim"]:
        target = place / path.relative_to(ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        try:
            target.hardlink_to(path)
        except OSError:  # The cache is on another file system.
            shutil.copy2(path, target)
    for name, folder in LINKS.items():
        (place / name).unlink(missing_ok=True)
        (place / name).symlink_to(folder)
