"""Clients on five real nodes hear of a loss of quorum while synchronisation cannot complete."""

from __future__ import annotations

import pytest

from libais import quorum, votequorum
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT

pytestmark = pytest.mark.tier("ci")

TOTEM = {"token": 1000, "token_coefficient": 0}
PROVIDER = {"provider": "corosync_votequorum"}
DEVICE = "silent"
SYNCHRONISED = "Completed service synchronization"
PATIENCE = 10.0
"""Seconds to wait for an event. Synchronisation waits for a silent device for 30 s."""


@pytest.mark.tier("all")
def test_clients_hear_of_the_loss_while_synchronisation_is_stuck(new_cluster: NewCluster) -> None:
    """A quorum device without votes stops polling, which holds up every synchronisation of node 1."""
    cluster = new_cluster("aaaaa", Settings(totem=dict(TOTEM), quorum=dict(PROVIDER)))
    cluster.start()
    node = cluster[1]
    with inside(node):
        client = quorum.Handle(retry_for=TIMEOUT)
        votes = votequorum.Handle(retry_for=TIMEOUT)
    client.trackstart()
    next(e for e in client.events(TIMEOUT) if isinstance(e, quorum.QuorumChange) and len(e.members) == 5)
    votes.trackstart()
    ring = next(e for e in votes.events(TIMEOUT) if isinstance(e, votequorum.NodeListChange))
    votes.qdevice_register(DEVICE)
    votes.qdevice_poll(DEVICE, False, ring.ring_id)
    completed = node.log.text(node.started_at).count(SYNCHRONISED)

    cluster.partition((1,), (2, 3, 4, 5))
    events = client.events(PATIENCE)
    nodes, loss = next(events, None), next(events, None)
    assert isinstance(nodes, quorum.NodeListChange)
    assert (nodes.members, nodes.left) == ((1,), (2, 3, 4, 5))
    assert loss == quorum.QuorumChange(False, nodes.ring_id, (1,))
    assert any(isinstance(e, votequorum.QuorumChange) and not e.quorate for e in votes.events(PATIENCE))
    assert not votes.getinfo().flags & votequorum.InfoFlag.QUORATE
    assert node.log.text(node.started_at).count(SYNCHRONISED) == completed
