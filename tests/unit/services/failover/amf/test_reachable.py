"""The searches through a node's dependencies visit each unit once."""

from types import SimpleNamespace

from aisexec.services.failover.amf.runner.replica_following import _is_stuck


class Unit:
    """A unit that counts the questions for its neighbours."""

    removed_dependents = ()

    def __init__(self, *neighbours, has_failed=False):
        self.group = SimpleNamespace(beside=neighbours)
        self.stop_failure = has_failed
        self.visits = 0

    def units_of(self, units):
        self.visits += 1
        return units

    @property
    def dependents(self):
        return self.units_of(self.group.beside)


def test_densely_ordered_units_are_visited_once():
    units = []
    for _ in range(12):
        units.append(Unit(*units))
    assert not _is_stuck(units[-1])
    assert {unit.visits for unit in units} == {1}


def test_indirect_failure_is_found():
    failed = Unit(has_failed=True)
    assert _is_stuck(Unit(Unit(), Unit(failed)))
    assert _is_stuck(failed)
