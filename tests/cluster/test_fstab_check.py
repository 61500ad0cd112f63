"""A change is refused if another node's /etc/fstab mounts the service's disk at boot."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.config_file import Settings, encryption
from tests.harness.node import TIMEOUT

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.needs("mounts"),
    pytest.mark.skipif(not Path("/etc/fstab").exists(), reason="needs /etc/fstab"),
]

AISCTL = Path(sys.executable).with_name("aisctl")


def aisctl(node, *words):
    command = ["env", f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}", AISCTL, *words]
    program = node.popen(command, stderr=subprocess.STDOUT)
    output = program.communicate(timeout=2 * TIMEOUT)[0]
    return program.returncode, output


def test_the_standbys_fstab_refuses_a_change_but_not_a_start(new_cluster, tmp_path):
    totem = {"token": 3000, **encryption(tmp_path)}
    cluster = new_cluster("aa", Settings("knet", totem, quorum={"provider": "corosync_votequorum"}))
    standby = cluster[2]
    disk = tmp_path / "absent.img"
    (tmp_path / "link").symlink_to(disk)
    fstab = tmp_path / "fstab"
    fstab.write_text(f"{tmp_path}/link /elsewhere ext4 defaults 0 2\n")
    with_fstab = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/fstab && exec "$@"', str(fstab)]
    command = [*with_fstab, *standby.command()]
    standby.command = lambda: command
    cluster.start()
    draft = tmp_path / "draft.conf"
    draft.write_text(f"service db {{\n    mount = {disk} {tmp_path}/data\n    enabled = no\n}}\n")

    for words in (["check"], ["apply", "--yes"]):
        status, output = aisctl(cluster[1], "config", *words, draft)
        assert status == 1, output
        assert f"node2: {draft}:2: mount: line 1 of /etc/fstab mounts it at boot" in output
    assert not (standby.directory / "amf.conf").exists()

    fstab.write_text(f"{disk} /elsewhere ext4 noauto 0 2\n")
    status, output = aisctl(cluster[1], "config", "apply", "--yes", draft)
    assert status == 0, output

    fstab.write_text(f"{disk} /elsewhere ext4 defaults 0 2\n")
    standby.stop()
    standby.start()
    cluster.wait_formed((1, 2))
    assert "line 1 of /etc/fstab mounts it at boot" in standby.log.text(standby.started_at)
