"""The note that a daemon leaves with its guard, from which the next daemon learns each step's resource.

leftover_tracker.py explains which steps are "old". The note also has the open switchovers of replicas.

The note is in /run. It is written before a step starts, and removed if that write fails, so it is never
behind the guard, as a file on a full disk could be. The next daemon uses it only if a guard of its own
release is still busy, or has exited and left something in its record.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field
from typing import Any, Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.resources import ResourceKind, resource_key, resource_label, unpack_key
from aisexec.services.failover.amf.messages import Leftover
from aisexec.services.failover.amf.runner.inventory import Record, Resource
from aisexec.services.failover.amf.runner.leftovers import PROCESS_KINDS, Use, replacement_key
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


@dataclass(slots=True)
class Replacements:
    """Remembers which services an edit has added while it took programs, units or agents from others.

    A program, a unit and an agent can all run the same server, and their keys do not show that. The node that
    still has the old step therefore reports it once more for each such service, under `replacement_key`.

    The fields hold the edits that still matter on this node, and are stored as JSON for the next daemon.
    """

    steps: dict[str, list[int]] = field(default_factory=dict)
    """The checksums of the programs, units and agents of each service in the latest definitions."""
    edits: list[tuple[list[str], list[str]]] = field(default_factory=list)
    """For each edit, the services that have lost such a step, and the services that it has added."""

    def on_definitions(self, uses: Iterable[Use]) -> None:
        """Record the edit between the previous amf.conf and the one that has these uses."""
        steps: dict[str, list[int]] = {}
        for use in uses:
            checksums = steps.setdefault(use.service, [])
            if use.key.kind in PROCESS_KINDS:
                checksums.append(use.checksum)
        reduced = {name for name, old in self.steps.items() if set(old).difference(steps.get(name, ()))}
        added = steps.keys() - self.steps.keys()
        edits = [(sorted(reduced), sorted(added))]
        for earlier, waiting in self.edits:
            # If this edit renames a waiting service again, the service under the new name has to wait, too.
            heirs = added if reduced.intersection(waiting) else set()
            edits.append((earlier, sorted((steps.keys() & waiting) | heirs)))
        self.steps = steps
        self.edits = []
        for edit in edits:
            # An edit matters only if it has both taken a step from a service and added a service.
            if all(edit) and edit not in self.edits:
                self.edits.append(edit)

    def keep_only(self, services: Set[str]) -> None:
        """Forget the edits that took no step from `services`, the ones that still have leftovers here."""
        edits = []
        for reduced, added in self.edits:
            still_reduced = sorted(services & set(reduced))
            if still_reduced and added:
                edits.append((still_reduced, added))
        self.edits = edits

    def entries(self, leftovers: Iterable[Leftover], configured: Set[Use]) -> Iterator[Leftover]:
        """Yield at most one more entry of the report for each added service.

        A leftover whose key is still `configured` has merely moved, and its new step waits for that key.
        Services can run one command side by side, so an existing service's program shows no such move.
        """
        lost = (leftover for leftover in leftovers if Use(leftover.service, leftover.key) not in configured)
        processes = [leftover for leftover in lost if leftover.key.kind in PROCESS_KINDS]
        awaited: dict[str, Leftover] = {}
        for reduced, added in self.edits:
            new = set(added)
            moved = {key for name, key in configured if name in new or key.kind is not ResourceKind.PROGRAM}
            removed = {leftover.service: leftover for leftover in processes if leftover.key not in moved}
            remaining = [removed[name] for name in reduced if name in removed]
            for service in added:
                if leftover := next((other for other in remaining if other.service != service), None):
                    awaited[service] = leftover
        for service, leftover in awaited.items():
            yield leftover._replace(key=replacement_key(service), blocks_service=False)
