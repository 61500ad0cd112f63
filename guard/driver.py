"""Runs the guard's core on this machine: it feeds the core events, and has its effects carried out."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Final

from aisexec_guard._linux import memfd_create
from aisexec_guard.core.effects import (
    AssignAddress,
    Effect,
    LookAtCgroup,
    ProbeAddress,
    Reexecute,
    Save,
    Send,
    Spawn,
    WithdrawAddress,
)
from aisexec_guard.core.events import (
    AddressProbed,
    AddressSeen,
    Connected,
    Event,
    MountReleased,
    MountResolved,
    MountsChanged,
    MountsSeen,
    Paused,
    ReexecuteFailed,
    Shutdown,
    Tick,
)
from aisexec_guard.core.guard import BEFORE_SAVE, Guard
from aisexec_guard.core.record import Json, member
from aisexec_guard.core.upgrade import CHECK_ARGUMENT
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.child import open_shim
from aisexec_guard.kernel.executives import Executives
from aisexec_guard.kernel.kernel import Kernel
from aisexec_guard.kernel.loop import Loop, now
from aisexec_guard.kernel.priority import copy_priority, lock_memory
from aisexec_guard.kernel.record_file import RecordFile
from aisexec_guard.kernel.systemd import has_systemd_exited
from aisexec_guard.launch import build
from aisexec_guard.protocol import Lease, Notice, ProbeMounts
from aisexec_guard.relocation import relocate

RESUME_ARGUMENT: Final = "--resume"
"""Precedes the descriptor of a file with the snapshot from which an upgraded guard continues."""
POLL_INTERVAL: Final = 1.0
"""Seconds between checks whether another guard is waiting to take over."""
SIGNALS: Final = (signal.SIGCHLD, signal.SIGTERM)
BATCHED_EFFECTS: Final = (ProbeAddress, AssignAddress, WithdrawAddress)
"""Consecutive effects of one of these types are carried out in one call, and share its netlink dumps."""
BATCHED_EVENTS: Final = (AddressProbed, AddressSeen)
"""Consecutive events of one of these types share one write of the record."""
BATCHED_EVENTS_MAX: Final = 128


class Driver:
    """Call `start` or `resume`, and then `run`."""

    def __init__(self, name: str, record: RecordFile, release: str, cgroup: str) -> None:
        self._name, self._record, self._cgroup = name, record, cgroup
        self._loop = loop = Loop()
        self._guard = Guard(release, build())
        self._events: deque[Event] = deque()
        self._executives = Executives(loop, record.path, self._post)
        is_kept, is_awaited = self._guard.is_kept, self._guard.is_awaited
        self._kernel = Kernel(loop, self._post, record, cgroup, self._spared, is_kept, is_awaited)
        self._handlers: dict[type, Callable[..., object]] = {
            **self._kernel.handlers,
            Send: lambda effect: self._executives.send(effect.report),
            Save: self._note_change,
            Spawn: self._spawn,
            Reexecute: self._reexecute,
        }
        self._resumed_at = loop.resumed_at
        self._is_saved = True
        self._has_changes = False
        """True if a Save is outstanding. It writes all resources, so consecutive events share one."""
        self._priority_from = 0
        """The executive whose priority the guard has taken."""
        loop.catch_signals(SIGNALS, self._on_signals)

    @classmethod
    def start(cls, name: str, path: Path, release: str, executive: socket.socket | None) -> Driver:
        """Wait until the previous guard has exited, and begin to release what it has left."""
        record = RecordFile(path)
        known = record.load()
        relocate(known)
        places = [place] if (place := member(known, "groups", str)) else cgroups.own_cgroup(name)
        driver = cls(name, record, release, next(filter(cgroups.create, places), ""))
        if executive is not None:
            driver._executives.listen()
            driver._executives.attach(executive)
            driver._kernel.drop_ins.refresh()
        if not driver._cgroup:
            driver._log("Cannot create cgroups; tracking service processes by their parents instead")
        driver._carry_out(driver._guard.start(known, now(), has_executive=executive is not None))
        return driver

    @classmethod
    def resume(cls, snapshot: Json) -> Driver:
        """Continue the guard that has executed this program."""
        relocate(snapshot)
        driver = cls._with_kernel(snapshot["kernel"])
        driver._carry_out(driver._guard.resume(snapshot, now()))
        return driver

    @classmethod
    def check(cls, snapshot: Json) -> None:
        """Read a snapshot as `resume` would, and raise its errors, without acting on the machine."""
        relocate(snapshot)
        Guard("").resume(snapshot, now())
        open_shim()
        if "kernel" in snapshot:  # a guard of release 1.6.0 sends only the core's part
            with socket.socket(socket.AF_UNIX) as placeholder:  # the real descriptors are the running guard's
                for descriptors in _descriptor_lists(snapshot):
                    descriptors[:] = [os.dup(placeholder.fileno()) if fd >= 0 else fd for fd in descriptors]
            cls._with_kernel(snapshot["kernel"])

    @classmethod
    def _with_kernel(cls, own: Json) -> Driver:
        """Restore the kernel layer. `check` relies on it to do nothing until the loop runs."""
        driver = cls(own["name"], RecordFile(Path(own["record"]), own["locks"]), "", own["cgroup"])
        driver._executives.resume(own["executives"])
        driver._kernel.jobs.resume(own["jobs"])
        driver._kernel.drop_ins.resume(own["drop_ins"])
        return driver

    def run(self) -> None:
        """Run until the guard is told to stop, or has no executive and nothing to keep for one."""
        guard = self._guard
        lock_memory()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)
        self._kernel.jobs.reap()
        self._check_for_successor()
        self._handle_events()
        while not guard.is_finished or self._kernel.drop_ins.is_pending:
            self._loop.run_once(guard.wake_at)
            self._handle_events()  # a renewal that is waiting comes before the lease's timer
            if now() >= guard.wake_at:
                self._post(Tick())
                self._handle_events()
        self._executives.close()
        cgroups.remove(self._cgroup)
        if not guard.record()["resources"] and not os.path.exists(self._cgroup):
            self._record.remove()

    def _post(self, event: Event) -> None:
        """Queue an event after any change of the mount table, so that the core never acts on an old one."""
        if isinstance(event, ProbeMounts):
            self._kernel.mounts.compare_table()
        if not isinstance(event, MountsChanged | MountsSeen | MountResolved | MountReleased):
            self._kernel.mounts.report_change()
        self._events.append(event)

    def _handle_events(self) -> None:
        while self._events:
            if self._resumed_at != self._loop.resumed_at:
                self._resumed_at = self._loop.resumed_at
                self._events.appendleft(Paused(self._resumed_at))
            event = self._events.popleft()
            if isinstance(event, Connected):
                self._executives.on_connected()
                self._kernel.drop_ins.refresh()
            self._carry_out(self._handle(event))
            if isinstance(event, Lease):
                self._on_lease()
        if self._has_changes:
            self._save()

    def _note_change(self, effect: Save) -> None:
        self._has_changes = True

    def _handle(self, event: Event) -> list[Effect]:
        """Give the core an event and the rest of its batch, and return their effects."""
        effects = self._guard.handle(event, now())
        for _ in range(BATCHED_EVENTS_MAX - 1 if isinstance(event, BATCHED_EVENTS) else 0):
            if not self._events or type(self._events[0]) is not type(event):
                break
            effects += self._guard.handle(self._events.popleft(), now())
        # The first Save already writes the state after the last event.
        for position in [at for at, effect in enumerate(effects) if isinstance(effect, Save)][:0:-1]:
            del effects[position]
        return effects

    def _carry_out(self, effects: list[Effect]) -> None:
        for kind, alike in groupby(effects, type):
            if self._has_changes and kind not in (Save, LookAtCgroup, *BEFORE_SAVE):
                self._save()
            for batch in [list(alike)] if kind in BATCHED_EFFECTS else [[effect] for effect in alike]:
                try:
                    self._handlers[kind](*batch)
                except (OSError, ValueError) as error:  # the other resources must still be released
                    self._log(f"The guard has failed to carry out {kind.__name__}: {error}")

    def _on_lease(self) -> None:
        if not self._is_saved:
            self._save()
        if self._priority_from != self._executives.pid:  # it sets its own priority after it has started us
            self._priority_from = self._executives.pid
            copy_priority(self._priority_from)

    def _log(self, text: str) -> None:
        self._executives.send(Notice(text))

    def _spared(self) -> set[int]:
        return {os.getpid(), os.getppid(), self._executives.pid}

    def _save(self) -> None:
        was_saved, self._is_saved, self._has_changes = self._is_saved, False, False
        try:
            self._record.save({"groups": self._cgroup, **self._guard.record()})
        except OSError as error:
            if was_saved:  # each renewal tries again
                self._log(f"Cannot write the guard's record, needed to clean up after a crash: {error}")
        else:
            self._is_saved = True

    def _on_signals(self, numbers: bytes) -> None:
        if signal.SIGTERM in numbers:
            self._post(Shutdown("the guard received SIGTERM", has_systemd_exited()))
        self._kernel.jobs.reap()

    def _check_for_successor(self) -> None:
        """Stop everything and exit if an executive that cannot use this guard has started another one."""
        if self._record.has_waiter:
            self._post(Shutdown("another guard is taking over"))
        else:
            self._loop.call_later(POLL_INTERVAL, self._check_for_successor)

    def _spawn(self, effect: Spawn) -> None:
        """Start a program. The check before an upgrade gets the kernel layer's part of the snapshot, too."""
        if not effect.component and effect.identity.input and CHECK_ARGUMENT in effect.argv[-1:]:
            with suppress(OSError):  # the daemon has exited, which cancels the upgrade
                snapshot = {**json.loads(effect.identity.input), "kernel": self._kernel_snapshot()}
                effect = effect._replace(identity=effect.identity._replace(input=json.dumps(snapshot)))
        self._kernel.handlers[Spawn](effect)

    def _kernel_snapshot(self) -> Json:
        return {
            "name": self._name,
            "record": str(self._record.path),
            "cgroup": self._cgroup,
            "locks": [self._record.lock, self._record.shim_lock],
            "executives": self._executives.snapshot(),
            "jobs": self._kernel.jobs.snapshot(),
            "drop_ins": self._kernel.drop_ins.snapshot(),
        }

    def _reexecute(self, effect: Reexecute) -> None:
        """Execute the new guard. The pid, the children and the listed descriptors stay."""
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        descriptors: list[int] = []
        try:
            if signal.SIGTERM in self._loop.take_signals():
                signal.raise_signal(signal.SIGTERM)  # it stays pending for the new guard
            # After a downgrade, the guard of release 1.7.0 would not rewrite the drop-ins.
            if self._events or self._kernel.jobs.has_orphaned or self._kernel.drop_ins.is_pending:
                raise OSError(0, "")
            snapshot = {**self._guard.snapshot(), "kernel": self._kernel_snapshot()}
            with open(memfd_create(b"snapshot"), "wb") as file:
                file.write(json.dumps(snapshot).encode())
                file.seek(0)
                descriptors = [file.fileno(), *descriptors_in(snapshot)]
                set_inheritable(descriptors, True)
                os.execv(effect.argv[0], [*effect.argv, RESUME_ARGUMENT, str(file.fileno())])
        except OSError as error:
            set_inheritable(descriptors[1:], False)
            self._events.append(ReexecuteFailed(str(error.strerror)))
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)
        self._kernel.jobs.reap()


def descriptors_in(snapshot: Json) -> list[int]:
    return [fd for descriptors in _descriptor_lists(snapshot) for fd in descriptors if fd >= 0]


def _descriptor_lists(snapshot: Json) -> list[list[int]]:
    own = snapshot["kernel"]
    return [own["locks"], own["executives"]["descriptors"], *(job["descriptors"] for job in own["jobs"])]


def set_inheritable(descriptors: list[int], is_inheritable: bool) -> None:
    for fd in descriptors:
        with suppress(OSError):
            os.set_inheritable(fd, is_inheritable)
