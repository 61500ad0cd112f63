"""Compares the pause of MariaDB's writes in a switchover and a failover with the previous release's."""

from statistics import median

import pytest

from tests.drop_in.deb import released_package
from tests.drop_in.mariadb import Database
from tests.drop_in.year.servers import PAIR
from tests.harness.released import PREVIOUS

pytestmark = [pytest.mark.alone, pytest.mark.timeout(3600)]

ROUNDS = 5
SLOWER_MAX = 1.0
"""Seconds."""


def median_pauses(directory, package=None, rounds=ROUNDS):
    pauses = {"standby": [], "cut_power": [], "kill": []}
    with Database.running_on(directory, PAIR, package=package) as database:
        for event, seconds in pauses.items():
            for _ in range(rounds):
                seconds.append(round(database.lose_primary(event), 2))
                database.settle()
    print(directory.name, pauses)
    return {event: median(seconds) for event, seconds in pauses.items()}


def test_switchover_and_failover_take_at_most_a_second_longer(tmp_path):
    before = median_pauses(tmp_path / "previous", released_package(PREVIOUS))
    now = median_pauses(tmp_path / "current")
    assert all(now[event] <= before[event] + SLOWER_MAX for event in now), f"{before} became {now}"
