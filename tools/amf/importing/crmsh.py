"""Read the output of `crm configure show`: one statement per line, with backslash continuations."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from .pacemaker import (
    Colocation,
    Configuration,
    Location,
    Operation,
    Order,
    Resource,
    ResourceSet,
    managed,
    score,
)
from .reading import UnreadableError

_PROMPT: Final = re.compile(r"^\s*(?:crm\(.*?\)\S*\s*[#>$]\s*|(?:sudo\s+)?crm configure )")
_SECTIONS: Final = (
    "params", "meta", "op", "utilization", "operations", "attributes", "op_params", "op_meta", "rule",
)  # fmt: skip
_CLASSES: Final = ("ocf", "lsb", "systemd", "service", "stonith", "upstart", "nagios", "heartbeat")

Statement = tuple[int, list[str]]


def statements(text: str) -> Iterator[Statement]:
    """Yield each statement as (first line number, words). Raise UnreadableError for an unclosed quote."""
    line, first = "", 0
    for number, part in enumerate([*text.split("\n"), ""], start=1):
        part = _PROMPT.sub("", part).strip()
        if part.startswith("#") or (not part and line.endswith("\\")):
            continue
        first = first if line else number
        line = f"{line[:-1]} {part}" if line.endswith("\\") else part
        if line.endswith("\\"):
            continue
        try:
            words = shlex.split(line)
        except ValueError as error:
            raise UnreadableError(first, str(error).lower(), "close the quotes") from None
        if words:
            yield first, words
        line = ""


def read_crm(text: str) -> Configuration:
    """Parse crmsh statements. Raise UnreadableError if one is invalid."""
    made = Configuration()
    reader = _Reader(made)
    found = list(statements(text))
    for number, words in sorted(found, key=lambda one: one[1][0] != "rsc_template"):
        try:
            reader.statement(words)
        except (IndexError, ValueError):
            what = f"{' '.join(words)[:60]!r} is not complete"
            raise UnreadableError(number, what, "save it again: crm configure show > FILE") from None
    reader.finish()
    return made


def sections(words: Sequence[str]) -> Iterator[tuple[str, list[str]]]:
    """Split a statement into (section keyword, words). Words before the first keyword get an empty one."""
    name, found = "", list[str]()
    for word in words:
        if word in _SECTIONS:
            yield name, found
            name, found = word, []
        else:
            found.append(word)
    yield name, found


def pairs(words: Sequence[str]) -> dict[str, str]:
    """Return the name=value words as a dictionary, skipping `$id` references."""
    found = {}
    for word in words:
        name, equals, value = word.partition("=")
        if equals and not name.startswith("$"):
            found[name] = value
    return found


class _Reader:
    def __init__(self, made: Configuration) -> None:
        self.made = made
        self.templates: dict[str, Resource] = {}
        self.primitives: dict[str, Resource] = {}
        self.groups: dict[str, tuple[list[Resource], dict[str, str]]] = {}
        self.sets: list[tuple[str, list[str]]] = []
        """Group and clone statements, which are processed once all primitives are known."""

    def statement(self, words: list[str]) -> None:
        handler = HANDLERS.get(words[0])
        if handler is not None:
            handler(self, words)
        elif words[0] in ("group", "clone", "ms", "master"):
            self.sets.append((words[0], words[1:]))
        elif words[0] not in ("commit", "exit", "quit", "end", "configure", "crm", "sudo", "verify", "up"):
            self.made.rest.append(" ".join(words))

    def resource(self, words: list[str]) -> None:
        name, agent, rest = words[1], words[2], words[3:]
        made = Resource(name, _full_name(agent))
        if agent.startswith("@") and agent[1:] in self.templates:
            template = self.templates[agent[1:]]
            made = Resource(
                name, template.agent, {**template.params}, {**template.meta}, [*template.operations]
            )
        for section, inner in sections(rest):
            if section in ("params", ""):
                made.params |= pairs(inner)
            elif section == "meta":
                made.meta |= pairs(inner)
            elif section == "op":
                made.operations.append(Operation(inner[0], pairs(inner[1:])))
            elif section in ("op_params", "op_meta") and made.operations:
                made.operations[-1].options |= pairs(inner)
        (self.templates if words[0] == "rsc_template" else self.primitives)[name] = made

    def node(self, words: list[str]) -> None:
        rest = [word for word in words[1:] if not word.startswith("$") and not word.endswith(":")]
        name = rest[0].partition(":")[0]
        self.made.nodes.append(name)
        if pairs(rest[1:]).get("standby") in ("on", "true"):
            self.made.standby.append(name)

    def tag(self, words: list[str]) -> None:
        self.made.tags[words[1].rstrip(":")] = [word for word in words[2:] if word != ":"]

    def properties(self, words: list[str]) -> None:
        self.made.properties |= pairs(words[1:])

    def defaults(self, words: list[str]) -> None:
        self.made.defaults |= pairs(words[1:])

    def location(self, words: list[str]) -> None:
        """Read a location constraint such as `web 100: alpha`, or an equivalent #uname rule."""
        name, rest = words[1], words[2:]
        end = rest.index("}") if rest[0].startswith("{") and "}" in rest else 0
        resources = " ".join(rest[: end + 1]).strip("{ }").split()
        rest = [word for word in rest[end + 1 :] if "=" not in word]
        if rest[0] == "rule" and rest[2:4] == ["#uname", "eq"]:
            rest = [rest[1], *rest[4:]]
        if len(rest) == 2 and rest[0].endswith(":"):
            value = score(rest[0])
            self.made.locations += [Location(name, resource, rest[1], value) for resource in resources]
        else:
            self.made.rest.append(f"location rule: {' '.join(words[2:])} ({name})")

    def colocation(self, words: list[str]) -> None:
        name, value = words[1], score(words[2], 0)
        rest = [word for word in words[3:] if "=" not in word]
        if len(rest) == 2 and not set("()[]") & set("".join(rest)):
            resource, other = (word.partition(":") for word in rest)
            self.made.colocations.append(Colocation(name, resource[0], other[0], value, other[2]))
            return
        self.made.colocate(name, list(_sets(rest)), value)

    def order(self, words: list[str]) -> None:
        name, rest = words[1], [word for word in words[2:] if "=" not in word]
        kind = "mandatory"
        if re.fullmatch(r"[+-]?(\d+|inf(inity)?):?|(mandatory|optional|serialize):?", rest[0], re.I):
            word = rest.pop(0).rstrip(":").lower()
            known = word in ("optional", "serialize")
            kind = word if known else "optional" if score(word, 1) == 0 else "mandatory"
        if len(rest) == 2 and not set("()[]") & set("".join(rest)):
            first, then = (word.partition(":") for word in rest)
            action = first[2] or "start"
            self.made.orders.append(Order(name, first[0], then[0], kind, (action, then[2] or action)))
            return
        self.made.order(name, list(_sets(rest)), kind)

    def finish(self) -> None:
        """Build the groups, then the clones, and add each remaining primitive as a resource of its own."""
        used: set[str] = set()
        for kind, words in sorted(self.sets, key=lambda one: one[0] != "group"):
            inner = dict(sections(words))
            name, *members = (word for word in inner[""] if "=" not in word)
            meta = pairs(inner.get("meta", [])) | pairs(inner[""])
            if kind == "group":
                resources = [self._primitive(member) for member in members]
                self.groups[name] = resources, meta
            else:
                group = self.groups.pop(members[0], None)
                resources, below = group or ([self._primitive(members[0])], {})
                self.made.resources.append(
                    managed(name, resources, below | meta, members[0],
                            is_clone=True, is_promotable=kind != "clone")
                )  # fmt: skip
            used.update(one.name for one in resources)
        self.made.resources += [managed(name, *group) for name, group in self.groups.items()]
        alone = [one for name, one in self.primitives.items() if name not in used]
        self.made.resources += [managed(one.name, [one], {}) for one in alone]

    def _primitive(self, name: str) -> Resource:
        if name not in self.primitives:
            raise UnreadableError(0, f"there is no primitive {name!r}", "save all: crm configure show > FILE")
        return self.primitives[name]


