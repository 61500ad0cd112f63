"""A disk that keeps failing costs short steps, whatever the size of the state."""

from aisexec.journal import journal as module
from aisexec.journal.limits import COMMIT_BYTES_MAX, COPIED_KEYS_MAX
from tests.unit.journal.disk import Owner

KEYS = 3 * COPIED_KEYS_MAX
FULL = "No space left on device (28)"


def failed():
    owner = Owner()
    for number in range(KEYS):
        owner.put(b"%d" % number, b"value")
    owner.sync()
    owner.put(b"new", b"")
    fail(owner)
    return owner


def fail(owner):
    owner.journal.retry()
    assert owner.journal.take() is not None
    owner.journal.done(FULL)


def test_failure_leaves_the_index_of_unchanged_keys_alone():
    owner = failed()
    index = owner.journal._index
    fail(owner)
    assert {index.segment_of(key) for key in owner.values} == {1}


def test_changes_during_a_failure_keep_no_long_backlog_and_are_written_later():
    owner = failed()
    for number in range(1000):
        owner.put(b"later %d" % number, bytes(5000))
        owner.delete(b"%d" % number)
        owner.patch(b"%d" % (KEYS - number), 3, b"patch")
        assert owner.journal.bytes_waiting <= COMMIT_BYTES_MAX
    owner.journal.retry()
    owner.sync()
    assert owner.journal.synced == owner.journal.lsn
    assert Owner(owner.disk).values == owner.values


def test_new_chain_is_written_in_commits_of_few_keys(monkeypatch):
    owner, counts, usual = failed(), [], module.pack_commit

    def pack_commit(salt, serial, lsn, oldest, records, deletions):
        counts.append(len(records))
        return usual(salt, serial, lsn, oldest, records, deletions)

    monkeypatch.setattr(module, "pack_commit", pack_commit)
    owner.journal.retry()
    owner.sync()
    assert (max(counts), sum(counts)) == (COPIED_KEYS_MAX, KEYS + 1)
    assert Owner(owner.disk).values == owner.values
