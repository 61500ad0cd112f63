"""The check knows a disk by its identity, and refuses only what is proven to be one disk."""

import json
import os
import re
from dataclasses import replace

import pytest

from aisexec.config import block_devices
from aisexec.config.executive import executive_options
from aisexec.config.inspection import answer
from aisexec.config.types.disk_identity import LOCAL, UNCOMPARED, DiskIdentity
from aisexec.config.types.hazards import list_disk_conflicts, list_hazards, touched_services
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.messages import Disks, Verdict
from aisexec.services.configuration.distribution.refusals import refuse_hazards, with_compared_disks
from aisexec_tools.importing.command import translate
from tests.harness.pages import ROOT
from tests.unit.config.hazard_node import (
    DATA,
    DATABASE,
    MAJORITY,
    RESOURCE,
    Node,
    advised_line,
    resource_of_manual,
    services,
)
from tests.unit.config.support import addresses_list, nodelist, quorum

REPLICAS = "mount = /dev/vg/data /var/lib/redis ext4\nagent = ocf:heartbeat:redis\nstandby = all"
REPLICAS_WITH_UNIT = "unit = srv-native.mount\nagent = ocf:heartbeat:redis\nstandby = all"
AUTOMOUNT = f"{DATA} defaults,x-systemd.automount"

SAN = DiskIdentity(("naa.6001",), uuid="1")
OTHER_SAN = DiskIdentity(("naa.6002",), uuid="1")
VIRTUAL = DiskIdentity((f"{LOCAL}alpha:254:16",), uuid="1")
CLONE = DiskIdentity((f"{LOCAL}beta:254:16",), uuid="1")


class DiskNode(Node):
    """A node whose devices have the identities in `disks`, and lie on the DRBD devices in `beneath`."""

    def __init__(self, directory):
        super().__init__(directory)
        self.disks = {}
        self.beneath = {}

    def machine(self):
        return replace(
            super().machine(),
            identify_disk=lambda device: self.disks.get(device, DiskIdentity()),
            drbd_beneath=lambda device: self.beneath.get(device, ()),
        )

    def verdicts(self, lines, first, second, installed="run = a"):
        """Return the errors and the warnings of node 1 if the nodes' disks have these identities."""
        old = self.options(installed)
        loaded, config = self.read(services(lines))
        new = executive_options(config)
        found = tuple(one.finding() for one in loaded.warnings if one.hazard)
        own = Verdict(1, 1, *refuse_hazards(old, new, found))
        (use,) = config.disks
        disks = {1: [use._replace(identity=first)]}
        if second is not None:
            other = use._replace(identity=second, service="other" if "--" in lines else "s")
            disks[2] = codec.unpack(Disks, codec.pack(Disks(1, 1, (other,)))).uses
        verdict = with_compared_disks({1: own, 2: Verdict(1, 1)}, disks, old, new)[1]
        return [one.text for one in verdict.errors], [one.text for one in verdict.warnings]

    def start_checks(self, lines):
        cluster = self.options(lines).amf
        listed = [*list_hazards(cluster, cluster.units[0], has_provider=True)]
        listed += list_disk_conflicts(cluster, 1).get(0, ())
        return list(filter(None, json.loads(answer(json.dumps([one for _, one in listed]), self.machine()))))


@pytest.fixture
def node(tmp_path):
    return DiskNode(tmp_path)


@pytest.mark.parametrize("lines", [REPLICAS, REPLICAS_WITH_UNIT, DATABASE])
@pytest.mark.parametrize(
    ("first", "second", "errors", "warnings"),
    [
        (SAN, SAN, 1, 0),
        (SAN, SAN._replace(uuid=""), 1, 0),
        (SAN, OTHER_SAN, 0, 0),
        (SAN, SAN._replace(volume="2", uuid="2"), 0, 0),
        (VIRTUAL, CLONE._replace(uuid="2"), 0, 0),
        (VIRTUAL, CLONE, 0, 1),
        (SAN, CLONE, 0, 1),
        (DiskIdentity(), DiskIdentity(), 0, 1),
        (SAN, None, 0, 1),
    ],
)
def test_disk_on_each_node_is_refused_only_if_it_is_one(node, lines, first, second, errors, warnings):
    node.fstab = AUTOMOUNT
    assert [len(some) for some in node.verdicts(lines, first, second)] == [errors, warnings]


def test_installed_replicas_on_one_disk_do_not_refuse_other_changes(node):
    errors, (warning,) = node.verdicts(REPLICAS, SAN, SAN, installed=REPLICAS)
    assert (errors, "has the same disk" in warning) == ([], True)


