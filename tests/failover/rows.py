"""The failures and administrative actions whose outages are measured."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import NamedTuple

from tests.failover.outlets import BOARD_QUERY
from tests.failover.pair import Pair

SHORT = 5.0
LONG = 9.0
"""The durations of temporary faults, in seconds."""


class Row(NamedTuple):
    """One row of the result table: its name, its description and its action."""

    name: str
    what: str
    happens: Callable[[Pair], object]


def _lasts(seconds: float) -> None:
    time.sleep(seconds)


def _cable_of(pair: Pair, *, active: bool) -> None:
    node = pair.active if active else pair.idle
    pair.unplug(node)
    _lasts(SHORT)
    pair.plug_in(node)


def _fence_is_slow(pair: Pair) -> None:
    pair.outlets.inject_fault("slow", f"{LONG - BOARD_QUERY:.3f}")
    pair.lose_power(pair.active)


def _fence_fails(pair: Pair) -> None:
    pair.outlets.inject_fault("fails")
    pair.lose_power(pair.active)
    _lasts(LONG)
    pair.outlets.repair()


def _in_maintenance(happens: Callable[[Pair], object]) -> Callable[[Pair], None]:
    def maintained(pair: Pair) -> None:
        pair.maintain(True)
        happens(pair)
        pair.wait_together()
        pair.maintain(False)

    return maintained


def _something_is_missing(pair: Pair) -> None:
    pair.set_prerequisite_missing(True)
    pair.kill_program()
    _lasts(SHORT)
    pair.set_prerequisite_missing(False)


ROWS = [
    Row("idle-power", "the idle node loses power", lambda pair: pair.lose_power(pair.idle)),
    Row("idle-cable", "the idle node is unplugged for 5 s", lambda pair: _cable_of(pair, active=False)),
    Row("idle-executive", "the daemon of the idle node is killed", lambda pair: pair.idle.kill()),
    Row("power", "the active node loses power", lambda pair: pair.lose_power(pair.active)),
    Row("fence-slow", "the same, and fencing takes 9 s", _fence_is_slow),
    Row("fence-fails", "the same, and fencing fails for 9 s", _fence_fails),
    Row("crash", "the active node crashes, and stays powered on", lambda pair: pair.crash(pair.active)),
    Row("cable", "the active node is unplugged for 5 s", lambda pair: _cable_of(pair, active=True)),
    Row("executive", "the daemon of the active node is killed", lambda pair: pair.active.kill()),
    Row("restart", "the daemon of the active node is restarted", lambda pair: pair.restart(pair.active)),
    Row(
        "maintenance-restart",
        "the same in maintenance",
        _in_maintenance(lambda pair: pair.restart(pair.active)),
    ),
    Row(
        "maintenance-cable",
        "maintenance, and the idle node is unplugged for 5 s",
        _in_maintenance(lambda pair: _cable_of(pair, active=False)),
    ),
    Row("program", "the program is killed", lambda pair: pair.kill_program()),
    Row("missing", "the same, and for 5 s it cannot start anywhere", _something_is_missing),
    Row("stop", "the active node is stopped cleanly", lambda pair: pair.stop(pair.active)),
    Row("move", "an operator moves the service", lambda pair: pair.move()),
]