def _full_name(agent: str) -> str:
    """Add the class and provider that crmsh omits for ocf:heartbeat agents."""
    first, _, rest = agent.partition(":")
    if first in _CLASSES:
        return agent
    return f"ocf:{agent}" if rest else f"ocf:heartbeat:{agent}"


def _sets(words: Sequence[str]) -> Iterator[ResourceSet]:
    """Parse resource sets such as `a b ( c d ) e`. Bracketed sets are unordered."""
    members: list[str] = []
    role = ""
    for word in [*re.sub(r"([()\[\]])", r" \1 ", " ".join(words)).split(), "("]:
        if word not in "()[]":
            name, _, role = word.partition(":")
            members.append(name)
        elif members:
            yield ResourceSet(members, word not in ")]", role)
            members = []


HANDLERS: Final[Mapping[str, Callable[[_Reader, list[str]], None]]] = {
    "primitive": _Reader.resource,
    "rsc_template": _Reader.resource,
    "node": _Reader.node,
    "property": _Reader.properties,
    "rsc_defaults": _Reader.defaults,
    "op_defaults": lambda _reader, _words: None,
    "tag": _Reader.tag,
    "location": _Reader.location,
    "colocation": _Reader.colocation,
    "collocation": _Reader.colocation,
    "order": _Reader.order,
}
