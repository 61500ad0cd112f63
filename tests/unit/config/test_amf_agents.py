"""amf.conf: OCF resource agents as steps of a service."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.effective import effective
from aisexec.config.machine import describe_resource
from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.drivers.ocf import describe_result, with_agent_timeouts
from tests.harness.shared.unit.config_amf import NODES, QUORUM, cluster, wrong
from tests.unit.config.support import configure, machine

DISK = "agent = ocf:heartbeat:Filesystem device=/dev/drbd0 directory='/srv/my data'"
METADATA = """<?xml version="1.0"?>
<resource-agent name="Filesystem"><parameters>
<parameter name="device" required="1">
<parameter unique="1" name="directory" required="1">
<parameter name="fstype" required="1"><parameter name="options">
</parameters><actions>
<action name="start" timeout="2m" /><action name="stop" timeout="45" />
<action name="monitor" depth="0" timeout="40s" interval="20s" />
<action name="monitor" depth="10" timeout="70s" interval="30s" />
</actions></resource-agent>
"""


def test_agent_gets_its_parameters_and_default_timeouts_from_its_metadata(tmp_path: Path) -> None:
    (component,) = cluster(tmp_path, f"service db {{\n{DISK}\nstop = 5s\n}}").units[0].components
    assert component.instantiate == ("/usr/lib/ocf/resource.d/heartbeat/Filesystem", "start")
    assert dict(component.env) == {"OCF_RESKEY_device": "/dev/drbd0", "OCF_RESKEY_directory": "/srv/my data"}
    here = with_agent_timeouts(component, METADATA)
    assert here.check is not None
    assert (here.times.instantiate, here.times.terminate) == (120.0, 5.0)
    assert (here.check.period, here.check.duration) == (20.0, 40.0)
    assert with_agent_timeouts(component, "").times.instantiate == 60.0


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("systemd:nginx", "write unit = nginx.service"),
        ("Dummy", "write ocf:heartbeat:NAME"),
        ("ocf:heartbeat:Dummy fake", "'fake' is not a parameter; write NAME=VALUE"),
        ("ocf:heartbeat:Dummy fake=1 fake=2", "duplicate parameter 'fake'"),
        ("ocf:heartbeat:Dummy\ncheck = x", "the agent has its own monitor action"),
    ],
)
def test_invalid_agent_setting_is_rejected(tmp_path: Path, line: str, message: str) -> None:
    (found,) = wrong(tmp_path, f"service a {{\nagent = {line}\n}}")
    assert message in found


def test_parameters_are_checked_against_the_agents_metadata(tmp_path: Path) -> None:
    (tmp_path / "amf.conf").write_text(f"service db {{\n{DISK} option=ro\n}}\n")
    loaded = configure(tmp_path, rest=NODES + QUORUM)
    effective(loaded, replace(machine("alpha"), describe_resource=lambda program: METADATA))
    message = "\n".join(str(one) for one in loaded.warnings)
    assert (
        "amf.conf:2: warning: agent: Filesystem has no parameter 'option'; did you mean 'options'?" in message
    )
    assert "Filesystem needs parameter 'fstype'" in message
    assert "'device'" not in message


def test_meta_data_action_gets_ocf_root(tmp_path: Path) -> None:
    agent = tmp_path / "agent"
    agent.write_text('#!/bin/sh\necho "<parameters> $OCF_ROOT $1"\n')
    agent.chmod(0o755)
    assert describe_resource(str(agent)) == "<parameters> /usr/lib/ocf meta-data\n"


def test_result_includes_the_agents_exit_reason() -> None:
    output = "some noise\nocf-exit-reason:no such device\nmore noise"
    assert describe_result(Ran(1, 5, False, output)) == "not installed: no such device"
