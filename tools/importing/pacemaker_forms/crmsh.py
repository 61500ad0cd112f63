"""Read the output of `crm configure show`, or commands as they are typed into `crm configure`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms import crmsh_constraints as constraints
from aisexec_tools.importing.pacemaker_forms.cib import parse_xml
from aisexec_tools.importing.pacemaker_forms.crmsh_syntax import Statement, statements
from aisexec_tools.importing.pacemaker_forms.tree import NAME, Tree, Word, split_lines
from aisexec_tools.importing.reading import UnreadableError

_CLASSES: Final = ("ocf", "lsb", "systemd", "service", "stonith", "upstart", "nagios", "heartbeat")
_SETS: Final = {
    "params": "instance_attributes", "attributes": "instance_attributes", "meta": "meta_attributes",
    "utilization": "utilization",
}  # fmt: skip
_OP_SETS: Final = {"op_params": "instance_attributes", "op_meta": "meta_attributes"}
_KEYWORDS: Final = (*_SETS, *_OP_SETS, "op", "operations")
_BUNDLE_PARTS: Final = ("docker", "podman", "rkt", "network", "storage")
_ALERT_KEYWORDS: Final = ("attributes", "meta", "select", "to", "}")
_NAVIGATION: Final = {"commit", "exit", "quit", "end", "configure", "crm", "sudo", "verify", "up", "show"}
"""Commands that change nothing in the configuration."""

_MEMBERS: Final = {
    "group": ("primitive",), "bundle": ("primitive",), "clone": ("primitive", "group"),
    "master": ("primitive", "group"),
}  # fmt: skip
"""What each kind of resource can contain."""
_PROPERTIES: Final = {
    "property": ("crm_config", "cluster_property_set", "cib-bootstrap-options"),
    "rsc_defaults": ("rsc_defaults", "meta_attributes", "rsc-options"),
    "op_defaults": ("op_defaults", "meta_attributes", "op-options"),
}
"""The section and the tag of each statement's set, and the id that crmsh assumes if none is given."""
_ACLS: Final = {"role": "acl_role", "user": "acl_user", "acl_target": "acl_target", "acl_group": "acl_group"}
_XML_SECTIONS: Final = {
    **dict.fromkeys(("primitive", "template", *_MEMBERS), "resources"),
    **dict.fromkeys(("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"), "constraints"),
    **dict.fromkeys(_ACLS.values(), "acls"),
    "node": "nodes", "cluster_property_set": "crm_config", "tag": "tags", "alert": "alerts",
}  # fmt: skip
"""The section for each element that crmsh prints as XML if its own syntax cannot express it."""


def read_crmsh(text: str, file: str) -> Element:
    """Return the CIB that crmsh statements describe. Raise UnreadableError if one is incomplete."""
    reader = _Reader(Tree(file, split_lines(text)))
    for first, source in statements(reader.tree):
        reader.read(first, source)
    reader.finish()
    return reader.tree.root


