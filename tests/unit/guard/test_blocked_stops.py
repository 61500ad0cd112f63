"""A stop for which the daemon waits does not wait for the daemon"""

from types import SimpleNamespace

import pytest

from aisexec_guard.core.events import Exited
from aisexec_guard.kernel import blocked_stops
from aisexec_guard.kernel.blocked_stops import (
    LIST_JOBS,
    SHOW_CGROUP,
    SHOW_DEPENDENTS,
    SHOW_IDS,
    STOP_UNORDERED,
    BlockedStops,
)
from aisexec_guard.kernel.order_search import SHOW

DAEMON, GSSD = "corosync.service", "rpc-gssd.service"
BEFORE = {
    GSSD: "remote-fs.target app.service",
    "remote-fs.target": "libvirtd.service backup.service",
    "libvirtd.service": "corosync-services.target",
    "corosync-services.target": DAEMON,
    "lone.service": "backup.service",
    "db.socket": "basic.target",
    "other.socket": "basic.target",
    "srv.mount": "local-fs.target docker.service",
    "local-fs.target": "basic.target",
    "basic.target": DAEMON,
    "firewalld.service": "docker.service libvirtd.service",
    "docker.service": "corosync-services.target",
}
REQUIRED_BY = {"srv.mount": "local-fs.target docker.service"}
AGENT, IN_UNIT = 10, 20


class Host:
    def __init__(self):
        self.jobs = dict.fromkeys(BEFORE, "waiting") | {DAEMON: "running", "backup.service": "running"}
        self.calls, self.commands, self.namespaces = {}, [], {}
        loop = SimpleNamespace(call_later=lambda delay, action: setattr(self, "timer", action))
        self.stops = BlockedStops(loop, self.run, DAEMON, lambda: [AGENT])

    def read(self, path):
        _, _, pid, name = path.split("/")
        if int(pid) not in self.calls:
            raise FileNotFoundError
        words = self.calls[int(pid)].split()
        return (f"{words[0]}\n" if name == "comm" else "".join(f"{word}\0" for word in words)).encode()

    def run(self, command, emit, output_max):
        self.commands.append(command.argv)
        show = {
            SHOW: lambda unit: f"Names={unit}\nBefore={BEFORE.get(unit, '')}",
            SHOW_IDS: lambda name: f"Id={name.removesuffix('.service')}.service",
            SHOW_CGROUP: lambda unit: f"Id={unit}\nControlGroup=/{unit}",
            SHOW_DEPENDENTS: lambda unit: f"RequiredBy={REQUIRED_BY.get(unit, '')}\nBoundBy=",
        }.get(command.argv[:4], str)
        jobs = "\n".join(f"7 {unit} stop {state}" for unit, state in self.jobs.items())
        output = jobs if command.argv == LIST_JOBS else "\n\n".join(map(show, command.argv[4:]))
        emit(Exited(command.resource, 0, output))

    def released(self):
        self.commands = []
        self.timer()
        return [argv[-1] for argv in self.commands if argv[:-1] == STOP_UNORDERED]


@pytest.fixture
def host(monkeypatch):
    host = Host()
    monkeypatch.setattr(blocked_stops, "read", host.read)
    monkeypatch.setattr(blocked_stops, "_pid_namespace", host.namespaces.get)
    monkeypatch.setattr(blocked_stops, "_processes_in", lambda cgroup: [IN_UNIT] * (cgroup == "/app.service"))
    return host


@pytest.mark.parametrize(
    "call",
    [
        "-n0 stop rpc-gssd",
        "stop -n 0 lone -- rpc-gssd.service",
        "disable --now rpc-gssd",
        "-qsHUP --no-ask-password stop rpc-gssd",
    ],
)
def test_job_that_waits_for_the_daemon_is_released(host, call):
    host.calls[AGENT] = f"systemctl {call}"
    assert host.released() == [GSSD]


@pytest.mark.parametrize(
    "call",
    [
        "systemctl status rpc-gssd",
        "systemctl disable rpc-gssd",
        "systemctl --user stop rpc-gssd",
        "systemctl -H other stop rpc-gssd",
        "systemctl -qH other stop rpc-gssd",
        "systemctl -qMguest stop rpc-gssd",
        "systemctl --mach=guest stop rpc-gssd",
        "systemctl stop rpc-gssd --no-block",
        "systemctl --dry-run stop rpc-gssd",
        "systemctl --root=/srv disable --now rpc-gssd",
        "echo stop rpc-gssd",
    ],
)
def test_other_commands_cause_no_query(host, call):
    host.calls[AGENT] = call
    assert (host.released(), host.commands) == ([], [])


def test_call_in_a_container_causes_no_query(host):
    host.calls[AGENT] = "systemctl stop rpc-gssd"
    host.namespaces[AGENT] = "pid:[7]"
    assert (host.released(), host.commands) == ([], [])


def test_order_holds_while_the_daemon_is_not_stopping(host):
    host.calls[AGENT] = "systemctl stop rpc-gssd"
    del host.jobs[DAEMON]
    assert (host.released(), host.commands) == ([], [LIST_JOBS])


@pytest.mark.parametrize("unit", ["db.socket", "firewalld.service"])
def test_unit_of_a_step_is_released_and_the_engines_keep_running(host, unit):
    host.stops.on_stop([unit, "lone.service"])
    assert host.released() == [unit]


def test_engine_that_requires_the_unit_stops_first_but_no_target(host):
    host.stops.on_stop(["srv.mount"])
    assert host.released() == ["docker.service"]
    host.jobs["docker.service"] = "running"
    assert host.released() == []
    del host.jobs["docker.service"]
    assert host.released() == ["srv.mount"]


def test_direct_user_of_the_unit_finishes_its_stop_first(host):
    host.calls[AGENT] = "systemctl stop rpc-gssd"
    host.jobs["app.service"] = "running"
    assert host.released() == []
    del host.jobs["app.service"]
    assert host.released() == [GSSD]


def test_call_of_a_unit_counts_only_while_the_guard_stops_that_unit(host):
    host.calls[IN_UNIT] = "systemctl stop rpc-gssd"
    host.jobs["app.service"] = "running"
    assert host.released() == []
    host.stops.on_stop(["app.service"])
    assert host.released() == [GSSD]
    del host.jobs["app.service"]
    assert host.released() == []
    assert (host.released(), host.commands) == ([], [])
