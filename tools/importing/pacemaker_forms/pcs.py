"""Read the output of `pcs config` or `pcs resource config`, from pcs 0.9 to 0.12."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.pcs_constraints import HEADINGS, Constraints
from aisexec_tools.importing.pacemaker_forms.pcs_syntax import (
    Line,
    is_bracketed,
    is_pair,
    name_and_options,
    nvset,
    nvset_lines,
    options,
    outline,
    split,
    unknown,
)
from aisexec_tools.importing.pacemaker_forms.tree import NAME, SAVE_CIB, Tree, Word, split_lines
from aisexec_tools.importing.reading import UnreadableError

INCOMPLETE: Final = (
    "pcs leaves out nodes in standby and some rare settings, such as further attribute sets of a resource;"
    f" to include them, {SAVE_CIB}"
)

_RESOURCES: Final = {
    "resource": "primitive", "group": "group", "clone": "clone", "master": "master", "bundle": "bundle",
}  # fmt: skip
_SETS: Final = {
    "attributes": "instance_attributes", "options": "instance_attributes", "utilization": "utilization",
    "meta attrs": "meta_attributes", "meta attributes": "meta_attributes", "meta options": "meta_attributes",
}  # fmt: skip
_BUNDLE_PARTS: Final = ("docker", "podman", "rkt", "network")
_MAPPINGS: Final = {"port mapping": "network", "storage mapping": "storage"}
_LAST_HEADINGS: Final = re.compile(r"\b(?:Properties|Tags|Quorum):")
"""`pcs config` ends with these sections. Every cluster that has run has properties."""
_NOTHING: Final = ("No defaults set", "No alerts defined", "No tags defined")
_COROSYNC: Final = "this comes from corosync.conf, which aisexec reads itself"
_LEVEL: Final = re.compile(r"Level (\d+)(?: - (\S+)|: (.+))")


def read_pcs(text: str, file: str) -> Element:
    """Return the CIB that pcs output describes. Raise UnreadableError if it is truncated or invalid."""
    reader = _Reader(Tree(file, split_lines(text)))
    for line in outline(reader.tree):
        reader.read(line)
    reader.finish()
    return reader.tree.root


class _Reader:
    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        self._constraints = Constraints(tree)
        self._headings: set[str] = set()
        self._nodes: dict[str, list[Word]] = {"corosync nodes": [], "pacemaker nodes": []}
        self._node_attributes: list[Line] = []

    def read(self, line: Line) -> None:
        """Read an outermost line with all that is below it."""
        tree = self.tree
        line.children = [child for child in line.children if child.text not in _NOTHING or child.children]
        if line.label in HEADINGS:
            self._constraints.read(line)
        elif line.label in _RESOURCES:
            self._resource(tree.section("resources", line.number), line)
        elif line.label in _HANDLERS:
            _HANDLERS[line.label](self, line)
        elif self._headings:
            unknown(tree, tree.configuration, line)
            return
        else:  # The whole output may be indented below a title.
            tree.unknown(tree.configuration, Word(line.text, line.number))
            for child in line.children:
                self.read(child)
            return
        self._headings.add(line.label)

    def finish(self) -> None:
        tree = self.tree
        if "cluster name" in self._headings and not any(map(_LAST_HEADINGS.search, tree.lines)):
            last = max(number for number, line in enumerate(tree.lines, start=1) if line.strip())
            what = "the file is truncated: it ends before 'Cluster Properties:'"
            raise UnreadableError(last, what, "save it again, or better: cibadmin -Q > cib.xml")
        self._constraints.finish()
        self._add_nodes()
        for section in [one for one in tree.configuration.children if one.tag != "unknown"]:
            if not section.children:  # Older versions print every heading.
                tree.configuration.children.remove(section)
                tree.remark(tree.lines[section.line - 1], section.line).ignore("the section is empty")
        tree.remark("pcs output", 1).differ(INCOMPLETE)

    def _section(self, tag: str, heading: Line) -> Element:
        section = self.tree.section(tag, heading.number)
        self.tree.unknown(section, *heading.words)
        return section

    def corosync(self, line: Line) -> None:
        for one in (line, *line.below):
            self.tree.remark(one.text, one.number).ignore(_COROSYNC)

    def cluster_name(self, line: Line) -> None:
        self.tree.remark(line.text, line.number).ignore(_COROSYNC)
        unknown(self.tree, self.tree.configuration, *line.children)

    def nodes(self, line: Line) -> None:
        self._section("nodes", line)
        self._nodes[line.label] += [word for one in line.below for word in split(one.text, one.number)]

    def node_attributes(self, line: Line) -> None:
        self._section("nodes", line)
        self._node_attributes += line.children

    def _add_nodes(self) -> None:
        """Pacemaker's nodes count. With `pcs -f FILE`, those of corosync may belong to another cluster."""
        tree = self.tree
        nodes: dict[str, Element] = {}
        for word in self._nodes["pacemaker nodes"] or self._nodes["corosync nodes"]:
            section = tree.section("nodes", word.line)
            if not NAME.fullmatch(word.text) or word.text in nodes:
                tree.unknown(section, word)
            else:
                nodes[word.text] = tree.add(section, "node", word.line, {"uname": word.text})
        for word in self._nodes["corosync nodes"] if self._nodes["pacemaker nodes"] else []:
            if word.text in nodes:
                tree.remark(f"node {word.text}", word.line).ignore(_COROSYNC)
            else:
                tree.remark(f"node {word.text}", word.line).differ("only corosync knows it; it is left out")
        for line in self._node_attributes:
            name, _, pairs = line.text.partition(": ")
            if name in nodes:
                pairs_line = Line(pairs, line.number, line.indent, line.children)
                nvset_lines(tree, tree.add(nodes[name], "instance_attributes", line.number), [pairs_line])
            else:
                unknown(tree, tree.section("nodes", line.number), line)

    def resources(self, line: Line) -> None:
        section = self._section("resources", line)
        for child in line.children:
            self._detail(section, child)

    def _resource(self, parent: Element, line: Line) -> None:
        element = self.tree.add(parent, _RESOURCES[line.label], line.number)
        name_and_options(self.tree, element, line.words)
        lacks_agent = element.tag == "primitive" and not element.get("type") and not element.get("template")
        if lacks_agent or not element.get("id"):
            what = f"{line.text[:120]!r} does not name its {'agent' if element.get('id') else 'resource'}"
            raise UnreadableError(line.number, what, "save 'pcs config', or better 'cibadmin -Q'")
        for child in line.children:
            self._detail(element, child)

    def _detail(self, element: Element, line: Line) -> None:
        """Read a line below a resource, an alert or a recipient."""
        tree, label = self.tree, line.label
        if label in _RESOURCES:
            self._resource(element, line)
        elif label in _SETS:
            nvset(tree, element, _SETS[label], line)
        elif label == "operations":
            self._operations(tree.child(element, "operations", line.number), line)
        elif label in ("description", "path", "value"):
            tree.set(element, label, line.value, line.number)
            unknown(tree, element, *line.children)
        elif label in ("alert", "recipient"):
            inner = tree.add(element, label, line.number)
            name_and_options(tree, inner, line.words)
            for child in line.children:
                self._detail(inner, child)
        elif label == "recipients":
            tree.unknown(element, *line.words)
            for child in line.children:
                self._detail(element, child)
        elif label == "receives":
            self._select(tree.add(element, "select", line.number), line)
        elif label in _BUNDLE_PARTS:
            options(tree, tree.child(element, label, line.number), line.words)
            unknown(tree, element, *line.children)
        elif label in _MAPPINGS:
            part = tree.child(element, _MAPPINGS[label], line.number)
            tree.unknown(part, *line.words)
            for child in line.below:
                mapping = tree.add(part, label.replace(" ", "-"), child.number)
                for word in split(child.text, child.number):
                    tree.set_pair(mapping, _id_as_pair(word))
        else:
            unknown(tree, element, line)

    def _operations(self, parent: Element, heading: Line) -> None:
        """Read operations: `start interval=0s (ID)`, or `start: ID` above its options."""
        op: Element | None = None
        for words in (heading.words, *(split(line.text, line.number) for line in heading.below)):
            if len(words) == 1 and NAME.fullmatch(words[0].text):
                self.tree.unknown(op or parent, words.pop())
            elif words and not is_pair(words[0]) and not is_bracketed(words[0]):
                name = words.pop(0)
                op = self.tree.add(parent, "op", name.line, {"name": name.text.removesuffix(":")})
                if name.text.endswith(":") and words and not is_pair(words[0]):
                    self.tree.set(op, "id", *words.pop(0))
            for word in words:
                if op:
                    self.tree.op_option(op, _id_as_pair(word))
                else:
                    self.tree.unknown(parent, word)

    def _select(self, select: Element, heading: Line) -> None:
        self.tree.unknown(select, *heading.words)
        for line in heading.below:
            if line.text in ("nodes", "fencing", "resources", "attributes") or line.label == "attributes":
                selected = self.tree.add(select, f"select_{line.label or line.text}", line.number)
                for word in line.words if line.label else []:
                    self.tree.add(selected, "attribute", word.line, {"name": word.text.strip("',")})
            else:
                self.tree.unknown(select, Word(line.text, line.number))

    def alerts(self, line: Line) -> None:
        section = self._section("alerts", line)
        for child in line.children:
            self._detail(section, child)

    def levels(self, heading: Line) -> None:
        tree, section = self.tree, self._section("fencing-topology", heading)
        for line in heading.children:
            target = _target(line)
            if target is None or not line.children:
                unknown(tree, section, line)
                continue
            for child in line.below:
                if found := _LEVEL.fullmatch(child.text):
                    devices = Word(found[2] or ",".join(found[3].split()), child.number)
                    tree.level(target, found[1], devices).lines = dict.fromkeys(target, line.number)
                else:
                    tree.unknown(section, Word(child.text, child.number))

    def defaults(self, heading: Line) -> None:
        """Read sets of defaults. Before pcs 0.10.7, the pairs stand directly below the heading."""
        section = self._section("rsc_defaults" if heading.label.startswith("res") else "op_defaults", heading)
        for line in heading.children:
            if line.label in _SETS:
                nvset(self.tree, section, _SETS[line.label], line)
        if pairs := [line for line in heading.children if line.label not in _SETS]:
            nvset_lines(self.tree, self.tree.add(section, "meta_attributes", pairs[0].number), pairs)

    def properties(self, line: Line) -> None:
        nvset(self.tree, self.tree.section("crm_config", line.number), "cluster_property_set", line)

    def tags(self, heading: Line) -> None:
        section = self._section("tags", heading)
        for line in heading.children:
            if " " in line.text or not line.children:
                unknown(self.tree, section, line)
                continue
            tag = self.tree.add(section, "tag", line.number, {"id": line.text.removesuffix(":")})
            for member in line.below:
                if NAME.fullmatch(member.text):
                    self.tree.add(tag, "obj_ref", member.number, {"id": member.text})
                else:
                    self.tree.unknown(tag, Word(member.text, member.number))


