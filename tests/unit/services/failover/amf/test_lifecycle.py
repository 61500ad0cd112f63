"""The state machine of the daemon's startup and shutdown."""

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.services.failover.amf.cluster.status import Lifecycle, LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.table.state import Table

READY, STOP_IDLE, STOP_COUNTED_ON, DELIVERED, RING_BEGUN = LifecycleEvent


@pytest.mark.parametrize(
    ("events", "state", "guard_ready", "leaving"),
    [
        ([], Lifecycle.STARTING, False, False),
        ([STOP_IDLE], Lifecycle.STARTING_STOP_DEFERRED, False, False),
        ([STOP_COUNTED_ON], Lifecycle.STARTING_LEAVING, False, True),
        ([STOP_COUNTED_ON, READY], Lifecycle.RUNNING, True, False),
        ([READY, STOP_IDLE], Lifecycle.LEAVING, True, True),
        ([READY, STOP_COUNTED_ON, READY], Lifecycle.LEAVING, True, True),
        ([READY, STOP_COUNTED_ON, DELIVERED, STOP_IDLE], Lifecycle.LEFT, True, True),
        ([READY, STOP_COUNTED_ON, DELIVERED, RING_BEGUN], Lifecycle.LEAVING, True, True),
        ([READY, DELIVERED], Lifecycle.RUNNING, True, False),
    ],
)
def test_events_lead_to_the_expected_state(events, state, guard_ready, leaving):
    status = NodeStatus(1, Table(NOTHING))
    for event in events:
        status.advance(event)
    assert (status.lifecycle, status.is_guard_ready, status.is_leaving) == (state, guard_ready, leaving)
