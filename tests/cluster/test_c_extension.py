"""The example of a C extension builds outside the checkout, and works beside the Python library."""

from __future__ import annotations

import configparser
import shutil
import subprocess
import sys

import pytest

from aisexec_tools.testing import dev_node
from tests.harness.node import ROOT

pytestmark = pytest.mark.tier("ci")

EXAMPLE = ROOT / "libais/examples/extension"
PROGRAM = """
import members
import libais

with libais.connect() as cluster, cluster.lock("extension") as lock:
    (node,) = cluster.members()
    assert members.name_of(cluster.nodeid()) == node.name
    try:
        members.name_of(cluster.nodeid() + 1)
    except libais.errors.CsException as error:
        print(error.what, lock.held)
"""


def python(directory, *arguments, env=None):
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True)


def test_extension_works_beside_the_python_library(tmp_path, monkeypatch):
    monkeypatch.delenv("LD_LIBRARY_PATH", raising=False)
    monkeypatch.setenv("CFLAGS", "-Wall -Wextra -Werror")
    source, target = shutil.copytree(EXAMPLE, tmp_path / "source"), tmp_path / "target"
    built = python(source, "-m", "pip", "install", "--no-build-isolation", "--no-index", "-t", target, ".")
    assert built.returncode == 0, built.stderr
    with dev_node() as node:
        used = python(target, "-c", PROGRAM, env=node.environment)
    assert (used.returncode, used.stdout) == (0, "name_of True\n"), used.stderr


def test_build_that_cannot_import_libais_names_the_option(tmp_path):
    assert "run pip with --no-build-isolation" in python(tmp_path, "-I", "-S", EXAMPLE / "setup.py").stderr


def test_example_is_package_data():
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    patterns = setup["options.package_data"]["libais"].replace(",", " ").split()
    shipped = {path for pattern in patterns for path in (ROOT / "libais").glob(pattern)}
    assert {EXAMPLE / "members.c", EXAMPLE / "setup.py"} <= shipped
