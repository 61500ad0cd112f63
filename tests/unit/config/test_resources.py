"""Resource keys, and the warnings about one disk in two services."""

import pytest

from aisexec.config.types.resources import KEY_SIZE, UNKNOWN_KEY, resource_key, resource_label, unpack_key
from tests.harness.shared.unit.config_amf import FILESYSTEM, built

DISK = "mount = /dev/sdb /srv"


def step(line):
    return built(line)[0].units[0].components[0]


@pytest.mark.parametrize(
    ("first", "second", "is_same", "may_be_same"),
    [
        (DISK, "mount = /dev//sdb /data xfs", True, True),
        ("mount = LABEL=data /srv", f"{FILESYSTEM} device='-L data'", True, True),
        ("mount = UUID=0a /srv", "mount = /dev/disk/by-uuid/0a /srv", True, True),
        (DISK, "mount = UUID=0a /srv", False, True),
        (DISK, f"{DISK} ext4 ro", False, True),
        ("address = 192.0.2.9/24 eth0", "agent = ocf:heartbeat:IPaddr2 ip=192.0.2.9", True, True),
        ("address = fe80::9/64 eth0", "address = fe80::9/64 eth1", False, True),
        ("unit = db", "unit = db.service\nstop = 9s", True, True),
        ("agent = ocf:x:db a=1 b=2", "agent = ocf:x:db b=2 a=1", True, True),
        ("agent = ocf:x:db a=1", "agent = ocf:x:db a=2", False, True),
        ("agent = ocf:x:db a=1", "agent = ocf:x:web a=1", False, False),
        ("run = /bin/db", "unit = db", False, False),
    ],
)
def test_matching(first, second, is_same, may_be_same):
    key, other = resource_key(step(first)), resource_key(step(second))
    assert (key == other, key.may_be(other)) == (is_same, may_be_same)
    assert key.may_be(UNKNOWN_KEY)
    assert unpack_key(key.pack()) == key


@pytest.mark.parametrize("data", [b"", b"\xff" * KEY_SIZE, b"\0" + b"\1" * (KEY_SIZE - 1)])
def test_key_that_cannot_be_read_is_unknown(data):
    assert unpack_key(data) == UNKNOWN_KEY


def test_label_has_no_parameters():
    assert resource_label(step("agent = ocf:x:db password=secret")) == "ocf:x:db"


@pytest.mark.parametrize(
    ("first", "second", "warning"),
    [
        ("", "", "one of them waits"),
        ("nodes = alpha", "nodes = beta", "if their nodes see the same disk"),
        ("nodes = alpha", "nodes = alpha", ""),
        ("", "with = files", ""),
        ("", "enabled = no", ""),
    ],
)
def test_disk_in_two_services_is_no_error(first, second, warning):
    _, problems = built(f"{DISK}\n{first}\n}}\nservice web {{\n{DISK}\n{second}")
    assert not problems.errors
    assert [warning in found.what for found in problems.warnings] == [True] * bool(warning)
