"""What fence agents get on standard input, and the forms in which their secrets can be written."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from aisexec.config.fence_keys import fence_topology
from aisexec.services.fencing.fence_agents import wants_unfencing
from aisexec_tools.aisctl import changing
from aisexec_tools.aisctl.redaction import Redactor
from tests.harness.shared.unit.config_fence import METADATA, checked, device


def first_device(*section):
    topology, (first, _) = fence_topology(checked(device("a", *section))[0])
    return topology.devices(first)["a"]


@pytest.mark.parametrize("option", ["nodename=10.0.0.1", "-n 10.0.0.1"])
def test_nodename_of_the_user_is_kept(option):
    lines = first_device("fence_kdump", f"node: n1 {option}").command("off").input.split()
    assert [line for line in lines if line.startswith("nodename")] == ["nodename=10.0.0.1"]


def test_switch_port_is_not_enabled_again_after_the_fence():
    assert not first_device("fence_brocade action=reboot").reboots


@pytest.mark.parametrize(
    ("section", "expected"),
    [
        (["fence_kdump nodename=10.0.0.1"], "same nodename for n1 and n2"),
        (["fence_sbd", "status: yes"], "ignores 'status: yes'"),
        (["fence_virsh --missing-as-off"], "cannot find as fenced"),
    ],
)
def test_unsafe_setting_gives_a_warning(section, expected):
    assert expected in " ".join(checked(device("a", *section))[1])


@pytest.mark.parametrize(
    ("agent", "is_wrong"), [("fence_new", True), ("fence_new -o reboot", False), ("fence_rcd_serial", False)]
)
def test_action_is_checked_against_the_metadata(agent, is_wrong):
    metadata = METADATA + '<action name="reboot" />'
    found = checked(device("a", agent, "status: no"), describe_agent=lambda program: metadata)[1]
    assert ("has no action 'off'" in " ".join(found)) == is_wrong


@pytest.mark.parametrize(
    ("command", "name", "value"),
    [
        ("fence_ipmilan --password Canary", "password", "Canary"),
        ("fence_ipmilan --password Canary==", "password", "Canary=="),
        ("fence_ipmilan -p -Canary", "password", "-Canary"),
        ("fence_ipmilan -P -pCanary", "password", "Canary"),
        ("fence_ipmilan -vp Canary", "password", "Canary"),
        ("fence_ipmilan hexadecimal_kg=Canary", "hexadecimal_kg", "Canary"),
        ("fence_ipmilan --hexadecimal-kg Canary", "hexadecimal_kg", "Canary"),
        ("fence_apc_snmp -c Canary", "community", "Canary"),
        ("fence_apc_snmp -c public -P Canary", "snmp_priv_passwd", "Canary"),
        ("fence_aws -s Canary", "secret_key", "Canary"),
        ("fence_aws --access-key Canary", "access_key", "Canary"),
        ("fence_hetzner_cloud --api-token Canary", "api_token", "Canary"),
    ],
)
def test_secret_reaches_the_agent_and_nobody_else(command, name, value):
    one = first_device(command)
    assert one.options[name] == value
    assert "Canary" not in one.clean_output(f"cannot log in with {value}")
    found = " ".join(checked(device("a", command), is_public=lambda path: True)[1])
    assert "all users can read" in found
    assert "Canary" not in found

    assert "Canary" not in Redactor().text(f"an earlier configuration had {command}")
    redactor = Redactor()
    assert "Canary" not in redactor.corosync_conf(device("a", command).encode())
    assert "Canary" not in redactor.text(f"cannot log in with {value}")

    options = command.partition(" ")[2]
    text = f"agent: {command}\n# node: n1 {options}\n# {options}\nfence = {command}\n"
    state = SimpleNamespace(files=[("corosync.conf", "")])
    diff = changing.Proposal(state, {"corosync.conf": text}).diff()
    assert f"+agent: {command.split()[0]} " in diff
    assert "Canary" not in diff


def test_rest_of_an_unquoted_password_is_hidden_when_the_agent_quotes_it():
    one = first_device("fence_ipmilan password=one Canary")
    assert "Canary" not in one.clean_output("Parse error: Ignoring unknown option 'Canary=1'")


@pytest.mark.parametrize(
    ("agent", "env"),
    [
        ("fence_apc", {"PCMK_service": "pacemaker-fenced"}),
        ("fence_apc --login-timeout 9", {}),
        ("fence_apc power_timeout=40", {}),
    ],
)
def test_inner_timeouts_are_off_unless_one_is_set(agent, env):
    assert first_device(agent).command("off").env == env


@pytest.mark.parametrize(
    ("actions", "expected"),
    [
        ('<action name="on" automatic="1"/>', True),
        ('<action name="on" on_target="1" automatic="1"/>', True),
        ("<action automatic='true' name='on'/>", True),
        ('<action name="on" automatic="0"/><action name="off" automatic="1"/>', False),
        ("", False),
    ],
)
def test_unfencing_is_read_from_the_action_on(actions, expected):
    assert wants_unfencing(actions) is expected


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("agent: fence_apc ip=pdu login=u password=x", "agent: fence_apc ip=pdu login=u password=?"),
        ("  fence: -a 192.0.2.9 -l u -p x -n 3", "  fence: -a 192.0.2.9 -l u -p ? -n 3"),
        ("node: n1 plug=3 --password a=b --ip pdu", "node: n1 plug=3 --password ? --ip pdu"),
        ("fence: password_script=/etc/pw pasword=x", "fence: password_script=/etc/pw pasword=?"),
        ("fence: password=one two 'passwd=a b'", "fence: password=? ? passwd=?"),
        ("fence: ip=pdu password='open", "fence: ?"),
        ("fence: /usr/local/bin/off user=x", "fence: /usr/local/bin/off ?"),
        ("key: x", "key: ?"),
    ],
)  # fmt: skip
def test_diff_hides_only_what_may_be_a_secret(line, shown):
    state = SimpleNamespace(files=[("corosync.conf", "")])
    diff = changing.Proposal(state, {"corosync.conf": line}).diff()
    assert diff.splitlines()[-1] == "+" + shown.replace("?", "(not shown)")
