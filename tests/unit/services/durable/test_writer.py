"""What a journal says about itself after the writer has been interrupted."""

from unittest.mock import Mock

import pytest

from aisexec.journal.journal import Journal
from aisexec.journal.steps import DropSegments
from aisexec.services.durable.loader import record_of
from aisexec.services.durable.states import NO_STATE, StateVersion
from aisexec.services.durable.writer import COMPARE_STEPS, RETRY_AFTER, Record, Writer
from tests.unit.journal.disk import Owner
from tests.unit.services.support import view

MEGABYTE = 1 << 20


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


def test_disk_fails_until_the_whole_state_is_written_again():
    """A disk with room for a part would otherwise seem to work at each attempt, and admit changes."""
    context, disk = Mock(nodeid=1), Owner().disk
    context.machine.pace.step_bytes = 1 << 20
    service = Mock(is_complete=True, prefix=b"x", compare=lambda: iter(()))
    service.value_of.return_value = bytes(MEGABYTE)
    on_disk_changed = Mock()
    writer = Writer(context, [service], Mock(), on_disk_changed)
    writer.take_over(Journal(writer.value_of), {}, Record(view(4), 10, complete=True))
    writer.begin(view(8), 11)
    next_step, done = context.write_journal.call_args.args

    def attempt(steps):
        """Let the disk fail after so many steps. Return the pause until the next attempt."""
        for _ in range(steps):
            if (step := next_step()) is None:
                return None
            disk.carry_out(step)
            done(None)
        next_step()
        done("No space left on device (28)")
        pause, retry = context.call_later.call_args.args
        retry()
        return pause

    assert attempt(10) is None
    for number in range(10):
        writer.put(b"x%d" % number, bytes(MEGABYTE))
    assert attempt(0) == RETRY_AFTER
    assert attempt(8) > 2 * RETRY_AFTER
    assert on_disk_changed.call_count == 1
    assert attempt(30) is None
    assert (on_disk_changed.call_count, writer.failure) == (2, "")


def writing(service, disk):
    """Return a writer that has begun a view, its context, and a function that performs all its disk steps."""
    context = Mock(nodeid=1)
    context.machine.pace.step_bytes = MEGABYTE
    writer = Writer(context, [service], Mock(), Mock())
    journal = Journal(writer.value_of)
    writer.take_over(journal, {}, Record(view(4), 10, complete=True))
    writer.begin(view(8), 11)
    next_step, done = context.write_journal.call_args.args

    def write(fails=lambda journal: False):
        while (step := next_step()) is not None:
            if not isinstance(step, DropSegments) and fails(journal):
                done("No space left on device (28)")
                return
            disk.carry_out(step)
            done(None)

    return writer, context, write


def test_failed_compaction_is_repeated_without_a_further_change(monkeypatch):
    """Changes are refused until the disk has shown that it works, so none would come."""
    sizes = {"SEGMENT_BYTES_MIN": 8192, "SEGMENT_BYTES_MAX": 16384, "COPY_BYTES_MAX": 2000}
    monkeypatch.setattr("aisexec.journal.journal.KEY_BYTES_MAX", 64)
    for name, size in sizes.items():
        monkeypatch.setattr(f"aisexec.journal.journal.{name}", size)
    service = Mock(is_complete=True, prefix=b"x", compare=lambda: iter(()))
    service.value_of.return_value = value = bytes(500)
    disk = Owner().disk
    writer, context, write = writing(service, disk)
    keys = [b"x%d" % number for number in range(20)]
    for key in keys:
        writer.put(key, value)
    write()
    for _ in range(1000):
        writer.put(keys[0], value)
        write(fails=lambda journal: journal.synced == journal.lsn)
        if writer.failure:
            break
    assert writer.failure
    _, retry = context.call_later.call_args.args
    retry()
    write()
    assert not writer.failure
    assert set(keys) <= Owner(disk).values.keys()


def test_comparison_beside_a_failing_disk_copies_one_long_value_at_a_time():
    written = []

    def compare():
        for number in range(COMPARE_STEPS):
            written.append(number)
            writer.put(b"x%d" % number, bytes(2 * MEGABYTE))
            yield

    service = Mock(is_complete=True, prefix=b"x", compare=lambda: iter(()))
    writer, _, write = writing(service, Owner().disk)
    write(fails=lambda journal: True)
    writer.stop()
    service.compare = compare
    writer.begin(view(12), 12)
    assert written == [0]
