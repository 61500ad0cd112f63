"""Every type of unit, and the settings that change how one ends, on real systemd.

The rows follow systemd.unit(5), systemd.service(5), systemd.kill(5) and systemd.exec(5). They all run at once
in one container. A row's work is a process or a workload with the row's name.
"""

import sys
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from aisexec.config.machine import unit_problem
from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE
from aisexec.config.unit_directories import UnitDirectories
from aisexec_guard.core.unit_members import is_awaited, parse_properties
from aisexec_guard.core.units import LOGIN_DELAY
from aisexec_guard.protocol import KILL_UNIT, Ran, Run, Stop, Stopped, StopPlan
from aisexec_tools.lab import Network
from tests.drop_in import debian
from tests.harness.cluster import prefix
from tests.unit.guard.kernels import NAMES, NEVER, InContainer

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(1800)]

DIRECTORY = "/etc/systemd/system"


class Row(NamedTuple):
    files: dict[str, str]
    """The unit files by the ends of their names. amf.conf names the first. NAME stands for the row's name."""
    is_awaited: bool = False
    is_killed: bool = True
    """True if the work ends with the lease although systemd does not answer."""


def service(*lines, start="serve NAME", file=".service"):
    return {file: "\n".join(("[Service]", f"ExecStart={start}", *lines))}


def shell(script):
    return f"sh -c '{script}'"


def by_systemd(files):
    return Row(files, is_awaited=True, is_killed=False)


SOCKET = {".socket": "[Socket]\nListenStream=/run/NAME.socket"}
ACCEPTING = {".socket": "[Socket]\nListenStream=/run/with-accept.socket\nAccept=yes"}
"""The path is not the unit's name, because at a reload systemd loses a socket whose path has a backslash."""
TIMER = {".timer": "[Timer]\nOnActiveSec=1ms\nOnUnitInactiveSec=1ms\nAccuracySec=1ms"}
PATH = {".path": "[Path]\nPathExists=/run"}
REMAINS = "RemainAfterExit=yes", "ExecStop=" + shell("sleep 0.5; stop-workload NAME")
WORKLOAD = service("Type=oneshot", *REMAINS, start="start-workload NAME")
FAMILY = shell("stubborn NAME & wait")
NOTIFIES = shell("systemd-notify --ready; exec serve NAME")
RESTARTS = ("no", "always", "on-success", "on-failure", "on-abnormal", "on-abort", "on-watchdog")

ROWS = {
    **{kind: Row(service(f"Type={kind}")) for kind in ("simple", "exec", "idle")},
    "forking": Row(service("Type=forking", start="background NAME 0")),
    **{  # systemd ignores notify-reload before version 253
        kind: Row(service(f"Type={kind}", "NotifyAccess=all", start=NOTIFIES))
        for kind in ("notify", "notify-reload")
    },
    "bus": Row(service("Type=dbus", "BusName=test.Row", start="python3 /run/own_name.py")),
    "oneshot": by_systemd(WORKLOAD),
    "helper": by_systemd(service("Type=oneshot", *REMAINS, start=shell("start-workload NAME; sleep 999 &"))),
    "sysv": by_systemd(service("Type=forking", "KillMode=process", *REMAINS, start="background NAME 0")),
    "control-group": Row(service("KillMode=control-group", start="family NAME NAME")),
    **{mode: Row(service(f"KillMode={mode}", start=FAMILY)) for mode in ("mixed", "process", "none")},
    **{f"restart-{when}": Row(service(f"Restart={when}")) for when in RESTARTS},
    "pam": Row(service("User=daemon", "PAMName=runuser-l", start=FAMILY)),
    "su": Row(service(start="su - daemon -s /bin/sh -c 'stubborn NAME & wait'")),
    "su-in-script": Row(service(start=shell('su - daemon -s /bin/sh -c "(stubborn NAME &); sleep 999"; :'))),
    "scope": Row(service(start=shell("systemd-run --scope stubborn NAME; :"))),
    "socket": Row(SOCKET | service("Restart=always"), is_awaited=True),
    r"with\x2daccept": Row(ACCEPTING | service(start="serve %p", file="@.service"), is_awaited=True),
    "timer": Row(TIMER | service("Type=oneshot"), is_awaited=True),
    "path": Row(PATH | service(), is_awaited=True),
    "timer-of-oneshot": by_systemd(TIMER | WORKLOAD),
    "has-socket": Row(service("[Unit]", "Requires=NAME.socket") | SOCKET, is_awaited=True),
    "has-timer": Row(service("[Unit]", "Wants=NAME.timer") | TIMER, is_awaited=True),
    r"has\x2dpath": Row(service("[Unit]", "Wants=%N.path", start="serve %N") | PATH, is_awaited=True),
    "target": by_systemd(
        {".target": "[Unit]\nWants=NAME.service"} | service("[Unit]\nPartOf=NAME.target\nAfter=NAME.target")
    ),
    "slice": by_systemd({".slice": "[Unit]\nWants=NAME.service"} | service("Slice=NAME.slice")),
    "mount": by_systemd({".mount": "[Mount]\nWhat=tmpfs\nWhere=/NAME\nType=tmpfs"}),
}
KILLED = {name for name, row in ROWS.items() if row.is_killed}

