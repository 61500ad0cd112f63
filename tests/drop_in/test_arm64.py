"""Tests the arm64 wheel under qemu, with unit tests and a three-node ring."""

from __future__ import annotations

import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Host, Network
from tests.drop_in import debian
from tests.drop_in.package_root import clean_environment
from tests.harness import abilities
from tests.harness.cluster import prefix
from tests.harness.shared.drop_in.wheels import INDEX, wheel_for
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(3000)
"""The timeout includes the build, and allows for slow emulation."""

ROOT = Path(__file__).parents[2]
PYTHON = "3.11"
"""The Python version of Debian 12."""

EMULATOR = "qemu-aarch64-static"
FORMATS = Path("/proc/sys/fs/binfmt_misc")
FORMAT = Path("/usr/lib/binfmt.d/qemu-aarch64.conf")

QUICK = ("tests/unit/ipc/test_layouts.py", "tests/unit/ipc/test_ring.py", "tests/unit/totem", "tests/golden")
"""These tests cover the compiled layouts, shared memory and Totem."""

NODES = (1, 2, 3)
TIMEOUT = 300.0

# $1 is the root and $2 a private directory. The remaining arguments are the command to run.
INSIDE = """\
mount --make-rprivate /
root=$1 own=$2
shift 2
mount -t proc proc "$root/proc"
mkdir -p "$root/dev/shm" "$root/own" "$own/run"
mount -t tmpfs -o mode=1777 tmpfs "$root/dev/shm"
mount --bind "$own" "$root/own"
mount --bind "$own/run" "$root/run"
for device in null urandom; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
exec chroot "$root" env PYTHONPATH=/opt/site PYTHONDONTWRITEBYTECODE=1 HOME=/root "$@"
"""

CONFIGURATION = """\
totem {{
    version: 2
    transport: knet
    secauth: on
    keyfile: /own/authkey
    token: 20000
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
}}
logging {{
    to_stderr: yes
}}
system {{
    state_dir: /own
}}
"""

# Sends its name until it has received all three names, and then once more for the other nodes.
TALK = """\
import sys, time
from libais import cpg
heard = set()
with cpg.Handle(retry_for=300) as handle:
    handle.join("group")
    complete = False
    while not complete:
        complete = len(heard) == 3
        handle.mcast_joined(sys.argv[1].encode())
        for event in handle.events():
            if isinstance(event, cpg.Deliver):
                heard.add(event.message)
                if event.message == sys.argv[1].encode():
                    break
        time.sleep(0.5)
"""


def missing() -> str:
    if reason := abilities.missing("namespaces", "mounts"):
        return reason
    if platform.machine() == "aarch64":
        return "this machine is arm64 itself"
    commands = {"debootstrap": "debootstrap", EMULATOR: "qemu-user-static"}
    packages = [package for command, package in commands.items() if shutil.which(command) is None]
    return f"needs packages: {' '.join(packages)}" if packages else ""


@pytest.fixture(scope="module")
def emulator() -> Iterator[None]:
    """Register qemu for arm64 executables, as Debian's package does on a machine with systemd."""
    if reason := missing():
        pytest.skip(reason)
    mounted = (FORMATS / "register").exists()
    if not mounted:
        subprocess.run(["mount", "-t", "binfmt_misc", "none", str(FORMATS)], check=True)
    ours = FORMATS / "qemu-aarch64"
    registered = ours.exists()
    if not registered:
        (FORMATS / "register").write_bytes(FORMAT.read_bytes())
    yield
    if not registered:
        ours.write_text("-1")
    if not mounted:
        subprocess.run(["umount", str(FORMATS)], check=True)


