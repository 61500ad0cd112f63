"""A lease that expires during a pause freezes the components, unless something cannot be frozen."""

import uuid
from pathlib import Path

import pytest

from aisexec_guard.kernel.loop import PAUSE_MIN
from aisexec_guard.protocol import AllowPause, Clean, Lease, Ran, Run, Start, Started
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive, processes_with, soon

pytestmark = pytest.mark.tier("test")


@pytest.fixture
def guard(tmp_path):
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield client
    client.close()


def start(guard, cleanup=()):
    word = str(uuid.uuid4())
    guard.call(Start, "web", ["/bin/sh", "-c", "exec tail -F $0", word], {}, [*cleanup], answer=Started)
    return wait_until(lambda: processes_with(word), TIMEOUT, "the program runs")[0]


def pause_beyond_the_lease(guard):
    assert guard.call(Run, "", ["true"], {}, [], TIMEOUT, answer=Ran).status == 0
    with guard.paused():
        until = soon(PAUSE_MIN + 0.2)
        guard.send(Lease(soon(0.0)))
        wait_until(lambda: soon(0.0) > until, TIMEOUT, "the pause is long enough")


def is_frozen(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


@pytest.mark.tier("ci")
def test_renewal_thaws_and_refusal_kills(guard):
    pid = start(guard, ["true"])
    guard.send(AllowPause(3600.0, is_fenced=True))
    pause_beyond_the_lease(guard)
    wait_until(lambda: is_frozen(pid), TIMEOUT, "the program is frozen")
    guard.send(Lease(soon(3600)))
    wait_until(lambda: not is_frozen(pid), TIMEOUT, "the program continues")
    pause_beyond_the_lease(guard)
    wait_until(lambda: is_frozen(pid), TIMEOUT, "the program is frozen")
    guard.send(AllowPause(0.0))
    assert guard.expect(Clean) == Clean("the lease expired")
    assert not alive(pid)


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize(("cleanup", "seconds"), [(["true"], 3600.0), ([], 0.3)])
def test_unfenced_resource_or_missing_renewal_stops_everything(guard, cleanup, seconds):
    pid = start(guard, cleanup)
    guard.send(AllowPause(seconds))
    pause_beyond_the_lease(guard)
    assert guard.expect(Clean) == Clean("the lease expired")
    assert not alive(pid)
