"""Checks the Debian package's contents, and that it replaces corosync and runs."""

from __future__ import annotations

import configparser
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from aisexec.version import VERSION
from tests.drop_in import package_root
from tests.drop_in.deb import package_for, this_release
from tests.harness import abilities
from tests.harness.shared.original_documents import COMPILE_OVERVIEWS

pytestmark = pytest.mark.timeout(1200)
"""The timeout includes building the package."""

ROOT = Path(__file__).resolve().parents[2]
CONFIGURATION = """\
totem {
    version: 2
    cluster_name: single
    transport: udpu
}
nodelist {
    node {
        nodeid: 1
        name: node1
        ring0_addr: 127.0.0.1
    }
}
quorum {
    provider: corosync_votequorum
}
logging {
    to_syslog: no
    to_logfile: yes
    logfile: /var/log/corosync/corosync.log
}
"""

# Runs the unit's command as systemd does, and waits for READY=1 on NOTIFY_SOCKET.
SERVICE = """\
import os, shlex, socket, subprocess, sys
unit = open(sys.argv[1]).read()
lines = dict(line.split("=", 1) for line in unit.splitlines() if "=" in line and line[0] != "#")
assert lines["Type"] == "notify"
sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
sock.bind("/run/notify")
sock.settimeout(20)
command = shlex.split(lines["ExecStart"].replace("$COROSYNC_OPTIONS $AISEXEC_OPTIONS", ""))
daemon = subprocess.Popen(command, env={**os.environ, "NOTIFY_SOCKET": "/run/notify"})
while b"READY=1" not in sock.recv(4096):
    pass
print("ready")
for check in sys.argv[2:]:
    print("$", check, flush=True)
    subprocess.run(check, shell=True, check=True, timeout=30)
daemon.terminate()
assert daemon.wait(20) == 0
print("ended")
"""

# This program has a guard's name. It blocks SIGTERM, so that it can report at the end whether it got one.
OTHER_GUARD = """\
import pathlib, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
pathlib.Path("/proc/self/comm").write_text("aisexec-guard")
pathlib.Path("/run/ready-" + sys.argv[1]).touch()
while not pathlib.Path("/run/removed").exists():
    time.sleep(0.1)
sys.stdout.write(sys.argv[1] + (" was signalled\\n" if signal.sigpending() else " was left alone\\n"))
"""


@pytest.fixture(scope="module")
def package() -> Path:
    """Return the package for this machine's Debian release."""
    return package_for(this_release())


@pytest.fixture
def work(tmp_path: Path) -> Path:
    """Return the mount point for the overlay root, which is mounted in a private namespace."""
    abilities.require("namespaces", "mounts")
    path = tmp_path / "root"
    path.mkdir()
    return path


def show(package: Path, option: str) -> str:
    """Return the output of dpkg-deb with this option."""
    return subprocess.run(
        ["dpkg-deb", option, str(package)], capture_output=True, text=True, check=True
    ).stdout


def scripts() -> set[str]:
    """Return the commands that setup.cfg declares."""
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    listed = setup["options.entry_points"]["console_scripts"].strip().splitlines()
    own = {Path(script).name for script in setup["options"]["scripts"].split()}
    return own | {line.split("=")[0].strip() for line in listed}


