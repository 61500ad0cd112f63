"""A sandbox with a disk and a real guard, which stands for a machine and survives its guards."""

import os
import signal
import subprocess
import uuid
from pathlib import Path

from aisexec_guard.protocol import Busy, Clean, Lease, Mount, Mounted, StopPlan, Unmount
from tests.harness.sandbox import Sandbox, inner_pid, only_child
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive, soon


class SandboxedGuard(GuardClient):
    """`self.process` is nsenter, whose child is the guard's parent."""

    @property
    def parent(self):
        return only_child(self.process.pid)

    @property
    def pid(self):
        return only_child(self.parent)

    def kill(self):
        guard, parent = self.pid, self.parent
        os.kill(guard, signal.SIGSTOP)
        os.kill(parent, signal.SIGKILL)
        os.kill(guard, signal.SIGKILL)
        self.close()


class Bystander:
    """A process in the sandbox that the guard has not started."""

    def __init__(self, process):
        wait_until(lambda: only_child(process.pid), TIMEOUT, "it runs")
        self.wait, self.pid = process.wait, only_child(process.pid)
        wait_until(lambda: Path(f"/proc/{self.pid}/comm").read_text() == "sleep\n", TIMEOUT, "it sleeps")
        self.name = f"sleep (process {inner_pid(self.pid)})"

    @property
    def is_alive(self):
        return alive(self.pid)

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)
        self.wait(TIMEOUT)


class Machine:
    def __init__(self, directory, disk):
        self.disk, self.record, self.place = disk, directory / "record.json", directory / "place"
        self.sandbox = Sandbox(directory, [disk, *filter(os.path.exists, ["/dev/fuse"])])
        self.path, self.enter = self.sandbox.path, self.sandbox.enter
        self.path(self.place).mkdir()
        self.name, self._others = f"test-{uuid.uuid4()}", []
        self.guard = self.start()

    def start(self, *prefix):
        return SandboxedGuard(self.name, self.record, (*self.enter, *prefix))

    def close(self):
        self.sandbox.close()
        self.guard.close()
        for process in self._others:
            process.wait(TIMEOUT)

    def call(self, *command):
        subprocess.run([*self.enter, *command], check=True, timeout=TIMEOUT)

    def sleeper(self, *command):
        """Start a process outside the guard's control that ends in `sleep`, and wait until it sleeps."""
        self._others.append(subprocess.Popen([*self.enter, *command]))
        return Bystander(self._others[-1])

    def shell_in(self, directory):
        """Start a process outside the guard's control that keeps `directory` busy."""
        return self.sleeper("sh", "-c", 'cd "$0" && exec sleep 1000', directory)

    def mounted(self):
        """Return the mount points at or below the test directory."""
        lines = Path(f"/proc/{self.sandbox.init}/mountinfo").read_bytes().decode().split("\n")[:-1]
        return [name for name in (line.split(" ")[4] for line in lines) if name.startswith(str(self.place))]

    def mount(self, device="", directory="", kind="", options="", stop_timeout=TIMEOUT):
        how = str(directory or self.place), kind, options
        self.guard.send(StopPlan("disk", "files", 1, [], stop_timeout))
        return self.guard.call(Mount, "disk", device or self.disk, *how, TIMEOUT, answer=Mounted).problem

    def unmount(self, timeout=TIMEOUT):
        self.guard.request(Unmount, "disk", str(self.place), timeout)
        return self.unmounted()

    def unmounted(self):
        while isinstance(report := self.guard.expect(Busy | Mounted), Busy):
            pass
        return report.problem

    def expire(self, answer=Clean):
        self.guard.send(Lease(soon(0)))
        return self.guard.expect(answer)
