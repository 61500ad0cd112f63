"""A guard on the fake kernel and a guard on the real one, behind one interface for the scripts of both.

Both machines have the programs in `PROGRAMS`. A process is known by the name that its command line gives it.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import uuid
from contextlib import closing, contextmanager, suppress
from importlib.util import find_spec
from math import inf
from pathlib import Path
from typing import NamedTuple

from aisexec_guard.kernel.drop_ins import UNIT_VARIABLE
from aisexec_guard.kernel.mount_copies import mount_table
from aisexec_guard.protocol import Clean, Heard, Lease, Stop, Stopped
from aisexec_tools.sim.guard.processes import Process
from tests.drop_in.debian import DebianMachine
from tests.harness.disk import is_free
from tests.harness.process import state
from tests.harness.sandbox import Sandbox, inner_pid
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, soon
from tests.unit.guard.machine import SandboxedGuard
from tests.unit.guard.virtual import VirtualGuardClient

NAMES, WORKLOADS, BROKEN, RECORD = "/run/names", "/run/workloads", "/run/broken", "/run/record.json"
NEVER = 3600.0
"""A timeout or lease that outlasts every script."""


def _stubborn(process):
    process.stop_time = inf


def _leave(process):
    process.fork(process.argv[1])
    process.exit(int(process.argv[2]))


def _stop_workload(process):
    if BROKEN in process.machine.workloads:
        process.exit(5, "cannot")
    else:
        process.machine.stop_workload(process.argv[1])
        process.exit()


def _start_workload(process):
    process.machine.start_workload(process.argv[1], process.component)
    process.exit()


def _leaves(how):
    """Return a program that leaves a process NAME behind, and then exits with STATUS."""
    return f'{how} >&- 2>&- &\nuntil [ -e {NAMES}/$1 ]; do sleep 0.01; done\nexit "$2"', _leave


PROGRAMS = {
    "finish": ('echo "$2" >&2; exit "$1"', lambda one: one.exit(int(one.argv[1]), one.argv[2])),
    "serve": (f'ln -sf /bin/sleep {NAMES}/$1; exec {NAMES}/$1 1000', lambda one: None),
    "stubborn": ("trap '' TERM; exec serve $1", _stubborn),
    "family": ("serve $2 & exec serve $1", lambda one: one.fork(one.argv[2])),
    "background": _leaves("serve $1"),
    "new-session": _leaves("setsid serve $1"),
    "double-fork": _leaves("setsid env -i PATH=$PATH sh -c '(serve $0 &)' $1"),
    "start-workload": (f"touch {WORKLOADS}/$1", _start_workload),
    "stop-workload": (f"[ -e {BROKEN} ] && echo cannot && exit 5; rm -f {WORKLOADS}/$1", _stop_workload),
}  # fmt: skip
"""Each program as a shell script, and for the fake kernel. The first argument of most is a NAME."""

UNITS = {
    "plain": "ExecStart=/usr/bin/serve %n",
    "stubborn": "ExecStart=/usr/bin/stubborn %n\nRestart=always\nTimeoutStopSec=3600",
    "without processes": (
        "Type=oneshot\nRemainAfterExit=yes\n"
        "ExecStart=/usr/bin/start-workload %n\nExecStop=/usr/bin/stop-workload %n"
    ),
}
"""The [Service] section of each kind of unit. Its process or workload has the unit's name."""


class State(NamedTuple):
    """What an observer of the machine sees. Each tuple is sorted."""

    processes: tuple[str, ...] = ()
    frozen: tuple[str, ...] = ()
    workloads: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    mounts: tuple[str, ...] = ()
    """The mount points, each relative to `place`, which itself is "."."""
    is_disk_busy: bool = False


