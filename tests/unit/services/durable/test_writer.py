"""What a journal says about itself after the writer has been interrupted."""

from unittest.mock import Mock

import pytest

from aisexec.journal.journal import Journal
from aisexec.services.durable.loader import record_of
from aisexec.services.durable.states import NO_STATE, StateVersion
from aisexec.services.durable.writer import COMPARE_STEPS, Record, Writer
from tests.unit.journal.disk import Owner
from tests.unit.services.support import view


def test_journal_does_not_claim_the_position_of_an_abandoned_view():
    """After a power cut, that position would outrank the nodes that have the next view's changes."""
    context, disk = Mock(nodeid=1), Owner().disk
    context.machine.pace.step_bytes = 1 << 20
    service = Mock(is_complete=True, compare=lambda: iter([None] * (COMPARE_STEPS + 1)))
    writer = Writer(context, [service], Mock(), Mock())
    writer.take_over(Journal(writer.value_of), {}, Record(view(4), 10, complete=True))
    writer.begin(view(8), 11)
    writer.changed(50)
    writer.stop()
    position = writer.position + 1
    writer.begin(view(12), position)
    writer.advance()
    next_step, done = context.write_journal.call_args.args
    while (step := next_step()) is not None:
        disk.carry_out(step)
        done(None)
    assert record_of(Owner(disk).values)[:3] == (view(12), position, True)


@pytest.mark.parametrize("waits", [True, False], ids=["waits for another disk", "is still comparing"])
@pytest.mark.parametrize("is_complete", [True, False])
def test_state_in_memory_counts_before_the_view_is_recorded(waits, is_complete):
    context = Mock(nodeid=1)
    context.machine.pace.step_bytes = 1 << 20
    service = Mock(is_complete=is_complete, compare=lambda: iter([None] * (COMPARE_STEPS + 1)))
    writer = Writer(context, [service], Mock(), Mock())
    old = StateVersion(view(4).number, 10)
    writer.take_over(Journal(writer.value_of), {}, Record(view(4), 10, complete=True, state=old))
    writer.replaced(40)
    writer.begin(view(8), 41, waits=waits)
    writer.changed(50)
    writer.stop()
    assert writer.states == (StateVersion(view(8).number, 50) if is_complete else NO_STATE, old)