@pytest.fixture(scope="module")
def root(emulator: None) -> Path:
    """Return an arm64 Debian tree with the wheel installed. Its packages are only unpacked, to save time."""
    place = ROOT / "build" / "debian" / "arm64"
    done = place.with_name("arm64.done")
    if not done.exists():
        shutil.rmtree(place, ignore_errors=True)
        words = ["--foreign", "--arch=arm64", "--variant=minbase", "--include=python3", debian.RELEASES["12"]]
        subprocess.run(["debootstrap", *words, str(place)], env=clean_environment(), check=True)
        for package in (place / "var/cache/apt/archives").glob("*.deb"):
            subprocess.run(["dpkg-deb", "--extract", str(package), str(place)], check=True)
        done.touch()
    wheel = wheel_for(PYTHON, "aarch64")
    site = place / "opt/site"
    shutil.rmtree(site, ignore_errors=True)
    platforms = [f"--platform=manylinux{name}_aarch64" for name in ("2014", "_2_17", "_2_24", "_2_28")]
    tests = ("pytest", "pytest-timeout", "pytest-xdist", "hypothesis")
    subprocess.run(
        [
            *(sys.executable, "-m", "pip", "install", "--quiet", "--target", str(site), *platforms),
            *("--python-version", PYTHON, "--only-binary=:all:", str(wheel), *tests),
        ],
        env={**clean_environment(), **INDEX},
        check=True,
    )
    return place


def command(root: Path, own: Path, *words: str) -> list[str]:
    own.mkdir(exist_ok=True)
    alone = ["unshare", "--mount", "--pid", "--ipc", "--fork", "--kill-child"]
    return [*alone, "sh", "-euc", INSIDE, "inside", str(root), str(own), *words]


def test_unit_tests(root: Path, tmp_path: Path) -> None:
    own = tmp_path / "own"
    skip = shutil.ignore_patterns("__pycache__")
    for folder in ("tests", "docs"):
        shutil.copytree(ROOT / folder, own / folder, ignore=skip)
    for file in ("pyproject.toml", "setup.cfg"):
        shutil.copy(ROOT / file, own)
    for path in (own / "tests").rglob("*.py"):  # `tools` is installed as `aisexec_tools`.
        text = re.sub(r"^(\s*(?:from|import) )tools\b", r"\1aisexec_tools", path.read_text(), flags=re.M)
        path.write_text(text)
    pytest_words = ("-q", "-p", "no:cacheprovider", "--timeout=1000", "--only-tier", *QUICK)
    done = subprocess.run(
        command(root, own, "sh", "-c", f"cd /own && exec python3 -m pytest {' '.join(pytest_words)}"),
        capture_output=True,
        text=True,
        check=False,
    )
    print(done.stdout[-2000:])
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-2000:]


def test_a_ring_of_three(root: Path, tmp_path: Path) -> None:
    with Network(prefix()) as network:
        hosts = {number: network.add_host(number) for number in NODES}
        text = CONFIGURATION.format(nodes="".join(map(node_section, hosts.items())))
        programs = []
        try:
            for number, host in hosts.items():
                own = tmp_path / f"node{number}"
                own.mkdir()
                (own / "authkey").write_bytes(bytes(range(128)))
                (own / "corosync.conf").write_text(text)
                (own / "talk.py").write_text(TALK)
                # The client shares the daemon's PID namespace, because rings are named by process id.
                script = (
                    f"(python3 /own/talk.py {number} && kill $$) &"
                    " exec python3 -m aisexec.main -f -p -c /own/corosync.conf 2>/own/log"
                )
                words = host.enter(command(root, own, "sh", "-c", script))
                programs.append(
                    subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
                )

            def explain() -> str:
                return "\n".join((tmp_path / f"node{number}/log").read_text()[-2000:] for number in NODES)

            wait_until(lambda: all(one.poll() is not None for one in programs), TIMEOUT, explain, poll=0.5)
            output = [one.communicate()[0] for one in programs]
            assert [one.returncode for one in programs] == [0, 0, 0], "\n".join([*output, explain()])
            assert "Members[3]: 1 2 3" in (tmp_path / "node1/log").read_text()
        finally:
            for program in programs:
                program.kill()
                program.wait()


def node_section(node: tuple[int, Host]) -> str:
    number, host = node
    return f"    node {{\n        nodeid: {number}\n        ring0_addr: {host.address}\n    }}\n"
