"""Checks that setup.cfg and setup.py package everything that is needed."""

from __future__ import annotations

import configparser
import importlib
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from libais import linking

pytestmark = pytest.mark.tier("ci")

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="module")
def setup() -> configparser.ConfigParser:
    parser = configparser.ConfigParser()
    parser.read(ROOT / "setup.cfg")
    return parser


def test_pinned_libraries_meet_the_requirements(setup: configparser.ConfigParser) -> None:
    lines = (ROOT / "etc" / "libraries.txt").read_text().splitlines()
    pinned = dict(line.split("==") for line in lines if not line.startswith("#"))
    required = setup["options"]["install_requires"] + setup["options.extras_require"]["gateway"]
    for requirement in map(Requirement, required.strip().splitlines()):
        assert pinned[requirement.name] in requirement.specifier


def test_tools_find_each_other_when_installed() -> None:
    """The package is installed as aisexec_tools, so its modules must import each other relatively."""
    absolute = [
        str(path)
        for path in (ROOT / "tools").rglob("*.py")
        if re.search(r"^\s*(from|import) tools\b", path.read_text(), re.M)
    ]
    assert absolute == []


def test_sources_are_installed_as_they_stand(tmp_path: Path) -> None:
    command = [sys.executable, "setup.py", "-q", "build_py", "--build-lib", tmp_path]
    subprocess.run(command, cwd=ROOT, capture_output=True, timeout=110, check=True)
    folders = {"aisexec_guard": "guard", "aisexec_ipc": "ipc", "aisexec_tools": "tools"}
    assert {path.name for path in tmp_path.iterdir()} == {"aisexec", "libais", *folders}
    assert (tmp_path / "aisexec_tools/testing/py.typed").exists()
    for path in tmp_path.rglob("*.py"):
        top, *rest = path.relative_to(tmp_path).parts
        assert path.read_bytes() == ROOT.joinpath(folders.get(top, top), *rest).read_bytes()


def test_package_data_covers_all_other_files(setup: configparser.ConfigParser) -> None:
    of_packages = (value.split(",") for value in setup["options.package_data"].values())
    patterns = [pattern.strip() for some in of_packages for pattern in some]
    built_or_unused = {".py", ".pyc", ".pyx", ".pxd", ".c", ".h", ".so", ".1", ".map"}
    others = [
        path
        for top in ("aisexec", "guard", "ipc", "libais")
        for path in (ROOT / top).rglob("*")
        if path.is_file() and path.suffix not in built_or_unused
        if path.parent.name not in ("lib", "__pycache__") and not path.with_suffix(".c").exists()
    ]
    assert others
    assert [path.name for path in others if not any(path.match(pattern) for pattern in patterns)] == []


def test_commands_exist(setup: configparser.ConfigParser) -> None:
    scripts = setup["options.entry_points"]["console_scripts"].strip().splitlines()
    assert len(scripts) >= 3
    for script in scripts:
        module, function = script.split("=")[1].strip().split(":")
        imported = importlib.import_module(module)
        assert callable(getattr(imported, function))
    for script in setup["options"]["scripts"].split():
        assert (ROOT / script).read_text().startswith("#!/usr/bin/env python3\n")


def test_source_distribution_has_all_compiled_sources(tmp_path: Path) -> None:
    command = [sys.executable, "setup.py", "-q", "egg_info", "--egg-base", tmp_path]
    subprocess.run(command, cwd=ROOT, capture_output=True, timeout=110, check=True)
    listed = {ROOT / line for line in (tmp_path / "aisexec.egg-info/SOURCES.txt").read_text().splitlines()}
    patterns = ("*.pyx", "*.pxd", "*.h", "[!_]*.c", "*.map")
    folders = [ROOT / top for top in ("aisexec", "guard", "ipc", "libais", "tools")]
    sources = {path for folder in folders for pattern in patterns for path in folder.rglob(pattern)}
    assert sources - listed == set()


COMPILED = [
    path
    for top in ("aisexec_guard", "aisexec_ipc", "aisexec")
    for path in sorted((ROOT / top).rglob("_*.pyx"))
]


