"""The note that a daemon leaves with its guard, from which the next daemon learns each step's resource.

leftover_tracker.py explains which steps are "old". The note also has the open switchovers of replicas.

The note is in /run. It is written before a step starts, and removed if that write fails, so it is never
behind the guard, as a file on a full disk could be. The next daemon uses it only if a guard of its own
release is still busy, or has exited and left something in its record.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterable, Set
from typing import Any, Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.resources import resource_key, resource_label, unpack_key
from aisexec.services.failover.amf.cluster.replacements import Replacements
from aisexec.services.failover.amf.runner.inventory import Record, Resource
from aisexec.services.failover.amf.runner.leftovers import Use
from aisexec.services.failover.amf.runner.local_units import LocalUnits

_FORMAT: Final = 2
"""The initial value of the CRC, so that a release with another format ignores the note."""


class ResourceNote:
    """Keeps the note current. Without a readable note, no key is known and no step is old.

    Invariant: for each name that the guard may hold, the note has that step's resource or nothing.
    """

    def __init__(self, local: LocalUnits) -> None:
        self._local = local
        self._programs = local.host.context.machine.programs
        self._steps: dict[str, tuple[str, str]] = {}
        """The key, in hexadecimal, and the label of each step."""
        self._checksums: list[int] | None = None
        self._old: Set[Use] | None = None
        self._cluster: object = None
        self.replacements = Replacements()
        self._written_replacements: object = ({}, [])
        self.switchovers: dict[str, list[Any]] = {}
        """The saved `Switchover` of each group that has an open one, by the group's name."""
        self._read()
        local.neighbours.on_start.append(self._on_start)

    def _read(self) -> None:
        content = self._programs.read_note()
        crc, body = content[:8], content[8:]
        if body and crc == _crc(body):
            steps, self._checksums, replacements, self.switchovers = json.loads(body)
            self.replacements = Replacements(*replacements)
            for name, (key, label) in steps.items():
                self._steps[name] = key, label
                self._local.inventory.remembered[name] = Resource(unpack_key(bytes.fromhex(key)), label)

    def old_among(self, uses: Iterable[Use]) -> set[Use] | None:
        """Return those of the uses that were old for the previous daemon, or None if that is unknown."""
        if self._checksums is None:
            return None
        checksums = set(self._checksums)
        return {use for use in uses if use.checksum in checksums}

    def update(self, old: Set[Use] | None) -> None:
        """Write the note if the old uses, the steps of amf.conf or the remembered edits have changed."""
        local = self._local
        has_new_steps = local.is_known and self._cluster is not local.host.table.cluster
        if has_new_steps:
            self._cluster = local.host.table.cluster
            records: list[Record] = []
            for unit in local.neighbours.units.values():
                records += unit.records.configured.values()
            # A leftover comes last, so that it replaces the entry of a configured step with its name.
            records += local.inventory.leftovers
            self._steps = {}
            for record in records:
                self._steps[record.component.name] = record.key.pack().hex(), record.label
        replacements = self.replacements.steps, self.replacements.edits
        if has_new_steps or old != self._old or replacements != self._written_replacements:
            self._old = None if old is None else frozenset(old)
            self._checksums = None if old is None else sorted(use.checksum for use in old)
            self._write()

    def set_switchovers(self, switchovers: dict[str, list[Any]]) -> None:
        """Write the note if the saved `Switchover` of a group has changed."""
        if switchovers != self.switchovers:
            self.switchovers = switchovers
            self._write()

    def _on_start(self, step: Component) -> None:
        """Replace the entry of a leftover that had the step's name."""
        entry = resource_key(step).pack().hex(), resource_label(step)
        if self._steps.get(step.name) != entry:
            self._steps[step.name] = entry
            self._write()

    def _write(self) -> None:
        self._written_replacements = self.replacements.steps, self.replacements.edits
        parts = self._steps, self._checksums, self._written_replacements, self.switchovers
        content = json.dumps(parts).encode()
        self._programs.write_note(_crc(content) + content)


def _crc(content: bytes) -> bytes:
    return b"%08x" % zlib.crc32(content, _FORMAT)
