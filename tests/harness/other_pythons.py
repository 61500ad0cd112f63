"""Installs this checkout for the newest and for the oldest Python and libraries that it supports.

The environments and their unoptimised builds are cached in build/conda-forge and build/lower-bounds. Remove
build/conda-forge to get a newer Python.
"""

from __future__ import annotations

import configparser
import fcntl
import os
import shutil
import subprocess
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.drop_in.sources import copy_sources, sources
from tests.harness.node import ROOT, python_of
from tests.harness.released import BUILD_TIMEOUT
from tests.harness.shared.drop_in.wheels import interpreter

SETUP = configparser.ConfigParser()
SETUP.read(ROOT / "setup.cfg")


def checkout_for_conda_forge() -> Path:
    """Return a checkout for the newest Python of conda-forge, which was built for an old C library."""
    if shutil.which("micromamba") is None:
        pytest.skip("needs micromamba, to install the Python of conda-forge")
    create = ["micromamba", "create", "--yes", "--override-channels", "--channel", "conda-forge"]
    return _install("conda-forge", lambda prefix: [*create, "-p", prefix, "python", "pip"], requirements())


def checkout_for_lower_bounds() -> Path:
    """Return a checkout that is built and run with the oldest Python and libraries that it allows."""
    version = SETUP["options"]["python_requires"].removeprefix(">=")
    python = interpreter(version)
    if python is None:
        pytest.skip(f"needs python{version}")
    pinned = [requirement.replace(">=", "==") for requirement in requirements()]
    return _install("lower-bounds", lambda prefix: [python, "-m", "venv", prefix], pinned)


def requirements() -> list[str]:
    """Return the libraries that aisexec needs to build, and to run with its gateway."""
    build = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]
    lines = SETUP["options"]["install_requires"] + SETUP["options.extras_require"]["gateway"]
    return [*lines.strip().splitlines(), *build["requires"]]


def _install(name: str, create: Callable[[Path], list[str | Path]], libraries: list[str]) -> Path:
    """Return the checkout for `Settings.checkout`. `create` returns the command that makes an environment."""
    place = ROOT / "build" / name
    checkout, prefix = place / "source", place / "python"
    checkout.mkdir(parents=True, exist_ok=True)
    with (place / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not python_of(checkout).exists():
            shutil.rmtree(prefix, ignore_errors=True)
            _run(create(prefix), checkout)
            (checkout / ".venv").unlink(missing_ok=True)
            (checkout / ".venv").symlink_to(prefix)
        _update_sources(checkout, place / "sources")
        pip = [python_of(checkout), "-m", "pip", "install", "--quiet", "--no-compile"]
        _run([*pip, *libraries], checkout)
        _run([*pip, "--no-build-isolation", "--no-deps", "--editable", "."], checkout)
    return checkout


def _update_sources(checkout: Path, listing: Path) -> None:
    """Copy the sources with their times, so that only changed modules are compiled again."""
    wanted = [str(path) for path in sources()]
    for name in set(listing.read_text().splitlines() if listing.exists() else ()).difference(wanted):
        (checkout / name).unlink(missing_ok=True)
    listing.write_text("\n".join(wanted))
    copy_sources(checkout)


def _run(command: list[str | Path], checkout: Path) -> None:
    """Run a step of the build. It yields to the other workers' nodes."""
    environment = {**os.environ, "CFLAGS": "-O0 -g0"}
    subprocess.run(["nice", *command], cwd=checkout, env=environment, timeout=BUILD_TIMEOUT, check=True)
