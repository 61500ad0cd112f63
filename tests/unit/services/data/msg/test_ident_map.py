"""The mapping from identities of jobs behaves like a dictionary, and grows in short steps."""

import sys

from aisexec.services.data.msg.ident_map import IdentMap
from aisexec.services.data.msg.items import HEAD, IDENT_SIZE

IDENTS = [HEAD.pack(serial, 1, 0)[:IDENT_SIZE] for serial in range(50_000)]


def test_entries_can_be_read_replaced_and_removed():
    first, second, third = IDENTS[:3]
    times, other = IdentMap(), IdentMap()
    times[first] = other[second] = 1
    times.update(other)
    assert (times.setdefault(first, 2), times.get(third), len(times)) == (1, None, 2)
    assert (times.take(first), times.take(first)) == (1, None)
    assert times.get_many([first, second, third]) == [None, 1, None]
    times.pop()
    assert not times


def test_no_batch_of_jobs_enlarges_more_than_a_few_shards():
    times, batch, before = IdentMap(), 100, {}
    for start in range(0, len(IDENTS), batch):
        for ident in IDENTS[start : start + batch]:
            times[ident] = 0
        sizes = {number: sys.getsizeof(shard) for number, shard in times._shards.items()}
        if start > len(IDENTS) // 2:
            assert sum(size != before[number] for number, size in sizes.items()) < len(sizes) / 4
        before = sizes
