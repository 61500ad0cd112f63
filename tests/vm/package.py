"""Builds the Debian package for the guests, and an archive of the files that have changed since.

The package is rebuilt only if a compiled source or the packaging changes, because that takes minutes. With an
empty cache the archive is empty, so the guests run exactly the package.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from tests.drop_in.deb import build_here
from tests.drop_in.sources import ROOT, copy_sources, sources
from tests.vm.cache import cached, call, digest

COMPILED = (".pyx", ".pxd", ".c", ".h", ".map")
PACKAGING = (
    "debian/",
    "etc/libraries.txt",
    "ipc/layouts/",
    "libais/ocf/bin/",
    "tools/corosync/scripts/",
    "tools/postgresql/scripts/",
    "tools/install",
    "setup.",
)
PACKAGES = {
    "aisexec": "aisexec",
    "guard": "aisexec_guard",
    "ipc": "aisexec_ipc",
    "libais": "libais",
    "tools": "aisexec_tools",
}
"""The name under which each folder of the checkout is installed."""

UNIT_PATHS = {"@SBINDIR@": "/usr/sbin", "@SYSCONFDIR@": "/etc", "@LOCALSTATEDIR@": "/var"}
SYSTEM_PYTHON = "/usr/bin/python3"
"""The package is built for this interpreter, which the guests have in the same version."""


def package() -> Path:
    """Return the path of the package."""
    inputs = [
        path for path in sorted(sources()) if path.suffix in COMPILED or str(path).startswith(PACKAGING)
    ]
    return cached("package", digest([_site_packages(), *inputs]), _build) / "aisexec.deb"


def write_changes(built: Path, archive: Path) -> bool:
    """Write a tar archive that updates an installation of the package `built`. Return true if it has files.
    """
    known = json.loads(built.with_name("sources.json").read_text())
    changed = [Path(name) for name, summed in _replaceable(ROOT).items() if known.get(name) != summed]
    tree = archive.with_suffix("")
    tree.mkdir()
    for path in changed:
        content = (ROOT / path).read_text()
        if path.suffix == ".service":
            target = tree / "usr/lib/systemd/system" / path.name
            for name, value in UNIT_PATHS.items():
                content = content.replace(name, value)
        else:
            target = tree.joinpath(_site_packages(), PACKAGES[path.parts[0]], *path.parts[1:])
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(content)
    # The package's bytecode is never compared with its source, so it must be replaced too.
    compiling = ("-I", "-m", "compileall", "-q", "--invalidation-mode", "unchecked-hash", "-s", tree, tree)
    call(SYSTEM_PYTHON, *compiling)
    call("tar", "--create", "--file", archive, "--mode=a+rX", "--directory", tree, ".")
    shutil.rmtree(tree)
    return bool(changed)


def _site_packages() -> str:
    script = "import sys; print('%d.%d' % sys.version_info[:2])"
    version = subprocess.check_output([SYSTEM_PYTHON, "-c", script], text=True).strip()
    return f"usr/lib/aisexec/lib/python{version}/site-packages"


def _replaceable(top: Path) -> dict[str, str]:
    """Return the digest of each source below `top` that can be replaced in an installation."""
    return {
        str(path): digest([top / path])
        for path in sources()
        if path.suffix == ".service"
        or (path.parts[0] in PACKAGES and path.suffix in (".py", ".spec", ".html"))
        if (top / path).exists()
    }


def _build(place: Path) -> None:
    source = place / "source"
    copy_sources(source)
    (place / "sources.json").write_text(json.dumps(_replaceable(source)))
    shutil.copy(build_here(source), place / "aisexec.deb")
    shutil.rmtree(source)
