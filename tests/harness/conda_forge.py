"""Installs this checkout for the newest Python of conda-forge, which was built for an old C library.

The interpreter and an unoptimised build are cached in build/conda-forge. Remove it to get a newer Python.
"""

from __future__ import annotations

import configparser
import fcntl
import os
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.drop_in.sources import copy_sources, sources
from tests.harness.node import ROOT, python_of
from tests.harness.released import BUILD_TIMEOUT

PLACE = ROOT / "build" / "conda-forge"


def checkout_for_conda_forge() -> Path:
    """Return the checkout for `Settings.checkout`. Skip without micromamba."""
    if shutil.which("micromamba") is None:
        pytest.skip("needs micromamba, to install the Python of conda-forge")
    checkout = PLACE / "source"
    checkout.mkdir(parents=True, exist_ok=True)
    with (PLACE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not python_of(checkout).exists():
            _install_python(checkout)
        _update_sources(checkout)
        pip = [python_of(checkout), "-m", "pip", "install", "--quiet", "--no-compile"]
        _run([*pip, *_requirements()], checkout)
        _run([*pip, "--no-build-isolation", "--no-deps", "--editable", "."], checkout)
    return checkout


def _install_python(checkout: Path) -> None:
    prefix, link = PLACE / "python", checkout / ".venv"
    shutil.rmtree(prefix, ignore_errors=True)
    channel = ["--override-channels", "--channel", "conda-forge"]
    _run(["micromamba", "create", "--yes", "--prefix", prefix, *channel, "python", "pip"], checkout)
    link.unlink(missing_ok=True)
    link.symlink_to(prefix)


def _update_sources(checkout: Path) -> None:
    """Copy the sources with their times, so that only changed modules are compiled again."""
    listing = PLACE / "sources"
    wanted = [str(path) for path in sources()]
    for name in set(listing.read_text().splitlines() if listing.exists() else ()).difference(wanted):
        (checkout / name).unlink(missing_ok=True)
    listing.write_text("\n".join(wanted))
    copy_sources(checkout)


def _requirements() -> list[str]:
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    build = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]
    return [*setup["options"]["install_requires"].strip().splitlines(), *build["requires"]]


def _run(command: list[str | Path], checkout: Path) -> None:
    """Run a step of the build. It yields to the other workers' nodes."""
    environment = {**os.environ, "CFLAGS": "-O0 -g0"}
    subprocess.run(["nice", *command], cwd=checkout, env=environment, timeout=BUILD_TIMEOUT, check=True)
