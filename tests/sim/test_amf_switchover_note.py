"""An open switchover outlasts a daemon's restart, also between this release and the previous one."""

import pytest

from aisexec.services.failover.amf.cluster.resource_note import ResourceNote
from tests.harness.shared.sim.databases import databases

pytestmark = pytest.mark.tier("ci")


def test_switchover_is_noted_and_resumed_in_the_form_of_the_previous_release(monkeypatch):
    noted = []
    write = ResourceNote.set_switchovers

    def write_as_previous_release(note, entries):
        known = {name: entry for name, entry in entries.items() if name.startswith("safSg=")}
        noted.extend(known.values())
        write(note, known)

    monkeypatch.setattr(ResourceNote, "set_switchovers", write_as_previous_release)
    with databases(2, "redis") as cluster:
        cluster.play("slow node2 promote 10", "aisctl service move db node2 --no-wait", "until node2 promote")
        cluster.play("restart-daemon node1 1", "settle")
        assert cluster.primary == "node2"
    assert {len(entry) for entry in noted} == {4}