class _Reader:
    """Statements may refer to later ones, so references are resolved at the end."""

    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        self._members: list[tuple[Element, Word]] = []
        self._monitors: list[tuple[Word, Element]] = []
        self._levels_of_all_nodes: list[Word] = []
        self._replaced: set[Element] = set()
        self._property_sets: dict[tuple[str, str], tuple[Element, dict[str, Element]]] = {}

    def read(self, first: int, source: str) -> None:
        tree = self.tree
        if source.split(maxsplit=1)[:1] == ["xml"]:
            element = parse_xml(source.replace("xml", "", 1), tree, first - 1)
            section = _XML_SECTIONS.get(element.tag)
            (tree.section(section, first) if section else tree.configuration).children.append(element)
            return
        statement = Statement(tree, first, source)
        if all(word.text in _NAVIGATION for word in statement.words):
            tree.remark(source, first).ignore("this command does not change the configuration")
            return
        keyword = statement.take().text.lower()
        if keyword in _CONSTRAINTS:
            _CONSTRAINTS[keyword](statement)
        elif keyword in _HANDLERS:
            _HANDLERS[keyword](self, statement, keyword)
        else:
            for number, line in enumerate(source.split("\n"), start=first):
                if line:
                    tree.unknown(tree.configuration, Word(line, number))
            return
        assert not statement.words, "a handler reads its whole statement"

    def _begin(self, statement: Statement, section: str, tag: str) -> Element:
        element = self.tree.add(self.tree.section(section, statement.first), tag, statement.first)
        statement.take_as(element, "id")
        return element

    def node(self, statement: Statement, _keyword: str) -> None:
        element = self.tree.add(self.tree.section("nodes", statement.first), "node", statement.first)
        statement.options(element, "$id")
        if label := statement.label():
            self.tree.set(element, "id", *label)
        word = statement.take()
        name, _, kind = word.text.partition(":")
        self.tree.set(element, "uname", name, word.line)
        if kind:
            self.tree.set(element, "type", kind, word.line)
        self._body(statement, element)

    def primitive(self, statement: Statement, keyword: str) -> None:
        element = self._begin(statement, "resources", "primitive" if keyword == "primitive" else "template")
        word = statement.take()
        for name, value in _agent(word.text).items():
            self.tree.set(element, name, value, word.line)
        self._body(statement, element)

    def container(self, statement: Statement, keyword: str) -> None:
        element = self._begin(statement, "resources", "master" if keyword == "ms" else keyword)
        self._members.append((element, statement.take()))
        while keyword == "group" and not statement.is_at(_KEYWORDS) and "=" not in statement.next:
            self._members.append((element, statement.take()))
        self._body(statement, element)

    def bundle(self, statement: Statement, _keyword: str) -> None:
        element = part = outer = self._begin(statement, "resources", "bundle")
        while statement.words:
            if word := statement.accept(*_BUNDLE_PARTS):
                part = outer = self.tree.child(element, word.text.lower(), word.line)
            elif word := statement.accept("port-mapping", "storage-mapping"):
                part = self.tree.add(outer, word.text.lower(), word.line)
            elif word := statement.accept("meta"):
                nvset = self.tree.add(element, "meta_attributes", word.line)
                statement.nvset(nvset, (*_BUNDLE_PARTS, "primitive"))
            elif statement.accept("primitive"):
                self._members.append((element, statement.take()))
            else:
                self.tree.set_pair(part, statement.take())

    def _body(self, statement: Statement, element: Element) -> None:
        """Read the description, attribute sets and operations. The first set may lack its keyword."""
        tree = self.tree
        statement.options(element, "description")
        if not statement.is_at(_KEYWORDS):
            statement.nvset(tree.add(element, "instance_attributes", statement.words[0].line), _KEYWORDS)
        while statement.words:
            if word := statement.accept(*_SETS):
                statement.nvset(tree.add(element, _SETS[word.text.lower()], word.line), _KEYWORDS)
            elif word := statement.accept("operations"):
                statement.options(tree.child(element, "operations", word.line), "$id", "$id-ref")
            elif word := statement.accept("op"):
                self._op(statement, tree.add(tree.child(element, "operations", word.line), "op", word.line))
            else:
                tree.unknown(element, statement.take())

    def _op(self, statement: Statement, op: Element) -> None:
        statement.take_as(op, "name")
        while not statement.is_at(_KEYWORDS):
            self.tree.op_option(op, statement.take())
        op.attributes.setdefault("interval", "0")
        while word := statement.accept(*_OP_SETS):
            statement.nvset(self.tree.add(op, _OP_SETS[word.text.lower()], word.line), _KEYWORDS)

    def monitor(self, statement: Statement, _keyword: str) -> None:
        """Read `monitor RESOURCE[:ROLE] INTERVAL[:TIMEOUT]`, which adds an operation to a primitive."""
        resource, _, role = statement.take().text.partition(":")
        interval, _, timeout = statement.take().text.partition(":")
        given = {"name": "monitor", "interval": interval, "timeout": timeout, "role": role}
        op = self.tree.add(Element(""), "op", statement.first, {k: v for k, v in given.items() if v})
        statement.skip(op)
        self._monitors.append((Word(resource, statement.first), op))

    def properties(self, statement: Statement, keyword: str) -> None:
        """Read a set of properties or defaults. Another statement for the same set updates it."""
        section, tag, default = _PROPERTIES[keyword]
        parent = self.tree.section(section, statement.first)
        new = self.tree.add(parent, tag, statement.first)
        if label := statement.label():
            self.tree.set(new, "id", *label)
        statement.nvset(new, ())
        if "id-ref" in new.attributes:
            return
        known, pairs = self._property_sets.setdefault((section, new.get("id", default)), (new, {}))
        if known is not new:
            parent.children.pop()
            known.children += new.children
        for pair in (one for one in new.all("nvpair") if one.get("name")):
            earlier = pairs.setdefault(pair.get("name"), pair)
            if earlier is not pair:
                self._replaced.add(earlier)
                pairs[pair.get("name")] = pair
                self.tree.remark(pair.get("name"), earlier.line).ignore(f"line {pair.line} sets it again")

    def topology(self, statement: Statement, _keyword: str) -> None:
        """Read `fencing_topology [TARGET] DEVICE[,DEVICE] ...`, where each list of devices is a level."""
        section = self.tree.section("fencing-topology", statement.first)
        target: dict[str, str] = {}
        levels = Counter[tuple[str, ...]]()
        while statement.words:
            word = statement.take()
            if (named := _target(word.text)) is not None:
                target = named
                if not statement.words or _target(statement.next) is not None:
                    self.tree.unknown(section, word)
            elif target:
                key = (*target, *target.values())
                levels[key] += 1
                self.tree.level(target, str(levels[key]), word)
            else:
                self._levels_of_all_nodes.append(word)

    def tag(self, statement: Statement, _keyword: str) -> None:
        element = self._begin(statement, "tags", "tag")
        element.attributes["id"] = element.get("id").removesuffix(":")
        statement.accept(":")
        while statement.words or not element.children:
            word = statement.take()
            if NAME.fullmatch(word.text):
                self.tree.add(element, "obj_ref", word.line, {"id": word.text})
            else:
                self.tree.unknown(element, word)

    def alert(self, statement: Statement, _keyword: str) -> None:
        """Read an alert. Attribute sets after `to VALUE` belong to that recipient, up to a closing brace."""
        owner = alert = self._begin(statement, "alerts", "alert")
        statement.take_as(alert, "path")
        while statement.words:
            if word := statement.accept("attributes", "meta"):
                statement.nvset(self.tree.add(owner, _SETS[word.text.lower()], word.line), _ALERT_KEYWORDS)
            elif word := statement.accept("select"):
                self._select(statement, self.tree.add(alert, "select", word.line))
            elif word := statement.accept("to"):
                owner = self.tree.add(alert, "recipient", word.line)
                statement.accept("{")
                statement.take_as(owner, "value")
            elif statement.accept("}"):
                owner = alert
            else:
                self.tree.set_pair(owner, statement.take())

    def _select(self, statement: Statement, select: Element) -> None:
        while word := statement.accept("nodes", "fencing", "resources", "attributes"):
            kind = word.text.lower()
            if kind == "attributes" and not statement.accept("{"):
                statement.words.appendleft(word)  # The alert's own attributes follow.
                return
            selected = self.tree.add(select, f"select_{kind}", word.line)
            while kind == "attributes" and not statement.accept("}"):
                name = statement.take()
                self.tree.add(selected, "attribute", name.line, {"name": name.text})

    def acl(self, statement: Statement, keyword: str) -> None:
        statement.skip(self._begin(statement, "acls", _ACLS[keyword]))

    def finish(self) -> None:
        """Resolve the references between statements."""
        tree = self.tree
        nodes = [node for section in tree.configuration.all("nodes") for node in section.all("node")]
        for index, word in enumerate(self._levels_of_all_nodes, start=1):
            # A file without node statements means the nodes of the cluster that it is loaded into.
            for target in [{"target": node.get("uname")} for node in nodes] or [{"target-pattern": ".*"}]:
                tree.level(target, str(index), word)
        for known, _ in self._property_sets.values():
            known.children = [one for one in known.children if one not in self._replaced]
        self._nest_resources()

    def _nest_resources(self) -> None:
        section = next(self.tree.configuration.all("resources"), Element("resources"))
        resources: dict[str, Element] = {}
        for element in section.children:
            if (other := resources.setdefault(element.get("id"), element)) is not element:
                what = f"{element.get('id')[:60]!r} is already defined in line {other.line}"
                raise UnreadableError(element.line, what, "remove one of the two")
        for word, op in self._monitors:
            primitive = self._find(resources, word, ("primitive",))
            self.tree.child(primitive, "operations", op.line).children.append(op)
        nested: set[Element] = set()
        # A container that is printed as XML includes its members, and they have their own statements as well.
        for element in section.children:
            for inner in element.find("primitive", "group"):
                if inner is not element and inner.get("id") in resources:
                    nested.add(copy := resources[inner.get("id")])
                    self.tree.remark(copy.get("id"), copy.line).differ(f"line {inner.line} is read instead")
        for container, word in self._members:
            member = self._find(resources, word, _MEMBERS[container.tag])
            if member in nested:
                what = f"{word.text[:60]!r} is a member of more than one resource"
                raise UnreadableError(word.line, what, "remove it from all but one")
            nested.add(member)
            container.children.append(member)
        section.children = [one for one in section.children if one not in nested]

    def _find(self, resources: Mapping[str, Element], word: Word, tags: tuple[str, ...]) -> Element:
        found = resources.get(word.text)
        if found is not None and found.tag in tags:
            return found
        what = f"there is no primitive {word.text.partition('=')[0][:60]!r}"
        if one := next(self.tree.root.find("unknown"), None):
            what += f", and line {one.line} is not understood: {one.text}"
            raise UnreadableError(word.line, what, "correct that line")
        raise UnreadableError(word.line, what, "save all: crm configure show > FILE")