class Scripted:
    """What a script does in the same way on both kernels."""

    place, other = "/srv/aisexec-test/place", "/srv/aisexec-test/other"

    def has(self, **members):
        """Assert that the machine has exactly these things now."""
        assert (seen := self.state()) == _state(members), (seen, self.guard.notices)

    def gets(self, **members):
        """Wait until the machine has exactly these things."""
        self.wait(lambda: self.state() == _state(members), lambda: f"{members}, but it has {self.state()}")

    def expire(self):
        self.guard.send(Lease(self.soon(0)))

    def expect_clean(self, reason="the lease expired"):
        """Wait until the guard has stopped everything, and give it a new lease."""
        assert self.guard.expect(Clean) == Clean(reason)
        self.guard.send(Heard())
        self.guard.send(Lease(self.soon(NEVER)))

    def sleep(self, seconds):
        until = self.soon(seconds)
        self.wait(lambda: self.soon(0) >= until, "the time has passed")

    def assert_silent(self):
        """Assert that the guard has sent no report that the script has not read."""
        assert self.guard.call(Stop, "nothing", NEVER, answer=Stopped).problem == ""
        assert not [text for text in self.guard.notices if "cannot handle" in text or "carry out" in text]

    def _relative(self, directories):
        inside = (one for one in directories if f"{one}/".startswith(f"{self.place}/"))
        return [os.path.relpath(one, self.place) for one in inside]


def _state(members):
    return State(**{key: tuple(sorted(one)) if type(one) is list else one for key, one in members.items()})


class OnFakeKernel(Scripted):
    disk = "/dev/loop9"

    def __init__(self):
        self.guard = VirtualGuardClient()
        self.kernel, self._users = self.guard.kernel, []
        self.kernel.programs |= {name: program for name, (_, program) in PROGRAMS.items()}
        self.soon, self.sleep = self.guard.soon, self.guard.sleep

    def wait(self, condition, what):
        assert self.guard.wait(condition, TIMEOUT), what if isinstance(what, str) else what()

    def _processes(self):
        units = (one for unit in self.kernel.systemd.units.values() for one in unit.group.processes)
        everything = (*self.kernel.processes, *units, *self._users)
        named = (one for one in everything if not one.argv or one.argv[0] in ("serve", "stubborn", "family"))
        return {one.argv[1] if one.argv else one.name: one for one in named if one.is_alive}

    def state(self):
        kernel, processes = self.kernel, self._processes()
        held = filter(kernel.holds, kernel.systemd.units.values())
        units = [unit.name for unit in held if not unit.triggers]
        return _state({
            "processes": list(processes),
            "frozen": [name for name, one in processes.items() if one.is_stopped],
            "workloads": [name for name in (*kernel.workloads, *units) if name != BROKEN],
            "addresses": [address.partition("/")[0] for _, address in kernel.network.addresses],
            "mounts": self._relative(one.directory for one in kernel.mounts.table),
            "is_disk_busy": kernel.mounts.disk_number(self.disk) in kernel.mounts.systems,
        })  # fmt: skip

    def crash(self):
        self.guard.kill()

    def restart(self):
        self.guard = VirtualGuardClient(after=self.guard)

    def kill(self, name):
        self._processes()[name].kill()

    def suspend(self, name):
        self._processes()[name].freeze()

    def set_broken(self, *, is_broken):
        if is_broken:
            self.kernel.start_workload(BROKEN, "")
        else:
            self.kernel.stop_workload(BROKEN)

    def add_own_address(self, address):
        self.kernel.network.add_own(address)

    def add_neighbours_address(self, address):
        self.kernel.network.neighbours.add(address)

    def delete_address(self, address):
        self.kernel.network.delete(address)

    def mount(self, source, directory, *, is_bind=False):
        self.kernel.mounts.mount(source, directory, is_bind=is_bind)

    def unmount(self, directory, *, is_lazy=False):
        assert self.kernel.mounts.unmount(self.kernel.mounts.at(directory), is_lazy=is_lazy)

    def rbind(self, source, directory):
        self.kernel.mounts.rbind(source, directory)

    def stop_propagation(self, directory):
        self.kernel.mounts.make_private(self.kernel.mounts.at(directory))

    def mount_points(self):
        return {entry.directory for entry in self.kernel.mounts.table}

    def _user(self, name):
        self._users.append(Process(self.kernel, name))
        return self._users[-1]

    def use(self, directory, name):
        self.kernel.mounts.use(self.kernel.mounts.at(directory), self._user(name))
        return name

    def copy_namespace(self, name):
        process = self._user(name)
        for mount in [one for one in self.kernel.mounts.mounts if one.is_attached]:
            self.kernel.mounts.copy_into_namespace(mount, process)
        return name

    def install_unit(self, name, kind):
        unit = self.kernel.systemd.unit(name)
        unit.has_processes = kind != "without processes"
        unit.restarts, unit.stop_time = (True, inf) if kind == "stubborn" else (False, 0.0)

    def install_socket(self, name, service):
        self.kernel.systemd.unit(name).triggers = service

    def connect(self, name):
        self.kernel.systemd.fire(name)

    def remove_unit(self, name):
        self.kernel.systemd.missing.add(name)

    def start_unit(self, name):
        self.kernel.systemd.start(name)

    @contextmanager
    def stalled_systemd(self):
        self.kernel.systemd.stall(NEVER)
        yield
        self.kernel.systemd.stall(0)


