"""Today's daemon and `aisctl state` open the journals and backups that earlier releases have written."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from aisexec.host.journal_files import JournalFiles
from aisexec.host.state import JOURNAL_FOLDER
from aisexec.journal.backup import pack_backup
from aisexec.journal.recovery import recover
from aisexec.services.durable.codec import pack_record, unpack_record
from aisexec.services.durable.writer import VIEW
from aisexec_ipc import kv as wire
from libais import ckpt, kv, msg
from tests.conftest import variant
from tests.harness.full_store import served
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, wait_until
from tests.harness.shared.cluster.state_command import run, state
from tests.released.stored import BACKUP, RELEASES, archive_of
from tests.released.stored_client import LARGE, LEASE, SHORT_DELAY, TTL

pytestmark = pytest.mark.tier("ci")


def check_state(node, version):
    with (
        inside(node),
        ckpt.Handle(retry_for=TIMEOUT) as checkpoints,
        msg.Handle(retry_for=TIMEOUT) as queues,
        kv.Handle(retry_for=TIMEOUT) as store,
    ):
        assert dict(checkpoints.mapping("state")) == {"kept": b"first", "changed": b"second"}
        assert [name for name, data in LARGE.items() if checkpoints.mapping(name).get("data") != data] == []
        with queues.open("jobs") as queue:
            assert [one.data for one in queue.get_many(timeout=TIMEOUT)] == [b"first", b"second"]
        # The next run of the daemon must find the same messages.
        for data in b"first", b"second":
            queues.send("jobs", data)
        entries = served(store, wire.Range(b"\0", wire.TO_THE_END)).entries
        if version == "1.3.4":
            assert entries == ()
        else:
            assert [(one.key, one.value, one.version, one.lease) for one in entries] == [
                (b"changed", b"second", 2, 0),
                (b"kept", b"first", 1, 0),
                (b"leased", b"first", 1, LEASE),
            ]
            assert served(store, wire.TimeToLive(LEASE)).granted == TTL


def install_state(node, directory, version, source):
    subprocess.run(["tar", "-xf", archive_of(version), "-C", directory, source], check=True)
    if source == BACKUP:
        run(node, "restore", "--yes", directory / BACKUP)
    else:
        shutil.move(directory / JOURNAL_FOLDER, node.state_dir)


@pytest.mark.parametrize("source", [JOURNAL_FOLDER, BACKUP])
@pytest.mark.parametrize("version", RELEASES)
def test_state_of_a_release_opens_whole(new_cluster, tmp_path, version, source):
    """The second start reads a journal that today's daemon has continued."""
    cluster = new_cluster("a")
    node = cluster[1]
    install_state(node, tmp_path, version, source)
    assert run(node, "show", "state", "changed") == "second"
    for _ in range(2):
        cluster.start()
        check_state(node, version)
        assert node.stop() == 0
    assert "damaged" not in node.log.text()


@pytest.mark.parametrize("source", [JOURNAL_FOLDER, BACKUP])
@pytest.mark.parametrize("version", [variant("1.13.0"), "2.0.0", "2.1.0"])
def test_delayed_jobs_stay_delayed_until_they_are_due(new_cluster, tmp_path, version, source):
    cluster = new_cluster("a")
    node = cluster[1]
    install_state(node, tmp_path, version, source)
    for due in [b"ready", b"soon"], []:
        cluster.start()
        with inside(node), msg.Handle(retry_for=TIMEOUT) as queues, queues.work_queue("delayed") as jobs:
            for data in due:
                job = jobs.get(SHORT_DELAY + TIMEOUT)
                assert job.data == data
                job.ack()
            assert jobs.counts() == msg.JobCounts(waiting=0, delayed=3, unacknowledged=0)
            assert sorted(job.data for job in queues.browse("delayed")) == [b"first", b"retried", b"second"]
        assert node.stop() == 0


def test_journal_from_the_middle_of_a_copy_keeps_its_files_which_can_be_restored(new_cluster, tmp_path):
    """Release 1.6.0 marks its view as incomplete when a copy begins, and does not describe its old state."""
    cluster = new_cluster("a")
    node = cluster[1]
    subprocess.run(["tar", "-xf", archive_of("1.6.0"), "-C", tmp_path, JOURNAL_FOLDER], check=True)
    entries = recover(JournalFiles(tmp_path).read()).entries
    entries[VIEW] = pack_record(*unpack_record(entries[VIEW])[:2], complete=False)
    journal, content = node.state_dir / JOURNAL_FOLDER, b"".join(pack_backup(entries, 1))
    journal.mkdir()
    (journal / "1").write_bytes(content)
    cluster.start()
    wait_until(lambda: "resumed" in state(node, "go-on", "--yes")[1], TIMEOUT, "go-on")
    wait_until(lambda: not (journal / "1").exists(), TIMEOUT, "the deletion of the old segment")
    assert node.stop() == 0
    assert "No member has a complete state" in node.log.text()
    assert "kept in journal/incomplete-1" in node.log.text()
    assert (journal / "incomplete-1" / "1").read_bytes() == content
    assert not (journal / "spare").exists()  # the next segment would overwrite it

    run(node, "restore", "--yes", shutil.move(journal, tmp_path / "aside") / "incomplete-1")
    cluster.start()
    check_state(node, "1.6.0")
