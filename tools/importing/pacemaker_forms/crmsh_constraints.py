"""Read the constraint statements of crmsh."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.crmsh_syntax import SAVE, Statement, score
from aisexec_tools.importing.pacemaker_forms.tree import Tree, Word
from aisexec_tools.importing.reading import UnreadableError

_SPELLINGS: Final = {
    "role": ("Started", "Stopped", "Promoted", "Unpromoted", "Master", "Slave"),
    "action": ("start", "stop", "promote", "demote"),
    "kind": ("Mandatory", "Optional", "Serialize"),
}
_SET_OPTIONS: Final = ("sequential", "require-all")
_BRACKETS: Final = {"(": ")", "[": "]"}
_FORCE_SET: Final = "_rsc_set_"
"""crmsh prints this word before sets that would otherwise look like a plain constraint."""


def location(statement: Statement) -> None:
    """Read `location ID RESOURCES [name=value ...] SCORE: NODE`, or the same with rules."""
    tree, element = statement.tree, _constraint(statement, "rsc_location")
    words = [statement.take()]
    if words[0].text.startswith("{"):
        while not words[-1].text.endswith("}"):
            words.append(statement.take())
        _sets(tree, element, [Word(one.text.strip("{}"), one.line) for one in words], "role")
    elif pattern := re.fullmatch("/(.+)/", words[0].text):
        tree.set(element, "rsc-pattern", pattern[1], words[0].line)
    else:
        tree.set(element, "rsc", *words[0])
    is_complete = False
    while statement.words or not is_complete:
        if statement.next.lower() == "rule":
            statement.rule(element)
        elif label := statement.label():
            statement.set_score(element, label)
            statement.take_as(element, "node")
        else:
            word = statement.take()
            tree.set_pair(element, Word(word.text.removeprefix("$"), word.line))
            continue
        is_complete = True
    for one in (element, *element.all("rule")):
        if "role" in one.attributes:
            one.attributes["role"] = _spelled("role", one.get("role"))


def colocation(statement: Statement) -> None:
    """Read `colocation ID SCORE: RESOURCES [node-attribute=NAME]`."""
    element = _constraint(statement, "rsc_colocation")
    if label := statement.label() or (statement.take() if score(statement.next) else None):
        statement.set_score(element, label)
    else:
        statement.tree.unknown(element, statement.take())
    _resources(statement, element, ("rsc", "with-rsc"), "role")


def order(statement: Statement) -> None:
    """Read `order ID [KIND:] RESOURCES [symmetrical=BOOLEAN]`. Older versions have a score for the kind."""
    element = _constraint(statement, "rsc_order")
    text = statement.next.removesuffix(":")
    if (kind := _spelled("kind", text)) in _SPELLINGS["kind"]:
        statement.tree.set(element, "kind", kind, statement.take().line)
    elif value := score(text):
        statement.tree.set(element, "score", value, statement.take().line)
    _resources(statement, element, ("first", "then"), "action")


def ticket(statement: Statement) -> None:
    """Read `rsc_ticket ID TICKET: RESOURCES [loss-policy=POLICY]`."""
    element = _constraint(statement, "rsc_ticket")
    statement.tree.set(element, "ticket", *(statement.label() or statement.take()))
    _resources(statement, element, ("rsc",), "role")


def _constraint(statement: Statement, tag: str) -> Element:
    tree = statement.tree
    element = tree.add(tree.section("constraints", statement.first), tag, statement.first)
    statement.take_as(element, "id")
    return element


def _spelled(kind: str, text: str) -> str:
    """Return a role, action or kind as the CIB spells it. crmsh accepts any case."""
    return next((one for one in _SPELLINGS[kind] if one.lower() == text.lower()), text)


def _resources(statement: Statement, element: Element, names: Sequence[str], qualifier: str) -> None:
    """Read the rest of a constraint: one resource for each of the attributes `names`, or resource sets."""
    tree = statement.tree
    words: list[Word] = []
    while statement.words or len(words) < len(names):
        word = statement.take()
        if "=" in word.text and word.text.partition("=")[0] not in _SET_OPTIONS:
            tree.set_pair(element, word)
        elif word.text.endswith(":"):
            tree.unknown(element, word)
        else:
            words.append(word)
    if len(words) > len(names) or any(re.search(rf"[][()=]|^{_FORCE_SET}$", one.text) for one in words):
        _sets(tree, element, words, qualifier)
        return
    for name, word in zip(names, words, strict=True):
        resource, _, suffix = word.text.partition(":")
        tree.set(element, name, resource, word.line)
        if suffix:
            kind = "instance" if suffix.isdigit() else qualifier
            tree.set(element, f"{name}-{kind}", _spelled(qualifier, suffix), word.line)


def _sets(tree: Tree, element: Element, words: Sequence[Word], qualifier: str) -> None:
    """Read sets such as `a b ( c d ) e:Promoted`. A bracket or another role or action begins a new set."""
    current: Element | None = None
    options: dict[str, str] = {}
    closing = ""
    for word in (Word(part, one.line) for one in words for part in re.findall(r"[][()]|[^][()]+", one.text)):
        name, equals, value = word.text.partition("=")
        if word.text in _BRACKETS and not closing:
            current, closing = None, _BRACKETS[word.text]
            options = {"sequential": "false"} | ({"require-all": "false"} if word.text == "[" else {})
        elif word.text == closing:
            current, closing, options = None, "", {}
        elif equals and name in _SET_OPTIONS:
            options[name] = value
            if current:
                current.attributes[name] = value
        elif equals or word.text in "()[]":
            tree.unknown(element, word)
        elif word.text != _FORCE_SET:
            resource, _, suffix = word.text.partition(":")
            suffix = _spelled(qualifier, suffix)
            if current is None or current.get(qualifier) != suffix:
                attributes = options | ({qualifier: suffix} if suffix else {})
                current = tree.add(element, "resource_set", word.line, attributes)
            tree.add(current, "resource_ref", word.line, {"id": resource})
    if closing:
        raise UnreadableError(element.line, f"a resource set lacks its closing {closing!r}", SAVE)
