"""Resolve the CIB's sets of name-value pairs by Pacemaker's precedence, and account for each pair."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, TypeVar

from aisexec_tools.importing.accounting import ITSELF, Element, Outcome
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation import values

T = TypeVar("T")

SETTINGS_MAX: Final = 1000
"""Maximum number of settings of one kind in a resource, node or section, including the parts of their rules.
"""

READS_MAX: Final = 1_000_000
"""Maximum number of settings in all. A default or template counts each time that it is inherited."""

LABELS: Final = ("id", "description")
"""The attributes that only label an element."""


def claim(element: Element, *attributes: str) -> None:
    """Record an element and the named attributes as converted, and its labels as irrelevant."""
    element.convert(*attributes)
    for name in LABELS:
        element.record(Outcome.IRRELEVANT, "it is only a label", name)


def refuse_all(element: Element, reason: str) -> None:
    """Record a whole subtree as not converted."""
    for one in element.walk():
        for name in (ITSELF, *one.attributes):
            one.refuse(reason, name)


def parsed(element: Element, name: str, parse: Callable[[str], T | None], otherwise: T) -> T:
    """Return the parsed value of an attribute. An invalid one is refused, and counts as absent."""
    if name not in element.attributes:
        return otherwise
    value = parse(element.take(name))
    if value is None:
        element.refuse("the value is not valid", name)
    return otherwise if value is None else value


class Setting(NamedTuple):
    """A value and the attribute that holds it: that of an `nvpair`, or one of an `op`."""

    element: Element
    attribute: str = "value"

    @property
    def value(self) -> str:
        return self.element.get(self.attribute)

    def record(self, outcome: Outcome, reason: str = "") -> None:
        if self.element.tag != "nvpair":
            self.element.record(outcome, reason, self.attribute)
            return
        self.element.record(outcome, reason)
        self.element.record(Outcome.IRRELEVANT, "it is only a label", "id")
        for name in ("name", "value"):
            self.element.record(min(outcome, Outcome.CONVERTED), "", name)


class Settings:
    """The values that apply to one object. For each name, the first one wins."""

    def __init__(self, pairs: Iterable[tuple[str, Setting]] = ()) -> None:
        self._by_name: dict[str, list[Setting]] = {}
        for name, setting in pairs:
            self._by_name.setdefault(name, []).append(setting)

    def __iter__(self) -> Iterator[str]:
        return iter(self._by_name)

    def __contains__(self, name: str) -> bool:
        return name in self._by_name

    def __add__(self, weaker: Settings) -> Settings:
        both = (*self._by_name.items(), *weaker._by_name.items())
        return Settings((name, one) for name, found in both for one in found)

    def renamed(self, names: Mapping[str, str]) -> Settings:
        """Return the settings under other names. A renamed value overrides one that has that name."""
        ordered = sorted(self._by_name.items(), key=lambda item: item[0] not in names)
        return Settings((names.get(name, name), one) for name, found in ordered for one in found)

    def selected(self, names: Mapping[str, str]) -> Settings:
        """Return only the named settings, under their new names."""
        return Settings((new, one) for old, new in names.items() for one in self._by_name.get(old, ()))

    def peek(self, name: str, otherwise: str = "") -> str:
        """Return a value without claiming it."""
        return self._by_name[name][0].value if name in self else otherwise

    def record(self, name: str, outcome: Outcome, reason: str = "") -> None:
        """Record the outcome of a value, if it is set. The values that it overrides are irrelevant."""
        for place, setting in enumerate(self._by_name.get(name, ())):
            setting.record(
                *((Outcome.IRRELEVANT, "another value overrides it") if place else (outcome, reason))
            )

    def take(self, name: str, otherwise: str = "") -> str:
        self.record(name, Outcome.CONVERTED)
        return self.peek(name, otherwise)

    def parsed(self, name: str, parse: Callable[[str], T | None], otherwise: T) -> T:
        """Return a parsed value. An invalid one is refused, and counts as absent."""
        if name not in self:
            return otherwise
        value = parse(self.take(name))
        if value is None:
            self.refuse(name, "the value is not valid")
        return otherwise if value is None else value

    def flag(self, name: str, *, otherwise: bool) -> bool:
        return self.parsed(name, values.boolean, otherwise)

    def ignore(self, names: Iterable[str], reason: str) -> None:
        for name in names:
            self.record(name, Outcome.IRRELEVANT, reason)

    def differ(self, name: str, reason: str) -> None:
        self.record(name, Outcome.DIFFERENT, reason)

    def refuse(self, name: str, reason: str) -> None:
        self.record(name, Outcome.NOT_CONVERTED, reason)

    def judge(self, table: Mapping[str, Option]) -> None:
        """Record the outcome of each option that has no equivalent in aisexec."""
        for name in self:
            if option := table.get(name):
                is_harmless = _normal(self.peek(name)) in map(_normal, option.harmless)
                self.record(
                    name, *((Outcome.CONVERTED, "") if is_harmless else (option.outcome, option.reason))
                )

    def assignable(self, names: Iterable[str]) -> dict[str, str]:
        """Take the named values, and refuse those that a line of a configuration file cannot hold."""
        found = {}
        for name in names:
            if values.is_assignable(name, self.peek(name)):
                found[name] = self.take(name)
            else:
                self.refuse(name, "the name is not valid, or the value has a line break or control character")
        return found


class Option(NamedTuple):
    """An option that aisexec lacks: the values that describe what it does anyway, and the others' outcome."""

    harmless: tuple[str, ...]
    outcome: Outcome
    reason: str


