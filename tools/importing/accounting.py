"""The input of an import as a tree, in which every element and attribute ends with exactly one outcome.

An importer claims what it understands. Whatever it has not claimed is not converted, so unknown input cannot
get lost. If several outcomes are recorded for one item, the worst one counts.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from typing import Final, NamedTuple

from aisexec_tools.importing.assumed import Assumed

ITSELF: Final = ""
"""The attribute name that stands for the element itself."""

UNKNOWN: Final = "the import does not know this"
"""The reason that is reported for an item that no importer has claimed."""

TEXT_MAX: Final = 200
"""Maximum length of the input that a finding quotes."""


class Outcome(IntEnum):
    """What has become of an element or attribute, from best to worst."""

    IRRELEVANT = 0
    CONVERTED = 1
    DIFFERENT = 2
    NOT_CONVERTED = 3

    @property
    def label(self) -> str:
        return self.name.lower().replace("_", " ")


class Finding(NamedTuple):
    """One entry of the report. Its line is 0 if it concerns the input as a whole."""

    file: str
    line: int
    what: str
    outcome: Outcome
    reason: str = ""

    def __str__(self) -> str:
        place = f"{self.file}:{self.line}" if self.line else self.file
        return plain(": ".join(filter(None, (place, self.outcome.label, self.what, self.reason))))

    def as_json(self) -> dict[str, object]:
        return self._asdict() | {"outcome": self.outcome.name.lower()}


@dataclass(slots=True, eq=False)
class Element:
    """An XML element, a statement or a block of the input."""

    tag: str
    attributes: dict[str, str] = field(default_factory=dict)
    children: list[Element] = field(default_factory=list)
    file: str = ""
    line: int = 0
    text: str = ""
    """How the report quotes the element, without secrets. By default it gives the tag and the name or id."""
    lines: dict[str, int] = field(default_factory=dict)
    """The line of each attribute that is not on the element's own line."""
    outcomes: dict[str, tuple[Outcome, str]] = field(default_factory=dict)
    """The outcome and its reason for each claimed attribute, and for ITSELF."""

    def get(self, name: str, otherwise: str = "") -> str:
        """Return an attribute's value without claiming it."""
        return self.attributes.get(name, otherwise)

    def take(self, name: str, otherwise: str = "") -> str:
        """Return an attribute's value, and record the attribute as converted."""
        self.record(Outcome.CONVERTED, "", name)
        return self.attributes.get(name, otherwise)

    def all(self, *tags: str) -> Iterator[Element]:
        """Yield the direct children that have one of the tags."""
        return (child for child in self.children if child.tag in tags)

    def walk(self) -> Iterator[Element]:
        """Yield this element and all its descendants, in the order of the input."""
        pending = [self]
        while pending:
            element = pending.pop()
            yield element
            pending += reversed(element.children)

    def find(self, *tags: str) -> Iterator[Element]:
        """Yield this element and all descendants that have one of the tags."""
        return (element for element in self.walk() if element.tag in tags)

    def record(self, outcome: Outcome, reason: str = "", attribute: str = ITSELF) -> None:
        """Record an outcome, unless a worse one is recorded. An absent attribute has no outcome."""
        assert reason or outcome < Outcome.DIFFERENT, "a difference or refusal needs a reason"
        if attribute != ITSELF and attribute not in self.attributes:
            return
        before, earlier = self.outcomes.get(attribute, (None, ""))
        if before is None or outcome > before:
            self.outcomes[attribute] = outcome, reason
        elif outcome == before >= Outcome.DIFFERENT and reason not in earlier and len(earlier) < TEXT_MAX * 2:
            self.outcomes[attribute] = outcome, f"{earlier}; {reason}"

    def convert(self, *attributes: str) -> None:
        """Record the element and the named attributes as converted."""
        for name in (ITSELF, *attributes):
            self.record(Outcome.CONVERTED, "", name)

    def ignore(self, reason: str, *attributes: str) -> None:
        """Record the element and the named attributes as irrelevant."""
        for name in (ITSELF, *attributes):
            self.record(Outcome.IRRELEVANT, reason, name)

    def differ(self, reason: str, attribute: str = ITSELF) -> None:
        """Record the element, or one attribute, as converted with the stated difference."""
        self.record(Outcome.DIFFERENT, reason, attribute if attribute in self.attributes else ITSELF)

    def refuse(self, reason: str, attribute: str = ITSELF) -> None:
        """Record the element, or one attribute, as not converted."""
        self.record(Outcome.NOT_CONVERTED, reason, attribute if attribute in self.attributes else ITSELF)

    def finding(self, attribute: str = ITSELF) -> Finding:
        """Return the report's entry for the element or an attribute, whose value may be a secret."""
        outcome, reason = self.outcomes.get(attribute, (Outcome.NOT_CONVERTED, UNKNOWN))
        what = (self.text or f"{self.tag} {self.get('name') or self.get('id')}".rstrip())[:TEXT_MAX]
        if attribute != ITSELF:
            what = f"{attribute[:TEXT_MAX]} of {what}"
        return Finding(self.file, self.lines.get(attribute, self.line), what, outcome, reason)