NOT_STARTED = {"some.automount": True, "some.swap": True, "dev-sdz.device": False, "some.scope": False}
"""The types that cannot start in a container, or by a command at all, and whether they have unit files."""

OWN_NAME = """\
import os, sys
sys.path += {path}
from jeepney import message_bus
from jeepney.io.blocking import open_dbus_connection
bus = open_dbus_connection("SYSTEM", auth_timeout=60)
bus.send_and_get_reply(message_bus.RequestName("test.Row"))
bus.sock.set_inheritable(True)
os.execvp("serve", ["serve", "bus"])
"""
BUS_POLICY = '<busconfig><policy user="root"><allow own="test.Row"/></policy></busconfig>'


def unit_of(name):
    return name + next(iter(ROWS[name].files))


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    if reason := debian.missing():
        pytest.skip(reason)
    if sys.version_info[:2] != InContainer.PYTHON:
        pytest.skip("needs the version of Python that the container has, for the compiled module")
    with ExitStack() as cleanup:
        host = cleanup.enter_context(Network(prefix())).add_host(1)
        machine = InContainer(tmp_path_factory.mktemp("units"), host, cleanup)
        for name, row in ROWS.items():
            for suffix, text in row.files.items():
                machine.path(f"{DIRECTORY}/{name}{suffix}").write_text(text.replace("NAME", name) + "\n")
        machine.path(NAMES).chmod(0o777)
        machine.path("/run/own_name.py").write_text(OWN_NAME.format(path=sys.path))
        machine.path("/etc/dbus-1/system.d/test.conf").write_text(BUS_POLICY)
        machine.call("systemctl", "start", "systemd-logind", "user@1")
        machine.call("systemctl", "reload", "dbus")
        yield machine
        machine.assert_silent()


def working(machine):
    state = machine.state()
    mounts = ["mount"] if machine.path("/mount").is_mount() else []
    return {*state.processes, *state.workloads, *mounts}


def wait_for(machine, names):
    machine.wait(lambda: working(machine) == set(names), lambda: f"{working(machine) ^ set(names)} differ")


def systemctl(machine, verb, names):
    """Send what the daemon sends."""
    guard, numbers = machine.guard, {}
    for name, unit in zip(names, map(unit_of, names), strict=True):
        guard.send(StopPlan(name, name, 0, [], NEVER))
        argv = ["systemctl", verb, unit]
        numbers[guard.request(Run, name, argv, {}, [*KILL_UNIT, unit], NEVER, verb == "start")] = name
    results = [guard.expect(Ran) for _ in names]
    assert {numbers[result.number]: result.output for result in results if result.status} == {}


def start(machine, names):
    systemctl(machine, "start", names)
    for name in (name for name in names if unit_of(name).endswith(".socket")):
        for _ in range(2):
            machine.connect(unit_of(name).replace(r"\x2d", "-"))
    wait_for(machine, names)
    machine.sleep(2 * LOGIN_DELAY)


def stop(machine, names):
    systemctl(machine, "stop", names)
    for name in names:
        machine.guard.request(Stop, name, NEVER)
    assert {machine.guard.expect(Stopped).problem for _ in names} == {""}


def assert_released(machine):
    assert working(machine) == set()
    units = [name + suffix.replace("@", "@*") for name, row in ROWS.items() for suffix in row.files]
    states = "--state=activating,active,deactivating"
    assert machine.call("systemctl", "list-units", "--no-legend", states, *units) == ""


@pytest.mark.parametrize("cause", ["request", "lease", "crash"])
def test_nothing_is_left_of_a_released_unit(machine, cause):
    start(machine, ROWS)
    if cause == "request":
        stop(machine, ROWS)
    elif cause == "lease":
        with machine.stalled_systemd():
            machine.expire()
            wait_for(machine, ROWS.keys() - KILLED)
        machine.expect_clean()
    else:
        machine.crash()
        machine.restart()
    assert_released(machine)


def test_daemon_waits_for_whatever_the_guard_cannot_kill(machine):
    expected = {unit_of(name): row.is_awaited for name, row in ROWS.items()}
    expected |= dict.fromkeys(NOT_STARTED, True)
    shown = zip(expected, parse_properties(machine.call(*SHOW_UNIT_TYPE, *expected)), strict=True)
    assert {unit: is_awaited(unit, properties) for unit, properties in shown} == expected
    assert all(row.is_killed or row.is_awaited for row in ROWS.values())


def test_check_refuses_the_types_without_unit_files(tmp_path):
    for unit, has_file in NOT_STARTED.items():
        if has_file:
            (tmp_path / unit).touch()
        assert bool(unit_problem(unit, UnitDirectories([str(tmp_path)]))) != has_file


def test_dead_main_process_is_not_restarted_and_its_login_session_ends_with_the_stop(machine):
    names = ["su", "pam", *(f"restart-{when}" for when in RESTARTS)]
    units = [unit_of(name) for name in names]
    start(machine, names)

    def show(key):
        return machine.call("systemctl", "show", "--value", f"--property={key}", *units).split()

    assert set(show("Restart")) == {"no"}
    machine.call("kill", "-KILL", *show("MainPID"))
    machine.wait(lambda: set(show("ActiveState")) == {"failed"}, "all units have failed")
    assert working(machine) == {"su", "pam"}
    stop(machine, names)
    assert_released(machine)