def _id_as_pair(word: Word) -> Word:
    """Turn the `(ID)` at the end of a line into `id=ID`."""
    found = re.fullmatch(r"\(([^\s=]+)\)", word.text)
    return Word(f"id={found[1]}", word.line) if found else word


def _target(line: Line) -> dict[str, str] | None:
    """Return the attributes for the target of fencing levels, or None if the line is not one."""
    if line.label not in ("target", "node") or len(line.value.split()) != 1:
        return None
    # pcs 0.10 prints a pattern like a node, but no host name has these characters.
    if line.qualifier == "regexp" or re.search(r"[][*+?^$|\\]", line.value):
        return {"target-pattern": line.value}
    name, equals, value = line.value.partition("=")
    return {"target-attribute": name, "target-value": value} if equals else {"target": name}


_HANDLERS: Final[Mapping[str, Callable[[_Reader, Line], None]]] = {
    "cluster name": _Reader.cluster_name,
    "corosync nodes": _Reader.nodes,
    "pacemaker nodes": _Reader.nodes,
    "node attributes": _Reader.node_attributes,
    "resources": _Reader.resources,
    "stonith devices": _Reader.resources,
    "fencing levels": _Reader.levels,
    "alerts": _Reader.alerts,
    "resource defaults": _Reader.defaults,
    "resources defaults": _Reader.defaults,
    "operation defaults": _Reader.defaults,
    "operations defaults": _Reader.defaults,
    "cluster properties": _Reader.properties,
    "tags": _Reader.tags,
    "quorum": _Reader.corosync,
    "uid/gid": _Reader.corosync,
}
