"""The journal on a disk without faults."""

from aisexec.journal.steps import KeepReason
from tests.unit.journal.disk import Owner


def test_values_are_recovered_after_a_restart():
    owner = Owner()
    owner.put(b"a", b"one")
    owner.put(b"b", b"two")
    owner.patch(b"a", 5, b"more")
    owner.delete(b"b")
    owner.put(b"", b"")
    assert owner.journal.synced == 0
    owner.sync()
    assert owner.journal.synced == owner.journal.lsn == 5
    again = Owner(owner.disk)
    assert again.values == {b"a": b"one\0\0more", b"": b""}
    assert (again.damage, again.journal.lsn, again.journal.synced) == ("", 5, 5)
    again.put(b"c", b"three")
    again.sync()
    assert Owner(owner.disk).values == again.values


def test_queued_changes_share_one_commit():
    owner = Owner()
    for number in range(100):
        owner.put(b"key %d" % number, b"value")
    owner.sync()
    assert owner.disk.commits == 1


def test_nothing_is_written_when_nothing_changes():
    owner = Owner()
    assert owner.journal.take() is None
    owner.delete(b"unknown")
    assert owner.journal.take() is None
    owner.put(b"a", b"one")
    owner.sync()
    assert Owner(owner.disk).journal.take() is None


def test_compaction_bounds_the_size_of_the_log():
    owner = Owner()
    for number in range(50):
        owner.put(b"constant %d" % number, b"x" * 10_000)
    for number in range(2000):
        owner.put(b"changing", b"%d" % number * 10_000)
        owner.sync()
    assert owner.disk.commits > 2000
    assert sum(map(len, owner.disk.files.values())) < 25_000_000
    assert Owner(owner.disk).values == owner.values


def test_a_large_value_is_copied_in_parts_while_it_changes():
    owner = Owner()
    owner.put(b"large", bytes(range(256)) * 4096)
    owner.put(b"small", b"")
    for number in range(400):
        owner.patch(b"large", 5003 * number % 1_000_000, b"%05d" % number)
        owner.put(b"other", b"x" * 50_000)
        owner.sync()
    assert min(owner.disk.files) > 1
    assert Owner(owner.disk).values == owner.values


def damaged():
    owner = Owner()
    owner.put(b"a", b"one")
    owner.sync()
    owner.disk.write(1, 20, b"garbage")
    return owner


def test_a_damaged_journal_never_looks_new_while_it_is_replaced():
    owner = Owner(damaged().disk)
    owner.put(b"b", b"two")
    while (step := owner.journal.take()) is not None:
        owner.disk.carry_out(step)
        owner.journal.done()
        restarted = Owner(owner.disk.copy())
        assert restarted.damage or restarted.values
    assert (restarted.damage, restarted.values) == ("", {b"b": b"two"})


def test_a_running_journal_neither_changes_nor_needs_its_damaged_files():
    owner = damaged()
    link, content = owner.disk.files[1], bytes(owner.disk.files[1])
    owner.journal.keep_files(KeepReason.DAMAGED)
    owner.put(b"b", b"two")
    owner.sync()
    assert (link == content, Owner(owner.disk).values) == (True, owner.values)


def test_journal_is_idle_after_an_ordinary_commit():
    owner = Owner()
    owner.put(b"key", b"value")
    assert not owner.journal.is_idle
    owner.sync()
    assert owner.journal.is_idle
