"""Remembers which services an edit has added while it took programs, units or agents from others.

A program, a unit and an agent can all run the same server, and their keys do not show that. The node that
still has the old step therefore reports it once more for each such service, under `replacement_key`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass, field

from aisexec.config.types.resources import ResourceKind
from aisexec.services.failover.amf.messages import Leftover
from aisexec.services.failover.amf.runner.leftovers import PROCESS_KINDS, Use, replacement_key


@dataclass(slots=True)
class Replacements:
    """The edits that still matter on this node. The fields are stored as JSON for the next daemon."""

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
