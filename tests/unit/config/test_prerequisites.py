"""`config check` and the start checks find what a node lacks, and skip what an earlier step provides."""

import json
import os
import re
import subprocess
from dataclasses import replace

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.fstab import Fstab
from aisexec.config.inspection import Inspection, answer, with_units
from aisexec.config.machine import this_machine, validate_resource
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.disks import is_kernel_name
from aisexec.config.types.prerequisites import Need, Prerequisite, Unmet, key_of, prerequisites
from aisexec.config.unit_inspection import UnitInspection
from aisexec.host.machine import LocalMachine
from aisexec_guard.protocol import OUTPUT_MAX
from tests.harness.failover import described
from tests.harness.pages import ROOT, blocks

UNITS = {
    "good": "ExecStart=/bin/sh",
    "enabled": "ExecStart=/usr/bin/env daemon",
    "gone": "ExecStartPre=/bin/true\nExecStart=@/usr/bin/gone name",
    "windows": "ExecStart = /usr/bin/gone\r",
    "optional": "ExecStart=-/usr/bin/gone",
    "replaced": "ExecStart=/usr/bin/gone\nExecStart=\nExecStart=/bin/sh",
    "jailed": "RootDirectory=/jail\nExecStart=/usr/bin/gone",
    "version@": "ExecStart=/usr/lib/%i/gone",
    "mounting": "RequiresMountsFor=/opt/gone\nExecStart=/opt/gone/run",
    "shared": "ExecStart=TOP/disk/run",
}
DISK = "mount = /dev/null TOP/disk"
AGENT = "agent = ocf:none:Volume"
SYMLINK = "agent = ocf:heartbeat:symlink target=/srv/app"
NO_AGENT = "there is no program /usr/lib/ocf/resource.d/none/Volume"


@pytest.fixture
def node(tmp_path):
    wants = tmp_path / "system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for name, text in UNITS.items():
        (wants.parent / f"{name}.service").write_text(f"[Service]\n{text}\n".replace("TOP", str(tmp_path)))
    (wants / "enabled.service").symlink_to("../enabled.service")
    (wants.parent / "masked.service").symlink_to("/dev/null")
    (tmp_path / "disk").mkdir()
    (tmp_path / "link").symlink_to("disk/run")
    (tmp_path / "fstab").write_text("/dev/zero /a ext4 defaults\n/dev/full /b ext4 noauto\n")
    (wants.parent / "mnt.mount").write_text("[Mount]\nWhat=/dev/sdb1\n")
    real = this_machine(())
    machine = replace(
        real,
        is_searched=True,
        fstab=Fstab(str(tmp_path / "fstab")),
        command_problem=lambda program: "" if "/heartbeat/" in program else real.command_problem(program),
    )
    return with_units(machine, UnitInspection([str(wants.parent)]))


@pytest.fixture
def inspection(node):
    return Inspection(node, is_periodic=True)


def config_check(node, steps):
    problems = Problems()
    nodes = [Node(1, "192.0.2.1", "alpha"), Node(2, "192.0.2.2", "beta")]
    build_cluster(parse(services(steps).encode(), "amf.conf", problems), nodes, problems, node, 1)
    assert not problems.errors
    return problems.found


def services(steps):
    """Return an amf.conf with the services s0, s1 and so on. "|" separates them, and ";" their lines."""
    blocks = steps.replace(";", "\n").split("|")
    return "".join(f"service s{number} {{\n{lines}\n}}\n" for number, lines in enumerate(blocks))


