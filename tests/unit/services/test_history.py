"""The history's messages and files, which may be malformed."""

from __future__ import annotations

import pytest

from aisexec.services.history import entries
from aisexec.services.history.entries import Entry, Running
from aisexec.services.history.limits import HISTORY_MAX, RUNNING_ACTIONS_MAX
from aisexec.services.history.store import Store
from aisexec_ipc.history import EventKind

ENTRY = Entry(7, EventKind.ACTION, "timed out", unit="safSu=\udcff", milliseconds=5, output='"\n', uid=0)
RUNNING = (Running("unit", "step", "start", 3),)


def test_message_and_file_round_trip():
    packed = [entries.pack(ENTRY)]
    assert entries.unpack_report(entries.pack_report(packed, RUNNING)) == ((ENTRY,), RUNNING)
    assert entries.unpack_file(entries.pack_file(packed)) == (ENTRY,)


@pytest.mark.parametrize(
    "body",
    [
        b"", b"\xff", b"{}", b"[[[1]],[]]", b"[" * 100_000,
        entries.pack_report([entries.pack(ENTRY._replace(time=-1))], ()),
        entries.pack_report([entries.pack(ENTRY._replace(milliseconds=10**400))], ()),
        entries.pack_report([], RUNNING * (RUNNING_ACTIONS_MAX + 1)),
    ],
    ids=range(8),
)  # fmt: skip
def test_malformed_input_is_refused(body):
    for unpack in (entries.unpack_report, entries.unpack_file, entries.unpack_file_of_format_1):
        with pytest.raises(ValueError, match=r"\w"):
            unpack(body)


def test_oldest_entry_is_dropped_whenever_it_arrives():
    store, times = Store(), [*range(1, HISTORY_MAX + 2), 0]
    for time in times:
        store.add(Entry(time, EventKind.STATE, "", unit=str(time)))
    assert [one.time for one in store.entries] == list(range(2, HISTORY_MAX + 2))
    assert (len(store.packed), store.series(EventKind.STATE, "1")) == (HISTORY_MAX, ())
