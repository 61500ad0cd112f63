"""Tests how `systemctl show` commands are batched."""

from unittest.mock import Mock

import pytest

from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Exited, Queued
from aisexec_guard.core.processes import KILLED
from aisexec_guard.core.resource import HELD, RELEASING, STUCK, Context, Release
from aisexec_guard.core.unit_members import SHOW
from aisexec_guard.core.units import Unit
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.unit_queries import BATCH_MAX, UnitQueries


class Batch:
    """A running batch for the units a and b."""

    def __init__(self):
        self.loop, self.jobs, self.events = Loop(), Mock(), []
        self.queries = UnitQueries(self.loop, self.jobs, self.events.append, ("show",))
        assert self.ask(1, "a")
        assert self.ask(2, "b")
        self.loop.run_once()
        self.command, self.emit, _ = self.jobs.spawn.call_args.args

    def ask(self, resource, unit):
        return self.queries.begin(Spawn(resource, unit, ("show", unit, "-.slice"), {}))

    def exit(self, status, output):
        self.emit(Exited(self.command.resource, status, output))
        return [event for event in self.events if isinstance(event, Exited)]


def test_each_command_gets_its_own_units_and_a_later_one_gets_no_old_output():
    batch = Batch()
    assert batch.command.argv == ("show", "a.service", "-.slice", "b.service")
    assert batch.ask(3, "a")
    assert not batch.ask(4, "a*")
    assert batch.exit(0, "A\n\nroot\n\nB") == [Exited(1, 0, "A\n\nroot"), Exited(2, 0, "B\n\nroot")]
    assert Queued(3) in batch.events
    batch.loop.run_once()
    assert batch.jobs.spawn.call_args.args[0].resource == 3


@pytest.mark.parametrize(("status", "output"), [(1, "A\n\nroot\n\nB"), (0, "root\n\nB")])
def test_commands_of_a_failed_batch_run_separately(status, output):
    batch = Batch()
    assert not batch.exit(status, output)
    assert [call.args[0].resource for call in batch.jobs.spawn_soon.call_args_list] == [1, 2]


def test_batch_is_killed_with_its_last_command():
    batch = Batch()
    batch.queries.cancel(1)
    batch.jobs.kill.assert_not_called()
    batch.queries.cancel(2)
    batch.jobs.kill.assert_called_once_with(batch.command.resource)
    assert batch.exit(KILLED, "") == [Exited(1, KILLED), Exited(2, KILLED)]


def test_unit_that_only_systemd_can_stop_is_looked_up_before_the_killed_ones():
    context, loop, jobs = Context(), Loop(), Mock()
    queries = UnitQueries(loop, jobs, Mock(), SHOW)
    for name in [*(f"web{number}" for number in range(BATCH_MAX)), "nfs"]:
        unit = Unit(component=name, name=name, state=HELD, cgroup=f"/{name}", has_processes=name != "nfs")
        context.deliver(context.add(unit), Release(10.0, is_urgent=True))
    assert all(queries.begin(effect) for effect in context.effects if isinstance(effect, Spawn))
    loop.run_once()
    assert "nfs.service" in jobs.spawn.call_args.args[0].argv


def test_stop_does_not_fail_while_its_lookup_is_in_a_queue_that_moves():
    context = Context()
    unit = context.add(Unit(component="web", name="web", state=HELD))
    context.deliver(unit, Release(10.0))
    lookup = context.resources[unit.command]
    for second in range(0, 60, 5):
        context.now = second
        context.run_timers()
        assert unit.state is RELEASING
        assert second < lookup.deadline <= second + 15
        context.deliver(lookup, Queued(lookup.id))
    context.now += 10
    context.run_timers()
    assert unit.state is STUCK
