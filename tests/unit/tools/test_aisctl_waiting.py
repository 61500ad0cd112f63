"""The commands that start or move a service wait for as long as the cluster is bringing it up."""

import pytest

from aisexec_ipc.status.health import ClusterHealth, Health, ServiceHealth
from aisexec_tools.aisctl.entities import Request, active_nodes
from libais.amf_admin import Entity, HaState, Row

DB = Row(Entity.INSTANCE, "safSi=db", "db")


class Daemon:
    """Its replica has started at once, and is promoted when the status has been read three times."""

    def __init__(self, in_transition):
        self.readings = 0
        self._service = ServiceHealth("db", Health.FAILED, in_transition=in_transition)

    def entities(self):
        self.readings += 1
        role = HaState.ACTIVE if self.readings > 3 else HaState.STANDBY
        return [DB, Row(Entity.ASSIGNMENT, DB.name, "db", nodeid=1, role=role, confirmed=1)]

    def health(self):
        return ClusterHealth("shop", "alpha", True, services=(self._service,))


@pytest.mark.parametrize(("in_transition", "active"), [(True, ["1"]), (False, [])])
def test_a_promotion_is_waited_for_only_if_it_is_coming(in_transition, active):
    daemon = Daemon(in_transition)
    Request(daemon, "db", no_wait=False, timeout=60).wait_until_active([DB])
    assert active_nodes(daemon.entities(), [DB]) == {DB.label: active}


def test_the_caller_explains_a_promotion_that_does_not_come_in_time():
    daemon = Daemon(in_transition=True)
    Request(daemon, "db", no_wait=False, timeout=0).wait_until_active([DB])
    assert active_nodes(daemon.entities(), [DB]) == {DB.label: []}