def wanted_for(steps):
    return [wanted for some in prerequisites(described(services(steps), 2), 1).values() for wanted in some]


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("run = /usr/bin/gone", "there is no program /usr/bin/gone"),
        ("run = sh; user = gone", "there is no user gone"),
        ("run = sh; directory = /gone", "there is no directory /gone"),
        ("run = sh; check = gone", "there is no program gone"),
        ("run = /usr/bin/env daemon", "enabled.service is enabled"),
        ("run = /gone; nodes = beta", ""),
        ("run = /gone; enabled = no", ""),
        ("run = sh; prepare = mkdir /gone; directory = /gone", ""),
        ("unit = absent", "there is no unit absent.service"),
        ("unit = masked", "masked.service is masked"),
        ("unit = enabled", "enabled.service is enabled"),
        ("unit = gone", "there is no program /usr/bin/gone for gone.service"),
        ("unit = windows", "there is no program /usr/bin/gone for windows.service"),
        ("unit = good | unit = optional | unit = replaced", ""),
        ("unit = jailed | unit = version@1 | unit = mounting", ""),
        ("unit = good; run = /opt/gone", ""),
        ("unit = good; run = /usr/bin/gone", "there is no program /usr/bin/gone"),
        ("mount = /dev/gone TOP/disk", "there is no device /dev/gone"),
        ("mount = /dev/disk/by-id/typo TOP/disk", "there is no device /dev/disk/by-id/typo"),
        ("mount = /dev/null /gone", "there is no mount point /gone"),
        ("mount = /dev/null /gone ext4 X-mount.mkdir", ""),
        ("mount = /dev/zero TOP/disk", "line 1 of /etc/fstab mounts its disk"),
        ("mount = /dev/full TOP/disk", ""),
        (f"{AGENT}; mount = /dev/gone TOP/disk; run = sh", NO_AGENT),
        (f"{AGENT} | after = s0; mount = /dev/gone TOP/disk", NO_AGENT),
        (f"{DISK}; run = TOP/disk/run; directory = TOP/disk/work", ""),
        (f"{DISK}; run = TOP/link", ""),
        (f"{DISK}; unit = shared", ""),
        (f"{DISK}; mount = /dev/full TOP/disk/inner", ""),
        (f"{DISK}; run = TOP/disk2/run", "there is no program TOP/disk2/run"),
        (f"run = TOP/disk/run; {DISK}; run = sh", "there is no program TOP/disk/run"),
        (f"after = s1; unit = shared | after = s2; address = 192.0.2.9/24 | {DISK}", ""),
        (f"{SYMLINK} link=TOP/disk; unit = shared", ""),
        (f"{SYMLINK} link=/usr/bin/gone; unit = gone", ""),
        (f"{SYMLINK} link=/opt/other; unit = shared", "there is no program TOP/disk/run for shared.service"),
        ("agent = ocf:heartbeat:Any bin=/usr/bin; run = /usr/bin/gone", "there is no program /usr/bin/gone"),
        ("agent = ocf:heartbeat:Any into=TOP/disk; unit = shared", ""),
    ],
)
def test_findings(node, inspection, tmp_path, steps, expected):
    steps = steps.replace("TOP", str(tmp_path))
    found = [unmet for wanted in wanted_for(steps) for unmet in inspection.unmet(wanted)]
    shown = {problem.key.partition(":")[0] for problem in config_check(node, steps)}
    assert shown >= {key_of(wanted) for wanted in wanted_for(steps) if inspection.unmet(wanted)}
    problems = ", ".join(unmet.problem.removesuffix(" on this node") for unmet in found)
    assert problems == expected.replace("TOP", str(tmp_path))


@pytest.mark.parametrize("steps", [f"mount = /dev/a /a; {AGENT}", f"run = sh | after = s0; {AGENT}"])
def test_only_an_agent_that_comes_first_is_validated(steps):
    assert Need.VALID_AGENT in [wanted.need for wanted in wanted_for(AGENT)]
    assert Need.VALID_AGENT not in [wanted.need for wanted in wanted_for(steps)]


def test_agent_of_a_replica_is_not_validated():
    assert Need.VALID_AGENT not in [wanted.need for wanted in wanted_for(f"{AGENT}; standby = all")]


@pytest.mark.parametrize(
    "steps",
    [
        f"{DISK}; run = TOP/disk/run; check = TOP/disk/check; prepare = TOP/disk/prepare",
        f"{DISK}; run = TOP/link",
        f"{DISK}; run = sh; directory = TOP/disk/work",
        f"after = s1; run = TOP/disk/run | {DISK}",
        "agent = ocf:heartbeat:Filesystem device=UUID=1 directory=/gone; run = /gone/run",
        "agent = ocf:heartbeat:ZFS pool=tank; run = /tank/run",
        f"{SYMLINK} link=TOP/disk; unit = shared; run = TOP/disk/run",
        "mount = /dev/mapper/sdb TOP/disk",
    ],
)
def test_config_check_is_silent_about_what_an_earlier_step_provides(node, tmp_path, steps):
    assert config_check(node, steps.replace("TOP", str(tmp_path))) == []


@pytest.mark.parametrize(
    ("steps", "line"),
    [
        ("unit = good; run = /opt/gone", 3),
        ("run = sh; check = /opt/gone", 3),
        ("run = /opt/gone; prepare = true", 2),
        ("run = gone; environment = PATH=/opt", 2),
        ("run = /gone; enabled = no", 2),
        ("agent = ocf:heartbeat:Any file=/opt/gone; run = /opt/gone", 3),
    ],
)
def test_missing_program_is_refused_even_where_it_degrades_nothing(node, inspection, steps, line):
    assert [(found.where.line, found.is_objection) for found in config_check(node, steps)] == [(line, True)]
    assert not any(map(inspection.unmet, wanted_for(steps)))


