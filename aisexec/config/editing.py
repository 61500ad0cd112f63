"""Add a node to the configuration files or remove one. All other lines stay as the operator wrote them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from aisexec.config.amf import grammar as amf_grammar
from aisexec.config.grammar import BLANKS, Item, Section, parse
from aisexec.config.load import as_bytes
from aisexec.config.problems import Problems


class EditError(ValueError):
    """The file cannot be changed in this way. The message says what to do."""


class CorosyncFile:
    """The lines of a corosync.conf, and their parse tree, which follows each edit."""

    def __init__(self, text: str) -> None:
        self._lines = text.split("\n")
        self._line_end = "\r" if self._lines[0].endswith("\r") else ""
        self._parse()

    def _parse(self) -> None:
        self.root, problems = parse(as_bytes(self.text) or b"", "corosync.conf")
        if problems.errors:
            raise EditError(str(problems.errors[0]))

    @property
    def text(self) -> str:
        """The content of the file."""
        return "\n".join(self._lines)

    def sections(self, path: str) -> list[Section]:
        """Return all sections with this dotted name."""
        found = [self.root]
        for name in path.split("."):
            found = [child for section in found for child in section.named(name)]
        return found

    def items(self, path: str, key: str) -> list[Item]:
        """Return the lines with this key in all sections with this dotted name."""
        return [item for section in self.sections(path) for item in section.items if item.key == key]

    def value(self, path: str, key: str) -> str:
        """Return the last value of a key, or an empty string."""
        return "".join(item.text for item in self.items(path, key)[-1:])

    def node(self, name: str) -> Section | None:
        """Return the section of the node with this name, or else with this id or address."""
        nodes = self.sections("nodelist.node")
        matches = (
            one for key in ("name", "nodeid", "ring0_addr") for one in nodes if value_of(one, key) == name
        )
        return next(matches, None)

    def indent(self, line: int) -> str:
        """Return the white space at the start of a line. Lines count from 1."""
        text = self._lines[line - 1]
        return text[: len(text) - len(text.lstrip(" \t"))]

    def end_of(self, section: Section) -> int:
        """Return the number of the line with a section's closing brace."""
        inner = [item.where.line for item in section.items] + [self.end_of(one) for one in section.sections]
        numbers = range(max([section.where.line, *inner]) + 1, len(self._lines) + 1)
        return next(n for n in numbers if self._lines[n - 1].strip(BLANKS + "\r") == "}")

    def insert_after(self, line: int, lines: Sequence[str]) -> None:
        """Insert lines, with the file's line endings."""
        self._lines[line:line] = [one + self._line_end for one in lines]
        self._parse()

    def delete(self, first: int, last: int) -> None:
        """Delete the lines from `first` to `last`, inclusive."""
        del self._lines[first - 1 : last]
        self._parse()

    def delete_items(self, items: Sequence[Item]) -> None:
        """Delete these lines, which are in the order of the file."""
        for item in reversed(items):
            self.delete(item.where.line, item.where.line)

    def delete_line(self, text: str) -> None:
        """Delete every line that has exactly this text, apart from white space around it."""
        self._lines = [line for line in self._lines if line.strip() != text.strip()]
        self._parse()

    def set(self, path: str, key: str, value: str) -> None:
        """Change a key's value, or add the key at the end of the section's keys."""
        if items := self.items(path, key):
            head, _, tail = self._lines[items[-1].where.line - 1].partition(":")
            self._lines[items[-1].where.line - 1] = f"{head}:{tail.replace(items[-1].text, value, 1)}"
            self._parse()
        else:
            line = next(one for one in self.sections(path) if one.items).items[-1].where.line
            self.insert_after(line, [f"{self.indent(line)}{key}: {value}"])


def value_of(section: Section, key: str) -> str:
    """Return the last value of a key in a section, or an empty string."""
    return next((item.text for item in reversed(section.items) if item.key == key), "")


