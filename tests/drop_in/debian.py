"""Runs Debian containers with systemd as process 1, in which apt installs and purges packages."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from aisexec_tools.lab import Host
from tests.drop_in.package_root import clean_environment
from tests.harness import abilities
from tests.harness.wait import wait_until

ROOT = Path(__file__).parents[2]
RELEASES = {"12": "bookworm", "13": "trixie"}
ALWAYS = "systemd-sysv dbus libpam-systemd iproute2 procps ca-certificates"
WITH_PACEMAKER = "corosync pacemaker pacemaker-cli-utils pacemaker-resource-agents python3 logrotate"
OF_KIND = {
    "corosync": WITH_PACEMAKER,
    "pcs": f"{WITH_PACEMAKER} pcs",
    "patroni": (
        "postgresql patroni python3-etcd python3-venv iputils-ping libnghttp2-14 openssh-server logrotate"
        " curl"
    ),
    "postgresql": "postgresql resource-agents openssh-server python3 logrotate",
    "redis": "redis-server resource-agents openssh-server python3 logrotate",
    "mariadb": "mariadb-server resource-agents openssh-server python3 logrotate",
    "nginx": "openssh-server nginx curl python3 logrotate",
    "containers": "docker.io podman crun busybox-static openssh-server python3 logrotate",
    "libvirt": (
        "libvirt-daemon-system libvirt-clients qemu-system-x86 libxml2-utils resource-agents openssh-server"
        " python3 logrotate"
    ),
    "servers": (
        "openssh-server python3 logrotate curl mariadb-server redis-server haproxy apache2 samba smbclient"
    ),
    "fresh": "openssh-server iputils-ping",
}
"""The packages installed on each kind of machine."""

PATRONI_VERSION = "4.1.6"
PATRONI = f"patroni[etcd3]=={PATRONI_VERSION}"

MIRROR = (
    "corosync corosync-qdevice corosync-qnetd pacemaker pacemaker-cli-utils pcs logrotate liblz4-1 liblzo2-2"
    " libzstd1 libnghttp2-14 libipsec-mb1 libipsec-mb2 tcpdump psmisc gcc libc6-dev pkg-config"
)
"""These packages are in every machine's apt cache, because the machines have no internet access."""

COMMANDS = {"debootstrap": "debootstrap", "unshare": "util-linux", "nsenter": "util-linux"}
"""The Debian package of each required command."""

TIMEOUT = 60.0
"""The timeout for a machine to boot or for a command on it, in seconds."""

# Mounts a machine's private file systems below the root $1. They are invisible outside.
MOUNTS = """\
set -e
root=$1
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
mkdir "$root/dev/pts" "$root/dev/shm"
for device in null zero full random urandom tty; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
mount -t tmpfs -o mode=1777 tmpfs "$root/dev/shm"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
"""

# $1 is the directory for `upper` and `work`, and $2 the lower layer.
OVERLAY = """\
set -e
mount --make-rprivate /
mkdir -p "$1/upper" "$1/work" "$1/root"
mount -t overlay -o "lowerdir=$2,upperdir=$1/upper,workdir=$1/work" none "$1/root"
"""

# systemd needs its own cgroup hierarchy for its services. Pairs of a mount point and a directory follow $3.
# The root is moved to /, because a unit with PrivateUsers=yes cannot start in a mere chroot.
BOOT = f"""\
{OVERLAY}
echo "$3" >"$1/root/etc/hostname"
root=$1/root
shift 3
while [ $# -gt 0 ]; do mkdir -p "$root$1"; mount --bind "$2" "$root$1"; shift 2; done
set -- "$root"
{MOUNTS}
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
cd "$root"
mount --no-mtab --move . /
exec chroot . env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd
"""

# Runs a script without systemd, with the host's network, resolver and certificates.
CHROOT = f"""\
{OVERLAY}
shared=$3 script=$4
set -- "$1/root"
{MOUNTS}
mkdir "$root/run/shared"
mount --bind "$shared" "$root/run/shared"
cp /etc/resolv.conf "$root/etc/resolv.conf"
cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"
exec chroot "$root" sh -euc "$script"
"""


def control_groups() -> Path | None:
    """Return the mount point of cgroup2, or None."""
    for line in Path("/proc/mounts").read_text().splitlines():
        _, place, kind, *_ = line.split()
        if kind == "cgroup2":
            return Path(place)
    return None


