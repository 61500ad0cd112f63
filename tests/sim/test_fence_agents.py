"""Agents whose success does not show that the node is off."""

from __future__ import annotations

import pytest

from aisexec.icmap import text, u32
from aisexec.services.fencing.device_tests import RETEST_INTERVAL
from aisexec.services.fencing.tasks import RETRY_MAX
from aisexec_tools.sim.cluster import fence_devices
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.nodes import ledger
from tests.harness.shared.sim.records import events

MSGWAIT = 20
SBD = f"fence_sbd msgwait={MSGWAIT}"
STATUS = "amf.fence_device.0.status"


def only(agent):
    return device_keys({"one": agent}, "one")


def wait_for_message(cluster):
    for _ in range(200):
        if cluster.fence_devices.messages:
            return
        cluster.pass_time(0.1)
    pytest.fail("no message was written")


def assert_takeover_waits(cluster, passed=0):
    cluster.pass_time(MSGWAIT - passed - 0.2)
    assert cluster.running("web") == []
    assert cluster.runs("web", "beta", within=MSGWAIT + 10)


@pytest.mark.parametrize("options", ["", "action=reboot", "action=reboot method=onoff"])
def test_attempt_after_a_glitch_waits_for_msgwait(options):
    cluster = three(only(f"{SBD} {options}"))
    cluster.node("alpha").end("lost")
    wait_for_message(cluster)
    cluster.partition([2], [3])
    cluster.pass_time(4)
    cluster.partition([1, 2, 3])
    assert_takeover_waits(cluster, passed=4)


def test_attempt_after_a_timeout_waits_for_msgwait():
    cluster = three(only(SBD), **{"amf.fence_timeout": u32(3000)})
    cluster.node("alpha").end("lost")
    wait_for_message(cluster)
    assert_takeover_waits(cluster)


@pytest.mark.parametrize("start", [two, three])
@pytest.mark.parametrize("status", ["yes", "no"])
def test_message_of_another_node_or_an_earlier_daemon_is_no_fence(start, status):
    cluster = start(only(SBD), **{STATUS: text(status)})
    cluster.fence_devices.messages.add(1)
    assert ledger(cluster, "beta").fences.fencing.ask_is_off(1, "alpha", print) is None
    cluster.node("alpha").end("lost")
    assert_takeover_waits(cluster)
    assert cluster.fence_devices.switched == [("alpha", "reboot")]


def test_first_attempt_still_powers_the_node_off():
    cluster = two(only(SBD))
    cluster.node("alpha").end("lost")
    assert_takeover_waits(cluster)
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_earlier_attempt_of_an_unknown_agent_without_status_gets_the_whole_timeout():
    keys = {STATUS: text("no"), "amf.fence_timeout": u32(MSGWAIT * 1000)}
    cluster = three(only("fence_unknown msgwait=10"), **keys)
    cluster.fence_devices.messages.add(1)
    cluster.node("alpha").end("lost")
    assert_takeover_waits(cluster)
    assert cluster.fence_devices.switched == []


@pytest.mark.parametrize("levels", ["cable", "ping + cable"])
def test_agent_without_off_resets_the_node(levels):
    cluster = three(device_keys({"cable": "fence_rcd_serial", "ping": "fence_heuristics_ping"}, levels))
    cluster.node("alpha").end("lost")
    cluster.pass_time(10)
    assert cluster.fence_devices.switched[-1] == ("alpha", "reboot")


def with_missing_machine(levels):
    cluster = two(device_keys({one: f"fence_virsh ip={one}" for one in "ab"}, levels))
    cluster.fence_devices.missing = {"a"}
    cluster.pass_time(10)
    return cluster


def test_device_that_called_the_running_node_off_gives_no_proof_until_it_is_corrected():
    cluster = with_missing_machine("a")
    assert ledger(cluster, "beta").fences.fencing.ask_is_off(1, "alpha", print) is None
    cluster.partition([1], [2])
    cluster.pass_time(15)
    assert cluster.running("web") == ["alpha"]
    assert "proves nothing" in cluster.why("web", at="beta")[-1]
    cluster.node("beta").executive.map.set("amf.fence_device.0.agent", text("fence_virsh ip=right"))
    assert cluster.runs("web", "beta", within=30)
    assert not cluster.node("alpha").powered


@pytest.mark.parametrize("levels", ["a, b", "a + b"])
def test_machine_is_fenced_by_the_hypervisor_that_has_it(levels):
    cluster = with_missing_machine(levels)
    cluster.partition([1], [2])
    cluster.pass_time(10)
    assert not cluster.node("beta").powered


