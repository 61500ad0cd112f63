"""Several fence devices, agents without a status, timeouts, unfencing, and fencing on request."""

from __future__ import annotations

import pytest

from aisexec.icmap import text, u32
from aisexec.services.fencing.fence_topology import REQUEST_KEY
from aisexec.services.fencing.unfencing import CHECK_INTERVAL
from aisexec.services.ledger.fences import Fences
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.plans.plan import Votes
from aisexec_tools.sim.services.amf import unfenced
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.fencing import levels
from tests.harness.shared.sim.nodes import ledger
from tests.harness.shared.sim.records import events


def test_level_that_only_pings_does_not_count_as_a_fence():
    cluster = three(device_keys({"ping": "fence_heuristics_ping ping_targets=gateway"}, "ping"))
    cluster.partition([1], [2, 3])
    cluster.pass_time(15)
    assert cluster.running("web") == []
    assert "fences nothing" in cluster.why("web", at="beta")[-1]


def test_both_power_supplies_are_off_before_one_is_on_again():
    cluster = three(levels("pdu_a + pdu_b"))
    cluster.fence_devices.unreachable = {"b"}
    cluster.partition([1], [2, 3])
    cluster.pass_time(10)
    assert cluster.node("alpha").powered
    assert cluster.running("web") == []
    assert "pdu_b (fence_apc) exited with status 1" in cluster.why("web", at="beta")[-1]
    cluster.fence_devices.unreachable = set()
    assert cluster.runs("web", "beta")
    cluster.pass_time(1)
    actions = [action for _, action in cluster.fence_devices.switched]
    assert actions[-4:] == ["off", "off", "on", "on"]
    assert actions.count("on") == 2


def test_levels_are_tried_in_turn():
    cluster = three(levels("crash, board, pdu_a + pdu_b, sbd"))
    cluster.fence_devices.unreachable = {"board"}
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta", within=6.0)
    assert cluster.fence_devices.switched[:2] == [("alpha", "off")] * 2
    assert ("alpha", "reboot") not in cluster.fence_devices.switched


def test_node_that_writes_a_crash_dump_keeps_its_power():
    cluster = three(levels("crash, board"))
    cluster.fence_devices.dumping = {1}
    cluster.node("alpha").end("lost")
    assert cluster.runs("web", "beta", within=5.0)
    assert cluster.fence_devices.switched == []


def test_slow_device_needs_a_longer_timeout():
    cluster = three(levels("sbd"), **{"amf.fence_timeout": u32(2000)})
    cluster.fence_devices.delay = 3.0
    cluster.node("alpha").end("lost")
    assert not cluster.runs("web", "beta", within=8.0)
    assert "timed out after 2 s" in cluster.why("web", at="beta")[-1]
    cluster.node("beta").executive.map.set("amf.fence_device.4.timeout", u32(4000))
    assert cluster.runs("web", "beta")
    assert cluster.fence_devices.switched == [("alpha", "reboot")]


@pytest.mark.parametrize(
    ("written", "is_off"), [("board", True), ("pdu_a + pdu_b", False), ("sbd, disk", None)]
)
def test_power_query_switches_nothing_and_trusts_only_power_switches(written, is_off):
    cluster, answers = three(levels(written)), []
    fencing = ledger(cluster, "beta").fences.fencing
    cluster.node("gamma").power_off()
    query = fencing.ask_is_off(3, "gamma", answers.append)
    cluster.node("beta").carry_out()
    cluster.pass_time(0.5)
    assert (answers, query is None) == (([], True) if is_off is None else ([is_off], False))
    assert cluster.fence_devices.switched == []


def test_fenced_node_unfences_itself_only_when_it_has_quorum_again():
    cluster = three(levels("disk"))
    assert cluster.fence_devices.registered == {1, 2, 3}
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.pass_time(CHECK_INTERVAL + 2)
    assert cluster.fence_devices.registered == {2, 3}
    since = cluster.now
    cluster.heal()
    assert cluster.wait(lambda: 1 in cluster.fence_devices.registered, 10.0)
    cluster.pass_time(2)
    assert not events(cluster, since)
    assert cluster.order(Operation.SI_SWAP, "web", "alpha") == "OK"
    assert cluster.runs("web", "alpha", within=1.0)


def split_two_nodes():
    cluster = two(levels("disk"))
    cluster.history.keys, cluster.history.votes = levels("disk"), Votes(two_node=True)
    cluster.partition([1], [2])
    cluster.pass_time(CHECK_INTERVAL + 10)
    return cluster


def test_loser_of_two_nodes_stays_fenced_while_it_is_cut_off():
    cluster = split_two_nodes()
    unfenced.check(cluster.history)
    assert cluster.fence_devices.registered == {1}
    assert cluster.running("web") == ["alpha"]
    assert "unfencing of beta: alpha may have fenced this node" in cluster.why("web", at="beta")[-1]
    cluster.heal()
    assert cluster.wait(lambda: cluster.fence_devices.registered == {1, 2}, 10.0)
    assert cluster.running("web") == ["alpha"]


def test_checker_finds_a_node_that_undoes_its_fence(monkeypatch):
    monkeypatch.setattr(Fences, "_unfencing_obstacle", lambda self: "")
    with pytest.raises(Violation, match="undid its fence"):
        unfenced.check(split_two_nodes().history)


def test_services_avoid_a_node_that_cannot_unfence_itself():
    own = {"amf.fence_device.5.node.0": text("alpha ip=broken")}
    own |= {f"amf.fence_device.5.node.{place}": text(name) for place, name in ((1, "beta"), (2, "gamma"))}
    cluster = Failover(WEB, 3, levels("disk") | own)
    cluster.fence_devices.unreachable = {"broken"}
    cluster.start()
    assert cluster.runs("web", "beta")
    assert {one.incarnation[0] for one in events(cluster, 0)} == {2}
    assert "the node is not unfenced: disk (fence_scsi) exited" in " ".join(cluster.why("web", at="beta"))


def test_node_that_loses_its_access_stops_its_services_before_it_unfences_itself():
    cluster = three(levels("disk"))
    since = cluster.now
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    cluster.pass_time(CHECK_INTERVAL + 3)
    records = [one for one in cluster.history.records if one.at > since and hasattr(one, "event")]
    on_alpha = [one.event for one in records if one.incarnation[0] == 1]
    assert on_alpha.index("ended") < on_alpha.index("disk on")
    assert len(cluster.running("web")) == 1


def test_operator_fences_a_member():
    cluster = two(levels("board"))
    state = cluster.node("beta").executive.map.text
    assert cluster.order(Operation.FENCE, "beta", at="beta").startswith("a node cannot fence itself")
    cluster.fence_devices.fails = True
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    cluster.pass_time(1)
    assert state(f"{REQUEST_KEY}1") == "failed: board (fence_ipmilan) exited with status 1"
    assert cluster.running("web") == ["alpha"]
    cluster.fence_devices.fails = False
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=5.0)
    assert state(f"{REQUEST_KEY}1") == "fenced"
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_request_gives_no_proof_while_the_node_stays_a_member():
    cluster = three({"amf.fence": text("/usr/local/sbin/power-off")})
    cluster.fence_devices.lies = True
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    state = cluster.node("beta").executive.map.text
    assert cluster.wait(lambda: state(f"{REQUEST_KEY}1") != "running", 30.0)
    assert "still a member" in state(f"{REQUEST_KEY}1")
    assert not ledger(cluster, "beta").fences.absent.select(lambda node: node.has_pending_proof)