def test_content(package: Path) -> None:
    lines = show(package, "--contents").splitlines()
    owners = {line.split()[1] for line in lines}
    assert owners == {"root/root"}
    libraries = {line.partition("/site-packages/")[2].partition("/")[0] for line in lines}
    assert libraries & {"google", "h2", "sphinx", "pytest", "atheris"} == {"google"}, "only a node's extras"
    files = {line.split()[5].removeprefix("."): line for line in lines}
    for command in scripts():
        place = "/usr/bin" if command == "corosync-blackbox" else "/usr/sbin"
        assert f"../lib/aisexec/bin/{command}" in files[f"{place}/{command}"]
        assert f"/usr/share/man/man8/{command}.8.gz" in files
    wanted = {
        "/etc/corosync/amf.conf.example",
        "/etc/corosync/corosync.conf.example",
        "/etc/corosync/uidgid.d/README",
        "/etc/default/aisexec",
        "/lib/systemd/system/aisexec.service",
        "/lib/systemd/system/corosync.service",
        "/lib/systemd/system/corosync-services.target",
        "/lib/systemd/system/corosync-qdevice.service.d/aisexec.conf",
        "/lib/systemd/system/aisexec-exporter.service",
        "/lib/systemd/system/aisexec-gateway.service",
        "/usr/lib/sysusers.d/aisexec.conf",
        "/usr/share/aisexec/aisexec.rules.yml",
        "/usr/share/aisexec/ansible/cluster.yml",
        "/usr/share/aisexec/logrotate",
        "/usr/include/ais/openais/saCkpt.h",
        "/usr/lib/aisexec/libraries.txt",
        "/usr/lib/libais.so.1",
        "/usr/lib/python3/dist-packages/libais",
        "/usr/lib/pkgconfig/libSaCkpt.pc",
        "/usr/share/bash-completion/completions/aisctl",
        "/usr/share/fish/vendor_completions.d/aisctl.fish",
        "/usr/share/zsh/vendor-completions/_aisctl",
        "/usr/share/doc/aisexec/CHANGES.md",
        "/usr/share/doc/aisexec/copyright",
        "/usr/share/doc/aisexec/docs/index.md",
        "/usr/share/man/man5/amf.conf.5.gz",
        "/usr/share/man/man5/corosync.conf.5.gz",
        "/var/lib/corosync/",
        "/var/log/cluster/",
        "/var/log/corosync/",
    }
    assert wanted <= set(files)
    assert "/etc/corosync/corosync.conf" not in files, "the package must not configure a cluster"
    tops = ("aisexec", "guard", "ipc", "tools")
    compiled = {path.stem for top in tops for path in (ROOT / top).rglob("_*.pyx")}
    shipped = {Path(name).name.split(".")[0] for name in files if name.endswith(".so")}
    assert compiled <= shipped
    assert not [name for name in files if name.endswith((".pyx", ".pxd")) and "ipc/" in name]
    # Without shipped bytecode, every start compiles, and root may load stale files after an upgrade.
    modules = [name for name in files if name.startswith("/usr/lib/aisexec/lib/") and name.endswith(".py")]
    folder, name = modules[0].rsplit("/", 1)
    assert any(other.startswith(f"{folder}/__pycache__/{name[:-3]}.cpython-") for other in files)
    assert sum(name.endswith(".pyc") for name in files) >= len(modules)


def test_version_names_the_distribution(package: Path) -> None:
    assert show(package, "--show").split() == ["aisexec", f"{VERSION}+deb{this_release()}"]


def test_package_contains_exactly_the_pinned_libraries(package: Path) -> None:
    pinned = re.findall(r"^(\w+)==(.*)$", (ROOT / "etc" / "libraries.txt").read_text(), re.M)
    shipped = re.findall(r"/site-packages/([^/]+)-([^/]+)\.dist-info/$", show(package, "--contents"), re.M)
    assert set(shipped) == {("aisexec", VERSION), *pinned}


