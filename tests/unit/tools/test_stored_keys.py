"""`aisctl state` counts the store's keys without loading the store, and finds what loading finds."""

import random
import re
import struct

import pytest

from aisexec.services.data.kv import records
from aisexec.services.data.kv.persistence import load_store
from aisexec.services.data.kv.store import Selection, Store
from aisexec_ipc.kv import Entry
from aisexec_ipc.kv_codec import pack_entry
from aisexec_tools.common import stored
from aisexec_tools.common._key_count import count_keys
from tests.twins import key_count

pytestmark = pytest.mark.tier("test")


def journal(rng):
    entries = {records.HEAD_KEY: records.pack_head(Store()), records.lease_key(5): records.LEASE.pack(5, 60)}
    for revision in range(2, 8):
        key, value = rng.randbytes(rng.randrange(3)), rng.randbytes(rng.randrange(9))
        entries[records.KEY_PREFIX + key] = pack_entry(Entry(key, value, 2, revision, 1, rng.choice((0, 5))))
    return entries


def spoil(entries, rng):
    key = rng.choice(list(entries))
    value = entries[key]
    match rng.randrange(8):
        case 0:
            del entries[key]
        case 1:
            entries[key] = value[: rng.randrange(len(value) + 1)]
        case 2:
            entries[key] = rng.choice((value + b"x", bytearray(value), b"\xff" * 8 + value[8:]))
        case 3:
            entries[records.KEY_PREFIX + rng.randbytes(1)] = value
        case 4:
            entries[records.tombstone_key(5)] = records.pack_tombstone(5, [Selection(b"\0", b"\x80")])


def test_listing_agrees_with_the_loaded_store():
    rng = random.Random(1)
    for _ in range(1000):
        entries = journal(rng)
        spoil(entries, rng)
        assert count_keys(entries, records.KEY_PREFIX) == key_count.count_keys(entries, records.KEY_PREFIX)
        try:
            parts = [stored.Part(one.key, one.value, 0) for one in load_store(entries).entries.values()]
        except (KeyError, ValueError, struct.error) as error:
            with pytest.raises(stored.Failure, match=re.escape(f"({error})")):
                stored.items(entries)
            continue
        (item,) = stored.items(entries)
        assert (len(item.parts), item.size) == (len(parts), sum(len(part.data) for part in parts))
        assert list(item.parts) == parts
        for part in parts:
            assert stored.section_data([item], stored.decode(part.name)) == part.data
        with pytest.raises(stored.Failure, match="has no key"):
            stored.section_data([item], "absent")


def test_listing_and_showing_one_key_decode_no_other_key(monkeypatch):
    entries, decoded = journal(random.Random(1)), []
    wanted = pack_entry(Entry(b"name", b"data", 9, 9, 1, 0))
    entries[records.KEY_PREFIX + b"name"] = bytearray(wanted)  # compaction has copied it in two pieces
    reader = stored.Reader
    monkeypatch.setattr(stored, "Reader", lambda data: decoded.append(data) or reader(data))
    monkeypatch.delattr(Store, "append")
    found = stored.items(entries)
    stored.list_items(found)
    assert (stored.section_data(found, "name"), decoded) == (b"data", [wanted])
