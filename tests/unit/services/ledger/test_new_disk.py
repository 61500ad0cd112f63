"""Rule NEW_DISK with five nodes: the doubt about an absent node's record ends when intact disks vouch."""

import pytest
from aisexec.services.ledger.messages import NO_TERM, BeginTerm, Hello, LedgerFile, Record, TermId, Use
from aisexec.services.ledger.term import Knowledge, Ring, begin_term, wait_ms

from aisexec.config.types.lease_length import UNCONFIRMED_MAX_MS
from aisexec.services.durable.voters import VoterSet
from aisexec.services.ledger import codec

FIVE = VoterSet(tuple((nodeid, 1) for nodeid in range(1, 6)), 5, 3)
SHORT = Record(1000, Use.NONE, 3, 1)


def restarted(fifth=SHORT):
    return Hello(8, NO_TERM, frozenset(), False, {**dict.fromkeys(range(1, 5), SHORT), 5: fifth}, {})


def new_disk(nodeid):
    return Hello(8, NO_TERM, frozenset(), True, {nodeid: SHORT}, {})


def begin(hellos):
    hellos = {nodeid: codec.decode_hello(codec.encode_hello(one)) for nodeid, one in hellos.items()}
    ring = Ring(frozenset(hellos), frozenset(), FIVE, SHORT)
    return begin_term(BeginTerm(TermId(8, 1), False, False), hellos, ring)


def after_doubt(joining):
    """Begin a term that depends on the new disk of node 3, and return the next one."""
    first = begin({1: restarted(), 2: restarted(), 3: new_disk(3)})
    assert first.records[5].lost_with == 3
    witness = Hello(12, first.id, frozenset(), False, first.records, first.absences, has_complete_tables=True)
    second = begin({**dict.fromkeys((1, 2, 3), witness), **joining})
    assert second.knowledge is Knowledge.COVERED
    return second


@pytest.mark.parametrize("known", [SHORT, SHORT._replace(lease_ms=9000), SHORT._replace(unleased=Use.ALL)])
def test_intact_disk_ends_the_doubt_and_its_record_counts(known):
    term = after_doubt({4: restarted(known)})
    assert term.records[5] == known
    assert term.absences[5].wait_ms == wait_ms(known.join(Record(UNCONFIRMED_MAX_MS)), SHORT)


def test_doubt_outlasts_a_term_and_a_restart_of_the_same_members():
    stored = codec.decode_file(codec.encode_file(LedgerFile(after_doubt({}).records)))
    assert begin(dict.fromkeys((1, 2, 3), restarted(stored.records[5]))).records[5].lost_with == 3


def test_second_new_disk_never_vouches():
    record = after_doubt({4: new_disk(4)}).records[5]
    assert begin(dict.fromkeys((1, 2, 3, 4), restarted(record))).records[5].unleased == Use.ALL