@pytest.mark.parametrize("lines", [REPLICAS, DATABASE])
def test_one_node_alone_only_warns(node, lines):
    node.fstab = AUTOMOUNT
    (problem,) = node.hazards(lines)
    assert problem.hazard == UNCOMPARED
    assert touched_services(node.options("run = a"), node.options(lines), [problem.hazard]) == set()


def test_advice_for_a_shared_automount_ends_the_refusal(node):
    node.fstab = AUTOMOUNT
    (error,), _ = node.verdicts(DATABASE, SAN, SAN)
    assert "replace x-systemd.automount with noauto" in error
    node.fstab = AUTOMOUNT.replace("x-systemd.automount", "noauto")
    assert node.hazards(f"{re.search('`(.*?)`', error)[1]}\n{DATABASE}") == []


def test_status_advises_an_edit_that_an_automount_line_can_take(node):
    node.fstab = AUTOMOUNT
    ((_, remedy),) = node.start_checks(DATABASE)
    assert remedy.endswith("if the disk is local, remove x-systemd.automount from /etc/fstab")
    node.fstab = f"{DATA} defaults"
    assert node.start_checks(DATABASE) == []


def test_unit_that_requires_an_automount_unit_has_its_disk(node):
    (node.units / "files.service").write_text("[Unit]\nRequires=var-lib-postgresql.automount\n")
    node.fstab = AUTOMOUNT
    assert len(node.verdicts("unit = files", SAN, SAN)[0]) == 1


@pytest.mark.parametrize(
    "second",
    [
        "mount = /dev/mapper/vg-native /b",
        "mount = UUID=1 /b",
        "agent = ocf:heartbeat:Filesystem device=UUID=1 directory=/b",
        "unit = srv-native.mount",
    ],
)
def test_two_services_must_not_spell_one_disk_in_two_ways(node, second):
    node.disks = {"/dev/vg/native": VIRTUAL, "UUID=1": VIRTUAL}
    lines = f"mount = /dev/vg/native /a\n--\n{second}"
    problems = node.hazards(lines)
    assert [problem.hazard.service for problem in problems] == ["s", "other"]
    assert len(node.start_checks(lines)) == 1
    for harmless in ("with = s", "enabled = no"):
        assert node.hazards(f"{lines}\n{harmless}") == []
    assert node.hazards(f"nodes = 192.0.2.1\n{lines}\nnodes = 192.0.2.1") == []


@pytest.mark.parametrize("other", [OTHER_SAN, SAN._replace(volume="snapshot"), DiskIdentity()])
def test_two_services_may_mount_other_disks(node, other):
    node.disks = {"/dev/a": SAN, "/dev/b": other}
    assert node.hazards("mount = /dev/a /a\n--\nmount = /dev/b /b") == []


@pytest.mark.parametrize(("second", "counts"), [(SAN, [1, 0]), (CLONE, [0, 1]), (OTHER_SAN, [0, 0])])
def test_services_without_a_common_node_are_compared_too(node, second, counts):
    node.rest = addresses_list(2) + quorum("")
    lines = "nodes = 192.0.2.1\nmount = /dev/a /a\n--\nnodes = 192.0.2.2\nmount = /dev/b /b"
    assert [len(some) for some in node.verdicts(lines, SAN, second)] == counts


def test_lvm_on_drbd_needs_protection_without_the_agent_too(node):
    lines = "agent = ocf:heartbeat:LVM-activate vgname=vg\nmount = /dev/vg/data /srv"
    assert node.hazards(lines) == []
    node.beneath = {"/dev/vg/data": ["/dev/drbd0"]}
    (problem,) = node.hazards(lines)
    assert node.hazards(f"{advised_line(problem)}\n{lines}") == []
    node.drbd = RESOURCE.replace("OPTIONS", MAJORITY)
    assert node.hazards(lines) == []


@pytest.mark.tier("ci")
def test_imported_files_have_no_hazard(node):
    tools = ROOT / "tests/unit/tools"
    patterns = "pacemaker_cases/*", "pacemaker_forms/*.xml", "keepalived_files/[cgw]*"
    results = [translate(path.read_text(), "FILE") for pattern in patterns for path in tools.glob(pattern)]
    with_services = [result for result in results if re.search("^service ", result.amf, re.MULTILINE)]
    assert len(with_services) > 10
    node.fstab = ""
    for result in with_services:
        names = enumerate(result.nodes or ("alpha", "beta"), 1)
        node.rest = nodelist(*(f"nodeid:{n} name:{name} ring0_addr:192.0.2.{n}" for n, name in names))
        node.rest += quorum("") + "amf {\nfence: /bin/true\n}\n"
        resource = re.search(r"drbd_resource=(\w+)", result.amf)
        node.drbd = resource_of_manual().replace("r0", resource[1]) if resource else ""
        assert [str(one) for one in node.read(result.amf)[0].warnings if one.hazard] == []