def _agent(text: str) -> dict[str, str]:
    """Return the attributes for `@TEMPLATE` or `[CLASS:[PROVIDER:]]TYPE`. ocf:heartbeat is the default."""
    if text.startswith("@"):
        return {"template": text[1:]}
    kind, _, rest = text.partition(":")
    if kind not in _CLASSES or not rest:
        kind, rest = "ocf", text
    if kind != "ocf":
        return {"class": kind, "type": rest}
    provider, _, name = rest.rpartition(":")
    return {"class": kind, "provider": provider or "heartbeat", "type": name}


def _target(text: str) -> dict[str, str] | None:
    """Return the attributes for a target of fencing levels, or None if the word is a list of devices."""
    kind, _, rest = text.partition(":")
    if kind == "pattern" and rest:
        return {"target-pattern": rest}
    if kind == "attr" and "=" in rest:
        name, _, value = rest.partition("=")
        return {"target-attribute": name, "target-value": value}
    return {"target": text[:-1]} if text.endswith(":") else None


_CONSTRAINTS: Final[Mapping[str, Callable[[Statement], None]]] = {
    "location": constraints.location,
    "colocation": constraints.colocation,
    "collocation": constraints.colocation,
    "order": constraints.order,
    "rsc_ticket": constraints.ticket,
}
_HANDLERS: Final[Mapping[str, Callable[[_Reader, Statement, str], None]]] = {
    "node": _Reader.node,
    "primitive": _Reader.primitive,
    "rsc_template": _Reader.primitive,
    **dict.fromkeys(("group", "clone", "ms", "master"), _Reader.container),
    "bundle": _Reader.bundle,
    "monitor": _Reader.monitor,
    **dict.fromkeys(_PROPERTIES, _Reader.properties),
    "fencing_topology": _Reader.topology,
    "fencing-topology": _Reader.topology,
    "tag": _Reader.tag,
    "alert": _Reader.alert,
    **dict.fromkeys(_ACLS, _Reader.acl),
}
