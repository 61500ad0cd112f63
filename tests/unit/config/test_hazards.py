"""`config check` finds the definitions that can lose data, and each fix that it prints works."""

import json
import re
import shlex
import subprocess

import pytest

from aisexec.config.drbd import lost_commits_risk
from aisexec.config.executive import executive_options
from aisexec.config.file_systems import FileSystem, probe_file_system
from aisexec.config.inspection import answer
from aisexec.config.types.disks import is_disk
from aisexec.config.types.findings import Hazard
from aisexec.config.types.hazards import list_hazards, services_with_own_disks, touched_services
from aisexec.config.types.resources import ResourceKind, resource_key
from aisexec_tools.aisctl import changing
from aisexec_tools.aisctl.output import CommandError
from tests.harness.failover import described
from tests.harness.pages import ROOT, blocks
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

DRBD = "agent = ocf:linbit:drbd drbd_resource=r0\nstandby = all\nmount = /dev/drbd0 /srv"
COPIES = "copies = all\nmount = /dev/vg/data /srv ext4"
CONTAINER = "run = docker run --name web nginx"
HANDLER = 'handlers { fence-peer "/bin/fence it"; }'
POLICY = "net { fencing resource-and-stonith; }"


def hosts(count):
    return " ".join(f"on node{number} {{ node-id {number}; }}" for number in range(count))


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


@pytest.mark.parametrize(
    ("lines", "fstab", "advised"),
    [
        (DATABASE, f"{DATA} noauto", f"mount = {DATA}"),
        (DATABASE, f"{DATA} noatime,noauto,x-systemd.device-timeout=9 0 0", f"mount = {DATA} noatime"),
        (DATABASE, f"{DATA} noauto,x-systemd.automount", f"mount = {DATA}"),
        (DATABASE, "UUID=1 /var/lib auto noauto", "mount = UUID=1 /var/lib auto"),
        (DATABASE, r"LABEL=a\040b /var/lib ext4 noauto", "unit = var-lib.mount"),
        ("unit = shop.target", f"{DATA} noauto", f"mount = {DATA}"),
        (f"{DATABASE}\nwith = other\n--\nafter = s\nmount = {DATA}", f"{DATA} noauto", f"mount = {DATA}"),
        ("unit = web.socket", "/dev/a /var/www xfs noauto", "mount = /dev/a /var/www xfs"),
        ("unit = nightly@15-main.timer", f"{DATA} noauto", f"mount = {DATA}"),
        ("unit = postgresql.socket", f"{DATA} noauto", f"mount = {DATA}"),
        ("unit = native", "", "mount = /dev/vg/native /srv/native xfs"),
        ("unit = web", "/dev/a /a xfs noauto\n/a/www /var/www none bind,noauto", "mount = /dev/a /a xfs"),
        (f"{DATABASE}\nafter = other\n--\nmount = {DATA}", f"{DATA} noauto", f"mount = {DATA}"),
    ],
)
def test_disk_that_a_unit_requires_needs_a_step(node, lines, fstab, advised):
    node.fstab = fstab
    (problem,) = node.hazards(lines)
    assert advised_line(problem) == advised
    assert "a local disk belongs in /etc/fstab without noauto" in problem.write
    assert node.hazards(f"{advised}\n{lines}") == []


@pytest.mark.parametrize(
    ("lines", "fstab"),
    [
        (DATABASE, ""),
        (DATABASE, f"{DATA} defaults"),
        (DATABASE, f"{DATA} nofail"),
        (DATABASE, f"{DATA} noauto,ro"),
        (DATABASE, f"{DATA} noauto\n/dev/b /var/lib/postgresql/wal ext4 defaults"),
        (DATABASE, "/dev/a /var/lib/postgresql gfs2 noauto"),
        (DATABASE, "nas:/db /var/lib/postgresql nfs noauto"),
        (DATABASE, "/dev/a /var/lib/postgres ext4 noauto"),
        (DATABASE, "/dev/a /var/lib/postgresql/16 ext4 noauto"),
        (f"{DATABASE}\nnodes = 192.0.2.1", f"{DATA} noauto"),
        (f"{DATABASE}\nenabled = no", f"{DATA} noauto"),
        (f"{DATABASE}\nmount = UUID=1 /var/lib/postgresql/", f"{DATA} noauto"),
        (f"{DATABASE}\nwith = other\n--\nunit = var-lib-postgresql.mount", f"{DATA} noauto"),
        (f"agent = ocf:my:Filesystem device=/dev/a directory=/var\n{DATABASE}", "/dev/a /var xfs noauto"),
        (f"agent = ocf:heartbeat:ZFS pool=tank\n{DATABASE}", "tank/db /var/lib/postgresql zfs noauto"),
        ("unit = client", f"{DATA} noauto"),
        (f"{COPIES}\nnodes = 192.0.2.1", ""),
        (f"{COPIES} ro", ""),
        ("copies = all\nmount = /dev/a /srv gfs2\nmount = nas:/a /mnt nfs\nmount = tmpfs /run/a tmpfs", ""),
        ("run = docker exec web run", ""),
        ("run = podman system service", ""),
        ("run = /bin/report docker run", ""),
    ],
)
def test_correct_setup_has_no_hazard(node, lines, fstab):
    node.fstab = fstab
    assert node.hazards(lines) == []


