"""Every release must read the journal of the first release with durable state. Never change these files."""

from __future__ import annotations

from pathlib import Path

from aisexec.journal.recovery import recover
from aisexec.journal.steps import Stored
from aisexec.services.data.ckpt.records import PREFIX, load_checkpoints
from aisexec.services.durable.codec import unpack_record
from aisexec.services.durable.writer import VIEW

JOURNAL = Path(__file__).with_name("first_format")


def test_journal_of_the_first_release_is_readable() -> None:
    found = recover(Stored({int(path.name): path.read_bytes() for path in JOURNAL.iterdir()}))
    assert not found.damage
    view, position, complete = unpack_record(found.entries[VIEW])
    assert (view.members, position, complete) == (frozenset({1}), 1, True)
    [one] = load_checkpoints({k: v for k, v in found.entries.items() if k.startswith(PREFIX)}, 0.0)
    assert (one.name, one.id.nodeid, one.attributes.max_sections) == (b"one", 1, 32)
    assert {key: section.size for key, section in one.sections.items()} == {b"a": 20, b"b": 700}
    assert one.sections[b"a"].data == b"message 3 .........."
