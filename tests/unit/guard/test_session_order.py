"""The guard starts a target for each login session, unless that would close an ordering cycle."""

from types import SimpleNamespace

import pytest

from aisexec_guard.core.events import Exited
from aisexec_guard.kernel import session_order
from aisexec_guard.kernel.order_search import FAILURE_DELAY, SHOW
from aisexec_guard.kernel.session_order import CHECK_INTERVAL, SessionOrder

pytestmark = pytest.mark.tier("test")

MOUNT = "mnt-my\\x2ddisk.mount"
CYCLE = {
    "corosync.service": "shutdown.target dlm.service",
    "dlm.service": '"mnt-my\\\\x2ddisk.mount"',
    MOUNT: "remote-fs.target",
    "remote-fs.target": "systemd-user-sessions.service",
    "systemd-user-sessions.service": "c1.scope",
    "c1.scope": "c1.target",
    "c1.target": "corosync.service",
}


class Systemd:
    def __init__(self):
        self.before, self.failing = {}, set()
        self.jobs, self.lines, self.now = [], [], 0.0
        drop_ins = SimpleNamespace(daemon="corosync.service")
        drop_ins.session_target = lambda scope: scope.replace(".scope", ".target")
        self.order = SessionOrder(self.run, drop_ins, self.lines.append)

    def run(self, command, emit, output_max):
        verb, units = command.argv[1], command.argv[len(SHOW) :]
        if verb != "show":
            self.jobs.append(f"{verb} {command.argv[-1]}")
        blocks = (f"Names={unit}\nBefore={self.before.get(unit, '')}" for unit in units)
        emit(Exited(command.resource, int(verb in self.failing), "\n\n".join(blocks)))

    def jobs_for(self, *names, after=0.0, inode=1):
        self.now += after
        self.jobs = []
        self.order.set([(f"/user.slice/{name}.scope", inode) for name in names])
        return self.jobs


@pytest.fixture
def systemd(monkeypatch):
    fake = Systemd()
    monkeypatch.setattr(session_order, "now", lambda: fake.now)
    return fake


def test_each_session_gets_one_start(systemd):
    assert systemd.jobs_for("c1") == ["start c1.target"]
    assert systemd.jobs_for("c1", "c2") == ["start c2.target"]
    assert systemd.jobs_for("c1", after=CHECK_INTERVAL) == []
    assert systemd.jobs_for("c1", inode=2) == ["start c1.target"]


def test_only_a_session_in_a_cycle_loses_its_order_and_only_while_the_cycle_lasts(systemd):
    systemd.jobs_for("c1", "c2")
    systemd.before = CYCLE
    assert systemd.jobs_for("c1", "c2", after=CHECK_INTERVAL) == ["stop c1.target"]
    assert systemd.jobs_for("c1", "c2", after=CHECK_INTERVAL) == []
    [warning] = systemd.lines
    assert f"Add nofail to the options of {MOUNT}," in warning
    systemd.failing = {"show"}
    assert systemd.jobs_for("c1", "c2", after=CHECK_INTERVAL) == []
    systemd.failing, systemd.before = set(), CYCLE | {MOUNT: ""}
    assert systemd.jobs_for("c1", "c2", after=CHECK_INTERVAL) == ["start c1.target"]


def test_new_session_in_a_cycle_needs_no_job(systemd):
    systemd.before = CYCLE | {"c1.scope": ""}
    assert systemd.jobs_for("c1") == []
    assert len(systemd.lines) == 1


def test_failed_start_is_repeated_and_then_reported_once(systemd):
    systemd.failing = {"show", "start"}
    assert systemd.jobs_for("c1") == ["start c1.target"]
    assert not systemd.jobs_for("c1")
    assert not systemd.lines
    for _ in range(2):
        assert systemd.jobs_for("c1", after=FAILURE_DELAY) == ["start c1.target"]
    assert len(systemd.lines) == 1
