"""The log and the status name the cause of a join that cannot finish. An early stall stops the services."""

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.exit_limits import SYNC_WAIT
from aisexec.icmap import text, u32
from aisexec.totem import wire
from aisexec_ipc.status.advice import WAIT, Act
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.network import Fault
from tests.harness.shared.sim.alerts import started

UDPU = {"totem.transport": text("udpu")}
FRAME_MAX = 1420 - 28
"""The longest frame that fits into an IPv4 packet of 1,420 bytes."""


def is_message(frame):
    return wire.check_header(frame) == wire.FrameType.MCAST


def without_gamma(keys=UDPU):
    cluster = started(keys=keys)
    cluster.node("gamma").power_off()
    cluster.pass_time(6)
    cluster.faults.append(Fault(delay=0.003))  # so that fail_recv_const is not reached
    return cluster


def join_behind_narrow_path(cluster):
    cluster.drop = lambda source, target, frame: 3 in (source, target) and len(frame) > FRAME_MAX
    cluster.node("gamma").start()


def join_without_last_barriers(cluster):
    """Let alpha and beta complete the synchronisation, but not gamma."""

    def drop(source, target, frame):
        sync = cluster.nodes[source].executive.sync
        is_done = len(cluster.totem(source).members) == 3 and (sync.last_barrier_sent or not sync.running)
        return target == 3 and is_done and is_message(frame)

    cluster.drop = drop
    cluster.node("gamma").start()
    assert cluster.wait(lambda: cluster.totem(1).stats.mcast_retx, 5)
    assert cluster.wait(lambda: not cluster.nodes[1].executive.sync.running, 1)


def logged(cluster, nodeid, words):
    return [line for line in cluster.log(nodeid) if words in line]


@pytest.mark.parametrize(
    ("join", "keeps_running"), [(join_behind_narrow_path, False), (join_without_last_barriers, True)]
)
def test_log_and_rows_name_the_stalled_synchronisation_and_its_node(join, keeps_running):
    cluster = without_gamma()
    join(cluster)
    cluster.pass_time(10)
    assert cluster.running("web") == ["alpha"] * keeps_running
    if not keeps_running:
        assert logged(cluster, 1, "lease expired, stopping")[0].endswith("messages do not reach gamma")
    for nodeid in cluster.nodes:
        (line,) = logged(cluster, nodeid, "Synchronisation is stalled")
        assert "do not reach gamma" in line
        assert "'netmtu: 1200'" in line
        assert not logged(cluster, nodeid, "No quorum for")
        assert cluster.totem(nodeid).members == (1, 2, 3)
    for name in "alpha", "beta":
        (web,) = cluster.health(name).services
        assert web.reason.startswith("Synchronisation is stalled: messages do not reach gamma")
        assert [step.act for step in web.advice.steps] == [Act.REMOVE_CAUSE, Act.CONFIGURE, Act.CONFIGURE]
        assert not web.in_transition
        assert web.state is (Health.DEGRADED if keeps_running else Health.UNKNOWN)
        assert "quorum" not in " ".join(cluster.why("web", name))
    cluster.heal()
    assert cluster.wait(lambda: cluster.running("web"), 10)
    assert not [event for event in cluster.read_events() if "without quorum" in str(event)]


@pytest.mark.parametrize(
    ("keys", "is_advised"),
    [
        ({"totem.transport": text("udp")}, True),
        ({}, False),
        ({"totem.transport": text("iba")}, False),
        ({**UDPU, "totem.netmtu": u32(1200)}, False),
    ],
    ids=["udp", "knet", "iba", "already-small"],
)
def test_smaller_packets_are_advised_only_where_they_can_help(keys, is_advised):
    cluster = without_gamma(keys)
    join_behind_narrow_path(cluster)
    cluster.pass_time(6)
    health = cluster.health()
    (line,) = logged(cluster, 1, "Synchronisation is stalled")
    for advice in line, health.services[0].next_step, health.stall.next_step:
        assert ("netmtu" in advice, "knet" in advice) == (is_advised, is_advised)


def test_row_names_a_stall_between_the_synchronisation_and_the_members_reports():
    cluster = without_gamma()
    cluster.node("gamma").start()
    status = cluster.engine("alpha").status
    assert cluster.wait(lambda: status.synchronised and 3 in status.table.present, 5)
    cluster.drop = lambda source, target, frame: source == 3 and is_message(frame)
    cluster.pass_time(7)
    (web,) = cluster.health().services
    assert web.reason.startswith("Delivery is stalled: messages do not reach")
    assert web.reason.endswith("The service still runs here.")


@pytest.mark.parametrize(("stalled_for", "exit_time"), [(0.0, SYNC_WAIT + 0.1), (SYNC_WAIT, 0.1)])
def test_shutdown_waits_only_for_the_beginning_of_a_stalled_synchronisation(stalled_for, exit_time):
    cluster = without_gamma()
    gamma = cluster.node("gamma")
    cluster.partition([1, 2], [3])
    gamma.start()
    assert cluster.wait(lambda: cluster.engine("gamma").status.synchronised, 5)
    cluster.pass_time(1)
    cluster.heal()
    cluster.faults.append(Fault(delay=0.003))
    cluster.drop = lambda source, target, frame: target == 3 and is_message(frame)
    assert cluster.wait(lambda: cluster.totem(3).members == (1, 2, 3), 5)
    cluster.pass_time(stalled_for)
    gamma.leave()
    assert cluster.wait(lambda: not gamma.up, exit_time)
    assert not cluster.wait(lambda: not cluster.running("web"), 10)


def test_normal_synchronisation_keeps_its_texts():
    cluster = without_gamma()
    join_behind_narrow_path(cluster)
    assert cluster.wait(lambda: cluster.totem(1).stats.mcast_retx, 5)
    (web,) = cluster.health().services
    assert web.reason.startswith("The membership is changing: waiting for ")
    assert web.advice == WAIT
    cluster.heal()
    cluster.pass_time(6)
    assert cluster.running("web") == ["alpha"]
    assert not logged(cluster, 1, "Synchronisation is stalled")


@pytest.mark.parametrize("quorum", [QuorumOptions(), None], ids=["provider", "no-provider"])
def test_stall_without_a_membership_change_stops_no_service(quorum):
    cluster = started(keys=UDPU, quorum=quorum)
    cluster.drop = lambda source, target, frame: target == 3 and len(frame) > FRAME_MAX
    cluster.say(1, bytes(3000))
    cluster.pass_time(8)
    health = cluster.health()
    assert "netmtu" in health.stall.next_step
    assert cluster.running("web") == ["alpha"]
    assert "ynchronis" not in health.services[0].reason + health.stall.reason
    assert not logged(cluster, 1, "Synchronisation is stalled")


def test_loss_of_quorum_keeps_its_texts_although_delivery_is_stalled():
    cluster = started(keys=UDPU, nodes=5)
    cluster.partition([1, 3], [2, 4, 5])
    cluster.faults.append(Fault(delay=0.003))
    assert cluster.wait(lambda: cluster.is_synchronised([1, 3]), 5)
    cluster.drop = lambda source, target, frame: is_message(frame)
    cluster.say(1, b"lost")
    cluster.pass_time(6)
    health = cluster.health()
    assert health.stall
    assert health.services[0].reason.startswith("This node has no quorum")
    assert logged(cluster, 1, "No quorum for")
    assert not logged(cluster, 1, "synchronising")
