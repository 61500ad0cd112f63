"""Two nodes' fences must not switch the same plug of the same device."""

import pytest

from aisexec.config.amf.fence import check_fence
from aisexec.config.machine import Machine
from aisexec.config.problems import Problems
from aisexec_tools.aisctl import changing
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.importing.assumed import Assumed
from tests.harness.shared.unit.config_fence import device

PDU = "fence_apc ip=192.0.2.9"


def objections(amf, **own):
    problems = Problems()
    root = Assumed.of(f"amf {{\n{amf}\n}}\n", ["n1", "n2"], own).root
    check_fence(root, Machine(describe_agent=lambda program: ""), problems)
    assert not problems.errors  # a daemon must start with the file
    return [one for one in problems.found if one.is_objection and "same plug" in one.what]


@pytest.mark.parametrize(
    ("amf", "is_shared"),
    [
        (device("a", f"{PDU} plug=1"), True),
        (device("a", f"{PDU} -n 1", "node: n1", "node: n2"), True),
        (device("a", PDU, "node: n1 plug=1,2", "node: n2 port=2 delay=5"), True),
        (
            device("a", f"{PDU} plug=1 login=x", "node: n1")
            + device("b", "fence_apc ipaddr=192.0.2.9 plug=1 password=y", "node: n2"),
            True,
        ),
        (device("a", "fence_ipmilan ip=192.0.2.9"), True),
        (device("a", "fence_scsi devices=/dev/sdb key=1"), True),
        (device("a", PDU), False),
        (device("a", "fence_sbd devices=/dev/sdb"), False),
        (device("a", "fence_kdump"), False),
        (device("a", "/usr/local/bin/off"), False),
        (device("a", PDU, "node: n1 plug=1", "node: n2 plug=2"), False),
        (device("a", "fence_apc plug=1", "node: n1 ip=192.0.2.1", "node: n2 ip=192.0.2.2"), False),
        (device("a", f"{PDU} plug=1", "node: n1 switch=1", "node: n2 switch=2"), False),
        (device("a", "fence_ipmilan ip=192.0.2.9", "node: n1 ipport=1", "node: n2 ipport=2"), False),
        (device("a", "fence_ipmilan port_as_ip=1"), False),
    ],
)
def test_devices(amf, is_shared):
    assert bool(objections(amf)) is is_shared


def test_default_device():
    assert objections(f"fence: {PDU}", n1="fence: plug=1", n2="fence: plug=1")
    assert not objections("fence: fence_virsh", n1="fence: ip=192.0.2.9", n2="fence: ip=192.0.2.9")


@pytest.mark.parametrize("allow_missing", [False, True])
def test_config_check_refuses_it(tmp_path, allow_missing):
    nodes = "".join(f"node {{\nnodeid: {n}\nname: n{n}\nring0_addr: 127.0.0.{n}\n}}\n" for n in (1, 2))
    fence = device("a", f"{PDU} plug=1")
    text = f"totem {{\nversion: 2\ncluster_name: c\n}}\nnodelist {{\n{nodes}}}\namf {{\n{fence}}}\n"
    text = text.replace("version: 2", "version: 2\ntransport: udpu")
    text += f"system {{\nstate_dir: {tmp_path}\n}}\n"
    with pytest.raises(CommandError, match="same plug of the same device for n1 and n2"):
        changing.checked_here(str(tmp_path / "corosync.conf"), {"corosync.conf": text}, {}, allow_missing)