def add_node(file: CorosyncFile, name: str, addresses: Sequence[str], nodeid: int | None = None) -> None:
    """Append a node to nodelist, laid out like the last one. By default it gets the next free id."""
    nodes = file.sections("nodelist.node")
    if not nodes:
        raise EditError("corosync.conf has no nodelist")
    taken = {value_of(node, "nodeid") for node in nodes}
    nodeid = nodeid or 1 + max((int(one) for one in taken if one.isdecimal()), default=len(nodes))
    last = nodes[-1]
    links = sorted({item.key for item in last.items if re.fullmatch(r"ring\d_addr", item.key)})
    if len(addresses) != len(links):
        raise EditError(f"each node has {len(links)} link(s), so give as many addresses, separated by commas")
    keys = {"nodeid": str(nodeid), "name": name, **dict(zip(links, addresses, strict=True))}
    for key, value in keys.items():
        if any(value_of(node, key) == value for node in nodes):
            raise EditError(f"a node with {key} {value} is already in nodelist")
    order = [item.key for item in last.items]
    outer, inner = file.indent(last.where.line), file.indent(last.items[0].where.line)
    ordered = sorted(keys, key=lambda key: order.index(key) if key in order else -1)
    lines = [f"{outer}node {{", *(f"{inner}{key}: {keys[key]}" for key in ordered), f"{outer}}}"]
    file.insert_after(file.end_of(last), lines)
    _follow_nodelist(file, 1)


def remove_node(file: CorosyncFile, node: Section) -> None:
    """Remove a node from nodelist, from the tie breaker's list and from the fence devices."""
    name, nodeid, votes = (value_of(node, key) for key in ("name", "nodeid", "quorum_votes"))
    file.delete(node.where.line, file.end_of(node))
    breakers = file.value("quorum", "auto_tie_breaker_node").split()
    if breakers == [nodeid]:
        raise EditError(f"auto_tie_breaker_node names only {name or nodeid}; choose another node first")
    if nodeid in breakers:
        file.set("quorum", "auto_tie_breaker_node", " ".join(one for one in breakers if one != nodeid))
    for position in reversed(range(len(file.sections("amf.fence_device")))):
        device = file.sections("amf.fence_device")[position]
        served = [item for item in device.items if item.key == "node"]
        own = [item for item in served if item.text.split()[:1] == [name]]
        if own and own == served:  # without any `node` line, the device would serve all nodes
            file.delete(device.where.line, file.end_of(device))
        else:
            file.delete_items(own)
    _follow_nodelist(file, -int(votes) if votes.isdecimal() else -1)


def _follow_nodelist(file: CorosyncFile, added_votes: int) -> None:
    """Adjust `expected_votes` and `two_node` to the changed nodelist."""
    if not file.value("quorum", "provider"):
        return
    if (expected := file.value("quorum", "expected_votes")).isdecimal():
        file.set("quorum", "expected_votes", str(int(expected) + added_votes))
    votes = [value_of(node, "quorum_votes") or "1" for node in file.sections("nodelist.node")]
    has_tie_breaker = file.value("quorum", "auto_tie_breaker") not in ("", "0")
    if votes == ["1", "1"] and not has_tie_breaker and not file.value("quorum.device", "model"):
        file.set("quorum", "two_node", "1")
    else:
        file.delete_items(file.items("quorum", "two_node"))


def without_node(amf_text: str, name: str) -> str:
    """Return an amf.conf whose `nodes` lines no longer name this node."""
    lines = amf_text.split("\n")
    for block, item in _node_lists(amf_grammar.parse(as_bytes(amf_text) or b"", "amf.conf", Problems())):
        listed = item.value.replace(",", " ").split()
        if name not in listed:
            continue
        if set(listed) == {name}:
            raise EditError(f"{item.where}: {block.word} {block.name} runs only on {name}; change that first")
        shorter = (", " if "," in item.value else " ").join(one for one in listed if one != name)
        head, _, tail = lines[item.where.line - 1].partition("=")
        lines[item.where.line - 1] = f"{head}={tail.replace(item.value, shorter, 1)}"
    return "\n".join(lines)


def _node_lists(block: amf_grammar.Block) -> Iterator[tuple[amf_grammar.Block, amf_grammar.Item]]:
    yield from ((block, item) for item in block.items if item.key == "nodes")
    for child in block.blocks:
        yield from _node_lists(child)