class OnRealKernel(Scripted):
    """A machine whose processes are those of one pid namespace, and whose commands begin with `enter`."""

    soon = staticmethod(soon)

    def _begin(self, cleanup):
        """Install the programs, and start the guard."""
        for directory in (NAMES, WORKLOADS):
            self.path(directory).mkdir()
        for name, (script, _) in PROGRAMS.items():
            self.path(f"/usr/bin/{name}").write_text(f"#!/bin/sh\n{script}\n")
            self.path(f"/usr/bin/{name}").chmod(0o755)
        self._name = f"test-{uuid.uuid4()}"
        self.restart()
        cleanup.callback(lambda: self.guard.close())

    def restart(self):
        self.guard = SandboxedGuard(self._name, Path(RECORD), self.enter)
        self.guard.record = self.path(RECORD)  # the client finds the guard's socket beside it

    def wait(self, condition, what):
        wait_until(condition, TIMEOUT, what)

    def call(self, *command):
        done = subprocess.run([*self.enter, *command], capture_output=True, text=True, timeout=TIMEOUT)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _processes(self):
        namespace, found = os.readlink(f"/proc/{self.init}/ns/pid"), {}
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/pid") == namespace:
                    program = Path(f"/proc/{pid}/cmdline").read_text().partition("\0")[0]
                    if program.startswith(NAMES):
                        found[Path(program).name] = int(pid)
        return found

    def _seen(self):
        processes = self._processes()
        return {
            "processes": list(processes),
            "frozen": [name for name, pid in processes.items() if _is_stopped(pid)],
            "workloads": os.listdir(self.path(WORKLOADS)),
        }

    def state(self):
        return _state(self._seen())

    def crash(self):
        self.guard.kill()

    def kill(self, name):
        os.kill(self._processes()[name], signal.SIGKILL)

    def suspend(self, name):
        os.kill(self._processes()[name], signal.SIGSTOP)

    def set_broken(self, *, is_broken):
        (self.path(BROKEN).touch if is_broken else self.path(BROKEN).unlink)()


def _is_stopped(pid):
    with suppress(OSError):
        return state(pid) == "T"
    return False