def test_package_contains_no_build_paths(package: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "-x", str(package), str(tmp_path)], check=True, timeout=60)
    found = subprocess.run(
        ["grep", "-rlF", "-e", str(ROOT), "-e", "debian/aisexec/usr", str(tmp_path)],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert found.stdout == ""


def test_takes_the_place_of_corosync(package: Path, work: Path, tmp_path: Path) -> None:
    if shutil.which("pacemakerd") is None or shutil.which("corosync") is None:
        pytest.skip("needs packages: corosync pacemaker")
    shared = tmp_path / "shared"
    shared.mkdir()
    shutil.copy(package, shared / "aisexec.deb")
    (shared / "service.py").write_text(SERVICE)
    (shared / "corosync.conf").write_text(CONFIGURATION)
    script = """
dpkg --install --auto-deconfigure /run/shared/aisexec.deb
dpkg --audit
dpkg --status aisexec pacemaker | grep -E '^(Package|Status)'
dpkg --status corosync 2>/dev/null | grep ^Status || true
apt-get check
hostname node1
cp /run/shared/corosync.conf /etc/corosync/corosync.conf
mkdir -p /run/systemd
if command -v systemd-analyze >/dev/null; then systemd-analyze verify --man=no corosync.service; fi
corosync -v
aisexec -t
exec /usr/bin/python3 /run/shared/service.py /lib/systemd/system/corosync.service \\
    'test -e /var/log/corosync/corosync.log' \\
    'command -v corosync-cmapctl && corosync-cmapctl totem.cluster_name' \\
    "/usr/bin/python3 -c 'from libais import cpg; cpg.Handle()'" \\
    'corosync-quorumtool -s' 'corosync-cfgtool -s' 'corosync-cfgtool -L' 'corosync-cpgtool'
"""
    output = package_root.run(script, shared, work)
    lines = output.splitlines()
    assert lines.count("Status: install ok installed") == 2, output
    assert "totem.cluster_name (str) = single" in lines
    assert any(line.startswith("Quorate:") and line.endswith("Yes") for line in lines), output
    assert lines[-1] == "ended"


def test_original_include_lines_compile_beside_corosyncs_headers(
    package: Path, work: Path, tmp_path: Path
) -> None:
    if not Path("/usr/include/corosync/cpg.h").exists():
        pytest.skip("needs packages: libcpg-dev")
    shared = tmp_path / "shared"
    shared.mkdir()
    shutil.copy(package, shared / "aisexec.deb")
    script = f"""
cd /run/shared
dpkg --install --auto-deconfigure aisexec.deb
{COMPILE_OVERVIEWS}
printf '#include <corosync/%s.h>\\n' cpg evs saCkpt | cc -Wall -Werror -fsyntax-only -x c -
dpkg --remove --force-depends aisexec
dpkg --listfiles libcpg-dev | grep '\\.h$' | xargs ls
test ! -L /usr/include/openais
test ! -e /usr/include/corosync/saClm.h
"""
    package_root.run(script, shared, work)


def test_removal_ends_only_its_own_guards(package: Path, work: Path, tmp_path: Path) -> None:
    shared = tmp_path / "shared"
    shared.mkdir()
    shutil.copy(package, shared / "aisexec.deb")
    (shared / "other.py").write_text(OTHER_GUARD)
    (shared / "corosync.conf").write_text(CONFIGURATION)
    (shared / "amf.conf").write_text("service idle {\n    run = /bin/sleep 1000\n}\n")
    script = """
dpkg --install --auto-deconfigure /run/shared/aisexec.deb
hostname node1
cp /run/shared/*.conf /etc/corosync/
aisexec -f &
until pgrep -fx '/bin/sleep 1000'; do sleep 0.1; done
aisctl maintenance on
kill $!
wait
guards=$(pgrep -d , -x aisexec-guard)

mkdir /other
for name in bin lib lib64 usr proc run; do
    [ ! -e /$name ] || mount --rbind --mkdir /$name /other/$name
done
unshare --pid --fork /usr/lib/aisexec/bin/python /run/shared/other.py container &
chroot /other /usr/lib/aisexec/bin/python /run/shared/other.py chroot &
/usr/bin/python3 /run/shared/other.py installation &
for name in container chroot installation; do
    until [ -e /run/ready-$name ]; do sleep 0.1; done
done

service=$(pgrep -fx '/bin/sleep 1000')
dpkg --remove --force-depends aisexec
while ps -p "$guards,$service" >/dev/null; do sleep 0.1; done
touch /run/removed
wait
"""
    lines = package_root.run(script, shared, work).splitlines()
    for name in ("container", "chroot", "installation"):
        assert f"{name} was left alone" in lines