def test_enabled_mount_unit_is_mounted_at_boot(node):
    node.enable("srv-native.mount")
    assert node.hazards("unit = native") == []


@pytest.mark.parametrize(
    "step",
    [
        "mount = /dev/vg/data /srv ext4",
        "mount = /dev/vg/data /srv",
        "agent = ocf:local:Filesystem device=/dev/vg/data directory=/srv fstype=xfs",
        "agent = ocf:heartbeat:ZFS pool=tank",
        "unit = srv-native.mount",
    ],
)
def test_copies_must_not_mount_a_single_node_file_system(node, step):
    (problem,) = node.hazards(f"copies = all\n{step}")
    assert node.hazards(f"{advised_line(problem)}\n{step}") == []


def test_copies_must_not_require_one_either(node):
    (problem,) = node.hazards("copies = 2\nunit = postgresql@15-main")
    assert advised_line(problem) == "copies = 1"
    node.fstab = f"{DATA} defaults"
    assert node.hazards("copies = 2\nunit = postgresql@15-main") == []


def test_several_primaries_must_not_mount_one(node):
    assert len(node.hazards("agent = ocf:my:Mirror\npromoted = all\nunit = srv-native.mount")) == 1


def test_device_shows_a_cluster_file_system_that_the_step_does_not_name(node):
    node.found = FileSystem("1", "gfs2")
    assert node.hazards("copies = all\nmount = /dev/vg/data /srv") == []


@pytest.mark.parametrize(
    ("first", "second", "are_own"),
    [("a", "b", True), ("a c", "b d", True), ("a", "a", False), ("a c", "b c", False), ("a", "?", False),
     ("a", "", False), ("", "", False)],
)  # fmt: skip
def test_file_systems_differ_only_if_each_node_shows_that(first, second, are_own):
    found = {
        nodeid: [Hazard("s", True, uuid.strip("?")) for uuid in uuids.split()]
        for nodeid, uuids in ((1, first), (2, second))
    }
    assert services_with_own_disks(described(services(COPIES), 2), found) == ({"s"} if are_own else set())


def test_uuid_is_read_from_the_device(tmp_path):
    image, uuid = tmp_path / "image", "0a1b2c3d-0000-4000-8000-000000000001"
    subprocess.run(["/sbin/mkfs.ext2", "-q", "-U", uuid, image, "1M"], capture_output=True, check=True)
    assert probe_file_system(str(image)) == FileSystem(uuid, "ext2")
    assert probe_file_system(f"UUID={uuid.upper()}").uuid == uuid
    assert probe_file_system(str(tmp_path / "absent")) == probe_file_system("tank") == FileSystem()


@pytest.mark.parametrize(
    ("command", "stop"),
    [
        ("docker run --rm --name=a x", ["sh", "-c", "docker stop -t 5 a; docker rm --force a"]),
        ("/bin/docker run x", ["sh", "-c", "/bin/docker stop -t 5 s; /bin/docker rm --force s"]),
        ("podman --remote run --name a x", shlex.split("podman --remote rm --force --ignore --time 5 a")),
        ("docker start -a kept", shlex.split("docker stop -t 5 kept")),
        ("docker compose -f /a.yml up", shlex.split("docker compose -f /a.yml stop")),
        ("sh -c 'podman rm a;podman run --name a x'", shlex.split("podman rm --force --ignore --time 5 a")),
    ],
)
def test_container_needs_a_stop_command(node, command, stop):
    (problem,) = node.hazards(f"run = {command}")
    line = re.findall("`(.*?)`", problem.write)[-1]
    assert shlex.split(line.removeprefix("stop = ")) == stop
    assert ("`--name s`" in problem.write) is command.endswith("run x")
    assert node.hazards(f"run = {command}\n{line}") == []
    assert node.hazards(f"run = {command}\nstop = 60s")


def test_restart_policy_of_a_service_that_moves_gets_a_warning(node):
    def warnings(lines):
        step = "run = docker run --restart always --name a x\nstop = docker rm --force a"
        return [one for one in node.read(services(step + lines))[0].warnings if "--restart" in one.what]

    (warning,) = warnings("")
    assert not warning.hazard
    assert not warning.is_objection
    assert warnings("\ncopies = all") == warnings("\nnodes = 192.0.2.1") == []


