"""Read the constraint sections of pcs output. pcs 0.11.6 changed the wording of all of them."""

from __future__ import annotations

import re
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.pcs_syntax import (
    Line,
    is_bracketed,
    is_pair,
    name_and_options,
    options,
    rule,
    split,
    unknown,
)
from aisexec_tools.importing.pacemaker_forms.tree import SAVE_CIB, Tree, Word

HEADINGS: Final = {
    f"{word}{sets} constraints": f"rsc_{word.removesuffix('ing')}"
    for word in ("location", "colocation", "order", "ordering", "ticket")
    for sets in ("", " set")
}
"""The tag of the constraints below each heading."""

_ROLE: Final = "Started|Stopped|Promoted|Unpromoted|Master|Slave"
_ACTION: Final = "start|stop|promote|demote"


def _resource(name: str, qualifier: str, values: str) -> str:
    return rf"(?:(?P<{qualifier}>{values}) )?(?:resource )?'?(?P<{name}>[^\s']+)'?"


_SENTENCES: Final = {
    "rsc_colocation": re.compile(
        f"{_resource('rsc', 'rsc_role', _ROLE)} with {_resource('with_rsc', 'with_rsc_role', _ROLE)}"
    ),
    "rsc_order": re.compile(
        f"{_resource('first', 'first_action', _ACTION)} then {_resource('then', 'then_action', _ACTION)}"
    ),
    "rsc_ticket": re.compile(
        rf"{_resource('rsc', 'rsc_role', _ROLE)}(?: depends on ticket '(?P<ticket>\S+)')?"
    ),
    "rsc_location": re.compile(
        rf"(?:(?P<role>{_ROLE}) )?"
        r"(?:resource pattern '(?P<rsc_pattern>\S+)'|(?:resource )?'?(?P<rsc>[^\s']+)'?)"
        r"(?: (?P<verb>prefers|avoids) node '?(?P<node>[^\s']+)'? with score (?P<score>\w+))?"
    ),
}
"""The groups are named after the attributes of the constraint."""

_SORTED: Final = (
    "pcs 0.11.6 to 0.11.11 and 0.12.0 to 0.12.2 print the members of a set alphabetically, so their order is"
    f" unknown; {SAVE_CIB}"
)


