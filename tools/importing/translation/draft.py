"""The blocks of the amf.conf under construction, and their conversion to text that the daemon accepts."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Cluster
from aisexec_tools.importing.accounting import Element, Finding, Outcome, account, plain
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation.values import NAME

WIDTH: Final = 110

ROUNDS_MAX: Final = 20
"""How often the daemon's parser may find further errors before the import gives up."""

ANY_NODES: Final = ("node 1", "node 2", "node 3")

RELATIONS: Final = ("with", "after", "restart_with", "apart", "prefer_apart", "node_checks")
"""The keys that name other blocks."""

_PLACE: Final = re.compile(r",? (?:\(first defined )?at amf\.conf:\d+\)?")
"""Matches line references in messages. They are removed, because commenting out services shifts the lines."""

Line = tuple[str, str]
"""A key and its value."""


@dataclass(slots=True, eq=False)
class Block:
    """A `service`, `node_check` or `alert` block."""

    word: str
    name: str
    source: Element
    """The element on which an error in this block is reported."""
    inputs: list[Element] = field(default_factory=list)
    """The subtrees that concern this block. If anything in them is not converted, it is commented out."""
    lines: list[Line] = field(default_factory=list)
    related: dict[str, list[Block]] = field(default_factory=lambda: {key: [] for key in RELATIONS})
    left_out: str = ""
    """Why the block is commented out, or "" if it is not."""

    def relate(self, key: str, other: Block) -> None:
        if other not in self.related[key]:
            self.related[key].append(other)

    def body(self) -> list[Line]:
        named = [(key, " ".join(one.name for one in found)) for key, found in self.related.items() if found]
        return [*self.lines, *named]


class Draft:
    """All blocks, in the order in which they are written."""

    def __init__(self, nodes: Sequence[str]) -> None:
        self.nodes = nodes
        self.blocks: list[Block] = []
        self.inputs: list[Element] = []
        """The subtrees that concern every service."""
        self._taken = {("service", name) for name in ("cluster", *nodes)}
        self._losses: dict[Element, Finding | None] = {}

    def add(self, word: str, wanted: str, source: Element) -> Block:
        """Add a block with a valid, unused name that resembles `wanted`."""
        name = stem = (
            wanted if NAME.fullmatch(wanted) else re.sub(r"\W+", "-", wanted)[:64].strip("-") or word
        )
        number = len(self.blocks)
        while (word, name) in self._taken:
            number += 1
            name = f"{stem}-{number}"
        if name != wanted:
            source.differ(f"the {word} is named {name}, because its own name is taken or not valid")
        self._taken.add((word, name))
        self.blocks.append(Block(word, name, source))
        return self.blocks[-1]

    @property
    def common_loss(self) -> Finding | None:
        """The first loss that concerns every service. The result is kept, so read it after all claims."""
        return self._first_loss(self.inputs)

    def finish(self) -> str:
        """Comment out every block that has lost something or that the daemon rejects, and return the text."""
        common = self.common_loss
        for block in self.blocks:
            if not all(map(_reads_back, block.body())):
                block.source.refuse("amf.conf cannot hold one of its values")
                block.left_out = "amf.conf cannot hold one of its values"
            elif loss := self._first_loss(block.inputs) or (common if block.word == "service" else None):
                block.left_out = describe_loss(loss)
        for _ in range(ROUNDS_MAX):
            self._leave_out_dependants()
            lines = [(line, block) for block in self.blocks for line in _text(block)]
            text = "".join(f"{line}\n" for line, _ in lines)
            errors = Problems()
            build(text, self.nodes, errors)
            if not errors.errors:
                return text
            for problem in errors.errors:
                if not problem.where.line:
                    raise UnreadableError(0, f"the resulting amf.conf would be invalid: {problem.what}")
                block = lines[problem.where.line - 1][1]
                block.left_out = block.left_out or f"aisexec would reject it: {_PLACE.sub('', problem.what)}"
                block.source.refuse(block.left_out)
        raise UnreadableError(0, "too many constraints contradict each other", "import a part of the file")

    def _first_loss(self, inputs: Sequence[Element]) -> Finding | None:
        for element in inputs:
            if element not in self._losses:
                lost = (one for one in account(element) if one.outcome is Outcome.NOT_CONVERTED)
                self._losses[element] = next(lost, None)
            if self._losses[element]:
                return self._losses[element]
        return None

    def _leave_out_dependants(self) -> None:
        users: dict[Block, list[Block]] = {}
        for block in self.blocks:
            for other in (other for others in block.related.values() for other in others):
                users.setdefault(other, []).append(block)
        pending = [block for block in self.blocks if block.left_out]
        while pending:
            lost = pending.pop()
            for block in users.get(lost, ()):
                if not block.left_out:
                    block.left_out = f"it depends on {lost.name}, which is not converted"
                    pending.append(block)


def describe_loss(loss: Finding) -> str:
    """Return the reason that stands above what is commented out."""
    return f"line {loss.line}: {loss.what}: {loss.reason}"


def build(text: str, names: Sequence[str], problems: Problems) -> Cluster:
    """Return an amf.conf as the daemons of these nodes would read it."""
    # Without nodes in the input no line names one, so any three serve.
    nodes = [Node(number, name, name) for number, name in enumerate(names or ANY_NODES, start=1)]
    return build_cluster(parse(text.encode(), "amf.conf", problems), nodes, problems)


def _reads_back(line: Line) -> bool:
    """Return True if the daemon's parser reads the line as exactly this key and value."""
    problems = Problems()
    if not line[1].isprintable():
        return False
    root = parse(f"{line[0]} = {line[1]}\nend\n".encode(), "", problems)
    return not problems.errors and [item[:2] for item in root.items] == [line, ("end", "")]


def comment(text: str, hanging: str = "") -> list[str]:
    """Return text as wrapped comment lines."""
    return textwrap.wrap(
        plain(text), WIDTH, initial_indent="# ", subsequent_indent=f"# {hanging}", break_on_hyphens=False
    )


def _text(block: Block) -> Iterator[str]:
    yield ""
    if block.left_out:
        yield from comment(f"NOT CONVERTED: {block.left_out}")
    off = "# " if block.left_out else ""
    yield f"{off}{block.word} {block.name} {{"
    for key, value in block.body():
        yield f"{off}    {key} = {value if value.isprintable() else plain(value)}"
    yield f"{off}}}"