def account(root: Element) -> list[Finding]:
    """Return one finding for each element and attribute. A root without a tag is only a container."""
    return [
        element.finding(name)
        for element in root.walk()
        if element.tag or element is not root
        for name in (ITSELF, *element.attributes)
    ]


class Verdict(Enum):
    """How faithful an import is as a whole."""

    EXACT = "exact"
    DIFFERENT = "different"
    PARTIAL = "partial"
    """Some input was not converted, or a service is commented out."""


EXIT_PARTIAL: Final = 3
"""The exit status of a partial import. Unreadable input gives 1."""


@dataclass(frozen=True, slots=True)
class Result:
    """What an importer returns."""

    amf: str
    """The text of amf.conf."""
    corosync: str
    """Sections to merge into corosync.conf, or an empty string. They are comments if any is not converted."""
    findings: tuple[Finding, ...]
    left_out: tuple[str, ...] = ()
    """The services that are commented out."""
    notes: tuple[str, ...] = ()
    """How aisexec differs from the other program's defaults in every import. These leave the verdict alone.
    """
    services: dict[str, str] = field(default_factory=dict)
    """The service that each resource or instance of the input has become part of."""
    nodes: tuple[str, ...] = ()
    """The names of the nodes, if the input has them."""
    assumed: Assumed | None = None
    """The corosync.conf with the fence settings, or None if the format has none."""
    failover: tuple[str, ...] = ()
    """The lines of the report that say how long a failover takes."""

    @property
    def remarks(self) -> list[Finding]:
        """The findings that the user must read."""
        return [one for one in self.findings if one.outcome >= Outcome.DIFFERENT]

    @property
    def verdict(self) -> Verdict:
        worst = max((one.outcome for one in self.findings), default=Outcome.CONVERTED)
        if self.left_out or worst is Outcome.NOT_CONVERTED:
            return Verdict.PARTIAL
        return Verdict.DIFFERENT if worst is Outcome.DIFFERENT else Verdict.EXACT

    @property
    def exit_status(self) -> int:
        return EXIT_PARTIAL if self.verdict is Verdict.PARTIAL else 0

    def as_json(self) -> dict[str, object]:
        return {
            "verdict": self.verdict.value,
            "amf_conf": self.amf,
            "corosync_conf": self.corosync,
            "services": self.services,
            "left_out": list(self.left_out),
            "notes": list(self.notes),
            "failover": list(self.failover),
            "report": [one.as_json() for one in self.findings],
        }


def plain(text: str) -> str:
    """Join text into one line and escape unprintable characters."""
    words = " ".join(text.split())
    if words.isprintable():
        return words
    return "".join(char if char.isprintable() else f"\\x{ord(char):02x}" for char in words)
