"""amf.conf: meta attributes, action timeouts, clone variables and the order of storage agents."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.drbd import pacemaker_handler
from aisexec.config.effective import effective
from aisexec.config.types.cluster import META, Kind
from aisexec.services.failover.amf.drivers.ocf import action_timeout, with_agent_timeouts
from aisexec.services.failover.amf.drivers.replicas import clone_variables
from tests.harness.shared.unit.config_amf import NODES, QUORUM, cluster, wrong
from tests.unit.config.support import configure, machine

DUMMY = "agent = ocf:heartbeat:Dummy"
DRBD = "agent = ocf:linbit:drbd drbd_resource=r0"
MOUNT = "mount = /dev/drbd0 /srv/data"
ADDRESS = "address = 192.0.2.9/24"


def service(*lines: str) -> str:
    return "service db {\n" + "\n".join(lines) + "\n}\n"


def test_meta_attributes_become_variables(tmp_path: Path) -> None:
    (agent,) = cluster(tmp_path, service(DUMMY, "meta = notify=Yes my-text='a b'")).units[0].components
    assert dict(agent.env) == {f"{META}notify": "true", f"{META}my_text": "a b"}
    assert agent.wants_notifications


def test_timeouts_override_the_metadata(tmp_path: Path) -> None:
    text = service(DUMMY, "timeouts = promote=2min", "check_timeout = 7s")
    (agent,) = cluster(tmp_path, text).units[0].components
    metadata = "".join(f'<action name="{name}" timeout="30"/>' for name in ("promote", "demote", "monitor"))
    found = [action_timeout(agent, metadata, action, 5.0) for action in ("promote", "demote", "notify")]
    assert found == [120.0, 30.0, 5.0]
    check = with_agent_timeouts(agent, metadata).check
    assert check is not None
    assert check.duration == 7.0


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ([DUMMY, "meta = clone-max=1"], "'clone-max' cannot be set, because 'copies' or 'standby' sets it"),
        ([DUMMY, "meta = notify=maybe"], "write true or false"),
        ([DUMMY, "meta = notify"], "'notify' is not NAME=VALUE"),
        ([DUMMY, "meta = a-b=1 a_b=2"], "duplicate 'a_b'"),
        ([DUMMY, "meta = a='1"], "close the quotes"),
        ([DUMMY, "timeouts = promot=1s"], "did you mean 'promote'?"),
        ([DUMMY, "timeouts = stop=1s"], "write stop = 1s"),
        ([DUMMY, "timeouts = monitor=1s"], "write check_timeout = 1s"),
        ([DUMMY, "timeouts = demote=soon"], "'soon' is not a duration"),
        ([DUMMY, "timeouts = demote=0"], "demote=0 is too short"),
        (["unit = a.service", "meta = a=1"], "move it below an 'agent' step"),
        ([DRBD, "standby = all", DUMMY, "meta = notify=true"], "only one agent of service db"),
    ],
)
def test_invalid_option_is_rejected(tmp_path: Path, lines: list[str], message: str) -> None:
    (found,) = wrong(tmp_path, service(*lines))
    assert message in found


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([DUMMY], [(None, None)]),
        ([DUMMY, "copies = all"], [("3", None)]),
        ([DUMMY, "copies = 2"], [("2", None)]),
        ([DUMMY, "copies = 2", "address = 192.0.2.8/24 192.0.2.9/24"], [("2", None)]),
        ([DUMMY, DRBD, "standby = 1", DUMMY], [("2", None), ("2", "1"), (None, None)]),
        ([DRBD, "promoted = 2", DUMMY], [("3", "2"), ("2", None)]),
    ],
)
def test_only_agents_on_several_nodes_are_clones(tmp_path: Path, lines: list[str], expected: object) -> None:
    found = cluster(tmp_path, service(*lines))
    unit = found.units[1]
    agents = [
        clone_variables(found.groups[0], unit, one) for one in unit.components if one.kind is Kind.AGENT
    ]
    assert [(one.get(f"{META}clone_max"), one.get(f"{META}master_max")) for one in agents] == expected
    assert all(one[f"{META}clone"] == "1" for one in agents if one)


@pytest.mark.parametrize(
    ("lines", "order"),
    [
        ([DRBD, "standby = all", MOUNT], "agent+ mount"),
        (["agent = ocf:heartbeat:LVM-activate vgname=a", MOUNT, ADDRESS], "agent mount address"),
        (["agent = ocf:heartbeat:Filesystem directory=/srv/", MOUNT], "agent mount"),
        (["agent = ocf:heartbeat:Filesystem directory=/srv/data/more", MOUNT], "mount agent"),
        (["agent = ocf:heartbeat:LVM-activate vgname=a", ADDRESS], "address agent"),
        (["agent = ocf:heartbeat:pgsql", MOUNT], "mount agent"),
    ],
)
def test_storage_agent_starts_before_the_mount_below_it(tmp_path: Path, lines: list[str], order: str) -> None:
    components = cluster(tmp_path, service(*lines)).units[0].components
    assert " ".join(one.kind.value + "+" * one.standby for one in components) == order


def test_what_needs_pacemaker_is_refused_by_name_but_only_in_a_thorough_check(tmp_path: Path) -> None:
    (tmp_path / "drbd.d").mkdir()
    (tmp_path / "drbd.conf").write_text('# crm-unfence-peer.sh\ninclude "drbd.d/*.res"; include "drbd.conf";')
    (tmp_path / "drbd.d/r0.res").write_text('handlers {\n fence-peer "/usr/lib/drbd/crm-fence-peer.9.sh";\n}')
    drbd = f"{DRBD} drbdconf={tmp_path}/drbd.conf"
    (tmp_path / "amf.conf").write_text(service(drbd, "agent = ocf:linbit:drbd-attr"))
    loaded = configure(tmp_path, rest=NODES + QUORUM)
    effective(loaded, machine("alpha"))
    assert not loaded.errors
    assert any("drbd is never promoted" in str(one) for one in loaded.warnings)

    loaded = configure(tmp_path, rest=NODES + QUORUM)
    thorough = replace(
        machine("alpha"), describe_resource=lambda _: "<parameters>", drbd_handler=pacemaker_handler
    )
    effective(loaded, thorough)
    handler, agent = map(str, loaded.errors)
    assert f"crm-fence-peer.9.sh ({tmp_path}/drbd.d/r0.res:2) does not work with aisexec" in handler
    assert "drbd-attr does not work with aisexec" in agent


@pytest.mark.parametrize(("agent", "is_reported"), [(f"{DRBD}\nstandby = all", False), (DUMMY, True)])
def test_device_that_an_earlier_agent_creates_may_be_missing(tmp_path: Path, agent, is_reported) -> None:
    (tmp_path / "amf.conf").write_text(service(agent, MOUNT))
    loaded = configure(tmp_path, rest=NODES + QUORUM)
    effective(loaded, replace(machine("alpha"), device_problem=lambda device: "it is missing"))
    assert any("it is missing" in str(one) for one in loaded.warnings) is is_reported
