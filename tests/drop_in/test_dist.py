"""Each file of `make dist` is installed outside the checkout, and runs a failover."""

from __future__ import annotations

import os
import platform
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.version import VERSION
from tests.conftest import need
from tests.drop_in import debian
from tests.drop_in.deb import this_release
from tests.drop_in.readers import Site
from tests.drop_in.sources import ROOT, copy_sources, is_newer
from tests.harness.reader import TIMEOUT, Page, init_cluster
from tests.harness.shared.drop_in.wheels import run
from tests.harness.shared.installation_failover import run_failover
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(3000)
"""The timeout includes the build."""

PYTHON = "/usr/bin/python3"
NAMES = ["alpha", "beta", "gamma"]

SERVICE = """\
service web {
    nodes = alpha beta
    address = 192.0.2.10/24
    run = /bin/sleep 1000
}
"""

# The virtual IP answers with another host key after the failover.
ASK = "ssh -q -o ConnectTimeout=2 -o UserKnownHostsFile=/dev/null 192.0.2.10 'pgrep -x sleep && hostname'"


@pytest.fixture(scope="module")
def dist() -> Path:
    """Return the directory that AISEXEC_DIST names, or else build the files for this machine."""
    if given := os.environ.get("AISEXEC_DIST"):
        return Path(given).resolve()
    source = ROOT / "build" / "dist"
    if not is_newer(source / "dist" / "SHA256SUMS"):
        shutil.rmtree(source, ignore_errors=True)
        copy_sources(source)
        run("make", "dist", f"PYTHONS={PYTHON}", f"ARCHS={platform.machine()}", cwd=source)
    return source / "dist"


@pytest.fixture
def site(dist: Path, tmp_path: Path) -> Iterator[Site]:
    if reason := debian.missing():
        pytest.skip(reason)
    (package,) = dist.glob(f"aisexec_{VERSION}+deb{this_release()}_*.deb")
    site = Site(this_release(), tmp_path, NAMES, package)
    yield site
    site.close()


def test_every_file_has_its_checksum(dist: Path) -> None:
    checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=dist).splitlines()
    assert set(checked) == {f"{path.name}: OK" for path in dist.iterdir() if path.name != "SHA256SUMS"}


@pytest.mark.parametrize("kind", ["wheel", "sdist"])
def test_failover_after_pip_install(kind: str, dist: Path, tmp_path: Path) -> None:
    need("aa")
    tag = run(PYTHON, "-c", "import sys; print('cp%d%d' % sys.version_info[:2], end='')")
    endings = {"wheel": f"-{tag}-*_{platform.machine()}.whl", "sdist": ".tar.gz"}
    (file,) = dist.glob(f"aisexec-{VERSION}{endings[kind]}")
    place = tmp_path / "installation"
    run(PYTHON, "-m", "venv", place / ".venv")
    # Without optimisation, the sdist compiles in a third of the time.
    run("env", "CFLAGS=-O0 -g0", place / ".venv/bin/pip", "install", "--no-cache-dir", file, cwd=place)
    run_failover(place, tmp_path)


def has_address(machine: debian.DebianMachine) -> bool:
    return "192.0.2.10/" in machine.run("ip address")


def test_failover_with_the_debian_package(site: Site) -> None:
    alpha, beta, gamma = site.machines.values()
    page = Page("installation", site)
    page.type_at_once("apt-get install ./aisexec", " ".join(NAMES), keys="y\n")
    init_cluster(site.machines)
    for machine in site.machines.values():
        machine.path("/etc/corosync/amf.conf").write_text(SERVICE)
    page.type_at_once("systemctl enable --now corosync", " ".join(NAMES))

    def wait_for_service_on(server: debian.DebianMachine) -> None:
        wait_until(
            lambda: gamma.call(ASK)[1].split()[-1:] == [server.name],
            TIMEOUT,
            lambda: gamma.call("aisctl status || true; journalctl -n 40 --no-pager")[1],
            poll=1.0,
        )

    page.type("aisctl status", "gamma", see="healthy (3 of 3")
    active, standby = wait_until(
        lambda: next((pair for pair in ((alpha, beta), (beta, alpha)) if has_address(pair[0])), None),
        TIMEOUT,
        "a node has the virtual IP",
    )
    wait_for_service_on(active)
    active.cut_power()
    wait_for_service_on(standby)
