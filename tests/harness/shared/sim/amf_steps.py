"""What tests/sim/test_amf_steps.py shares with other tests."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import NAMES


class EventLog:
    """Reads the starts and stops that the guards have recorded since the previous read."""

    def __init__(self, cluster):
        self.cluster, self.begin = cluster, len(cluster.history.records)

    def read(self):
        return [name for name, _ in self.with_services()]

    def with_services(self):
        records = self.cluster.history.records[self.begin :]
        self.begin += len(records)
        events = [one for one in records if isinstance(one, Notified) and one.event in ("runs", "ended")]
        signs = {"runs": "+", "ended": "-"}
        names = [(one, one.content[0].partition(",")[0].removeprefix("safComp=")) for one in events]
        return [
            (f"{NAMES[one.incarnation[0] - 1]}{signs[one.event]}{name}", one.content[0].rpartition("=")[2])
            for one, name in names
        ]
