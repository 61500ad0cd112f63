"""What a large key-value store relies on: tombstones in the journal, and transfers of the history alone."""

import pytest

from aisexec.journal.recovery import recover
from aisexec.services.data.kv import persistence, records
from aisexec.services.data.kv.store import Store
from aisexec_tools.sim.cluster.history import Violation
from tests.harness.shared.sim.kv_plans import THREE, TWO, checked, client, each, reads, simulate


def with_tombstones(monkeypatch, pause, wait):
    """Return a run with power cuts of all nodes, and the tombstones that are on one disk at each."""
    monkeypatch.setattr(persistence, "WRITTEN_AT_ONCE", 1)
    monkeypatch.setattr("aisexec.services.data.kv.entries.CHUNK_KEYS_MAX", 2)
    monkeypatch.setattr("aisexec.services.data.kv.store.BUILT_EVENTS_MAX", 0)
    monkeypatch.setattr(persistence, "SWEEP_PAUSE", pause)
    monkeypatch.setattr("aisexec.journal.journal.SEGMENT_BYTES_MIN", 64 * 1024)
    plan, cuts = TWO, [at + 1 + wait for at in (2, 9, 16)]
    for at, cut in zip((2, 9, 16), cuts, strict=True):
        plan += client(at, 1, "work 150 0.005") + client(at, 2, "work 150 0.005")
        plan += client(at + 0.9, 1, *(f"put p{n} 0" for n in range(4)), "delete p0 p3", "put p1 0")
        plan += each(cut, "unplug", (1, 2)) + each(cut + 0.5, "start", (1, 2)) + client(at + 6.5, 2, "read")
    simulation, found = simulate(plan + "heal 22\n"), []

    def look():
        entries = recover(simulation.network.nodes[1].disk.read()).entries
        tombstones = sum(key.startswith(records.TOMBSTONE_PREFIX) for key in entries)
        assert (records.HEAD.unpack(entries[records.HEAD_KEY])[0] == records.FORMAT) == (not tombstones)
        found.append(tombstones)

    for cut in cuts:
        simulation.network.later(cut + 0.1, look)
    return simulation, found


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("pause", "wait", "is_swept"), [(9, 0.2, False), (0.04, 0, False), (0.001, 1, True)])
def test_deletion_outlasts_a_power_cut_however_many_of_its_keys_are_still_on_disk(
    monkeypatch, pause, wait, is_swept
):
    simulation, tombstones = with_tombstones(monkeypatch, pause, wait)
    shown = reads(checked(simulation), 22)
    assert [not count for count in tombstones] == [is_swept] * 3
    assert {b"p0", b"p1", b"p2", b"p3"} & set(shown[-1]) == {b"p1", b"p3"}


def test_checkers_notice_an_ignored_tombstone(monkeypatch):
    monkeypatch.setattr(records.Tombstones, "covers", lambda self, entry: False)
    with pytest.raises(Violation):
        checked(with_tombstones(monkeypatch, 9, 0.2)[0])


RESTART = THREE + "heal 8\n" + client(1, 1, "put p0 0", "put p1 0", "put p2 0") + "2 leave 3\n"
RESTART += client(3, 1, "delete p0 p1", "put p3 0") + "4 start 3\n" + client(8, 3, "read")


def test_restarted_node_gets_only_the_history(monkeypatch):
    copied, copy = [], Store.copy_keys
    monkeypatch.setattr(Store, "copy_keys", lambda new, own: (copied.append([*own.entries]), copy(new, own)))
    assert reads(checked(simulate(RESTART)), 8) == [[b"p1", b"p2", b"p3"]]
    assert copied == [[b"p0", b"p1", b"p2"]]


def test_checkers_notice_a_history_that_is_not_replayed(monkeypatch):
    monkeypatch.setattr(Store, "replay", lambda self, event: None)
    with pytest.raises(Violation):
        checked(simulate(RESTART))
