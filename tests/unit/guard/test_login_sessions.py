"""The guard tells the login sessions of services from all others. Directories stand for the cgroups."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from aisexec_guard.kernel import login_sessions
from aisexec_guard.kernel.loop import Loop

SERVER_SHIM, CHECK_SHIM, SSHD, MAIN_PROCESS = 10, 20, 30, 40
PARENTS = {11: SERVER_SHIM, 12: 11, 21: CHECK_SHIM, 31: SSHD, SSHD: 1, MAIN_PROCESS: 1}


class Machine:
    def __init__(self, directory):
        self.directory, self.loop, self.ordered = directory, Loop(), None
        shims = {pid: SimpleNamespace(resource=pid) for pid in (SERVER_SHIM, CHECK_SHIM)}
        units = SimpleNamespace(sessions=list, follows_any=lambda pids: MAIN_PROCESS in pids)
        order = SimpleNamespace(set=lambda new: setattr(self, "ordered", {Path(one).name for one, _ in new}))
        jobs = SimpleNamespace(children=shims)
        login_sessions.LoginSessions(self.loop, jobs, units, order, lambda number: number == SERVER_SHIM)

    def look(self, **sessions):
        for name, pids in sessions.items():
            (self.directory / name).mkdir(exist_ok=True)
            (self.directory / name / "cgroup.procs").write_text(" ".join(map(str, pids)))
        self.loop.run_once()
        return self.ordered


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(login_sessions, "POLL_INTERVAL", 0.001)
    monkeypatch.setattr(login_sessions, "session_directories", lambda: list(map(str, tmp_path.iterdir())))
    monkeypatch.setattr(login_sessions, "parent_of", lambda pid: PARENTS.get(pid, 0))
    return Machine(tmp_path)


def test_only_sessions_of_servers_and_of_main_processes_count(machine):
    assert machine.look(server=[12], check=[21], login=[31], unit=[MAIN_PROCESS]) == {"server", "unit"}


@pytest.mark.parametrize("pids", [[], [99]], ids=["empty", "exited"])
def test_session_is_judged_again_if_it_had_no_process_to_ask(machine, pids):
    assert machine.look(server=pids) == set()
    assert machine.look(server=[12]) == {"server"}
