"""The searches through a node's dependencies visit each unit once."""

from types import SimpleNamespace

import pytest

from aisexec.services.failover.amf.runner.derived_stop_causes import _follows_failover
from aisexec.services.failover.amf.runner.following import _is_stuck


class Unit:
    """A unit that counts the questions for its neighbours."""

    removed_dependents = ()

    def __init__(self, *neighbours, has_failed=False):
        self.group = SimpleNamespace(beside=neighbours)
        self.stop_failure = self.has_failed_over = has_failed
        self.visits = 0

    def units_of(self, units):
        self.visits += 1
        return units

    @property
    def dependents(self):
        return self.units_of(self.group.beside)


@pytest.mark.parametrize("search", [_is_stuck, _follows_failover])
def test_densely_ordered_units_are_visited_once(search):
    units = []
    for _ in range(12):
        units.append(Unit(*units))
    assert not search(units[-1])
    assert {unit.visits for unit in units} == {1}


@pytest.mark.parametrize(("search", "counts_own"), [(_is_stuck, True), (_follows_failover, False)])
def test_indirect_failure_is_found(search, counts_own):
    failed = Unit(has_failed=True)
    assert search(Unit(Unit(), Unit(failed)))
    assert search(failed) is counts_own
