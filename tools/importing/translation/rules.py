"""Evaluate the rules of location constraints for given node attributes."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.translation.settings import claim, is_disjunction, refuse_all

COMPARISONS: Final[Mapping[str, Callable[[Any, Any], bool]]] = {
    "eq": operator.eq, "ne": operator.ne, "lt": operator.lt, "lte": operator.le, "gt": operator.gt,
    "gte": operator.ge,
}  # fmt: skip

_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,18}(\.[0-9]{1,18})?")


class Rule(NamedTuple):
    """A rule whose parts have been checked and claimed."""

    is_disjunction: bool
    parts: list[Rule | Element]

    def attributes(self) -> set[str]:
        """Return the names of the node attributes that the rule reads."""
        found = (one.attributes() if isinstance(one, Rule) else {one.get("attribute")} for one in self.parts)
        return set[str]().union(*found)

    def holds(self, attributes: Mapping[str, str]) -> bool:
        results = (
            one.holds(attributes) if isinstance(one, Rule) else _holds(one, attributes) for one in self.parts
        )
        return any(results) if self.is_disjunction else all(results)


def read_rule(element: Element) -> Rule:
    """Return a rule without the parts that it refuses."""
    claim(element)
    rule = Rule(is_disjunction(element), [])
    for child in element.children:
        if child.tag == "rule":
            child.convert("score")
            rule.parts.append(read_rule(child))
        elif child.tag == "date_expression":
            refuse_all(child, "placement cannot depend on the time")
        elif child.tag == "expression":
            claim(child, "attribute", "operation", "value", "type", "value-source")
            if (
                child.get("operation") in (*COMPARISONS, "defined", "not_defined")
                and child.get("type", "string") in ("string", "integer", "number")
                and child.get("value-source", "literal") == "literal"
            ):
                rule.parts.append(child)
            else:
                child.refuse("only comparisons with a literal string or number are converted")
    return rule


def _holds(expression: Element, attributes: Mapping[str, str]) -> bool:
    operation, wanted = expression.get("operation"), expression.get("value")
    value = attributes.get(expression.get("attribute"))
    if operation in ("defined", "not_defined"):
        return (value is not None) == (operation == "defined")
    if value is None:
        return operation == "ne"
    implied = "string" if operation in ("eq", "ne") else "number" if "." in value + wanted else "integer"
    kind = expression.get("type", implied)
    if kind != "string" and _NUMBER.fullmatch(value) and _NUMBER.fullmatch(wanted):
        left, right = float(value), float(wanted)
        return COMPARISONS[operation](*((int(left), int(right)) if kind == "integer" else (left, right)))
    return COMPARISONS[operation](value.lower(), wanted.lower())