class Constraints:
    """The reader of all constraint sections of one file."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._lists: list[tuple[Element, Element]] = []
        """The constraint and the set for each `Resources: 'a', 'b'`, the form that pcs may have sorted."""

    def read(self, heading: Line) -> None:
        tree, tag = self._tree, HEADINGS[heading.label]
        section = tree.section("constraints", heading.number)
        tree.unknown(section, *heading.words)
        for line in heading.children:
            if line.label == "resource sets":
                tree.unknown(section, *line.words)
                for child in line.children:
                    self._sets_in_a_line(tree.add(section, tag, child.number), child)
            elif line.label == "set constraint":
                element = tree.add(section, tag, line.number)
                name_and_options(tree, element, line.words)
                self._details(element, line)
                if tag == "rsc_location" and not element.get("node") and not any(element.all("rule")):
                    element.refuse(f"pcs does not print the node and the score of this set; {SAVE_CIB}")
            elif tag == "rsc_location" and line.label in ("resource", "resource pattern"):
                self._locations(section, line)
            else:
                self._sentence(section, tag, line)

    def finish(self) -> None:
        """Refuse the sets whose order matters and is unknown. One unsorted set shows that pcs sorts none."""
        members = [[one.get("id") for one in each.all("resource_ref")] for _, each in self._lists]
        if any(names != sorted(names) for names in members):
            return
        for (constraint, each), names in zip(self._lists, members, strict=True):
            is_sequential = each.get("sequential").lower() not in ("0", "false", "no", "off", "n")
            if constraint.tag in ("rsc_order", "rsc_colocation") and is_sequential and len(names) > 1:
                each.refuse(_SORTED)

    def _sentence(self, section: Element, tag: str, line: Line) -> None:
        words = split(line.text, line.number)
        end = next((n for n, word in enumerate(words) if is_bracketed(word) or is_pair(word)), len(words))
        found = _SENTENCES[tag].fullmatch(" ".join(word.text for word in words[:end]))
        if not found or (tag == "rsc_location" and not found["node"] and not line.children):
            unknown(self._tree, section, line)
            return
        attributes = {name.replace("_", "-"): value for name, value in found.groupdict().items() if value}
        if attributes.pop("verb", "") == "avoids":
            attributes["score"] = f"-{attributes['score']}"
        element = self._tree.add(section, tag, line.number, attributes)
        options(self._tree, element, words[end:])
        self._details(element, line)

    def _details(self, element: Element, line: Line) -> None:
        """Read the options, rules and sets below a constraint."""
        tree = self._tree
        for child in line.children:
            if child.label == "rule":
                rule(tree, element, child)
            elif child.label in ("rules", "lifetime"):
                parent = element if child.label == "rules" else tree.add(element, "lifetime", child.number)
                tree.unknown(parent, *child.words)
                self._details(parent, child)
            elif child.label == "resource set":
                each = tree.add(element, "resource_set", child.number)
                name_and_options(tree, each, child.words)
                self._lists.append((element, each))
                self._details(each, child)
            elif child.label == "resources" and element.tag == "resource_set":
                for word in child.words:
                    if found := re.fullmatch(r"'(\S+)',?", word.text):
                        tree.add(element, "resource_ref", word.line, {"id": found[1]})
                    else:
                        tree.unknown(element, word)
                unknown(tree, element, *child.children)
            elif child.label:
                unknown(tree, element, child)
            else:
                options(tree, element, child.words)
                unknown(tree, element, *child.children)

    def _sets_in_a_line(self, element: Element, line: Line) -> None:
        """Read `set a b name=value (id:ID) set c (id:ID) setoptions name=value (id:ID)`."""
        tree, owner = self._tree, element
        for word in split(line.text, line.number):
            if word.text == "set":
                owner = tree.add(element, "resource_set", word.line)
            elif word.text == "setoptions":
                owner = element
            elif owner is element or is_pair(word) or is_bracketed(word):
                options(tree, owner, [word])
                if word.text.startswith("(id:"):
                    owner = element
            else:
                tree.add(owner, "resource_ref", word.line, {"id": word.text})
        unknown(tree, element, *line.children)

    def _locations(self, section: Element, line: Line) -> None:
        """Read `Resource: NAME` above its nodes and rules, each of which is a constraint."""
        tree, name = self._tree, "rsc" if line.label == "resource" else "rsc-pattern"
        resource, *rest = line.value.split() or [""]
        if not line.children:
            unknown(tree, section, line)
        for child in line.children:
            is_list = child.label in ("enabled on", "disabled on") and bool(child.children)
            rest_of_heading = child.words if is_list else []
            for entry in child.children if is_list else [child]:
                if entry.label not in ("enabled on", "disabled on", "node", "constraint"):
                    unknown(tree, section, entry)
                    continue
                element = tree.add(section, "rsc_location" if resource else "unknown", entry.number)
                if resource:
                    tree.set(element, name, resource, line.number)
                else:  # It is unknown input, because it may concern any resource.
                    element.text = entry.text
                    element.refuse(f"this version of pcs does not print the resources of the set; {SAVE_CIB}")
                tree.unknown(element, *(Word(word, line.number) for word in rest), *rest_of_heading)
                self._location(element, entry)

    def _location(self, element: Element, line: Line) -> None:
        words = line.words
        if line.label == "constraint":
            name_and_options(self._tree, element, words)
        elif words:
            self._tree.set(element, "node", *words[0])
            options(self._tree, element, words[1:])
        self._details(element, line)
