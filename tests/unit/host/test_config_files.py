"""A configuration file is replaced whole or not at all, and what it replaces is kept."""

from __future__ import annotations

import errno
import os

import pytest

from aisexec.host.config_files import install, rehearse

pytestmark = pytest.mark.tier("test")


def contents(folder):
    return {path.name.partition("-")[0]: path.read_bytes() for path in folder.iterdir()}


def test_mode_and_link_stay_and_unknown_content_is_never_overwritten(tmp_path):
    link, target = tmp_path / "link", tmp_path / "amf.conf"
    link.symlink_to(target)
    install(str(link), b"one", None)
    assert target.stat().st_mode & 0o777 == 0o600
    target.chmod(0o640)
    install(str(link), b"two", b"one")
    assert link.is_symlink()
    assert target.stat().st_mode & 0o777 == 0o640
    for edit in (b"edit 1", b"edit 2"):
        target.write_bytes(edit)
        install(str(link), None, b"two")
    assert sorted(path.read_bytes() for path in tmp_path.glob("amf.conf*")) == [b"edit 1", b"edit 2", b"one"]


@pytest.mark.parametrize(
    ("line", "mode"),
    [
        (b"fence: fence_ipmilan ip=192.0.2.1 password=hunter2", 0o640),
        (b"\tagent: fence_apc_snmp snmp_priv_passwd=hunter2\r", 0o640),
        (b"  node: alpha community=hunter2", 0o640),
        (b"  key: hunter2", 0o640),
        (b"fence: fence_ipmilan --password=hunter2", 0o640),
        (b"fence: fence_ipmilan --password hunter2", 0o640),
        (b"fence: fence_ipmilan -p hunter2", 0o640),
        (b"fence:-phunter2", 0o640),
        (b"fence: fence_ipmilan -vp hunter2", 0o640),
        (b"fence: fence_ipmilan '-p' 'hunter2", 0o640),
        (b"fence: fence_ipmilan password_script=/bin/true hexadecimal_kg=c0ffee05", 0o640),
        (b"node: alpha --hexadecimal-kg c0ffee05", 0o640),
        (b"node: alpha -P hunter2", 0o640),
        (b"agent: fence_apc_snmp -c hunter2", 0o640),
        (b"agent: fence_aws -s hunter2", 0o640),
        (b"agent: fence_ibm_vpc --apikey hunter2", 0o640),
        (b"agent: fence_gce proxy=http://me:hunter2@proxy", 0o640),
        (b"# fence: fence_ipmilan -p hunter2", 0o640),
        (b"fence: fence_ipmilan -P -l admin --password-script /root/password -S /root/password -P", 0o644),
        (b"fence: fence_ipmilan password_script=/root/password", 0o644),
        (b"keyfile: /etc/corosync/authkey\ntoken: 3000\n# fence: password=", 0o644),
    ],
)
def test_other_users_cannot_read_a_distributed_password(tmp_path, line, mode):
    target = tmp_path / "corosync.conf"
    target.write_bytes(b"old")
    target.chmod(0o644)
    install(str(target), b"amf {\n" + line + b"\n}\n", b"old")
    assert target.stat().st_mode & 0o777 == mode


@pytest.mark.parametrize("failing", [1, 2])
def test_full_disk_leaves_the_old_file(tmp_path, monkeypatch, failing):
    target, calls = tmp_path / "amf.conf", []
    target.write_bytes(b"old")
    rehearse(str(target), b"new")
    assert contents(tmp_path) == {"amf.conf": b"old"}

    def fsync(descriptor):
        calls.append(descriptor)
        if len(calls) == failing:
            raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match="No space"):
        install(str(target), b"new", b"old")
    assert target.read_bytes() == b"old"


@pytest.mark.parametrize("new", [b"check = /bin/probe hunter2", b"run = /bin/web", None])
def test_other_users_can_read_no_version_of_a_private_file(tmp_path, new):
    target = tmp_path / "amf.conf"
    target.write_bytes(b"check = /bin/probe hunter2")
    target.chmod(0o644)
    install(str(target), new, b"old", is_private=True)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o640}


def test_file_that_was_edited_in_its_place_loses_its_other_readers(tmp_path):
    target, content = tmp_path / "corosync.conf", b"amf {\nfence: fence_ipmilan -p hunter2\n}\n"
    target.write_bytes(content)
    target.chmod(0o644)
    install(str(target), content, b"old")
    assert target.stat().st_mode & 0o777 == 0o640


def test_failed_installation_leaves_no_hidden_file(tmp_path):
    target = tmp_path / "amf.conf"
    target.write_bytes(b"old")
    (tmp_path / "amf.conf.previous").mkdir()
    with pytest.raises(IsADirectoryError):
        install(str(target), b"new", b"old")
    assert target.read_bytes() == b"old"
    assert not (tmp_path / ".amf.conf.new").exists()
