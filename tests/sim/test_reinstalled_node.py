"""A reinstalled node does not take itself for a new cluster when the node with the data is removed."""

import pytest

from aisexec.services.durable.missing_state import STATE_FILE
from aisexec_ipc.status.health import Health
from tests.sim.pairs import events
from tests.sim.pairs.durable_sequence import StoreCluster
from tests.sim.pairs.table import Defect, Layout

WARNING = "may have the only copy"
KEEPS_WAITING = "keeps waiting"


@pytest.fixture
def cluster():
    with StoreCluster(Layout.TWO_FENCED, Defect.HUNG_DISK, 4) as cluster:  # the defect never begins
        yield cluster


def reinstall(cluster, node):
    """Replace a node's disk while the cluster is stopped, so that durable state waits for `go-on`."""
    for one in cluster.nodes:
        cluster.stop(one)
    cluster.site.do(node.replace_disk)
    for one in cluster.nodes:
        cluster.boot(one)
    assert_awaits_go_on(cluster, node)


def assert_awaits_go_on(cluster, node):
    durable = cluster.health(node).durable
    assert (durable.state, "state go-on" in durable.advice.text) == (Health.FAILED, True)


def remove(cluster, old, at):
    cluster.site.wait(1)  # the ring forms without the stopped node
    command = cluster.aisctl(at, "node", "remove", old.name)
    assert command.status == 0, command.errors
    return command.errors


@pytest.mark.parametrize("loses_power", [False, True])
def test_durable_state_keeps_waiting_after_the_removal(cluster, loses_power):
    old, new = cluster.nodes
    reinstall(cluster, new)
    cluster.stop(old)
    said = remove(cluster, old, at=new)
    if loses_power:
        events.power_loss(cluster, new)
        cluster.boot(new)
    assert not cluster.write(new)
    assert_awaits_go_on(cluster, new)
    assert said.index(WARNING) < said.index("should it be removed?") < said.index(KEEPS_WAITING)
    assert cluster.aisctl(new, "state", "go-on").status == 0
    assert cluster.write(new)
    assert not new.disk.load(STATE_FILE)


def test_removal_of_the_empty_node_claims_no_loss(cluster):
    old, new = cluster.nodes
    reinstall(cluster, new)
    cluster.stop(new)
    said = remove(cluster, new, at=old)
    assert f"Unless it was reinstalled or has lost its state, {new.name} {WARNING}" in said
    assert f"If {new.name} had newer data" in said
    assert cluster.aisctl(old, "state", "go-on").status == 0
    assert cluster.write(old)
    assert cluster.acknowledged <= cluster.probes.keys(old)


def test_go_on_before_the_removal_keeps_the_data(cluster):
    old, new = cluster.nodes
    reinstall(cluster, new)
    cluster.stop(old)
    cluster.boot(old)
    assert cluster.aisctl(new, "state", "go-on").status == 0
    assert cluster.write(new)
    cluster.stop(old)
    assert "urable state" not in remove(cluster, old, at=new)
    assert cluster.write(new)
    assert cluster.acknowledged <= cluster.probes.keys(new)


@pytest.mark.parametrize("loses_power", [False, True])
def test_durable_state_keeps_waiting_if_the_nodes_have_never_met(cluster, loses_power):
    old, new = cluster.nodes
    for node in cluster.nodes:
        cluster.stop(node)
    cluster.site.do(new.replace_disk)
    cluster.boot(new)
    assert cluster.aisctl(new, "node", "confirm-off", old.name).status == 0
    assert not cluster.write(new)
    said = remove(cluster, old, at=new)
    assert (WARNING in said, KEEPS_WAITING in said) == (True, True)
    if loses_power:
        events.power_loss(cluster, new)
        cluster.boot(new)
    assert not cluster.write(new)
    assert_awaits_go_on(cluster, new)
    assert cluster.aisctl(new, "state", "go-on").status == 0
    assert cluster.write(new)


def test_cluster_that_has_not_used_durable_state_needs_no_go_on(cluster):
    old, new = cluster.nodes
    for node in cluster.nodes:
        cluster.stop(node)
        cluster.site.do(node.replace_disk)
    for node in cluster.nodes:
        cluster.boot(node)
    cluster.stop(old)
    assert "urable state" not in remove(cluster, old, at=new)
    assert cluster.write(new)


def test_two_reinstalled_nodes_keep_waiting_for_a_third_that_they_have_never_met():
    with StoreCluster(Layout.THREE_FENCED, Defect.HUNG_DISK, 4) as cluster:
        old, first, second = cluster.nodes
        for node in cluster.nodes:
            cluster.stop(node)
        for node in first, second:
            cluster.site.do(node.replace_disk)
            cluster.boot(node)
        assert cluster.aisctl(first, "node", "confirm-off", old.name).status == 0
        assert not cluster.write(second)
        assert KEEPS_WAITING in remove(cluster, old, at=first)
        assert not cluster.write(first)
        assert cluster.aisctl(first, "state", "go-on").status == 0
        assert cluster.write(second)
