"""The revisions that this node knows, and their way to its disk.

A revision is synced to the state file before the configuration file is replaced. A node whose file has
changed therefore always remembers why, and passes the revision on even after a power cut of all nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Final

from aisexec.config.types.options import FILE_NAMES, ConfigResult, FileTask, Reconfiguration
from aisexec.services.base.service import Context
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.limits import INSTALL_RETRY
from aisexec.services.configuration.distribution.messages import Revision, Stored
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING

STATE_FILE: Final = "config_revisions"
"""The file in the state directory that holds the revisions."""

SYNC_POLL: Final = 0.02
"""The seconds between two tests of whether the state file is on the disk."""


class Phase(Enum):
    """What the installation of the pending files is waiting for."""

    IDLE = auto()
    SYNCING = auto()
    WRITING = auto()


class Catalogue:
    """Holds the newest revision of each file, and installs it until that succeeds."""

    def __init__(
        self,
        context: Context,
        load: Callable[[Reconfiguration], None],
        report: Callable[[int, str], None],
    ) -> None:
        """`load` applies installed files that the daemon does not use yet. `report` gets the generation and
        the problem of each attempt to install.
        """
        self._context = context
        self._load = load
        self._report = report
        self.revisions: dict[str, Revision] = {}
        self._pending: set[str] = set()
        """The files whose revision may not be on the disk. Invariant: `revisions` has them all."""
        self._phase = Phase.IDLE
        self._last_problem = ""

    def restore(self) -> None:
        """Read the state file, and finish an installation that a crash has interrupted."""
        if not (content := self._context.machine.load(STATE_FILE)):
            return
        try:
            stored = codec.unpack(Stored, content)
        except ValueError as error:
            self._context.log(LOG_WARNING, f"Ignoring the state file {STATE_FILE}: {error}")
            return
        known = (revision for revision in stored.revisions if revision.name in FILE_NAMES)
        self.revisions = {revision.name: revision for revision in known}
        self._pending = set(stored.pending) & self.revisions.keys()
        self._advance()

    def generation(self, *names: str) -> int:
        """Return the highest generation of these files, or 0 if they have no revision."""
        return max((self.revisions[name].generation for name in names if name in self.revisions), default=0)

    def is_current(self, name: str) -> bool:
        """Return False if an operator has loaded another version of the file since its revision."""
        return name in self._pending or self._context.options.files.get(name) == self.revisions[name].text

    @property
    def pending_files(self) -> dict[str, str | None]:
        """The content of the files that are about to be written, by name."""
        return {name: self.revisions[name].text for name in sorted(self._pending)}

    def adopt(self, revisions: Iterable[Revision]) -> None:
        """Record committed revisions, and install them."""
        for revision in revisions:
            self.revisions[revision.name] = revision
            self._pending.add(revision.name)
        self._store()
        self._advance()

    def _store(self) -> None:
        stored = Stored(tuple(self.revisions.values()), tuple(sorted(self._pending)))
        self._context.machine.store(STATE_FILE, codec.pack(stored))

    def _advance(self) -> None:
        if self._phase is not Phase.IDLE or not self._pending:
            return
        if not self._context.machine.is_synced(STATE_FILE):
            self._phase = Phase.SYNCING
            self._context.call_later(SYNC_POLL, self._on_poll)
            return
        self._phase = Phase.WRITING
        written = [self.revisions[name] for name in sorted(self._pending)]
        task = FileTask(self.pending_files, installs=True, previous={r.name: r.previous for r in written})
        self._context.read_configuration(lambda result: self._on_written(written, result), task)

    def _on_poll(self) -> None:
        self._phase = Phase.IDLE
        self._advance()

    def _on_written(self, written: list[Revision], result: ConfigResult) -> None:
        context, self._phase = self._context, Phase.IDLE
        names = " and ".join(revision.name for revision in written)
        generation = max(revision.generation for revision in written)
        if not result.is_installed:
            problem = " ".join(map(str, result.errors[:1]))
            if problem != self._last_problem:
                context.log(LOG_ERR, f"Cannot install the cluster's {names}, and will try again: {problem}")
                self._report(generation, problem)
            self._last_problem = problem
            context.call_later(INSTALL_RETRY, self._advance)
            return
        self._last_problem = ""
        if any(self.revisions[name] not in written for name in self._pending):
            self._advance()  # a newer change has arrived, and is loaded together with this one
            return
        self._pending.clear()
        self._store()
        context.log(LOG_NOTICE, f"Installed the cluster's {names}")
        if any(context.options.files.get(revision.name) != revision.text for revision in written):
            if result.reconfiguration is not None:
                self._load(result.reconfiguration)
            else:
                context.log(LOG_ERR, f"Restart the daemon to use the new {names}: {result.errors[0]}")
        self._report(generation, "")
