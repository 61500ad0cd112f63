"""Checks that `make install` produces a working installation and that `make uninstall` removes it."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from aisexec.version import VERSION
from tests.drop_in.package_root import clean_environment
from tests.harness.shared.original_documents import COMPILE_OVERVIEWS

pytestmark = pytest.mark.timeout(1200)
"""The timeout includes the build."""

ROOT = Path(__file__).resolve().parents[2]
CONFIGURATION = """\
totem {
    version: 2
    transport: udpu
}
nodelist {
    node {
        nodeid: 1
        name: node1
        ring0_addr: 127.0.0.1
    }
}
"""


class Place:
    """A directory that stands in for a machine's root."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.prefix = directory / "opt"

    def install(self, *words: str) -> None:
        """Run tools/install as the Makefile does."""
        environment = {
            **os.environ,
            "PYTHON": "python3",
            "PREFIX": str(self.prefix),
            "DESTDIR": "",
            "SYSCONFDIR": str(self.directory / "etc"),
            "LOCALSTATEDIR": str(self.directory / "var"),
        }
        done = subprocess.run(
            ["tools/install", *words],
            cwd=ROOT,
            env=environment,
            capture_output=True,
            text=True,
            timeout=1100,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    def run(self, *command: str) -> str:
        """Run an installed command outside this checkout and return its output."""
        path = self.prefix / "sbin" / command[0]
        return subprocess.run(
            [str(path), *command[1:]],
            cwd=self.directory,
            env=clean_environment(),
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        ).stdout


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Place:
    """Provide a fresh installation."""
    place = Place(tmp_path_factory.mktemp("place"))
    place.install()
    return place


def test_commands_run(place: Place) -> None:
    assert place.run("aisexec", "-v").startswith(f"aisexec, version '{VERSION}'")
    file = place.directory / "corosync.conf"
    state = place.directory / "state"
    state.mkdir()
    file.write_text(f"{CONFIGURATION}system {{\n    state_dir: {state}\n}}\n")
    assert "can be used" in place.run("aisexec", "-t", "-c", str(file))
    place.run("corosync-keygen", "-k", str(place.directory / "authkey"))
    # A simulated cluster shows that the compiled modules are installed and work.
    assert place.run("aisexec-sim", "--seed", "1")


def test_installed_files_contain_the_installation_paths(place: Place) -> None:
    units = place.directory / "etc/systemd/system"
    unit = (units / "corosync.service").read_text()
    assert f"ExecStart={place.prefix}/sbin/aisexec -f" in unit
    assert f"EnvironmentFile=-{place.directory}/etc/default/aisexec" in unit
    assert "\nConditionPathExists=|/etc/corosync/corosync.conf\n" in unit
    assert "RefuseManualStop=yes" in (units / "corosync-services.target").read_text()
    assert "\nBefore=corosync-services.target\n" in (units / "aisexec-gateway.service").read_text()
    drop_in = (units / "corosync-qdevice.service.d/aisexec.conf").read_text()
    assert f"\nExecStop=-+{place.prefix}/lib/aisexec/bin/python " in drop_in
    assert (units / "aisexec.service").resolve() == units / "corosync.service"
    rotation = (place.directory / "etc/logrotate.d/corosync").read_text()
    assert rotation.startswith(f"{place.directory}/var/log/corosync/corosync.log ")
    assert f"{place.prefix}/sbin/corosync-cfgtool -L" in rotation
    assert "@" not in unit + rotation
    for path in ("lib/corosync", "log/corosync", "log/cluster"):
        assert (place.directory / "var" / path).is_dir()


def test_log_rotation_follows_the_prefix(place: Place) -> None:
    """An unmodified file is updated."""
    rotation = place.directory / "etc/logrotate.d/corosync"
    text = rotation.read_text()
    one_log = text.replace(f" {place.directory}/var/log/cluster/corosync.log", "")
    rotation.write_text(one_log.replace(str(place.prefix), "/another"))
    place.install()
    assert rotation.read_text() == text


PROGRAM = """\
#include <openais/saCkpt.h>
#include <corosync/cpg.h>
#include <evs.h>
#include <stdio.h>
int main(void)
{
    SaVersionT version = {'A', 1, 1};
    SaCkptHandleT handle;
    cpg_handle_t group;
    SaAisErrorT result = saCkptInitialize(&handle, NULL, &version);
    printf("%d %c %d\\n", result, version.releaseCode, cpg_initialize(&group, NULL) != CS_OK);
    return evs_finalize(0) == CS_OK;
}
"""


def compile_and_run(directory: Path, compiling: Sequence[str], linking: Sequence[str]) -> str:
    source = directory / "program.c"
    source.write_text(PROGRAM)
    program = directory / "program"
    subprocess.run(["gcc", "-Wall", "-Werror", *compiling, "-o", program, source, *linking], check=True)
    return subprocess.run(
        [program], env=clean_environment(), capture_output=True, text=True, timeout=60, check=True
    ).stdout


def test_c_programs_find_headers_and_library(place: Place) -> None:
    library = place.prefix / "lib"

    def ask(*words: str) -> list[str]:
        environment = {**os.environ, "PKG_CONFIG_PATH": str(library / "pkgconfig")}
        done = subprocess.run(words, env=environment, capture_output=True, text=True, check=True)
        return done.stdout.split()

    expected = "3 B 1\n"
    flags = ask("pkg-config", "--cflags", "--libs", "libSaCkpt")
    assert compile_and_run(place.directory, (), [*flags, f"-Wl,-rpath,{library}"]) == expected
    module = [str(place.prefix / "lib/aisexec/bin/python"), "-m", "libais"]
    cflags, libs = ask(*module, "--cflags"), ask(*module, "--libs", "ckpt", "evs")
    assert compile_and_run(place.directory, cflags, libs) == expected


def test_original_include_lines_compile(place: Place) -> None:
    """The variables make the compiler search this prefix, as it searches /usr/local by default."""
    paths = {"C_INCLUDE_PATH": str(place.prefix / "include"), "LIBRARY_PATH": str(place.prefix / "lib")}
    environment = {**clean_environment(), **paths}
    subprocess.run(["sh", "-euc", COMPILE_OVERVIEWS], cwd=place.directory, env=environment, check=True)


def test_headers_of_other_software_survive_install_and_uninstall(tmp_path: Path) -> None:
    place = Place(tmp_path)
    include = place.prefix / "include"
    others = {include / name for name in ("openais/saClm.h", "corosync/evs.h", "corosync/cpg.h")}
    for header in others:
        header.parent.mkdir(parents=True, exist_ok=True)
        header.write_text("/* other */\n")
    place.install()
    place.install("remove")
    assert {path for path in include.rglob("*") if not path.is_dir()} == others
    assert {header.read_text() for header in others} == {"/* other */\n"}


def test_modified_files_survive_reinstall_and_uninstall(place: Place) -> None:
    options = place.directory / "etc/default/aisexec"
    options.write_text('AISEXEC_OPTIONS="-p"\n')
    rotation = place.directory / "etc/logrotate.d/corosync"
    rotation.write_text("# none\n")
    # An earlier release had one more command.
    link, page = place.prefix / "sbin/aisexec-old", place.prefix / "share/man/man8/aisexec-old.8"
    link.symlink_to("../lib/aisexec/bin/aisexec-old")
    link.touch()
    page.touch()
    place.install()
    assert (link.is_symlink(), page.exists()) == (False, False)
    assert options.read_text() == 'AISEXEC_OPTIONS="-p"\n'
    assert rotation.read_text() == "# none\n"
    place.run("aisexec", "-v")

    place.install("remove")
    left = {path.relative_to(place.directory) for path in place.prefix.rglob("*") if not path.is_dir()}
    assert left == set()
    assert not (place.directory / "etc/systemd/system/corosync-qdevice.service.d").exists()
    assert options.exists()
    assert (place.directory / "var/lib/corosync").is_dir()
