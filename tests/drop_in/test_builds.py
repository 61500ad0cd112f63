"""Builds aisexec with the Pythons and libraries that it claims to support, and runs the first page on each.

Everything that is built is cached below build/, until a source changes.
"""

from __future__ import annotations

import struct
import zipfile
from pathlib import Path

import pytest

from tests.drop_in.package_root import clean_environment
from tests.drop_in.sources import sources
from tests.harness.other_pythons import SETUP, checkout_for_conda_forge, checkout_for_lower_bounds
from tests.harness.shared.drop_in.wheels import install_wheel, run, wheel_for
from tests.harness.shared.first_program import follow_page

pytestmark = pytest.mark.timeout(3000)
"""The timeout includes a build."""

PRINT_VERSION = "import sys; print(*sys.version_info[:2], sep='.', end='')"

IMPORT_COMMANDS = """\
from importlib.metadata import distribution
for command in distribution("aisexec").entry_points.select(group="console_scripts"):
    command.load()
"""

ELF_MACHINES = {"x86_64": 62, "aarch64": 183}
"""The values of e_machine in elf.h."""
ELF_HEAD = struct.Struct("<4s14xH")


def system_version() -> str:
    return run("/usr/bin/python3", "-c", PRINT_VERSION)


@pytest.mark.parametrize("architecture", ELF_MACHINES)
def test_system_python_builds_a_wheel_for(architecture: str) -> None:
    with zipfile.ZipFile(wheel_for(system_version(), architecture)) as wheel:
        files = {name: wheel.read(name) for name in wheel.namelist()}
    heads = [ELF_HEAD.unpack_from(data) for data in files.values() if data.startswith(b"\x7fELF")]
    assert {machine for _, machine in heads} == {ELF_MACHINES[architecture]}
    modules = [name for name in files if name.endswith(f"-{architecture}-linux-gnu.so")]
    assert len(modules) == sum(path.match("_*.pyx") for path in sources())


@pytest.fixture(scope="module", params=("wheel", "conda-forge", "lower-bounds"))
def prefix(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a Python environment in which aisexec is installed."""
    if request.param == "wheel":
        return install_wheel(system_version(), tmp_path_factory.mktemp("environment"))
    checkout = checkout_for_conda_forge() if request.param == "conda-forge" else checkout_for_lower_bounds()
    return checkout / ".venv"


def test_commands_can_be_imported(prefix: Path, tmp_path: Path) -> None:
    run(prefix / "bin/python", "-c", IMPORT_COMMANDS, cwd=tmp_path)


def test_first_page(prefix: Path, tmp_path: Path) -> None:
    follow_page(prefix, tmp_path, clean_environment())


def test_classifiers_name_the_python(prefix: Path) -> None:
    version = run(prefix / "bin/python", "-c", PRINT_VERSION)
    assert f"Programming Language :: Python :: {version}" in SETUP["metadata"]["classifiers"].splitlines()