def test_service_on_several_nodes_needs_a_quorum_provider(node):
    node.rest = addresses_list(2)
    (problem,) = node.hazards("run = app")
    assert node.hazards("run = app\nnodes = 192.0.2.1") == node.hazards("run = app\ncopies = all") == []
    assert node.hazards("address = 192.0.2.10/24 192.0.2.11/24\ncopies = all")
    node.rest += "quorum {\n" + re.search("'(.*)'", problem.write)[1] + "\n}\n"
    assert node.hazards("run = app") == []


@pytest.mark.parametrize(
    "lines",
    [
        DRBD,
        "mount = /dev/drbd0 /srv",
        "mount = /dev/drbd/by-res/r0/0 /srv",
        "mount = /dev/drbd/by-disk/sda1 /srv",
        "agent = ocf:heartbeat:Filesystem device=/dev/drbd0 directory=/srv",
        "unit = drbd-promote@r0.service",
        "unit = mnt.mount",
        "agent = ocf:linbit:drbd drbd_resource=r0\nstandby = all\n--\nwith = s\nmount = /dev/drbd0 /srv",
    ],
)
def test_drbd_needs_protection_or_a_statement(node, lines):
    node.fstab = "/dev/drbd0 /mnt ext4 noauto"
    (problem,) = node.hazards(lines)
    assert "resource r0 has neither" in problem.what
    assert node.hazards(f"{advised_line(problem)}\n{lines}") == []
    node.drbd = resource_of_manual().replace("/dev/disk/by-id/scsi-a", "/dev/sda1")
    assert node.hazards(lines) == []


def test_examples_have_no_hazard(node):
    names = enumerate(("alpha", "beta", "gamma"), 1)
    node.rest = nodelist(*(f"nodeid:{n} name:{name} ring0_addr:192.0.2.{n}" for n, name in names))
    node.rest += quorum("") + "amf {\nfence: /bin/true\n}\n"
    examples = [block.text for block in blocks() if re.search(r"^service \S+ \{", block.text, re.MULTILINE)]
    assert len(examples) > 20
    node.fstab = ""
    for text in (*examples, (ROOT / "etc/amf.conf.example").read_text()):
        node.drbd = resource_of_manual() if "ocf:linbit:drbd" in text else ""
        assert [str(one) for one in node.read(text)[0].warnings if one.hazard] == []


@pytest.mark.parametrize(
    ("before", "options", "risk"),
    [
        ("", f"{HANDLER} {POLICY}", ""),
        (f"common {{ {HANDLER}\r\n{POLICY} }}", "", ""),
        ("", "options { quorum majority; }", ""),
        ("", 'template-file "template";', ""),
        ('include "templ*";', "", ""),
        ("common { options { quorum 2; } }", "options { quorum off; }", "has neither"),
        ("", f"{POLICY} # {HANDLER}\n", "has neither"),
        ("", f"{POLICY} skip {{ {HANDLER} }}", "has neither"),
        ("", f"{POLICY} handlers {{ fence-peer /usr/lib/drbd/crm-fence-peer.9.sh; }}", "has neither"),
        (f"resource r1 {{ device minor 1; {HANDLER} {POLICY} }}", "", "has neither"),
        ("", HANDLER, "lacks `fencing resource-and-stonith;`"),
        ("", f"{HANDLER} disk {{ fencing resource-only; }}", "lacks"),
        ('} ; { {"', "", "does not define"),
        ("", "options { quorum 1; }", "no majority"),
        ("", "options { quorum 2; }", ""),
        ("", f"options {{ quorum 2; }} {hosts(3)}", ""),
        ("", f"options {{ quorum 2; }} {hosts(4)}", "no majority"),
        ("", f"options {{ quorum 2; }} {hosts(3)} on x {{ disk none; }} on y {{ disk none; }}", ""),
        ("", f"options {{ quorum 2; }} {hosts(3)} on x {{ volume 0 {{ disk none; }} disk /a; }}", "no maj"),
        ("", f"options {{ quorum 1; }} {hosts(2)} on x {{ disk none; }}", "no majority"),
        ("", "options { quorum 1; quorum-minimum-redundancy 2; }", ""),
        ("", f"options {{ quorum 1; }} {HANDLER} {POLICY}", ""),
        ("", f"protocol A; {HANDLER} {POLICY}", "has protocol A"),
        ("common { net { protocol B; } }", MAJORITY, "has protocol B"),
        ("common { net { protocol A; } }", f"{MAJORITY} net {{ protocol c; }}", ""),
        ("", f"{MAJORITY} {hosts(2)} connection {{ net {{ protocol A; }} }}", "has protocol A"),
        ("", f"{MAJORITY} {hosts(3)} connection {{ net {{ protocol A; }} }}", ""),
        ("", f"{MAJORITY} protocol A; stacked-on-top-of lower {{ device minor 10; }}", ""),
    ],
)
def test_drbd_is_protected_by_a_blocking_handler_or_by_quorum(tmp_path, before, options, risk):
    (tmp_path / "template").write_text("common { options { quorum all; } }")
    (tmp_path / "drbd.conf").write_text(f"{before}\n{RESOURCE.replace('OPTIONS', options)}")
    for subject in ("r0", "/dev/drbd0"):
        found = lost_commits_risk(str(tmp_path / "drbd.conf"), subject)
        assert (risk in found, bool(found)) == (True, bool(risk)), found


