"""The daemon and the packages refuse a real guard of release 1.4.0, and leave it and its program alone."""

import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.host import guard_files
from aisexec.host.daemon import DaemonError
from aisexec.host.guard_files import name_of, record_of
from aisexec.host.outdated_guard import refuse_outdated_guard
from aisexec.version import VERSION
from aisexec_guard import protocol
from aisexec_guard.codec import decode_report, encode
from aisexec_guard.launch import START, launch
from tests.harness.node import ROOT
from tests.harness.released import BUILD_TIMEOUT, REFUSED, extract_old_guard, released
from tests.harness.shared.unit.host_programs import Service
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, soon

pytestmark = pytest.mark.tier("ci")

PRE = (ROOT / "rpm/aisexec.spec").read_text().partition("\n%pre\n")[2].partition("\n%post\n")[0]
SCRIPTS = {
    "deb": ((ROOT / "debian/aisexec.preinst").read_text(), "upgrade"),
    "rpm": (PRE.replace("%{home}", "/usr/lib/aisexec").replace("%%", "%"), "2"),
}


class Installation:
    """A guard that runs one program, and whose interpreter is in a directory of its own."""

    def __init__(self, home, *release):
        self.home = home
        (python := home / "bin/python").parent.mkdir()
        python.symlink_to(os.path.realpath(sys.executable))
        start = START.format(path=[str(home)], package="aisexec_guard", module="main")
        self.socket, other = socket.socketpair()
        self.socket.settimeout(TIMEOUT)
        self.lines = self.socket.makefile("rb")
        arguments = str(other.fileno()), name_of(home), record_of(home), *release
        with other:
            argv = [python, "-I", "-S", "-B", "-c", start, *arguments]
            self.process = subprocess.Popen(argv, pass_fds=[other.fileno()], start_new_session=True)

    def start_program(self):
        self.expect(protocol.Clean)
        self.socket.sendall(encode(protocol.Heard()) + encode(protocol.Lease(soon(600))))
        self.socket.sendall(encode(protocol.Start(1, "a", ["sleep", "600"], {}, [])))
        assert not self.expect(protocol.Started).problem

    def expect(self, kind):
        while not isinstance(report := decode_report(self.lines.readline()), kind):
            assert isinstance(report, protocol.Alive | protocol.Notice)
        return report

    def assert_undisturbed(self):
        """A new connection would have closed this one, and the program's end would come before the reply."""
        self.socket.sendall(encode(protocol.Start(2, "b", ["sleep", "600"], {}, [])))
        assert not self.expect(protocol.Started).problem

    def upgrade(self, package):
        script, argument = SCRIPTS[package]
        for name in ("aisctl", "corosync-cmapctl"):
            (self.home / "bin" / name).symlink_to("/bin/false")
        script = script.replace("/usr/lib/aisexec", str(self.home)).replace(" /etc/", f" {self.home}/etc/")
        env = {"PATH": f"{self.home}/bin:{os.defpath}"}
        command = ["/bin/sh", "-c", script, "pre", argument]
        return subprocess.run(command, env=env, input="", capture_output=True, text=True, check=False)


@pytest.fixture
def guard(request, tmp_path, monkeypatch):
    monkeypatch.setattr(guard_files, "RUNTIME_DIRECTORY", str(tmp_path))
    if request.param == "old":
        extract_old_guard(tmp_path)
        installation = Installation(tmp_path)
    else:
        (tmp_path / "aisexec_guard").symlink_to(Path(protocol.__file__).resolve().parent)
        installation = Installation(tmp_path, VERSION)
    with installation.socket, installation.lines:
        installation.start_program()
        yield installation
    installation.process.wait(TIMEOUT)


@pytest.mark.parametrize("guard", ["old"], indirect=True)
def test_daemon_refuses_an_old_guard_until_the_advice_is_followed(guard):
    with pytest.raises(DaemonError, match=r"release 1\.5\.0 or earlier") as refusal:
        refuse_outdated_guard(guard.home)
    guard.assert_undisturbed()
    pid = int(re.search(r"'kill (\d+)'", refusal.value.text)[1])
    assert os.getsid(pid) == guard.process.pid
    os.kill(pid, signal.SIGTERM)
    wait_until(lambda: guard.process.poll() == 0, TIMEOUT, "the guard has stopped its program")
    refuse_outdated_guard(guard.home)


@pytest.mark.parametrize("package", SCRIPTS)
@pytest.mark.parametrize("guard", ["old"], indirect=True)
def test_package_refuses_an_old_guard(guard, package):
    done = guard.upgrade(package)
    assert done.returncode == 1
    assert "systemctl stop corosync" in done.stderr
    guard.assert_undisturbed()


@pytest.mark.parametrize("package", SCRIPTS)
@pytest.mark.parametrize("guard", ["new"], indirect=True)
def test_guard_that_upgrades_itself_is_accepted(guard, package):
    refuse_outdated_guard(guard.home)
    done = guard.upgrade(package)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.timeout(BUILD_TIMEOUT + 60)
def test_guard_of_1_13_0_is_asked_for_the_causes(tmp_path, monkeypatch):
    (tmp_path / "aisexec_guard").symlink_to(released(REFUSED) / "guard")

    def launch_previous(*arguments):
        return [word.replace("[:0] = [", f"[:0] = ['{tmp_path}', ") for word in launch(*arguments)]

    monkeypatch.setattr("aisexec.host.programs.launch", launch_previous)
    service = Service(tmp_path)
    service.programs.add_address(1, "a", "192.0.2.1/24", "no-such-device")
    reply = service.next()
    service.programs.close()
    assert reply.lacks_device
