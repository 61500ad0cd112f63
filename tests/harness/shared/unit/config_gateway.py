"""A two-node corosync.conf and a fake machine for tests of the gateway's settings."""

from dataclasses import replace

from aisexec.config.load import load
from tests.unit.config.support import LO, address, machine

CLUSTER = """\
totem {
version: 2
cluster_name: shop
secauth: on
}
nodelist {
node {
nodeid: 1
name: alpha
ring0_addr: 192.0.2.1
}
node {
nodeid: 7
ring0_addr: 192.0.2.2
}
}
"""

ALPHA = replace(
    machine("alpha", (LO, address("eth0", "192.0.2.1/24"))),
    read_key=lambda path: bytes(range(256)),
    user_ids=lambda user: (900, 901),
)


def loaded_with(sections, directory):
    (directory / "corosync.conf").write_text(CLUSTER + sections)
    return load(str(directory / "corosync.conf"), {})