def missing() -> str:
    """Return why such machines cannot run here, or "" if they can."""
    if reason := abilities.missing("namespaces", "mounts", "cgroups"):
        return reason
    packages = {package for command, package in COMMANDS.items() if shutil.which(command) is None}
    return f"needs packages: {' '.join(sorted(packages))}" if packages else ""


def installed(release: str, kind: str = "corosync") -> Path:
    """Return the read-only Debian tree of that kind. It is created once and cached in build/."""
    version = f"-{PATRONI_VERSION}" if kind == "patroni" else ""  # A tree with another version is not reused.
    place = ROOT / "build" / "debian" / f"{release}-{kind}{version}"
    done = place.with_name(f"{place.name}.done")
    if done.exists():
        return place
    shutil.rmtree(place, ignore_errors=True)
    _call(["cp", "-a", str(_minimal(release)), str(place)], clean_environment())
    environment = {**clean_environment(), "DEBIAN_FRONTEND": "noninteractive"}
    policy = place / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    get = ["chroot", str(place), "apt-get", "install", "--yes", "--no-install-recommends"]
    _call([*get, *ALWAYS.split(), *OF_KIND[kind].split()], environment)
    _call([*get, "--download-only", *_known(place, MIRROR.split())], environment)
    if kind == "patroni":
        _install_patroni(place)
    policy.unlink()
    done.touch()
    return place


def _install_patroni(place: Path) -> None:
    """Install Patroni from PyPI where patroni.md does, so that the page's pip needs no internet access."""
    certificates = "etc/ssl/certs/ca-certificates.crt"
    shutil.copy(f"/{certificates}", place / certificates)
    index = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
    script = "python3 -m venv --system-site-packages /opt/patroni; /opt/patroni/bin/pip install $0"
    _call(["chroot", str(place), "sh", "-ec", script, PATRONI], {**clean_environment(), **index})


def _minimal(release: str) -> Path:
    """Return the minimal Debian tree from which all kinds are copied."""
    place = ROOT / "build" / "debian" / release
    done = place.with_name(f"{release}.done")
    if not done.exists():
        shutil.rmtree(place, ignore_errors=True)
        place.mkdir(parents=True)
        _call(["debootstrap", "--variant=minbase", RELEASES[release], str(place)], clean_environment())
        # Skip fsync in dpkg, because the tree can be recreated.
        (place / "etc/dpkg/dpkg.cfg.d/unsafe").write_text("force-unsafe-io\n")
        done.touch()
    return place


def _known(place: Path, packages: list[str]) -> list[str]:
    """Return the packages that exist in this release. Some names differ between releases."""
    command = ["chroot", str(place), "apt-cache", "pkgnames"]
    known = set(_call(command, clean_environment()).split())
    return [name for name in packages if name in known]


def _call(arguments: list[str], environment: Mapping[str, str]) -> str:
    done = subprocess.run(
        arguments,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(arguments)}: {done.returncode}\n{done.stdout[-5000:]}"
    return done.stdout


def run_on(
    release: str,
    directory: Path,
    script: str,
    shared: Path,
    environment: Mapping[str, str],
    kind: str = "fresh",
) -> str:
    """Run a shell script in a copy of that Debian, which stays in `directory`, and return its output.

    shared: a directory that the script sees as /run/shared.
    """
    directory.mkdir(parents=True)
    below = installed(release, kind)
    words = ("sh", "-c", CHROOT, "chroot", str(directory), str(below), str(shared), script)
    return _call(
        ["unshare", "--mount", "--pid", "--fork", "--kill-child", *words],
        {**clean_environment(), "DEBIAN_FRONTEND": "noninteractive", **environment},
    )


def downloaded(release: str, kind: str, package: str) -> Path:
    """Return a cached directory with a package, and those of its dependencies that such a machine lacks."""
    place = ROOT / "build" / "debian" / f"{release}-{kind}+{package}"
    if not place.exists():
        options = "--yes --no-install-recommends --download-only -o Dir::Cache::archives=/run/shared"
        script = f"apt-get update; apt-get install {options} {package}"
        with tempfile.TemporaryDirectory(dir=installed(release, kind).parent) as work:
            archives = Path(work, "archives")
            archives.mkdir()
            run_on(release, Path(work, "machine"), script, archives, {}, kind)
            with contextlib.suppress(OSError):  # Another test has been faster.
                archives.rename(place)
    return place


