"""How a service has programs started, watched and ended, and addresses held, on this computer.

A process beside the executive does it: the guard.  Nothing here waits: what is asked for is on its way when
a method returns, and what came of it is a later `ProgramEvent`, which carries the number of the request.

Components are named by who asks.  All that is started for one, children included, belongs to it.  Times are
seconds on the executive's clock (Context.now).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from aisexec_guard.protocol import UNKNOWN_STATUS as UNKNOWN_STATUS
from aisexec_guard.protocol import Addressed as Addressed
from aisexec_guard.protocol import Clean as Clean
from aisexec_guard.protocol import Ended as Ended
from aisexec_guard.protocol import Held as Held
from aisexec_guard.protocol import Mounted as Mounted
from aisexec_guard.protocol import Ran as Ran
from aisexec_guard.protocol import Started as Started
from aisexec_guard.protocol import Stopped as Stopped
from aisexec_guard.protocol import Watched as Watched


class Command(NamedTuple):
    """What is run: of the executive's environment with PATH, HOME and LANG only."""

    argv: tuple[str, ...]
    env: Mapping[str, str]
    ending: tuple[str, ...] = ()
    """Run before the component's processes are ended, also when the guard ends them by itself: for what runs
    elsewhere, as a unit of systemd does."""
    keeps: bool = True
    """For `run`: what it leaves running belongs to the component; else that is killed."""
    leased: bool = True
    """For `run`: False for what may be done without a lease, and goes on when that ends."""
    user: str = ""
    """NAME or NAME:GROUP; empty: root."""
    directory: str = "/"
    limits: tuple[tuple[str, int, int], ...] = ()
    """Soft and hard, by their names of setrlimit(2) in small letters; -1: none."""
    input: str = ""
    """For `run`: what it finds on its standard input."""
    last: bool = False
    """For `run`: when the guard ends everything by itself, `ending` is run when nothing else is left."""


class Mount(NamedTuple):
    """A file system and its place, in the words of fstab(5)."""

    device: str
    directory: str
    type: str = ""
    options: str = ""


class Resumed(NamedTuple):
    """What the executive before this one has left goes on.  Comes first of all in place of `Clean`."""

    held: tuple[Held, ...]


ProgramEvent = Ran | Started | Ended | Watched | Stopped | Addressed | Mounted | Clean | Resumed


class Programs(Protocol):
    """The guard, as services see it."""

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """A command that ends by itself: `Ran`."""

    def start(self, number: int, component: str, command: Command) -> None:
        """A program that is the component: `Started`, and later `Ended`, unless it is stopped."""

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """SIGTERM for all its processes, unless they were asked to end already; SIGKILL when `timeout` has
        passed: `Stopped`.

        Also right when nothing of it runs.  Its commands that still run are ended with it and not told of.
        """

    def watch(self, number: int, component: str, pid: int, depth: int) -> None:
        """Of a process that somebody else started, its descendants so deep (-1: all): `Ended`."""

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        """Of systemd: `Watched`, and again when that changes; `Ended`.  A guard of an older version says
        nothing."""

    def unwatch(self, number: int) -> None:
        """The number is that of `watch` or `watch_unit`."""

    def add_address(self, number: int, component: str, address: str, device: str) -> None:
        """With its prefix, as 192.0.2.10/24; device: empty for the one with that network.  `Addressed`."""

    def remove_address(self, number: int, component: str, address: str) -> None:
        """`Addressed`; also right when it is not there."""

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        """`Mounted`."""

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        """`Mounted`, with who uses it if it stays; also right when it is not there."""

    def announce(self) -> None:
        """Tell the network once more where the held addresses are."""

    def keep(self, component: str, key: str) -> None:
        """It works, and may go on when this executive ends.  key: for the next one; empty: it may not."""

    def lease(self, until: float, *, outlives: bool = False) -> None:
        """Everything may run until then; behind that moment the guard ends it by itself: `Clean`.

        outlives: what is kept also without an executive; else it ends with this one.
        """

    def leave_running(self) -> None:
        """This executive is about to end, and what is kept is not."""


class NoPrograms:
    """For executives that run nowhere: nothing ever comes of what is asked for."""

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """See Programs."""

    def start(self, number: int, component: str, command: Command) -> None:
        """See Programs."""

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """See Programs."""

    def watch(self, number: int, component: str, pid: int, depth: int) -> None:
        """See Programs."""

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        """See Programs."""

    def unwatch(self, number: int) -> None:
        """See Programs."""

    def add_address(self, number: int, component: str, address: str, device: str) -> None:
        """See Programs."""

    def remove_address(self, number: int, component: str, address: str) -> None:
        """See Programs."""

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        """See Programs."""

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        """See Programs."""

    def announce(self) -> None:
        """See Programs."""

    def keep(self, component: str, key: str) -> None:
        """See Programs."""

    def lease(self, until: float, *, outlives: bool = False) -> None:
        """See Programs."""

    def leave_running(self) -> None:
        """See Programs."""
