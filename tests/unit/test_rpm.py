"""`make rpm` packages each distribution's layout. A stub takes the place of pip, so nothing is compiled."""

from __future__ import annotations

import io
import os
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.drop_in.sources import copy_sources

pytestmark = pytest.mark.tier("ci")

PYTHON = """\
#!/bin/sh -e
case "$*" in
"-m venv "*)
    for place; do :; done
    mkdir -p "$place/bin"
    cp "$0" "$place/bin/python"
    touch "$place/pyvenv.cfg" ;;
"-m pip "*" install "*)
    cd "${5%/bin/python}"
    for command in aisexec aisctl aisexec-exporter aisexec-gateway corosync-cfgtool corosync-blackbox; do
        install -m 755 "$0" "bin/$command"
    done
    packages=lib/python3/site-packages
    mkdir -p $packages/aisexec_ipc $packages/libais/include $packages/libais/lib
    touch $packages/libais/lib/libais.so.1 ;;
-c*) exec /usr/bin/python3 "$@" ;;
esac
"""


@pytest.mark.parametrize("sbin", ["/usr/sbin", "/usr/bin"], ids=["rhel", "fedora-42"])
def test_package_has_the_commands_that_its_files_name(sbin: str, tmp_path: Path) -> None:
    if shutil.which("rpmbuild") is None:
        pytest.skip("needs rpmbuild")
    checkout, python = tmp_path / "checkout", tmp_path / "python"
    copy_sources(checkout)
    python.write_text(PYTHON)
    python.chmod(0o755)
    macros = {"_prefix": "/usr", "_sbindir": sbin, "_libdir": "/usr/lib64"}
    macros |= {"_sysconfdir": "/etc", "_localstatedir": "/var"}
    (tmp_path / ".rpmmacros").write_text("".join(f"%{name} {path}\n" for name, path in macros.items()))
    done = subprocess.run(
        ["make", "--assume-old=bootstrap-rpm", "rpm", f"PYTHON={python}"],
        cwd=checkout,
        env={"PATH": os.environ["PATH"], "HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr[-3000:]
    assert "listed twice" not in done.stderr

    (package,) = checkout.glob("build/rpm/RPMS/*/*.rpm")
    archive = subprocess.check_output(["rpm2archive", "-"], input=package.read_bytes())
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {member.name.removeprefix("."): member for member in tar if not member.isdir()}
        settings = [name for name in files if re.search("/systemd/system/|/logrotate.d/", name)]
        text = b"".join(tar.extractfile(files[name]).read() for name in settings).decode()
    named = set(re.findall(r"/usr/s?bin/(?:ais|corosync)[\w-]*", text))
    assert {f"{sbin}/aisexec", f"{sbin}/aisctl", f"{sbin}/corosync-cfgtool"} <= named
    for command in (*named, f"{sbin}/corosync", "/usr/bin/corosync-blackbox"):
        target = Path(command).parent / files[command].linkname if files[command].issym() else command
        assert files[os.path.normpath(target)].isfile()
    assert any(name.endswith("/LICENSE") for name in files)
    assert {"/usr/include/openais", "/usr/include/corosync/saClm.h"} <= set(files)