@pytest.mark.parametrize("lines", [DATABASE, COPIES, DRBD, CONTAINER])
def test_start_checks_print_the_same_fix(node, lines):
    (problem,) = node.hazards(lines)
    cluster = node.options(lines).amf
    wanted = [one for _, one in list_hazards(cluster, cluster.units[0], has_provider=True)]
    ((found, remedy),) = filter(None, json.loads(answer(json.dumps(wanted), node.machine())))
    assert (f"service s is unsafe: {found}", remedy) == (problem.what, problem.write)


def is_touched(old, new):
    return touched_services(old, new, [Hazard("s")]) == {"s"}


def test_only_an_edit_of_the_service_touches_it(node):
    old = node.options(f"{DATABASE}\nafter = other\n--\nrun = a")
    text = "service first {\nrun = b\n}\n" + services(f"# note\n{DATABASE}\nafter = other\n--\nrun = c")
    assert not is_touched(old, executive_options(node.read(text)[1]))
    for edit in ("after = other\nevery = 3s", "after = other\nfailback = yes", "with = other"):
        assert is_touched(old, node.options(f"{DATABASE}\n{edit}\n--\nrun = a"))


def test_nodes_may_join_and_leave_the_cluster(node):
    two = node.options(DATABASE)
    node.rest = addresses_list(3) + quorum("")
    three = node.options(DATABASE)
    assert not is_touched(two, three)
    assert not is_touched(three, two)
    assert is_touched(node.options(f"{DATABASE}\nnodes = 192.0.2.1 192.0.2.2"), three)


def test_edit_elsewhere_that_brings_a_hazard_touches_the_service(node):
    safe = node.options(f"{DATABASE}\nwith = other\n--\nmount = {DATA}\nrun = a")
    assert is_touched(safe, node.options(f"{DATABASE}\nwith = other\n--\nrun = a"))
    two = node.options(DATABASE)
    node.rest = addresses_list(2)
    assert is_touched(two, node.options(DATABASE))
    assert not is_touched(node.options(DATABASE), two)
    node.rest = addresses_list(1) + quorum("")
    assert is_touched(node.options(DATABASE), two)


@pytest.mark.parametrize("allow_missing", [False, True])
def test_local_check_refuses_all_but_an_untouched_service(node, monkeypatch, allow_missing):
    installed = {"amf.conf": services(DATABASE)}

    def read_configuration(path, replaced, **options):
        loaded, config = node.read((replaced or installed)["amf.conf"])
        return loaded, None, config

    def check(texts, in_use=None):
        return changing.checked_here("corosync.conf", texts, {}, allow_missing, in_use)["result"]

    monkeypatch.setattr(changing, "read_configuration", read_configuration)
    assert check({}, installed) == check({"amf.conf": services(f"{DATABASE}\n--\nrun = a")}) == "valid"
    for arguments in ([{}], [{}, {"amf.conf": ""}], [{"amf.conf": services(f"{DATABASE}\nevery = 1s")}]):
        with pytest.raises(CommandError, match=f"add `mount = {DATA}`"):
            check(*arguments)


@pytest.mark.parametrize("agent", ["Filesystem device=/dev/a directory=/srv", "ZFS pool=tank"])
def test_copy_of_an_agent_is_a_disk_and_keeps_its_resource_key(agent):
    (step,) = described(services(f"agent = ocf:local:{agent}"), 2).units[0].components
    assert is_disk(step)
    assert resource_key(step).kind is ResourceKind.AGENT


def test_refusal_says_why_a_cleanup_command_is_no_stop_command(node):
    lines = f"cleanup = docker rm --force web\n{CONTAINER}"
    (problem,) = node.hazards(lines)
    assert "`cleanup` runs only after all steps have stopped" in problem.what
    assert advised_line(problem).startswith("stop = ")
    assert node.hazards(f"{lines}\n{advised_line(problem)}") == []