def test_device_is_trusted_again_when_it_finds_the_node():
    cluster = with_missing_machine("a")
    cluster.fence_devices.missing = set()
    cluster.pass_time(RETEST_INTERVAL + 1)
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta")


@pytest.mark.parametrize("seconds", [0.0, 0.1, 0.3])
def test_power_failure_during_a_test_does_not_discredit_the_device(seconds):
    cluster = two(only("fence_ipmilan"))
    tests = ledger(cluster, "beta").fences.monitor._tests
    while tests._task is None:
        cluster.pass_time(0.05)
    cluster.pass_time(seconds)
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")


@pytest.mark.parametrize(("value", "is_asked"), [("1", False), ("0", True)])
def test_missing_machine_does_not_shorten_a_failover(value, is_asked):
    fencing = ledger(two(only(f"fence_virsh missing_as_off={value}")), "beta").fences.fencing
    assert (fencing.ask_is_off(1, "alpha", print) is not None) == is_asked


# Agents whose metadata asks for unfencing.

PORT = "fence_port"
AUTOMATIC = 0, '<action name="on" automatic="1"/>'


def with_port(monkeypatch, answer=AUTOMATIC, **keys):
    monkeypatch.setattr(fence_devices, "UNFENCING", {PORT})
    cluster = Failover(WEB, 3, {**only(PORT), **keys})
    set_metadata(cluster, answer)
    assert cluster.start().runs("web", "alpha")
    return cluster


def set_metadata(cluster, answer):
    for node in cluster.nodes.values():
        node.guard.software.fence_metadata[PORT] = answer


def test_agent_that_asks_for_unfencing_gets_it_before_any_start_and_after_a_fence(monkeypatch):
    cluster = with_port(monkeypatch)
    assert 1 in cluster.fence_devices.registered
    cluster.pass_time(1)
    assert [one.event for one in events(cluster, 0)] == ["runs"]
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    assert cluster.fence_devices.registered == {2, 3}
    cluster.partition([1, 2, 3])
    assert cluster.wait(lambda: 1 in cluster.fence_devices.registered, 20)


def test_agent_that_asks_for_unfencing_cuts_no_power_even_if_that_is_declined(monkeypatch):
    cluster = with_port(monkeypatch, **{"amf.fence_device.0.unfence": text("no")})
    assert cluster.fence_devices.registered == set()
    assert not ledger(cluster, "beta").fences.fencing.config.can_power_off(1)


def test_services_outlive_a_daemon_that_has_yet_to_read_the_metadata(monkeypatch):
    cluster = with_port(monkeypatch)
    cluster.pass_time(1)
    since = cluster.now
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(15)
    assert (events(cluster, since), cluster.running("web")) == ([], ["alpha"])


def test_agent_that_is_installed_later_is_asked_again(monkeypatch):
    cluster = with_port(monkeypatch, answer=(127, "No such file or directory"))
    assert cluster.fence_devices.registered == set()
    set_metadata(cluster, AUTOMATIC)
    assert cluster.wait(lambda: cluster.fence_devices.registered == {1, 2, 3}, RETRY_MAX + 10)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("options", "levels", "actions"),
    [
        ("action=reboot", "cloud", ["reboot"]),
        ("", "cloud", ["off"]),
        ("action=reboot method=onoff", "cloud", ["off", "on"]),
        ("action=reboot earlyexit=1", "cloud", ["off", "on"]),
        ("action=reboot", "cloud + other", ["off", "off", "on"]),
    ],
)
def test_gce_resets_a_node_that_is_to_be_rebooted(options, levels, actions):
    cluster = three(device_keys({"cloud": f"fence_gce {options}", "other": "fence_apc"}, levels))
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=20)
    cluster.pass_time(2)
    assert [action for _, action in cluster.fence_devices.switched] == actions


def test_gce_fences_a_stopped_machine_that_refuses_the_reset(monkeypatch):
    cluster = three(only("fence_gce action=reboot"))
    assert ledger(cluster, "beta").fences.fencing.ask_is_off(1, "alpha", print) is not None
    switch = cluster.fence_devices.switch

    def refuse_reset(command, *rest):
        return fence_devices.FAILED if "action=reboot" in command.input else switch(command, *rest)

    monkeypatch.setattr(cluster.fence_devices, "switch", refuse_reset)
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=20)
    assert cluster.fence_devices.switched[0] == ("alpha", "off")
