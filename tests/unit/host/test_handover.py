"""Tests of what a real guard carries from one executive to the next."""


import pytest

from aisexec.host import guard_files
from aisexec.host.guard_files import record_of
from aisexec.services.base.programs import Clean, Resumed, Started
from aisexec.version import VERSION
from aisexec_guard import protocol
from aisexec_guard.core.effects import Send
from aisexec_guard.core.events import Connected, Disconnected, Tick
from aisexec_guard.core.guard import Guard
from tests.harness.shared.unit.host_programs import TIMEOUT, Service, shell
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")


def leave_busy_guard(directory, ending=()):
    first = Service(directory)
    first.renew(60, outlives=True)
    first.programs.start(1, "web", shell("exec sleep 1000", ending=ending))
    assert first.next() == Started(1, "")
    first.programs.keep("web", "key")
    first.programs.write_note(b"web is a program")
    first.programs.leave_running()
    first.programs.hand_over("beta is off")
    first.programs.close()


@pytest.mark.parametrize("is_same_release", [True, False])
def test_note_lasts_while_a_guard_of_this_release_is_busy(tmp_path, monkeypatch, is_same_release):
    monkeypatch.setattr(guard_files, "RUNTIME_DIRECTORY", str(tmp_path))
    leave_busy_guard(tmp_path)
    if not is_same_release:
        monkeypatch.setattr("aisexec.host.programs.VERSION", "9.0.0")
    second = Service(tmp_path)
    note = second.programs.read_note()
    second.programs.close()
    assert note == b"web is a program" * is_same_release
    guard_files.NoteFile(tmp_path).write(b"outdated")
    third = Service(tmp_path)
    note = third.programs.read_note()
    third.programs.close()
    assert note == b""


@pytest.mark.parametrize("is_same_release", [True, False])
def test_note_lasts_while_the_record_of_this_release_has_leftovers(tmp_path, monkeypatch, is_same_release):
    monkeypatch.setattr(guard_files, "RUNTIME_DIRECTORY", str(tmp_path))
    leave_busy_guard(tmp_path, ending=("true",))
    record = record_of(tmp_path).read_bytes()
    Service(tmp_path).programs.close()
    wait_until(lambda: not record_of(tmp_path).exists(), TIMEOUT, "the guard has stopped everything")
    record_of(tmp_path).write_bytes(record if is_same_release else record.replace(b'"release"', b'"other"'))
    guard_files.NoteFile(tmp_path).write(b"web is a program")
    successor = Service(tmp_path)
    note = successor.programs.read_note()
    successor.programs.close()
    assert note == b"web is a program" * is_same_release


def test_failed_write_removes_the_outdated_note(tmp_path, monkeypatch):
    monkeypatch.setattr(guard_files, "RUNTIME_DIRECTORY", str(tmp_path))
    note = guard_files.NoteFile(tmp_path)
    note.write(b"first")
    assert note.read() == b"first"
    note.path.with_suffix(".new-note").mkdir()
    note.write(b"second")
    assert note.read() == b""


def test_busy_guard_gives_the_text_out_once(tmp_path):
    leave_busy_guard(tmp_path)
    second = Service(tmp_path)
    second.die()
    third = Service(tmp_path)
    third.programs.close()
    assert isinstance(second.first, Resumed)
    assert isinstance(third.first, Resumed)
    assert (second.programs.handed_over, third.programs.handed_over) == ("beta is off", "")
    assert second.programs.guard_release() == VERSION


def leave_idle_guard(directory):
    first = Service(directory)
    first.programs.hand_over("beta is off")
    first.programs.close()
    return first.programs._process


def test_idle_guard_waits_for_the_next_executive_and_is_replaced(tmp_path):
    old = leave_idle_guard(tmp_path)
    second = Service(tmp_path)
    second.programs.close()
    assert second.programs.handed_over == "beta is off"
    assert second.first == Clean("the guard has started")
    assert old.wait(TIMEOUT) == 0


@pytest.mark.parametrize(("seconds", "text"), [(1.0, "known"), (protocol.HANDOVER_TIMEOUT, "")])
def test_text_expires(seconds, text):
    guard = Guard("9")
    guard.handle(protocol.HandOver("known"), 0.0)
    guard.handle(Disconnected(), 0.0)
    guard.handle(Tick(), seconds)
    assert guard.is_finished is not bool(text)
    guard.handle(Connected(), seconds)
    guard.handle(Tick(), seconds)
    assert guard.handle(protocol.Recall(), seconds) == [Send(protocol.Recalled(text, "9", False, not text))]


@pytest.mark.parametrize(("seconds", "is_late"), [(1.0, False), (protocol.HANDOVER_TIMEOUT, True)])
def test_long_absence_is_reported_until_the_next_lease(seconds, is_late):
    guard, sent = Guard("9"), []
    for lease, left_at in ((0.0, 0.0), (seconds + 1, seconds), (0.0, seconds)):
        guard.handle(Disconnected(), left_at)
        guard.handle(Connected(), seconds)
        sent += guard.handle(protocol.Recall(), seconds)
        guard.handle(protocol.Lease(lease), seconds)
    assert [one.report.is_late for one in sent] == [is_late, is_late, False]