@pytest.mark.parametrize(
    "step",
    [
        "mount = /dev/sdb /tmp",
        "mount = /dev/nvme0n1p2 /tmp",
        "agent = ocf:heartbeat:Filesystem device=/dev/vdc1 directory=/tmp",
        "unit = mnt.mount",
    ],
)
def test_name_that_the_kernel_assigns_gets_only_a_warning(node, step):
    node = replace(node, device_problem=lambda device: "")
    (found,) = config_check(node, step)
    assert "/dev/disk/by-id, or by UUID=" in found.write
    assert not found.is_objection
    assert not any(json.loads(answer(json.dumps(wanted_for(step)), node)))


def test_no_example_uses_a_name_that_the_kernel_assigns():
    pages = [ROOT / "README.md", *ROOT.glob("docs/operating/*.md"), *ROOT.glob("docs/reference/*.md")]
    devices = {device for block in blocks(pages) for device in re.findall(r"/dev/[\w/-]+", block.text)}
    assert devices
    assert list(filter(is_kernel_name, devices)) == []


def test_accepted_finding_of_a_unit_hides_no_other(node):
    findings = [Unmet("no file", "create it")]
    node = replace(node, unit_findings=lambda *_: findings)
    (shown,) = config_check(node, "unit = good")
    request = json.dumps([Prerequisite(Need.USABLE_UNIT, ["good"], accepted=[shown.key])])
    assert json.loads(answer(request, node)) == [0]
    findings.append(Unmet("no program", "install it"))
    assert json.loads(answer(request, node)) == [["no program", "install it"]]


def test_config_check_only_warns(node):
    node = replace(node, validate_resource=lambda step: "no binary")
    mounts = "mount = /dev/null /gone | mount = /dev/disk/by-id/typo /tmp"
    others = "agent = ocf:heartbeat:Any | run = sh; directory = /gone"
    problems = config_check(node, f"unit = masked | unit = gone | {mounts} | {others}")
    assert sorted(found.where.line for found in problems) == [2, 5, 8, 11, 14, 18]
    assert all(found.warning and not found.is_objection for found in problems)


@pytest.mark.parametrize(("status", "expected"), [(0, ""), (2, ""), (3, ""), (5, "validate-all x")])
def test_validation_is_optional_for_an_agent(tmp_path, monkeypatch, status, expected):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    agent = tmp_path / "agent"
    agent.write_text(f"#!/bin/sh\necho ocf-exit-reason:$1 $OCF_RESKEY_a >&2\nexit {status}\n")
    agent.chmod(0o755)
    step = Component("", Kind.AGENT, instantiate=(str(agent), "start"), env=(("OCF_RESKEY_a", "x"),))
    assert validate_resource(step) == expected


@pytest.mark.parametrize(("status", "is_finding"), [(1, False), (2, False), (4, True), (5, True), (6, True)])
def test_general_error_is_no_finding_even_if_the_action_is_listed(tmp_path, monkeypatch, status, is_finding):
    """The stock nginx agent exits with 2 for Debian's nginx.conf, with which it starts."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    agent = tmp_path / "agent"
    metadata = '<resource-agent><parameters/><action name="validate-all"/></resource-agent>'
    agent.write_text(f"#!/bin/sh\n[ $1 = meta-data ] || exit {status}\necho '{metadata}'\n")
    agent.chmod(0o755)
    step = Component("", Kind.AGENT, instantiate=(str(agent), "start"))
    assert bool(validate_resource(step)) == is_finding


def test_answer_fits_into_the_output_that_the_guard_keeps(node):
    text = answer(json.dumps([Prerequisite(Need.PROGRAM, ["/" + "\U0001f600" * 300])] * 9), node)
    assert json.loads(text)
    assert len(text.encode()) < OUTPUT_MAX


@pytest.mark.tier("ci")
def test_inspector_runs_as_the_guard_starts_it():
    request = json.dumps([Prerequisite(Need.PROGRAM, [name]) for name in ("/bin/sh", "/gone")])
    output = subprocess.check_output(LocalMachine().inspector, input=request, text=True, env={}, cwd="/")
    assert json.loads(output) == [0, ["there is no program /gone on this node", "install it"]]


@pytest.mark.parametrize(
    ("unit", "text", "remedy"),
    [
        ("a.mount", "SourcePath=/etc/fstab", "add noauto to the options in the line's fourth field"),
        ("b.mount", "SourcePath=/etc/fstab", "run `systemctl daemon-reload`"),
        ("b.mount", "", "run `systemctl disable b.mount`"),
    ],
)
def test_unit_from_fstab_is_not_to_be_disabled(inspection, tmp_path, unit, text, remedy):
    (tmp_path / "system" / unit).write_text(f"[Unit]\n{text}\n")
    (tmp_path / "system/multi-user.target.wants" / unit).symlink_to(f"../{unit}")
    (unmet,) = inspection.unmet(Prerequisite(Need.DISABLED_UNIT, (unit,)))
    assert unmet.remedy.startswith(remedy)