@pytest.mark.parametrize("path", COMPILED, ids=lambda path: str(path.relative_to(ROOT)))
def test_compiled_modules_are_typed_and_built(path: Path) -> None:
    assert path.with_suffix(".pyi").exists()
    module = importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
    assert module.__file__ is not None
    assert module.__file__.endswith(".so")


def test_a_missing_compiler_is_named_by_its_package(tmp_path: Path) -> None:
    pytest.importorskip("Cython")
    place = str(tmp_path)
    command = [sys.executable, "setup.py", "build_ext", "--build-lib", place, "--build-temp", place]
    environment = {**os.environ, "CC": "no-such-compiler"}
    done = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=110, check=False
    )
    assert done.returncode != 0
    assert "a C compiler (no-such-compiler) is needed" in done.stderr
    assert "apt-get install gcc libc6-dev" in done.stderr
    assert not any(tmp_path.rglob("*.so"))


@pytest.mark.parametrize(
    ("machine", "described"),
    [
        ("sys.byteorder = 'big'", "64-bit, big-endian"),
        ("struct.calcsize = lambda _: 4", "32-bit, little-endian"),
    ],
)
def test_unsupported_architectures_are_refused(machine: str, described: str, tmp_path: Path) -> None:
    build = f"""
import runpy, struct, sys
{machine}
sys.argv = ["setup.py", "build", "--build-base", {str(tmp_path)!r}]
runpy.run_path("setup.py", run_name="__main__")
"""
    done = subprocess.run(
        [sys.executable, "-c", build], cwd=ROOT, capture_output=True, text=True, timeout=110, check=False
    )
    assert done.returncode != 0
    assert f"aisexec needs a 64-bit little-endian machine and Python; this is {described}" in done.stderr
    assert not any(tmp_path.iterdir())


def test_musl_is_refused_with_the_cause(tmp_path: Path) -> None:
    # musl lacks this name of confstr(3). Python then searches its own executable for symbols of glibc.
    (tmp_path / "python").write_bytes(b"/lib/ld-musl-x86_64.so.1\0libc.musl-x86_64.so.1\0")
    build = f"""
import os, runpy, sys
os.confstr = lambda name, confstr=os.confstr: confstr(name.replace("GNU", "UNKNOWN"))
sys.executable = {str(tmp_path / "python")!r}
sys.argv = ["setup.py", "--version"]
runpy.run_path("setup.py", run_name="__main__")
"""
    done = subprocess.run(
        [sys.executable, "-c", build], cwd=ROOT, capture_output=True, text=True, timeout=110, check=False
    )
    assert done.returncode != 0
    assert "aisexec needs Linux with glibc" in done.stderr


def test_free_threaded_python_is_refused_with_the_cause() -> None:
    build = """
import runpy, sys, sysconfig
sysconfig.get_config_vars()["Py_GIL_DISABLED"] = 1
sys.argv = ["setup.py", "--version"]
runpy.run_path("setup.py", run_name="__main__")
"""
    done = subprocess.run(
        [sys.executable, "-c", build], cwd=ROOT, capture_output=True, text=True, timeout=110, check=False
    )
    assert done.returncode != 0
    assert "does not support the free-threaded build of Python. That build runs finalizers" in done.stderr


def test_demo_build_stays_apart_and_is_repeated_only_after_a_change(tmp_path: Path) -> None:
    pytest.importorskip("Cython")
    shutil.copy(ROOT / "setup.py", tmp_path)
    for name in ("__init__.py", "_used.pyx", "sim/__init__.py", "sim/_unused.pyx"):
        path = tmp_path / "aisexec" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("# cython: language_level=3\n")

    def compiles(flags: str) -> bool:
        command = [sys.executable, "setup.py", "-q", "build_demo", "-j", "1"]
        return b"compiling: 1 of 1" in subprocess.check_output(
            command, cwd=tmp_path, env={**os.environ, "CFLAGS": flags}
        )

    assert [compiles("-DONE"), compiles("-DONE"), compiles("-DTWO")] == [True, False, True]
    assert [path.parent for path in tmp_path.rglob("*.so")] == [tmp_path / "build/demo/aisexec"]


