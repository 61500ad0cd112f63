"""Finds or builds the wheel for a Python version and an architecture."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from aisexec.version import VERSION
from tests.drop_in.package_root import clean_environment
from tests.drop_in.sources import ROOT, is_newer

PYENV = ".pyenv/versions/{version}.*/bin/python{version}"
"""The path of pyenv's interpreters, relative to the home directory."""

INDEX = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
"""This machine's package index settings."""


def interpreter(version: str) -> str | None:
    """Return a working interpreter of this version from PATH or pyenv, or None."""
    on_path = shutil.which(f"python{version}")
    found = [*([on_path] if on_path else []), *map(str, Path.home().glob(PYENV.format(version=version)))]
    return next(
        (path for path in found if subprocess.run([path, "-c", ""], check=False).returncode == 0), None
    )


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Run a command, assert that it succeeds, and return its output."""
    done = subprocess.run(
        [*map(str, command)],
        cwd=cwd,
        env={**clean_environment(), **INDEX},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{command}: {done.returncode}\n{done.stdout[-5000:]}"
    return done.stdout


def wheel_for(version: str, architecture: str) -> Path:
    """Return the wheel, and build it with tools/wheel if it is missing or older than the sources."""
    tag = f"cp{version.replace('.', '')}"

    def found() -> list[Path]:
        wheels = (ROOT / "dist").glob(f"aisexec-{VERSION}-{tag}-{tag}-manylinux*_2_17_{architecture}.whl")
        return [path for path in wheels if is_newer(path)]

    if not found():
        python = interpreter(version)
        if python is None:
            pytest.skip(f"needs python{version}")
        run("env", f"ARCHS={architecture}", "tools/wheel", python, cwd=ROOT)
    return found()[0]
