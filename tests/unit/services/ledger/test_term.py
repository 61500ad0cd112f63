"""What a new term knows, given its members' hellos."""

import pytest

from aisexec.services.ledger.messages import NO_TERM, Absence, BeginTerm, Hello, Record, TermId, Use
from aisexec.services.ledger.term import Knowledge, Ring, begin_term
from aisexec.services.ledger.voters import VoterSet

LAST, NEXT = TermId(4, 1), TermId(8, 2)
SHORT, LONG = Record(3200, needed=2, level=1), Record(23000, needed=2, level=1)
THREE = VoterSet(((1, 1), (2, 1), (3, 1)), expected=3, needed=2)
DEVICE = VoterSet(((1, 1), (3, 1)), expected=3, needed=2, device=1)
OFF = Absence(0, Use.ALL)


def hello(last=LAST, *, third=SHORT, absence=OFF, escorts=(), new_disk=False):
    absences = {3: absence} if last == LAST else {}
    return Hello(8, last, frozenset(escorts), new_disk, {1: SHORT, 2: SHORT, 3: third}, absences)


def term(hellos, voters=THREE, *, members=None, device=False, lease=False):
    ring = Ring(frozenset(members or hellos), frozenset(), voters, SHORT)
    return begin_term(BeginTerm(NEXT, device, lease), hellos, ring)


def test_witnesses_that_cover_keep_their_proofs_and_suspect_nobody():
    begun = term({1: hello(), 2: hello()})
    assert (begun.knowledge, begun.absences[3].cleared, begun.suspects) == (Knowledge.COVERED, Use.ALL, set())


def test_proof_is_void_if_the_only_other_member_has_restarted():
    begun = term({1: hello(), 2: hello(NO_TERM)})
    assert (begun.knowledge, begun.absences[3].cleared, begun.suspects) == (Knowledge.BLIND, Use.NONE, {3})


def test_doubt_of_a_blind_term_outlasts_the_next_ring():
    doubted = term({1: hello()}, DEVICE).absences[3]
    assert doubted.may_have_acted
    assert term({1: hello(absence=doubted)}, DEVICE, device=True).absences[3].may_have_acted


def test_blind_term_waits_for_the_longest_lease_that_any_member_has_recorded():
    assert term({1: hello(NO_TERM), 2: hello(NO_TERM, third=LONG)}).absences[3].wait_ms == 24000


@pytest.mark.parametrize(("escorts", "knowledge"), [({2}, Knowledge.COVERED), ((), Knowledge.BLIND)])
def test_corosync_node_is_a_witness_only_if_it_has_stayed(escorts, knowledge):
    assert term({1: hello(escorts=escorts)}, members={1, 2}).knowledge is knowledge


@pytest.mark.parametrize(
    ("device", "lease", "knowledge"),
    [(True, True, Knowledge.COVERED), (False, True, Knowledge.INFORMED), (False, False, Knowledge.BLIND)],
)
def test_quorum_device_is_a_witness_only_if_it_has_voted_without_a_break(device, lease, knowledge):
    begun = term({1: hello()}, DEVICE, device=device, lease=lease)
    assert begun.knowledge is knowledge
    assert begun.may_have_missed_term is not device


@pytest.mark.parametrize(("new_disk", "unleased"), [(True, Use.ALL), (False, Use.NONE)])
def test_quorum_that_depends_on_a_new_disk_needs_proof(new_disk, unleased):
    assert term({1: hello(NO_TERM, new_disk=new_disk)}, DEVICE).records[3].unleased == unleased


def test_newer_record_of_one_disk_wins_and_records_of_two_disks_add_up():
    old = Record(23000, Use.SERVICES, 2, 1, disk=7, version=1)
    new = Record(3200, Use.NONE, 2, 1, disk=7, version=2)
    assert old.join(new) == new.join(old) == new
    assert old.join(new._replace(disk=8))[:2] == (23000, Use.SERVICES)