def _normal(value: str) -> object:
    if values.milliseconds(value) == 0:
        return False
    truth = values.boolean(value)
    return value.lower() if truth is None else truth


class Sets:
    """Reads the sets of pairs in one CIB."""

    def __init__(self, root: Element) -> None:
        self._reads = 0
        self._by_id = {(one.tag, one.get("id")): one for one in root.walk() if "id" in one.attributes}

    def resolve(self, element: Element) -> Element:
        """Return the element that an `id-ref` names, or else the element itself."""
        if "id-ref" not in element.attributes:
            return element
        target = self._by_id.get((element.tag, element.get("id-ref")))
        if target is None or "id-ref" in target.attributes:
            element.refuse("it refers to nothing", "id-ref")
            return element
        claim(element, "id-ref")
        return target

    def referenced(self, element: Element) -> Iterator[Element]:
        """Yield the elements to which a subtree refers."""
        targets = (
            self._by_id.get((one.tag, one.get("id-ref"))) for one in element.walk() if one.get("id-ref")
        )
        return filter(None, targets)

    def read(self, holder: Element, tag: str, subject: Mapping[str, Element] | None = None) -> Settings:
        """Return the pairs of the holder's sets with this tag.

        `subject` gives the resource and operation that the rules of default sets test, by expression tag.
        """
        sets = [self.resolve(one) for one in holder.all(tag)]
        size = sum(1 for one in sets for _ in one.walk())
        self._reads += size
        if size > SETTINGS_MAX:
            raise UnreadableError(holder.line, f"{holder.tag} has more than {SETTINGS_MAX} settings")
        if self._reads > READS_MAX:
            what = f"the resources have more than {READS_MAX} settings"
            raise UnreadableError(holder.line, what, "import the file in parts")
        sets.sort(
            key=lambda one: (one.get("id") != "cib-bootstrap-options", -parsed(one, "score", values.score, 0))
        )
        pairs = []
        for one in sets:
            claim(one)
            results = [self._applies(rule, subject) for rule in one.all("rule")]
            if all(results):
                pairs += [self.resolve(pair) for pair in one.all("nvpair")]
        for pair in pairs:
            if pair.get("value").lower() == "#default":
                pair.refuse("#default is not supported; remove the setting")
        return Settings((pair.get("name"), Setting(pair)) for pair in pairs if "value" in pair.attributes)

    def _applies(self, rule: Element, subject: Mapping[str, Element] | None) -> bool:
        rule = self.resolve(rule)
        if subject is None or any(one.tag not in _TESTED for one in rule.children):
            refuse_all(rule, "a value cannot depend on the node or the time")
            return False
        claim(rule, "score")
        results = []
        for test in rule.children:
            claim(test, *_TESTED[test.tag])
            tested = subject.get(test.tag)
            names = [name for name in _TESTED[test.tag] if name in test.attributes]
            results.append(tested is not None and all(_same(name, test, tested) for name in names))
        return any(results) if is_disjunction(rule) else all(results)


_TESTED: Final = {"rsc_expression": ("class", "provider", "type"), "op_expression": ("name", "interval")}


def _same(name: str, test: Element, tested: Element) -> bool:
    if name == "interval":
        return values.milliseconds(test.get(name)) == values.milliseconds(tested.get(name, "0"))
    return test.get(name) == tested.get(name)


def is_disjunction(rule: Element) -> bool:
    """Return True if one true expression satisfies the rule."""
    return parsed(rule, "boolean-op", {"or": True, "and": False}.get, otherwise=False)
