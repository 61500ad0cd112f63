"""Merging the lock tables of partitions."""

from __future__ import annotations

from aisexec.services.base.exchange import Version
from aisexec.services.base.serials import Key
from aisexec.services.data.lck.codec import pack_entry, unpack_entries
from aisexec.services.data.lck.merge import merge
from aisexec.services.data.lck.messages import Entry
from aisexec.services.data.lck.table import Lock, Owner
from tests.unit.services.data.lck.support import EX, PR


def lock(nodeid: int, number: int, mode: int = EX) -> Lock:
    found = Lock(Key(nodeid, 9), Key(nodeid, 1), Owner(nodeid, 1, 1), 7, mode, 0, nodeid)
    found.number = number
    return found


def side(quorate_ring: int, members: tuple[int, ...], *locks: Lock) -> Version[Entry]:
    return Version(quorate_ring, frozenset(members), [Entry(b"r", one.opened, one) for one in locks])


def agreed(*tables: Version[Entry], keeps_absent: bool = True) -> dict[int, int]:
    """Merge the tables and return each node's fencing token, 0 for a waiting request."""
    found = list(merge(tables, keeps_absent=keeps_absent))
    assert found == list(merge(reversed(tables), keeps_absent=keeps_absent)), "order must not matter"
    return {one.key.nodeid: one.number for resource in found for one in resource.locks}


def test_holder_that_rejoins_within_its_lease_keeps_the_lock() -> None:
    majority = side(8, (1, 2), lock(3, 5), lock(1, 0))
    assert agreed(majority, side(4, (3,), lock(3, 5), lock(1, 0))) == {3: 5, 1: 0}


def test_lock_regranted_by_the_majority_is_lost() -> None:
    assert agreed(side(8, (1, 2), lock(1, 6)), side(4, (3,), lock(3, 5))) == {1: 6}


def test_lock_released_during_the_partition_is_free() -> None:
    assert agreed(side(8, (1, 2), lock(3, 5), lock(1, 0)), side(4, (3,), lock(1, 0))) == {1: 0}


def test_waiting_requests_of_all_partitions_are_kept() -> None:
    assert agreed(side(8, (1, 2), lock(1, 6)), side(4, (3,), lock(3, 0))) == {1: 6, 3: 0}


def test_without_quorum_the_larger_partition_keeps_its_locks() -> None:
    one, two = side(0, (1,), lock(1, 6)), side(0, (2, 3), lock(2, 6))
    assert agreed(one, two, keeps_absent=False) == {2: 6}
    sharing = side(0, (1,), lock(1, 6, PR)), side(0, (2, 3), lock(2, 6, PR))
    assert agreed(*sharing, keeps_absent=False) == {2: 6, 1: 6}


def test_absent_nodes_keep_locks_known_to_the_newest_partition() -> None:
    tables = side(8, (1,), lock(4, 5)), side(4, (2,), lock(5, 3))
    assert agreed(*tables) == {4: 5}
    assert agreed(*tables, keeps_absent=False) == {}


def test_entries_survive_encoding_and_decoding() -> None:
    entries = [Entry(b"free", Key(2, 3)), Entry(b"r", Key(1, 1), lock(1, 6))]
    received = unpack_entries(b"".join(map(pack_entry, entries)))
    assert received[0] == entries[0]
    found, sent = received[1].lock, entries[1].lock
    assert found is not None
    assert [getattr(found, slot) for slot in Lock.__slots__] == [getattr(sent, s) for s in Lock.__slots__]