class DebianMachine:
    """A host of the test network that runs Debian. Its disk persists across boots."""

    def __init__(self, name: str, host: Host, directory: Path, release: str, kind: str = "corosync") -> None:
        self.name = name
        self.host = host
        self.directory = directory
        self._below = installed(release, kind)
        groups = control_groups()
        assert groups is not None
        self._group = groups / host.name
        self._unshare: subprocess.Popen[bytes] | None = None
        self.init = 0
        self.shared: Mapping[str, Path] = {}
        """The directories of the test that the machine sees from its next boot on, by their mount points."""
        directory.mkdir(parents=True)

    def __repr__(self) -> str:
        return f"<machine {self.name}>"

    def boot(self) -> None:
        """Boot the machine and wait until it can run commands."""
        self._group.mkdir()
        with (self.directory / "console").open("ab") as console:
            self._unshare = subprocess.Popen(
                [
                    *("sh", "-c", f'echo $$ >{self._group}/cgroup.procs; exec "$@"', "sh"),
                    *self.host.enter(
                        [
                            *("unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork"),
                            *("--kill-child", "sh", "-c", BOOT, "boot"),
                            *(str(self.directory), str(self._below), self.name),
                            *(str(word) for pair in self.shared.items() for word in pair),
                        ]
                    ),
                ],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )
        self.init = wait_until(
            self._first_process, TIMEOUT, lambda: f"{self} does not boot: {self.console()}"
        )

    def _first_process(self) -> int:
        """Return the id of process 1 once it is systemd and answers, and 0 before."""
        assert self._unshare is not None
        children = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children")
        if not children.exists() or not (pids := children.read_text().split()):
            return 0
        self.init = int(pids[0])
        if Path(f"/proc/{self.init}/comm").read_text() != "systemd\n":
            return 0
        return self.init if self.call("systemctl show --property=Version")[0] == 0 else 0

    def console(self) -> str:
        """Return the console output of the boot script."""
        return (self.directory / "console").read_text(errors="replace")

    def call(self, script: str, timeout: float = TIMEOUT, keys: str = "") -> tuple[int, str]:
        """Run a shell script as root with `keys` as its input, and return its exit status and output."""
        namespaces = ("--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--root", "--wd")
        done = subprocess.run(
            ["nsenter", f"--target={self.init}", *namespaces, "sh", "-euc", script],
            env={**clean_environment(), "DEBIAN_FRONTEND": "noninteractive"},
            input=keys,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout,
            check=False,
        )
        return done.returncode, done.stdout

    def run(self, script: str, timeout: float = TIMEOUT) -> str:
        """Run a shell script, assert that it succeeds, and return its output."""
        status, output = self.call(script, timeout)
        assert status == 0, f"{script} on {self}: {status}\n{output}"
        return output

    shell = run

    def path(self, path: str) -> Path:
        """Return the path on the host of a file of the running machine."""
        return Path(f"/proc/{self.init}/root") / path.lstrip("/")

    def set_frozen(self, is_frozen: bool, unit: str = "") -> None:
        """Freeze or resume the processes of the machine, or of one unit. The clocks keep running."""
        group = self._group / "system.slice" / unit if unit else self._group
        (group / "cgroup.freeze").write_text(str(int(is_frozen)))

    def has_halted(self) -> bool:
        """Return true if process 1 has exited."""
        return self._unshare is None or self._unshare.poll() is not None

    def shut_down(self, timeout: float = 3 * TIMEOUT) -> None:
        """Let systemd stop all units, as in the first half of a reboot. `boot` is the second."""
        self.call("systemctl reboot")
        wait_until(self.has_halted, timeout, f"{self} shuts down", poll=0.1)
        self.cut_power()

    def cut_power(self) -> None:
        """Kill all of the machine's processes at once."""
        if self._unshare is None:
            return
        if self.init:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.init, signal.SIGKILL)
        self._unshare.kill()
        self._unshare.wait(TIMEOUT)
        self._unshare = None
        self.init = 0
        wait_until(self._without_group, TIMEOUT, f"{self._group} is empty")

    close = cut_power

    def _without_group(self) -> bool:
        for directory, _, _ in os.walk(self._group, topdown=False):
            with contextlib.suppress(OSError):  # The cgroup is busy until its last process has exited.
                os.rmdir(directory)
        return not self._group.exists()