class InSandbox(OnRealKernel):
    """A sandbox with a loop device, on the first of two hosts of a network."""

    def __init__(self, directory, disk, network, cleanup, *, has_cgroups):
        self._host, self._neighbour = network.hosts.values()
        self._cleanup, self._users, self._own = cleanup, [], self._addresses()
        cleanup.callback(lambda: [process.wait(TIMEOUT) for process in self._users])
        devices = filter(os.path.exists, [disk, "/dev/fuse", "/dev/loop-control"])
        sandbox = cleanup.enter_context(closing(Sandbox(directory, devices)))
        self.disk, self.path, self.init = disk, sandbox.path, sandbox.init
        self.enter = self._host.enter(sandbox.enter)
        for one in (self.place, self.other):
            self.path(one).mkdir(parents=True)
        if has_cgroups:
            self.call("mount", "-t", "cgroup2", "none", "/sys/fs/cgroup")
        self._begin(cleanup)
        assert has_cgroups != any("Cannot create cgroups" in text for text in self.guard.notices)

    def _addresses(self):
        (link,) = json.loads(self._host.ip("-j", "address", "show", "eth0"))
        return {one["local"] for one in link["addr_info"] if one["scope"] == "global"}

    def state(self):
        return _state({
            **self._seen(),
            "addresses": list(self._addresses() - self._own),
            "mounts": self._relative(one.directory for one in mount_table(self.init)),
            "is_disk_busy": not is_free(self.disk),
        })  # fmt: skip

    def _add_address(self, host, address):
        host.ip("address", "add", address, "dev", "eth0", *(["nodad"] if ":" in address else []))
        self._cleanup.callback(host.ip, "address", "delete", address, "dev", "eth0")

    def add_own_address(self, address):
        self._add_address(self._host, address)

    def add_neighbours_address(self, address):
        self._add_address(self._neighbour, address)

    def delete_address(self, address):
        length = 128 if ":" in address else 32
        self._host.ip("address", "delete", f"{address.partition('/')[0]}/{length}", "dev", "eth0")

    def mount(self, source, directory, *, is_bind=False):
        how = ["--bind"] if is_bind else ["-t", "tmpfs"] if source == "tmpfs" else []
        self.call("mkdir", "-p", directory)
        self.call("mount", *how, source, directory)

    def unmount(self, directory, *, is_lazy=False):
        self.call("umount", *(["--lazy"] if is_lazy else []), directory)

    def rbind(self, source, directory):
        """The sandbox's mounts begin as private ones, so the new peer groups do not reach this machine."""
        self.call("mkdir", "-p", directory)
        self.call("mount", "--make-rshared", source)
        self.call("mount", "--rbind", source, directory)

    def stop_propagation(self, directory):
        self.call("mount", "--make-rslave", directory)

    def mount_points(self):
        return {entry.directory for entry in mount_table(self.init)}

    def _user(self, name, *command):
        """Start a bystander, and return the words by which the guard names it."""
        self._users.append(subprocess.Popen([*self.enter, *command, "serve", name]))
        self.wait(lambda: name in self._processes(), f"{name} runs")
        return f"{name} (process {inner_pid(self._processes()[name])})"

    def use(self, directory, name):
        return self._user(name, "env", f"--chdir={directory}")

    def copy_namespace(self, name):
        return self._user(name, "unshare", "--mount")


class InContainer(OnRealKernel):
    """A Debian container with systemd, whose own Python runs a copy of the guard."""

    RELEASE, PYTHON = "12", (3, 11)

    def __init__(self, directory, host, cleanup):
        machine = DebianMachine("node1", host, directory / "root", self.RELEASE)
        cleanup.callback(machine.close)
        machine.boot()
        machine.run("systemctl stop pacemaker corosync")
        self.path, self.init = machine.path, machine.init
        namespaces = ("--mount", "--pid", "--net", "--cgroup", "--root", "--wd")
        self.enter = ("nsenter", f"--target={self.init}", *namespaces, "env", f"{UNIT_VARIABLE}=test.service")
        for package in ("aisexec_guard", "jeepney"):
            (source,) = find_spec(package).submodule_search_locations
            shutil.copytree(source, self.path(source))
        self.path(sys.executable).parent.mkdir(parents=True, exist_ok=True)
        self.call("ln", "-sf", "/usr/bin/python3.11", sys.executable)
        self._begin(cleanup)

    def install_unit(self, name, kind):
        text = f"[Unit]\nStartLimitIntervalSec=0\n[Service]\n{UNITS[kind]}\n"
        self.path(f"/etc/systemd/system/{name}").write_text(text)

    def install_socket(self, name, service):
        line = "Accept=yes" if "@." in service else f"Service={service}"
        self.path(f"/etc/systemd/system/{name}").write_text(f"[Socket]\nListenStream=/run/%n\n{line}\n")

    def connect(self, name):
        """Connect from inside, because systemd needs the client's pid to give an instance a new name."""
        script = "import sys, _socket; _socket.socket(_socket.AF_UNIX).connect_ex(sys.argv[1])"
        self.call("python3", "-IS", "-c", script, f"/run/{name}")

    def remove_unit(self, name):
        self.path(f"/etc/systemd/system/{name}").unlink(missing_ok=True)

    def start_unit(self, name):
        self.call("systemctl", "start", name)

    @contextmanager
    def stalled_systemd(self):
        os.kill(self.init, signal.SIGSTOP)
        try:
            self.wait(lambda: _is_stopped(self.init), "systemd has stopped")
            yield
        finally:
            os.kill(self.init, signal.SIGCONT)