@pytest.mark.parametrize(
    ("arguments", "needs", "options"),
    [
        (["quick"], "lint", "--tier quick -q -n 2"),
        (["test"], "test", "--tier test -n 4"),
        (["test", "TIER=ci"], "ci", "--tier ci -n 4"),
        (["test", "TIER=all"], "drop-in", "--tier all --timeout 300 -n 4"),
        (["test-all", "TESTS=tests/model"], "drop-in", "--tier all --timeout 300 tests/model"),
    ],
)
def test_make_targets_select_their_tier(arguments: list[str], needs: str, options: str) -> None:
    # The make that runs this test passes its own variables on in the environment.
    environment = {"PATH": os.environ["PATH"]}
    recipe = subprocess.check_output(["make", "-n", *arguments], cwd=ROOT, env=environment, text=True)
    assert f"tools/bootstrap {needs}\n" in recipe
    assert f"pytest {options}" in " ".join(recipe.split())


def test_plain_make_only_builds() -> None:
    environment = {"PATH": os.environ["PATH"]}
    recipe = subprocess.check_output(["make", "-n", "--always-make"], cwd=ROOT, env=environment, text=True)
    checks = [line.partition("tools/bootstrap ")[2] for line in recipe.splitlines() if "bootstrap" in line]
    assert checks == ["--check lint"]
    assert "build_ext" in recipe
    assert "aisexec_tools.demo" not in recipe


def test_check_of_system_packages_installs_nothing_as_root(tmp_path: Path) -> None:
    for name, script in {"id": "echo 0", "apt-get": f": >{tmp_path}/installed"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    environment = {"PATH": str(tmp_path), "PYTHON": "false"}
    command = [ROOT / "tools/bootstrap", "--check", "lint"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "apt-get install --no-install-recommends python3 " in done.stderr
    assert not (tmp_path / "installed").exists()


def test_build_needs_cython() -> None:
    requires = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    assert any(requirement.startswith("Cython") for requirement in requires)


def test_c_headers_are_installed(setup: configparser.ConfigParser) -> None:
    patterns = [pattern.strip() for pattern in setup["options.package_data"]["libais"].split(",")]
    headers = set((ROOT / "libais" / "include").rglob("*.h"))
    assert len(headers) > 10
    assert headers <= {path for pattern in patterns for path in (ROOT / "libais").glob(pattern)}


def test_c_library_is_built_and_found() -> None:
    assert (Path(linking.get_library_dir()) / "libais.so").exists()
    flags = [*linking.cflags(), *linking.libs(["ckpt", "evs"])]
    assert flags[0] == f"-I{ROOT / 'libais' / 'include'}"
    assert flags[-2:] == ["-lSaCkpt", "-levs"]
    with pytest.raises(ValueError, match="unknown service cmap"):
        linking.libs(["cmap"])


def test_c_library_exports_what_its_headers_declare() -> None:
    declared = set()
    for header in (ROOT / "libais" / "include").glob("*.h"):
        text = re.sub(r"/\*.*?\*/", "", header.read_text(), flags=re.DOTALL)
        functions = r"^(?:Sa\w+T|cs_error_t|evs_error_t|void)\s+(\w+)\(([^;]*);"
        for name, rest in re.findall(functions, text, re.MULTILINE):
            labels = re.findall(r'__asm__\("(\w+)"\)', rest)
            declared |= {*labels, name} if "#ifdef" in rest else {*(labels or [name])}
    library = str(Path(linking.get_library_dir()) / "libais.so.1")
    listed = subprocess.run(["nm", "-D", library], capture_output=True, text=True, check=True).stdout
    exported = {line.split()[2].split("@")[0] for line in listed.splitlines() if " T " in line}
    assert exported == declared | {"cs_strerror"}


def c_programs() -> Iterator[object]:
    for page in sorted((ROOT / "docs" / "programming").glob("*.md")):
        for text in re.findall(r"^```c\n(.*?)^```", page.read_text(), re.M | re.S):
            if "int main(" in text:
                yield pytest.param(text, id=page.stem)


@pytest.mark.parametrize("text", list(c_programs()))
def test_programs_in_the_manual_compile(text: str, tmp_path: Path) -> None:
    (tmp_path / "program.c").write_text(text)
    flags = ["-Wall", "-Wextra", "-Werror", "-Wno-unused-parameter", *linking.cflags()]
    command = ["cc", *flags, "-o", "program", "program.c", *linking.libs()]
    subprocess.run(command, cwd=tmp_path, check=True)
