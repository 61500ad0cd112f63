"""One virtual machine of the lab, and what a test can do to it."""

from __future__ import annotations

import io
import shlex
import signal
import subprocess
import tarfile
import threading
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path, PurePosixPath

from tests.harness.wait import wait_until
from tests.vm.cache import call
from tests.vm.channels import Channels, GuestDown
from tests.vm.image import Image
from tests.vm.switch import SUBNETS, Switch

TIMEOUT = 300.0
"""The default timeout of a boot, a command or a wait, in seconds. Emulation on a busy host is very slow."""
POLL = 2.0
"""The interval at which to poll a guest, in seconds. Each command takes CPU time from what is tested."""
CANNOT_RUN = (126, 127)
"""The shell's exit statuses for a command that is not executable or does not exist."""

DATA_DISK = "/dev/vdb"
"""Each guest has an empty disk of its own."""
SHARED_DISK = "/dev/vdc"
"""All guests share one empty disk."""
DATA_DISK_SIZE = "256M"
MEMORY = "1024M"

KERNEL_OPTIONS = (
    "console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check tsc=reliable nosoftlockup audit=0"
    " norandmaps apparmor=0 selinux=0 init_on_alloc=0 net.ifnames=0 panic=-1 systemd.show_status=0"
    " systemd.setenv=SYSTEMD_BUS_TIMEOUT=300 systemd.default_timeout_start_sec=600"
)


