"""The draft of an amf.conf, and its conversion to text that the daemon accepts."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.amf.standby import REPLICAS
from aisexec.config.amf.steps import PROGRAMS, STEP_OPTIONS
from aisexec.config.model import Node
from aisexec.config.problems import Problem, Problems

from .reading import UnreadableError

WIDTH: Final = 110
_PLACE: Final = re.compile(r",? (?:\(first defined )?at amf\.conf:\d+\)?")
"""Matches line references in messages. They are removed, because commenting out services shifts the lines."""
_NO_NAME: Final = re.compile(r"[^\w.@:+-]+")


@dataclass(slots=True)
class Step:
    """A step of a service with its options and comments."""

    key: str
    value: str
    notes: list[str] = field(default_factory=list)
    lines: dict[str, str] = field(default_factory=dict)
    """The step's options, such as `stop`. Those that do not apply to this kind of step are not written."""


@dataclass(slots=True)
class Service:
    """One `service` block of the draft."""

    name: str
    steps: list[Step] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    nodes: list[str] = field(default_factory=list)
    copies: str = ""
    beside: list[str] = field(default_factory=list)
    """The services named in `with`."""
    behind: list[str] = field(default_factory=list)
    """The services named in `after`."""
    left_out: str = ""
    """Why the service is commented out, or "" if it is not."""


@dataclass(slots=True)
class Draft:
    """A complete amf.conf under construction."""

    title: str
    services: list[Service] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Comments that concern no service or several services."""
    corosync: list[str] = field(default_factory=list)
    """Suggested lines for corosync.conf."""
    nodes: list[str] = field(default_factory=list)

    def free_name(self, wanted: str) -> str:
        """Return a valid, unused service name based on `wanted`."""
        plain = _NO_NAME.sub("-", wanted).strip("-") or "service"
        if plain == "cluster" or plain in self.nodes:
            plain += "-service"
        taken = {service.name for service in self.services}
        numbered = (f"{plain}-{number}" for number in range(2, len(taken) + 3))
        return plain if plain not in taken else next(name for name in numbered if name not in taken)


def plain(text: str) -> str:
    """Join text into one line and escape unprintable characters."""
    words = " ".join(text.split())
    return "".join(char if char.isprintable() else f"\\x{ord(char):02x}" for char in words)


def write(draft: Draft) -> str:
    """Return the amf.conf text, with anything the daemon would reject commented out and explained.

    Raise UnreadableError if no valid file results.
    """
    listed = [Node(number, f"node {number}", name) for number, name in enumerate(draft.nodes, start=1)]
    for service in draft.services:
        service.steps = [_whole(step) for step in service.steps]
        programs = _programs(service)
        in_place = len(programs) == 1 and not programs[0].lines.keys().isdisjoint(REPLICAS)
        if len(programs) == 1 and programs[0] is not service.steps[-1] and not in_place:
            service.notes.append("the program is started last, whatever steps follow it")
    while True:
        _leave_out_dependent(draft)
        lines = list(_lines(draft))
        text = "".join(f"{line}\n" for line, _ in lines)
        problems = Problems()
        root = parse(text.encode("utf-8", "backslashreplace"), "amf.conf", problems)
        build_cluster(root, listed or [Node(1, "node 1", "node1")], problems)
        if not problems.errors:
            return text
        for problem in problems.errors:
            owner = lines[problem.where.line - 1][1] if problem.where.line else None
            if owner is None:
                raise UnreadableError(0, f"the resulting amf.conf would be invalid: {problem.what}")
            _repair(*owner, problem)


def _programs(service: Service) -> list[Step]:
    return [step for step in service.steps if step.key in PROGRAMS]


def _whole(step: Step) -> Step:
    """Make the step's value a single printable line, with a note if that changes it."""
    if not step.value.isprintable():
        step.notes.append("the value contained a line break or another invisible character")
        step.value = plain(step.value)
    return step


def _repair(service: Service, key: str, problem: Problem) -> None:
    """Fix a validation error by dropping the offending option or else commenting out the service."""
    text = f"{problem.what}; {problem.write}" if problem.write else problem.what
    text = _PLACE.sub("", text)
    name, _, value = key.partition(" = ")
    members = {"with": service.beside, "after": service.behind, "nodes": service.nodes}
    if members.get(name):
        members[name].clear()
        service.notes.append(f"dropped {key}: {text}")
        return
    for step in service.steps:
        if step.lines.get(name) == value:
            del step.lines[name]
            service.notes.append(f"dropped {key}: {text}")
            return
    service.left_out = service.left_out or text


def _leave_out_dependent(draft: Draft) -> None:
    """Comment out services colocated with a commented-out one, and drop orderings that refer to one."""
    there = {service.name: service for service in draft.services}
    changed = True
    while changed:
        changed = False
        for service in draft.services:
            missing = [name for name in service.beside if name not in there or there[name].left_out]
            if missing and not service.left_out:
                service.left_out = f"it is colocated with {missing[0]}, which was not converted"
                changed = True
    for service in draft.services:
        missing = [name for name in service.behind if name not in there or there[name].left_out]
        if missing and not service.left_out:
            service.behind = [name for name in service.behind if name not in missing]
            service.notes.append(f"was started after {', '.join(missing)}, which was not converted")


Owner = tuple[Service, str] | None
"""The service and the `key = value` text that an output line came from."""


def _lines(draft: Draft) -> Iterator[tuple[str, Owner]]:
    for note in (draft.title, "Check it before use: aisexec-amf check FILE"):
        yield from _comment(note)
    if draft.notes:
        yield from _comment("")
        yield from _comment("Not converted, or with a different meaning in aisexec:")
        for note in draft.notes:
            yield from _comment(f"- {note}", "  ")
    if draft.corosync:
        yield from _comment("")
        for line in draft.corosync:
            yield f"# {line}".rstrip(), None
    for service in draft.services:
        yield "", None
        yield from _block(service)


def _comment(text: str, hanging: str = "", before: str = "# ") -> Iterator[tuple[str, Owner]]:
    """Yield the text as wrapped comment lines."""
    line = before
    for word in plain(text).split(" "):
        if len(line) + len(word) > WIDTH and len(line) > len(before) + len(hanging):
            yield line.rstrip(), None
            line = before + hanging
        line += f"{word} "
    yield line.rstrip(), None


def _block(service: Service) -> Iterator[tuple[str, Owner]]:
    off = "# " if service.left_out else ""
    if service.left_out:
        yield from _comment(f"NOT CONVERTED: {service.left_out}")
    yield f"{off}service {service.name} {{", (service, "")
    for note in service.notes:
        yield from _comment(note, before=f"{off}    # ")
    for key, value, notes in _body(service):
        for note in notes:
            yield from _comment(note, before=f"{off}    # ")
        yield f"{off}    {key} = {value}", (service, f"{key} = {value}")
    yield f"{off}}}", (service, "")


def _body(service: Service) -> Iterator[tuple[str, str, Sequence[str]]]:
    programs = _programs(service)
    # Only programs get options, or the last step if there is no program.
    described = programs or service.steps[-1:]
    for step in service.steps:
        yield step.key, step.value, step.notes
        if step in described:
            known = STEP_OPTIONS.get(step.key, ())
            yield from ((key, value, ()) for key, value in step.lines.items() if key in known)
    for key, value in (
        ("nodes", " ".join(service.nodes)),
        ("copies", service.copies),
        ("with", " ".join(service.beside)),
        ("after", " ".join(service.behind)),
    ):
        if value:
            yield key, value, ()