# sysfs, as Documentation/ABI of the kernel describes it.

SYSFS = {
    "sda": {"device/wwid": "naa.6001"},
    "sdb": {"device/wwid": "naa.6001"},
    "sda/sda1": {"partition": "1"},
    "sda/sda2": {"partition": "2"},
    "sdc": {"device/wwid": "t10.ATA     QEMU HARDDISK   QM00001"},
    "sdd": {"device/wwid": "naa.0000000000000000"},
    "nvme0n1": {"wwid": "eui.0025"},
    "dm-0": {"dm/uuid": "mpath-36001", "slaves": "sda sdb"},
    "dm-1": {"dm/uuid": "part1-mpath-36001", "slaves": "dm-0"},
    "drbd0": {"slaves": "nvme0n1"},
    "dm-2": {"dm/uuid": "LVM-onDrbd", "slaves": "drbd0"},
    "dm-3": {"dm/uuid": "LVM-onSan", "slaves": "sda/sda2"},
    "nvme0n1/nvme0n1p1": {"partition": "1"},
    "nvme0n1/nvme0n1p2": {"partition": "2"},
    "md0": {"slaves": "sda/sda1 nvme0n1/nvme0n1p1"},
    "md1": {"slaves": "sda/sda2 nvme0n1/nvme0n1p2"},
    "md0/md0p2": {"partition": "2"},
    "md1/md1p1": {"partition": "1"},
    "md1/md1p2": {"partition": "2"},
}


@pytest.fixture
def sysfs(tmp_path, monkeypatch):
    """Return the directory of the links by number. Each device's name stands for its number."""
    (tmp_path / "numbers").mkdir()
    for name, files in SYSFS.items():
        device = tmp_path / name
        (device / "slaves").mkdir(parents=True)
        (tmp_path / "numbers" / device.name).symlink_to(device)
        for lower in files.get("slaves", "").split():
            (device / "slaves" / os.path.basename(lower)).symlink_to(tmp_path / lower)
        for file, text in {"dev": device.name, **files}.items():
            if file != "slaves":
                (device / file).parent.mkdir(exist_ok=True)
                (device / file).write_text(f"{text}\n")
    known = {f"/dev/{os.path.basename(name)}": os.path.basename(name) for name in SYSFS}
    monkeypatch.setattr(block_devices, "_number_of", lambda path: known.get(path, ""))
    return str(tmp_path / "numbers")


def test_paths_to_one_volume_have_one_identity(sysfs):
    found = {}
    for name in map(os.path.basename, SYSFS):
        found.setdefault(block_devices.identify(f"/dev/{name}", sysfs), []).append(name)
    assert [names for names in found.values() if len(names) > 1] == [["sda", "sdb", "dm-0"], ["sda1", "dm-1"]]
    without_wwid = [names for identity, names in found.items() if identity.disks[0].startswith(LOCAL)]
    assert without_wwid == [["sdc"], ["sdd"], ["drbd0"], ["dm-2"]]
    assert block_devices.identify("/dev/absent", sysfs) == DiskIdentity()


@pytest.mark.parametrize(
    "wwid",
    [
        "eui.5254000000000001",
        "naa.5000000000000001",
        "naa.6000c29d3c1a7be04f5a9e2b7c8d1f06",
        "eui.7b5e2f9a41c8d036000c296e5a1b9c47",
        "naa.600224803f1c9a7be04f5a9e2b7c8d1f",
    ],
)
def test_wwid_that_separate_disks_can_have_proves_nothing(sysfs, tmp_path, wwid):
    for disk in ("sdc", "sdd"):
        (tmp_path / disk / "device/wwid").write_text(wwid)
    assert not block_devices.identify("/dev/sdc", sysfs).is_same(block_devices.identify("/dev/sdd", sysfs))


def test_drbd_is_found_beneath_an_active_and_an_inactive_volume(sysfs, tmp_path):
    (tmp_path / "my-vg").write_text('pv0 {\n\tdevice = "/dev/drbd7"\t# Hint only\n}\n')
    devices = "/dev/dm-2", "/dev/dm-3", "/dev/my-vg/data", "/dev/mapper/my--vg-data", "/dev/other/data"
    found = [block_devices.drbd_beneath(device, sysfs, str(tmp_path)) for device in devices]
    assert found == [["/dev/drbd0"], [], ["/dev/drbd7"], ["/dev/drbd7"], []]
