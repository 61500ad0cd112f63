"""Tests tools/bootstrap with the real apt, in a sandbox whose only source of packages is a directory."""

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness import sandbox
from tests.harness.pages import ROOT

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.sandboxed,
    pytest.mark.skipif(shutil.which("deb-systemd-helper") is None, reason="needs Debian"),
]

UNIT = "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\nAlias=also-{}.service\n"
WANTED = Path("/etc/systemd/system/multi-user.target.wants")


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def offer(source, name, fields=""):
    """Add a package that enables its unit, as Debian's packages do."""
    control = f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n{fields}"
    write(source / name / "DEBIAN/control", control)
    script = f"deb-systemd-helper enable {name}-d.service\nls {WANTED} >>{source}/enabled"
    write(source / name / "DEBIAN/postinst", f"#!/bin/sh\n{script}\n")
    write(source / name / f"usr/lib/systemd/system/{name}-d.service", UNIT.format(name))
    subprocess.run(["dpkg-deb", "--build", source / name], check=True)
    package = (source / f"{name}.deb").read_bytes()
    digest = hashlib.sha256(package).hexdigest()
    with (source / "Packages").open("a") as index:
        index.write(f"{control}Filename: ./{name}.deb\nSize: {len(package)}\nSHA256: {digest}\n\n")


def remove_commands(*names):
    for name in names:
        while path := shutil.which(name):
            os.unlink(path)


def bootstrap(target):
    environment = {"PATH": os.environ["PATH"], "PYTHON": sys.executable}
    command = [ROOT / "tools/bootstrap", target]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def source(tmp_path):
    """Make apt forget the machine's packages and sources, and return the directory that it uses instead."""
    assert sandbox.VARIABLE in os.environ
    for place in ("/etc/apt", "/var/lib/dpkg", "/var/lib/apt/lists"):
        subprocess.run(["mount", "-t", "tmpfs", "none", place], check=True)
    write(Path("/var/lib/dpkg/status"), "")
    write(Path("/etc/apt/sources.list"), f"deb [trusted=yes] file:{tmp_path} ./\n")
    write(tmp_path / "Packages", "")
    return tmp_path


def test_only_the_units_that_it_installed_are_disabled(source):
    offer(source, "earlier")
    subprocess.run(["dpkg", "--install", source / "earlier.deb"], check=True)
    offer(source, "dependency")
    offer(source, "nftables", "Depends: dependency, earlier\n")
    remove_commands("nft", "ping")  # The source has no package for ping.
    before = set(Path("/etc/systemd").rglob("*"))
    done = bootstrap("test")
    assert done.returncode == 0, done.stderr
    enabled = set((source / "enabled").read_text().split())
    assert {"nftables-d.service", "dependency-d.service"} <= enabled, done.stderr
    assert WANTED / "earlier-d.service" in before
    assert set(Path("/etc/systemd").rglob("*")) == before


def test_tier_test_requires_only_the_build_and_asks_for_no_server(source):
    remove_commands("ip", "corosync")
    for target in ("demo", "test"):
        done = bootstrap(target)
        assert done.returncode == 0, done.stderr
        assert "optional packages: iproute2" in done.stdout
        assert "corosync" not in done.stdout
    assert bootstrap("ci").returncode == 1
    remove_commands("gcc")
    done = bootstrap("test")
    assert done.returncode == 1
    assert done.stderr.endswith("--no-install-recommends gcc\n")


@pytest.mark.parametrize(
    ("system", "packages"),
    [("debian", ["resource-agents"]), ("ubuntu", ["resource-agents-base", "resource-agents-extra"])],
)
def test_resource_agents_have_the_distributions_name(source, system, packages):
    write(source / "os-release", f"ID={system}\n")
    subprocess.run(["mount", "--bind", source / "os-release", "/etc/os-release"], check=True)
    Path("/usr/lib/ocf/resource.d/heartbeat/Filesystem").unlink(missing_ok=True)
    advice = bootstrap("ci").stderr.splitlines()[-1]
    assert [word for word in advice.split() if word.startswith("resource-agents")] == packages
    for page in ("drbd", "gfs2", "postgresql"):
        assert " ".join(packages) in (ROOT / f"docs/operating/{page}.md").read_text()
