"""Finds or builds the wheel for a Python version and an architecture."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from aisexec.version import VERSION
from tests.drop_in.package_root import clean_environment
from tests.drop_in.sources import ROOT, is_newer

PYENV = ".pyenv/versions/{version}.*/bin/python{version}"
"""The path of pyenv's interpreters, relative to the home directory."""

PLACE = ROOT / "build" / "wheels" / "tested"
"""The tests keep their own copies, because another interpreter may have built the wheels in dist/."""

INDEX = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
"""This machine's package index settings."""


def interpreter(version: str) -> str | None:
    """Return a working interpreter of this version, or None. The system's comes first, as users have it."""
    on_paths = [shutil.which(f"python{version}", path=path) for path in ("/usr/bin", None)]
    found = [*filter(None, on_paths), *map(str, Path.home().glob(PYENV.format(version=version)))]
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
    pattern = f"aisexec-{VERSION}-{tag}-{tag}-manylinux*_2_17_{architecture}*.whl"
    if cached := [path for path in PLACE.glob(pattern) if is_newer(path)]:
        return cached[0]
    python = interpreter(version)
    if python is None:
        pytest.skip(f"needs python{version}")
    run("env", f"ARCHS={architecture}", "tools/wheel", python, cwd=ROOT)
    PLACE.mkdir(exist_ok=True)
    return Path(shutil.copy2(max((ROOT / "dist").glob(pattern), key=os.path.getmtime), PLACE))


def install_wheel(version: str, prefix: Path) -> Path:
    """Install this machine's wheel in a new virtual environment, and return `prefix`."""
    wheel = wheel_for(version, platform.machine())
    run(interpreter(version), "-m", "venv", prefix)
    run(prefix / "bin/python", "-m", "pip", "install", f"{wheel}[gateway]")
    return prefix
