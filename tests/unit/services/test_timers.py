"""The timers of services."""

from __future__ import annotations

import math

import pytest

from aisexec.services.base.timers import Alarms


def test_failing_callback_leaves_other_alarms_pending() -> None:
    alarms, rung = Alarms(), list[int]()

    def broken() -> None:
        raise ZeroDivisionError

    alarms.start(1.0, lambda: rung.append(1))
    alarms.start(2.0, broken)
    alarms.start(3.0, lambda: rung.append(3))
    cancelled = alarms.start(3.0, lambda: rung.append(4))
    with pytest.raises(ZeroDivisionError):
        alarms.run(5.0)
    cancelled.cancel()
    assert (rung, alarms.next()) == ([1], 3.0)
    alarms.run(5.0)
    assert (rung, alarms.next()) == ([1, 3], math.inf)


def test_alarm_started_by_a_callback_waits_for_the_next_run() -> None:
    alarms, rung = Alarms(), list[float]()

    def again() -> None:
        rung.append(1.0)
        alarms.start(1.0, again)

    again()
    alarms.run(2.0)
    assert len(rung) == 2
    assert alarms.next() == 1.0
