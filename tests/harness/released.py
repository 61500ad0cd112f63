"""Builds earlier releases from this repository's history, so that tests can run them beside today's code.

    python -m tests.harness.released     builds the previous release now, instead of during the tests
"""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.harness.node import ROOT

OLDEST_LIBRARY = "a0f34fee"
"""Release 1.11.0, the oldest one whose library is said to work."""

REFUSED = "8b465906"
"""Release 2.0.0, the newest one that cannot share a ring with this one."""

PREVIOUS = "2b9d211bf"
"""Release 2.1.0, from which a rolling upgrade is supported."""

BUILD_TIMEOUT = 1500.0
"""The timeout in seconds for one build on a busy machine."""

OPTIMISED_VARIABLE = "AISEXEC_PREVIOUS"
"""Names a checkout of PREVIOUS in which `make libais` has run, to save building one."""

OLD_BACKUP = ROOT / "tests/released/state-format-1"
"""A backup that release 1.1.0 wrote on one of three nodes."""


def optimised() -> Path:
    """Return a checkout of the previous release that is compiled as users compile it, for benchmarks."""
    given = os.environ.get(OPTIMISED_VARIABLE)
    return Path(given).resolve() if given else released(PREVIOUS, optimise=True)


def released(commit: str = PREVIOUS, *, optimise: bool = False) -> Path:
    """Return the checkout for `Settings.checkout`, cached in build/released. Skip if the history lacks it."""
    place = ROOT / "build" / "released"
    place.mkdir(parents=True, exist_ok=True)
    name = f"{commit}-optimised" if optimise else commit
    checkout, done = place / name, place / f"{name}.built"
    with (place / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists():
            _build(commit, checkout, optimise)
            done.touch()
    return checkout.resolve()


def _build(commit: str, checkout: Path, optimise: bool) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"needs commit {commit}, which this shallow clone lacks: git fetch --unshallow")
    checkout.mkdir(exist_ok=True)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=checkout, check=True)
    _make_environment(checkout)
    # Builds for tests only have to work, so they are not optimised. All yield to the other workers' nodes.
    subprocess.run(
        ["nice", sys.executable, "setup.py", "-q", "build_ext", "--inplace", "-j", "2"],
        cwd=checkout,
        env={**os.environ, "CFLAGS": "-O2 -g0" if optimise else "-O0 -g0"},
        timeout=BUILD_TIMEOUT,
        check=True,
    )


def _make_environment(checkout: Path) -> None:
    """Make a virtual environment with the release's modules and this environment's libraries."""
    environment = checkout / ".venv"
    venv.create(environment, symlinks=True)
    names = {"base": str(environment), "platbase": str(environment)}
    paths = Path(sysconfig.get_path("purelib", vars=names)) / "released.pth"
    paths.write_text(f"{checkout}\n{sysconfig.get_path('purelib')}\n")


if __name__ == "__main__":
    try:
        released(PREVIOUS)
    except pytest.skip.Exception as missing:
        print(f"The upgrade tests will be skipped. Each {missing}")
