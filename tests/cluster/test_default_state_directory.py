"""The daemon creates /var/lib/corosync on a new node, but never in place of a disk that is not mounted."""

import json
import os
import shlex
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from tests.harness import sandbox
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.sandboxed, pytest.mark.timeout(300)]

BIN = Path(sys.executable).parent
STATE = Path("/var/lib/corosync")
TIMEOUT = 60
ISOLATED = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
FSTAB = "echo '/dev/sdz1 {} ext4 defaults,nofail' >/etc/fstab"
UNIT = "touch /etc/systemd/system/{}"

SIGNS = [
    (FSTAB.format("/var/lib/corosync/"), "/etc/fstab names"),
    (FSTAB.format("/var/lib/corosync/journal"), "/etc/fstab names"),
    (FSTAB.format("/var"), "/etc/fstab names"),
    ("ln -s corosync /var/lib/alias; " + FSTAB.format("/var/lib/alias"), "/etc/fstab names"),
    (UNIT.format("var-lib-corosync.mount"), "a mount unit names"),
    (UNIT.format("var-lib-corosync.automount"), "a mount unit names"),
    ("ln -s /srv/disk/state /var/lib/corosync", "symbolic link"),
    ("rmdir /var/lib/misc", "/var/lib is empty"),
    ("mkdir /etc/zfs", "ZFS"),
    ("mkdir /var/lib/aisexec", "state before"),
    ("touch /etc/corosync/amf.conf", "state before"),
    ("touch /etc/corosync/corosync.conf.previous", "state before"),
    ("mount --bind -o ro /etc/corosync /etc/corosync", "read-only"),
]


def run(*words):
    return subprocess.run([*ISOLATED, *words], capture_output=True, text=True, timeout=TIMEOUT)


def shell(command):
    subprocess.run(["sh", "-ec", command], check=True, timeout=TIMEOUT)


def new_machine():
    """Make the sandbox a machine on which only pip has installed aisexec."""
    assert os.environ.get(sandbox.VARIABLE)
    shell("""
        if mountpoint -q /etc/corosync; then umount /etc/corosync; fi
        mount -t tmpfs none /var/lib
        mount -t tmpfs none /etc/systemd/system
        mkdir /var/lib/misc
        ln -s /dev/null /etc/systemd/system/corosync.service
        rm -rf /etc/corosync /etc/zfs
    """)
    shell(FSTAB.format("/var/lib"))  # it is mounted, so it hides nothing


def init():
    done = run(BIN / "aisctl", "init", "alpha=127.0.0.1", "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["next_steps"]


def start_and_stop():
    with subprocess.Popen([*ISOLATED, BIN / "aisexec", "-f", "-p"]) as daemon:
        try:
            wait_until(lambda: daemon.poll() is not None or any(STATE.glob("ringid_*")), TIMEOUT, "a start")
        finally:
            daemon.terminate()
    assert daemon.returncode == ExitCode.OK


def refusal():
    done = run(BIN / "aisexec", "-f", "-p")
    assert done.returncode == ExitCode.DIR_NOT_PRESENT
    assert not STATE.exists()
    return done.stderr


def test_directory_is_created_once():
    new_machine()
    assert init() == ["aisexec", "aisctl config apply amf.conf"]
    STATE.rmdir()  # as on a node that has only got the files
    assert run(BIN / "aisexec", "-t").returncode == ExitCode.OK
    assert not STATE.exists()
    start_and_stop()
    assert stat.S_IMODE(STATE.stat().st_mode) == 0o750
    shutil.rmtree(STATE)
    assert "may have had state before" in refusal()


def test_sign_of_a_disk_or_of_earlier_state_prevents_the_creation():
    for command, reason in SIGNS:
        new_machine()
        init()
        STATE.rmdir()
        shell(command)
        assert reason in refusal(), command


def test_init_prints_the_command_that_the_daemon_leaves_to_the_operator():
    new_machine()
    shell(FSTAB.format(STATE))
    creation, start, _ = init()
    assert (start, STATE.exists()) == ("aisexec", False)
    assert run(*shlex.split(creation)).returncode == 0
    start_and_stop()
