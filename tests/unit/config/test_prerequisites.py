"""The start checks find what a node lacks, and skip what an earlier step provides."""

import json
import os
import subprocess

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.inspection import Inspection, answer
from aisexec.config.machine import Machine, validate_resource
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.prerequisites import Need, Prerequisite, prerequisites
from aisexec.host.machine import LocalMachine
from aisexec_guard.protocol import OUTPUT_MAX
from tests.harness.failover import described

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
NO_AGENT = "there is no program /usr/lib/ocf/resource.d/none/Volume"


@pytest.fixture
def inspection(tmp_path):
    wants = tmp_path / "system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for name, text in UNITS.items():
        (wants.parent / f"{name}.service").write_text(f"[Service]\n{text}\n".replace("TOP", str(tmp_path)))
    (wants / "enabled.service").symlink_to("../enabled.service")
    (wants.parent / "masked.service").symlink_to("/dev/null")
    (tmp_path / "disk").mkdir()
    (tmp_path / "link").symlink_to("disk/run")
    (tmp_path / "fstab").write_text("/dev/zero /a ext4 defaults\n/dev/full /b ext4 noauto\n")
    return Inspection([str(wants.parent)], str(tmp_path / "fstab"))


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
    ],
)
def test_findings(inspection, tmp_path, steps, expected):
    found = filter(None, map(inspection.unmet, wanted_for(steps.replace("TOP", str(tmp_path)))))
    problems = ", ".join(unmet.problem.removesuffix(" on this node") for unmet in found)
    assert problems == expected.replace("TOP", str(tmp_path))


@pytest.mark.parametrize("steps", [f"mount = /dev/a /a; {AGENT}", f"run = sh | after = s0; {AGENT}"])
def test_only_an_agent_that_comes_first_is_validated(steps):
    assert Need.VALID_AGENT in [wanted.need for wanted in wanted_for(AGENT)]
    assert Need.VALID_AGENT not in [wanted.need for wanted in wanted_for(steps)]


def test_agent_of_a_replica_is_not_validated():
    assert Need.VALID_AGENT not in [wanted.need for wanted in wanted_for(f"{AGENT}; standby = all")]


def test_config_check_only_warns(inspection):
    text = services(f"unit = masked | unit = gone | mount = /dev/null /gone | {AGENT}")
    problems = Problems()
    machine = Machine(unmet=inspection.unmet, validate_resource=lambda step: "no binary")
    nodes = [Node(1, "192.0.2.1", "alpha")]
    build_cluster(parse(text.encode(), "amf.conf", problems), nodes, problems, machine, 1)
    assert [found.what.partition(":")[0] for found in problems.found] == [f"service s{n}" for n in range(4)]
    assert all(found.warning and not found.is_objection for found in problems.found)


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


def test_answer_fits_into_the_output_that_the_guard_keeps(inspection):
    text = answer(json.dumps([Prerequisite(Need.PROGRAM, ["/" + "\U0001f600" * 300])] * 9), inspection)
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
    assert inspection.unmet(Prerequisite(Need.DISABLED_UNIT, (unit,))).remedy == remedy
