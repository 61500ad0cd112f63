"""What a new term knows, given its members' hellos."""

import pytest
from aisexec.services.ledger.messages import NO_TERM, Absence, BeginTerm, Hello, LastRing, Record, TermId, Use
from aisexec.services.ledger.succession import may_have_rival
from aisexec.services.ledger.term import Knowledge, Ring, begin_term, wait_ms

from aisexec.services.durable.voters import VoterSet
from aisexec_tools.common.lck_run import END_TIME

LAST, NEXT = TermId(4, 1), TermId(8, 2)
SHORT, LONG = Record(3200, needed=2, level=1), Record(23000, needed=2, level=1)
THREE = VoterSet(((1, 1), (2, 1), (3, 1)), expected=3, needed=2)
DEVICE = VoterSet(((1, 1), (3, 1)), expected=3, needed=2, device=1)
OFF = Absence(0, Use.ALL)


def hello(last=LAST, *, third=SHORT, absence=OFF, escorts=(), new_disk=False):
    absences = {3: absence} if last == LAST else {}
    return Hello(8, last, frozenset(escorts), new_disk, {1: SHORT, 2: SHORT, 3: third}, absences)


def term(hellos, voters=THREE, *, members=None, device=False, lease=False, **options):
    ring = Ring(frozenset(members or hellos), frozenset(), voters, SHORT, **options)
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
    assert term({1: hello(NO_TERM), 2: hello(NO_TERM, third=LONG)}).absences[3].wait_ms == 26310


@pytest.mark.parametrize(("escorts", "knowledge"), [({2}, Knowledge.COVERED), ((), Knowledge.BLIND)])
def test_corosync_node_is_a_witness_only_if_it_has_stayed(escorts, knowledge):
    assert term({1: hello(escorts=escorts)}, members={1, 2}).knowledge is knowledge


@pytest.mark.parametrize(
    ("device", "lease", "knowledge"),
    [(True, True, Knowledge.COVERED), (False, True, Knowledge.BLIND), (False, False, Knowledge.BLIND)],
)
def test_quorum_device_is_a_witness_only_if_it_has_voted_without_a_break(device, lease, knowledge):
    assert term({1: hello()}, DEVICE, device=device, lease=lease).knowledge is knowledge


@pytest.mark.parametrize(("new_disk", "lost_with"), [(True, 1), (False, 0)])
def test_quorum_that_depends_on_a_new_disk_needs_proof(new_disk, lost_with):
    assert term({1: hello(NO_TERM, new_disk=new_disk)}, DEVICE).records[3].lost_with == lost_with


def test_newer_record_of_one_disk_wins_and_records_of_two_disks_add_up():
    old = Record(23000, Use.SERVICES, 2, 1, disk=7, version=1)
    new = Record(3200, Use.NONE, 2, 1, disk=7, version=2)
    assert old.join(new) == new.join(old) == new
    assert old.join(new._replace(disk=8))[:2] == (23000, Use.SERVICES)


LMS = VoterSet(((1, 1), (2, 1), (3, 1)), expected=5, needed=3, device=2)


def test_released_node_may_have_rejoined_the_other_side_of_a_device():
    hellos = {1: hello()._replace(records={}, absences={2: Absence(4200), 3: OFF})}
    assert term(hellos, LMS, device=True).absences[3].cleared == Use.ALL
    assert term(hellos, LMS, lease=True).absences[3].cleared == Use.NONE


@pytest.mark.parametrize("lease", [1.5, 3.2, 7.6, 50.0, 600.0])
def test_wait_on_a_fast_clock_outlasts_the_lease_on_a_slow_one(lease):
    killed_after = (lease + END_TIME) / 0.95
    assert wait_ms(Record(round(1000 * lease)), Record()) / 1000 / 1.05 > killed_after


def test_only_a_blind_term_waits_for_the_timeout_of_the_device():
    hellos = {1: hello(absence=Absence(4200))}
    slow = {3: SHORT._replace(device_ms=10000)}
    hellos = {nodeid: one._replace(records={**one.records, **slow}) for nodeid, one in hellos.items()}
    assert term(hellos, DEVICE).absences[3].wait_ms == 15432
    assert term(hellos, DEVICE, device=True).absences[3].wait_ms == 4332


@pytest.mark.parametrize(
    ("last_rings", "needs_proof"),
    [
        ({1: (8, {1, 2, 3}), 2: (8, {1, 2, 3})}, False),
        ({1: (8, {1, 2})}, False),
        ({2: (8, {1, 2})}, True),
        ({1: (8, {1}), 5: (4, {1, 2, 3, 4, 5})}, False),
        ({3: (8, {1, 2, 3}), 4: (4, {1, 2, 3, 4, 5}), 5: (4, {1, 2, 3, 4, 5})}, True),
        ({2: (8, {1, 2}), 4: (4, {1, 2, 3, 4, 5})}, True),
        ({2: (8, {1, 2, 3}), 3: (0, ())}, True),
        ({3: (0, ()), 4: (0, ()), 5: (0, ())}, True),
    ],
)
def test_with_last_man_standing_only_the_successor_of_the_newest_term_trusts_leases(last_rings, needs_proof):
    five = VoterSet(tuple((one, 1) for one in range(1, 6)), expected=5, needed=1)
    records = dict.fromkeys(five.nodes, SHORT._replace(tie_digest=1))
    hellos = {
        nodeid: hello(NO_TERM)._replace(records=records, last_ring=LastRing(seq, frozenset(members)))
        for nodeid, (seq, members) in last_rings.items()
    }
    assert may_have_rival(hellos, hellos.keys(), five, lambda last: min(last, default=0)) is needs_proof


def test_term_with_a_rival_needs_proof_for_all_absent_nodes():
    begun = term({1: hello(), 2: hello()}, is_rivalled=True)
    assert (begun.absences[3].cleared, begun.records[3].unleased) == (Use.NONE, Use.ALL)