class Guest:
    """A Debian machine with systemd and aisexec's package. No cluster service is enabled or configured.

    `name` is alpha, beta or gamma, and `number` 1, 2 or 3. `addresses` are those of eth0 and eth1, and
    `address` is the first. `resets` counts the resets by a watchdog or a reboot.
    """

    def __init__(self, name: str, number: int, image: Image, switch: Switch, directory: Path) -> None:
        self.name = name
        self.number = number
        self.addresses = [f"{subnet}.{number}" for subnet in SUBNETS]
        self.address = self.addresses[0]
        self.resets = 0
        self._image = image
        self._switch = switch
        self._directory = directory
        self._log = directory / f"{name}.log"
        self._qemu: subprocess.Popen[bytes] | None = None
        self._channels: Channels | None = None
        self._power = threading.Lock()
        self._log.touch()
        # qemu keeps the allocation of new clusters in memory until the guest flushes. With clusters of one
        # block, a power cut therefore loses every unflushed first write to a block.
        create = ("qemu-img", "create", "-q", "-f", "qcow2", "-o", "cluster_size=4096")
        call(*create, "-F", "raw", "-b", image.disk, directory / f"{name}.root")
        call(*create, directory / f"{name}.data", DATA_DISK_SIZE)
        switch.add_ports(number)

    def __repr__(self) -> str:
        return self.name

    def call(self, script: str, timeout: float = TIMEOUT, stdin: bytes = b"") -> tuple[int, str]:
        """Run a script with `sh -eu` as root, and return its exit status and output. It needs no network.

        Raise GuestDown if the guest is not up, or goes down meanwhile. Several threads may call at once.
        """
        if self._channels is None:
            raise GuestDown(f"{self} is off: {script}")
        return self._channels.call(script, stdin, timeout)

    def run(self, script: str, timeout: float = TIMEOUT, stdin: bytes = b"") -> str:
        """Run a script like `call`, assert that it succeeds, and return its output."""
        self.note(f"run: {script}")
        status, output = self.call(script, timeout, stdin)
        assert status == 0, f"exit status {status} on {self}: {script}\n{output}"
        return output

    def wait_for(
        self, script: str, timeout: float = TIMEOUT, is_final: Callable[[str], object] = lambda output: False
    ) -> str:
        """Repeat a script until it succeeds, and return its output.

        Fail at once if the shell cannot run a command, or if `is_final` is true for a failure's output.
        """
        self.note(f"wait for: {script}")
        output = ""

        def succeeds() -> bool:
            nonlocal output
            status, output = self.call(script, timeout)
            is_hopeless = status and (status in CANNOT_RUN or is_final(output))
            assert not is_hopeless, f"exit status {status} on {self}: {script}\n{output}"
            return status == 0

        wait_until(succeeds, timeout, lambda: f"on {self}: {script}\n{output}", POLL)
        return output

    def write(self, path: str, content: str | bytes, mode: int = 0o644) -> None:
        """Write a file and its missing folders, and flush them to the disk."""
        data = content.encode() if isinstance(content, str) else content
        quoted = shlex.quote(path)
        self.run(f"install -D -m {mode:o} /dev/stdin {quoted}; sync -f {quoted}", stdin=data)

    def copy(self, source: Path, path: str) -> None:
        """Copy a file or folder of the host to the absolute `path`, and flush it to the disk."""
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            name = str(PurePosixPath(path).relative_to("/"))
            tar.add(source, name, filter=lambda each: None if "__pycache__" in each.name else each)
        self.unpack(archive.getvalue())

    def unpack(self, archive: bytes) -> None:
        """Unpack a tar archive in the root folder, and flush it to the disk."""
        self.run("tar -x --no-same-owner --keep-directory-symlink -m -C /; sync -f /", stdin=archive)

    def log(self) -> str:
        """Return the journal and the kernel's messages of all boots. The host has them, so this is free."""
        return self._log.read_text()

    def note(self, line: str) -> None:
        """Add a line of the test's own to the log."""
        self._record(f"lab: {line}")

    @property
    def is_on(self) -> bool:
        """True while the guest has power."""
        return self._qemu is not None and self._qemu.poll() is None

    @property
    def is_up(self) -> bool:
        """True from the end of a boot until the next reset or power cut."""
        return self._channels is not None and self._channels.boot is not None

    def power_on(self) -> None:
        """Switch the guest on, unless it is on. Use `wait_up` before running a command."""
        with self._power:
            if self.is_on:
                return
            self.note("power on")
            self._channels = Channels(self._record, self._on_reset)
            descriptors = {name: each.fileno() for name, each in self._channels.far_ends.items()}
            self._qemu = self._switch.spawn(self._arguments(descriptors), self._log, [*descriptors.values()])
            self._channels.start()

    def wait_up(self, timeout: float = TIMEOUT) -> None:
        """Wait until the guest has booted and runs commands."""
        wait_until(lambda: self.is_up or not self.is_on, timeout, f"{self} boots", 0.2)
        assert self.is_up, f"{self} is off:\n{self.log()[-2000:]}"

    def cut_power(self) -> None:
        """Switch the guest off at once. It loses what it has not flushed: see tests/vm/README.md."""
        with self._power:
            if self._qemu is None or self._channels is None:
                return
            self._qemu.kill()
            self._qemu.wait()
            self._channels.join()
            self._qemu = self._channels = None
            self.note("power cut")

    def reboot(self, timeout: float = TIMEOUT) -> None:
        """Reboot cleanly through systemd, and return at the reset. Use `wait_up` afterwards."""
        self.reset_by(lambda: self.run("systemctl reboot --no-block"), timeout)

    def reset_by(self, cause: Callable[[], object], timeout: float = TIMEOUT) -> None:
        """Call `cause`, and wait until the guest is reset, as by a watchdog. It then boots again.

        `modprobe softdog` provides a software watchdog, and `modprobe i6300esb` an emulated hardware one.
        """
        before = self.resets
        try:
            cause()
        except GuestDown:
            self.note("the guest went down before the command returned")
        wait_until(lambda: self.resets > before, timeout, f"{self} is reset", 0.2)

    def pause(self) -> None:
        """Freeze the whole machine, with its watchdogs. Its clocks jump forward when it resumes."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Let a paused guest continue."""
        self._signal(signal.SIGCONT)

    def cut_cable(self, link: int = 0) -> None:
        """Disconnect eth0 or eth1 at the switch. The interface keeps its carrier."""
        self.note(f"cable of eth{link} cut")
        self._switch.disconnect(self.number, link)

    def plug_in(self, link: int = 0) -> None:
        """Undo `cut_cable`."""
        self.note(f"cable of eth{link} plugged in")
        self._switch.connect(self.number, link)

    def _signal(self, number: signal.Signals) -> None:
        assert self._qemu is not None, f"{self} is off"
        self.note(number.name)
        self._qemu.send_signal(number)

    def _on_reset(self) -> None:
        self.resets += 1

    def _record(self, line: str) -> None:
        with self._log.open("a") as log:
            log.write(f"{datetime.now().isoformat(timespec='milliseconds')} {line}\n")

    def _arguments(self, descriptors: dict[str, int]) -> Sequence[str]:
        variables = f"systemd.setenv=LAB_NUMBER={self.number} systemd.setenv=LAB_MTU={self._switch.mtu}"
        options = [
            *(("-accel", "tcg"), ("-cpu", "qemu64"), ("-m", MEMORY), ("-display", "none")),
            *(("-kernel", self._image.kernel), ("-initrd", self._image.initramfs)),
            ("-append", f"{KERNEL_OPTIONS} systemd.hostname={self.name} {variables}"),
            *(("-chardev", f"socket,id={name},fd={number}") for name, number in descriptors.items()),
            *(("-mon", "monitor,mode=control"), ("-serial", "chardev:kernel")),
            *(("-device", "virtio-serial-pci"), ("-device", "virtconsole,chardev=journal")),
            ("-device", "virtserialport,chardev=agent,nr=1"),
            *(("-device", "virtio-rng-pci"), ("-device", "i6300esb")),
        ]
        disks = {
            "root": f"{self._directory / self.name}.root,format=qcow2",
            "data": f"{self._directory / self.name}.data,format=qcow2",
            "shared": f"{self._directory / 'shared'},format=raw,file.locking=off",
        }
        for name, file in disks.items():
            # With cache=unsafe a flush still reaches the host's page cache, which no test takes away.
            options.append(("-drive", f"if=none,id={name},cache=unsafe,file={file}"))
            sharing = "on" if name == "shared" else "off"
            options.append(("-device", f"virtio-blk-pci,drive={name},serial={name},share-rw={sharing}"))
        for link in range(len(SUBNETS)):
            port = self._switch.port(self.number, link)
            options.append(("-netdev", f"tap,id=link{link},ifname={port},script=no,downscript=no"))
            address = f"52:54:00:00:0{link}:0{self.number}"
            options.append(("-device", f"virtio-net-pci,netdev=link{link},mac={address},romfile="))
        return ["qemu-system-x86_64", "-nodefaults", *(str(word) for option in options for word in option)]


class Tail:
    """What a guest logs from now on."""

    def __init__(self, guest: Guest) -> None:
        self._guest = guest
        self._start = len(guest.log())

    def __str__(self) -> str:
        return self._guest.log()[self._start :]

    def time_of(self, text: str) -> str:
        """Return the host's time of the first line with that text, in a form that can be compared."""
        lines = [line for line in str(self).splitlines() if text in line]
        assert lines, f"{self._guest} has not logged {text!r}"
        return lines[0].split()[0]

    def assert_order(self, *texts: str) -> None:
        times = [self.time_of(text) for text in texts]
        assert times == sorted(times), list(zip(times, texts, strict=True))
