"""Read the output of `pcs config` from pcs 0.9 to 0.12, which consists of headings and indented lines."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from .pacemaker import (
    TRUE,
    Colocation,
    Configuration,
    Location,
    Managed,
    Operation,
    Order,
    Resource,
    ResourceSet,
    managed,
    score,
)  # fmt: skip
from .reading import UnreadableError

RESOURCE: Final = re.compile(r"(Resource|Group|Clone|Master|Bundle): *(\S+) *(?:\((.*)\))?")
LOCATION: Final = re.compile(r"(?:resource )?'?(.+?)'? (prefers|avoids) node '?(.+?)'? with score (\S+)")
ON_NODE: Final = re.compile(r"(?:(?:Enabled|Disabled) on|Node): *(\S+) *\(score:(\S+?)\)")
COLOCATION: Final = re.compile(r"(?:\w+ )?(?:resource )?'?(\S+?)'? with (?:(\w+) )?(?:resource )?'?(\S+?)'?")
ORDER: Final = re.compile(r"(\w+) (?:resource )?'?(\S+?)'? then (\w+) (?:resource )?'?(\S+?)'?")
_OPTION: Final = re.compile(r"\(([\w-]+): ?([^()]*)\)")
_NAMELESS: Final = re.compile(r"\([^()=]*\)")

DEPTH_MAX: Final = 64
"""Maximum depth of indentation. pcs uses up to 6 levels."""

CONSTRAINTS: Final = ("location constraints", "ordering constraints", "order constraints",
                      "colocation constraints", "ticket constraints", "order set constraints",
                      "colocation set constraints", "ticket set constraints")  # fmt: skip


@dataclass(slots=True)
class Line:
    """A line of output and the lines indented below it."""

    text: str
    number: int
    indent: int
    children: list[Line] = field(default_factory=list)

    @property
    def below(self) -> Iterator[Line]:
        """All descendant lines, in order."""
        for child in self.children:
            yield child
            yield from child.below

    @property
    def words(self) -> str:
        """The text after the colon, joined with all descendant lines."""
        return " ".join([self.text.partition(":")[2], *(line.text for line in self.below)])


def tree(text: str) -> Line:
    """Parse the text into a tree by indentation. Raise UnreadableError if it is nested too deeply."""
    root = Line("", 0, -1)
    path = [root]
    for number, raw in enumerate(text.split("\n"), start=1):
        line = raw.expandtabs()
        if not line.strip():
            continue
        made = Line(line.strip(), number, len(line) - len(line.lstrip()))
        while path[-1].indent >= made.indent:
            path.pop()
        if len(path) > DEPTH_MAX:
            raise UnreadableError(number, f"lines are indented more than {DEPTH_MAX} times")
        path[-1].children.append(made)
        path.append(made)
    return root


def read_pcs(text: str) -> Configuration:
    """Parse the output of `pcs config`. Raise UnreadableError if it is invalid."""
    made = Configuration()
    root = tree(text)
    for line in root.below:
        heading = line.text.rstrip(": ").lower()
        if heading in ("corosync nodes", "pacemaker nodes"):
            words = " ".join(below.text for below in line.below).split()
            made.nodes += [word for word in words if word not in made.nodes]
        elif heading in CONSTRAINTS:
            _constraints(heading, line, made)
        elif re.match(r"cluster properties\b", heading):
            made.properties |= _properties(line)
        elif re.match(r"resources? defaults", heading):
            made.defaults |= _properties(line)
        elif heading == "tags":
            for tag in line.children:
                made.tags[tag.text.rstrip(": ")] = [below.text for below in tag.below]
        elif heading in ("fencing levels", "alerts", "ticket constraints"):
            made.rest += [f"{heading}: {below.text}" for below in line.children if "No " not in below.text]
    made.resources += [_managed(line) for line in _resources(root)]
    return made


def _resources(line: Line) -> Iterator[Line]:
    """Yield the lines of the top-level resources."""
    for child in line.children:
        if child.text.rstrip(": ").lower() in CONSTRAINTS:
            continue
        if RESOURCE.fullmatch(child.text):
            yield child
        else:
            yield from _resources(child)


def pairs(line: Line) -> dict[str, str]:
    """Return the name=value pairs in and below a line. Before pcs 0.10, values with spaces were unquoted."""
    words = line.words
    try:
        found = shlex.split(words)
    except ValueError:
        found = words.split()
    result: dict[str, str] = {}
    last = ""
    for word in found:
        name, equals, value = word.partition("=")
        if equals:
            last, result[name] = name, value
        elif last:
            result[last] += f" {word}"
    return result


def _attributes(line: Line, *names: str) -> dict[str, str]:
    found: dict[str, str] = {}
    for child in line.children:
        if child.text.partition(":")[0] in names:
            # Newer pcs versions put the set's id after the colon.
            found |= pairs(child)
    return found


def _managed(line: Line) -> Managed:
    found = RESOURCE.fullmatch(line.text)
    assert found is not None
    kind, name = found[1], found[2]
    meta = _attributes(line, "Meta Attrs", "Meta Attributes")
    if kind == "Bundle":
        return Managed(name, names={name}, unknown="a bundle of containers")
    if kind == "Resource":
        return managed(name, [_resource(line)], {})
    inner = [_managed(child) for child in line.children if RESOURCE.fullmatch(child.text)]
    members = [one for each in inner for one in each.members]
    if kind == "Group":
        return managed(name, members, meta)
    for each in inner:
        meta = each.meta | meta
    group = inner[0].name if inner else ""
    return managed(name, members, meta, group, is_clone=True, is_promotable=kind == "Master")


def _resource(line: Line) -> Resource:
    found = RESOURCE.fullmatch(line.text)
    assert found is not None
    if not found[3]:
        what = f"{line.text!r} does not name its agent"
        raise UnreadableError(line.number, what, "save 'pcs config', or better 'cibadmin -Q'")
    words = dict(word.split("=", 1) for word in found[3].split() if "=" in word)
    agent = ":".join(words[key] for key in ("class", "provider", "type") if key in words)
    params = _attributes(line, "Attributes")
    meta = _attributes(line, "Meta Attrs", "Meta Attributes")
    operations: list[Operation] = []
    for child in line.children:
        if child.text.startswith("Operations:"):
            operations += _operations(child.words)
    return Resource(found[2], agent, params, meta, operations)


def _operations(text: str) -> Iterator[Operation]:
    """Parse operations like `start interval=0s timeout=20s (ID)` or `start: ID interval=0s timeout=20s`."""
    made = None
    for word in re.findall(r"[\w-]+:\s+\S+|\S+", _NAMELESS.sub("", text)):
        name, equals, value = word.partition("=")
        if equals and ":" not in name:
            if made:
                made.options[name] = value
            continue
        if made:
            yield made
        made = Operation(word.partition(":")[0])
    if made:
        yield made


def _properties(line: Line) -> dict[str, str]:
    """Parse properties written as `name: value`, or as `name=value` below a set."""
    found = pairs(line)
    for below in line.below:
        name, colon, value = below.text.partition(": ")
        if colon and "=" not in below.text and " " not in name and not name.startswith("Meta"):
            found[name] = value.strip()
    return found


def _constraints(heading: str, line: Line, made: Configuration) -> None:
    for child in line.children:
        options = dict(_OPTION.findall(child.text)) | pairs(Line("", 0, 0, child.children))
        text = _OPTION.sub("", child.text).strip()
        name = options.get("id", text)
        if heading.startswith("location"):
            _location(child, made)
        elif heading.startswith("colocation") and (found := COLOCATION.fullmatch(text)):
            role = found[2] or options.get("with-rsc-role", "")
            value = score(options.get("score", "INFINITY"))
            made.colocations.append(Colocation(name, found[1], found[3], value, role))
        elif heading.startswith("order") and (found := ORDER.fullmatch(text)):
            kind = options.get("kind", "Mandatory").lower()
            made.orders.append(Order(name, found[2], found[4], kind, (found[1], found[3])))
        elif "set" in child.text.lower() and not heading.startswith("ticket"):
            _set(heading, child, made)
        else:
            made.rest.append(f"{heading}: {child.text}")


def _location(line: Line, made: Configuration) -> None:
    """Read location constraints, written as a sentence or as a resource with its nodes below it."""
    if found := LOCATION.match(line.text):
        value = score(found[4]) * (-1 if found[2] == "avoids" else 1)
        made.locations.append(Location(_id(line.text), found[1], found[3], value))
        return
    resource = re.sub(r"^resource:? ", "", line.text, flags=re.I).strip(" '")
    for below in line.below:
        if on := ON_NODE.match(below.text):
            made.locations.append(Location(_id(below.text), resource, on[1], score(on[2])))
        elif below.text.startswith("Rule: "):
            made.rest.append(f"location rule for {resource}: {below.words.strip() or below.text}")
    if not line.children:
        made.rest.append(f"location constraint: {line.text}")


def _id(text: str) -> str:
    options: dict[str, str] = dict(_OPTION.findall(text))
    return options.get("id", "")


def _set(heading: str, line: Line, made: Configuration) -> None:
    """Read a set constraint, given as `Resource Set:` lines or `set a b set c setoptions score=INFINITY`."""
    sets: list[ResourceSet] = []
    options: dict[str, str] = {}
    for each in [line, *line.below]:
        if each.text.startswith("Resources:"):
            sets.append(ResourceSet([word.strip("',") for word in each.text.split()[1:]]))
        elif each.text.startswith("set "):
            text, _, rest = _OPTION.sub("", each.text).partition("setoptions")
            options |= dict(word.split("=", 1) for word in rest.split() if "=" in word)
            for part in re.split(r"(?:^|\s)set\s", text)[1:]:
                sets.append(ResourceSet([word for word in part.split() if "=" not in word]))
                sets[-1:] = [_with_options(sets[-1], part.split())]
        elif sets:
            sets[-1:] = [_with_options(sets[-1], each.text.split())]
        else:
            options |= dict(word.split("=", 1) for word in each.text.split() if "=" in word)
    sets = [each for each in sets if each.members]
    if heading.startswith("colocation"):
        made.colocate("", sets, score(options.get("score", "INFINITY")))
    else:
        made.order("", sets, options.get("kind", "mandatory").lower())


def _with_options(one: ResourceSet, words: Sequence[str]) -> ResourceSet:
    options = dict(word.split("=", 1) for word in words if "=" in word)
    in_order = options["sequential"].lower() in TRUE if "sequential" in options else one.in_order
    return one._replace(in_order=in_order, role=options.get("role", one.role))
