"""Builds the Debian package, and caches it for each Debian release until the sources change."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.drop_in import debian
from tests.drop_in.sources import ROOT, copy_sources, is_newer

TOOLS = {"dpkg-buildpackage": "dpkg-dev", "dh": "debhelper"}
"""The Debian package of each required command."""

# Build from a copy, so that the checkout stays clean.
BUILD = """\
apt-get install --yes --no-install-recommends make
cp -a /run/shared /root/source
cd /root/source
make deb
"""


def package_for(release: str) -> Path:
    """Return the package that AISEXEC_DEB_12 or AISEXEC_DEB_13 names, or else build one."""
    if given := os.environ.get(f"AISEXEC_DEB_{release}"):
        return Path(given)
    place = ROOT / "build" / "packages" / release
    made = place / "aisexec.deb"
    if is_newer(made):
        return made
    place.mkdir(parents=True, exist_ok=True)
    begun = time.time()
    built = build_here() if release == this_release() else build_on(release, place)
    shutil.copy(built, made)
    os.utime(made, (begun, begun))  # Files changed during the build make the package outdated.
    return made


def released_package(commit: str) -> Path:
    """Return the package of an earlier commit for this Debian release. It is cached in build/packages."""
    made = ROOT / "build" / "packages" / f"{commit}.deb"
    if made.exists():
        return made
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"the history of this checkout has no {commit}, which users have: git fetch --unshallow")
    source = made.with_suffix("")
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
    shutil.copy(build_here(source), made)
    shutil.rmtree(source)
    return made


def this_release() -> str:
    """Return this machine's Debian release number, or "" if it does not run Debian."""
    file = Path("/etc/debian_version")
    return file.read_text().split(".")[0].strip() if file.exists() else ""


def build_here(source: Path = ROOT) -> Path:
    """Run `make deb` and return the package."""
    reason = {need for command, need in TOOLS.items() if shutil.which(command) is None}
    if reason:
        pytest.skip(f"needs packages: {' '.join(sorted(reason))}")
    unwanted = ("MAKEFLAGS", "MAKELEVEL", "PYTHON")
    environment = {name: value for name, value in os.environ.items() if name not in unwanted}
    done = subprocess.run(
        ["make", "deb"], cwd=source, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return source / done.stdout.splitlines()[-1]


def build_on(release: str, place: Path) -> Path:
    """Run `make deb` in a fresh copy of that Debian release and return the package."""
    if reason := debian.missing():
        pytest.skip(reason)
    shutil.rmtree(place / "machine", ignore_errors=True)
    shutil.rmtree(place / "source", ignore_errors=True)
    copy_sources(place / "source")
    # Pass on this machine's package index settings.
    index = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
    output = debian.run_on(release, place / "machine", BUILD, place / "source", index)
    return place / "machine" / "upper" / "root" / "source" / output.splitlines()[-1]
