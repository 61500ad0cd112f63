"""The alert service's message, and the history that merges its entries."""

from __future__ import annotations

from datetime import datetime
from itertools import permutations

import pytest

from aisexec.config.types.cluster import EventKind
from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.alerts import codec
from aisexec.services.failover.alerts.alertmanager import OPEN_TIME, alerts_for
from aisexec.services.failover.alerts.history import AlertHistory
from aisexec.services.failover.alerts.messages import Complete, Event, Finished, Pending, Reported

EVENT = Event("1", EventKind.NODE_LOST, 5, "β is lost.", "", "β", 2)
ENTRIES = [
    Reported("node 2", -3, "present"),
    Reported("node 2", 5, "lost"),
    Pending(EVENT, ("a", "b"), True),
    Finished("1", "a", True),
    Finished("1", "a", False),
]


def test_alertmanager_gets_the_right_dates():
    for seconds in (0, 951_782_400, 951_868_799, 1_798_761_599, 1_798_761_600, 4_107_542_400, 9_000_000_000):
        (alert,) = alerts_for(EVENT._replace(time=seconds * 10**9), "shop", ())
        times = [datetime.fromisoformat(alert[name]).timestamp() for name in ("startsAt", "endsAt")]
        assert times == [seconds, seconds + OPEN_TIME]


def test_entries_survive_encoding():
    assert codec.decode(codec.encode([*ENTRIES, Complete(8)])) == [*ENTRIES, Complete(8)]


@pytest.mark.parametrize(
    "body",
    [
        b"", b"\xff", b"{}", b"[1]", b"[" * 5000, b'[["reported","a","b","c"]]', b'[["other"]]',
        b'[["pending",["1","bad",5,"","","",0],[],true]]',
        b'[["pending",["1","test",5,"a\\nb","","",0],[],true]]',
        b'[["pending",["1","test",5,"","","",0],[[]],true]]',
    ],
    ids=range(10),
)  # fmt: skip
def test_malformed_message_is_an_anomaly(body):
    with pytest.raises(AnomalyError):
        codec.decode(codec.encode([])[:-2] + body)


def test_history_is_the_same_in_any_order_and_after_a_copy():
    for order in permutations(ENTRIES):
        history, copy = AlertHistory(), AlertHistory()
        for entry in order:
            history.apply(entry)
        for entry in history.entries():
            copy.apply(entry)
        for one in (history, copy):
            assert (one.reported, one.pending) == ({"node 2": ENTRIES[1]}, {"1": (EVENT, {"b"})})
            assert one.is_delivered("1", "a")
