"""Describes the formats that the daemon shares with clients, other nodes and its journal, and records them.

    python -m tests.released.formats --write            # after a release: replaces formats.txt
    python -m tests.released.formats --changed NAME...  # records deliberate changes in formats-changed.txt

A line has the name of a declaration and its format. These declarations are found in PACKAGES:

* each `Layout` and `struct.Struct` that is a module's constant;
* the members of integer enums, the services' ids, and the constants that are function numbers;
* the tables that give a request or message its number or tag;
* the records that travel as JSON: those of a module with a JSON codec, and those that `typed` or
  `named_fields` decodes.

A format that exists only as code, such as a call of `struct.pack`, is not found.
This file imports only the product, so the Python of another checkout can run it with `-P`.
"""

import dataclasses
import importlib
import re
import sys
from collections.abc import Mapping
from enum import Enum
from pathlib import Path
from struct import Struct
from types import UnionType
from typing import Annotated, get_args, get_origin, get_type_hints

from aisexec.services.base.service import Service
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.calls import Call

RELEASED = Path(__file__).with_name("formats.txt")
CHANGED = Path(__file__).with_name("formats-changed.txt")
GONE = "gone"

PACKAGES = (
    "aisexec_ipc", "aisexec.services", "aisexec.totem", "aisexec.net", "aisexec.node", "aisexec.journal",
)  # fmt: skip

IMPORT = re.compile(r"^from \S+ import (\([^)]*\)|.*)", re.MULTILINE)
DECODED = re.compile(r"\b(typed|named_fields\.unpack)\((?:tuple\[)?([A-Z]\w+),")
FUNCTION_NUMBER = re.compile(r"\bexec_id\([\w.]+, ([A-Z_]+)\)")


def is_record(kind):
    return isinstance(kind, type) and (hasattr(kind, "_fields") or dataclasses.is_dataclass(kind))


def name_of(kind):
    return f"{kind.__module__}.{kind.__name__}"


class Formats(dict):
    """Maps the name of each declaration to its format."""

    def add_module(self, module, source):
        imported = set(re.findall(r"\w+", " ".join(IMPORT.findall(source))))
        own = {name: value for name, value in vars(module).items() if name not in imported}
        of_layouts = {id(value.struct) for value in vars(module).values() if isinstance(value, Layout)}
        numbers = FUNCTION_NUMBER.findall(source)
        is_messages = module.__name__.endswith(".messages")
        is_json = _declares_json(Path(module.__file__), source)
        for short, value in own.items():
            name = f"{module.__name__}.{short}"
            if isinstance(value, Layout | Struct) and id(value) not in of_layouts:
                self._add_binary(name, value)
            elif isinstance(value, type) and value.__module__ == module.__name__:
                self._add_class(value)
            elif type(value) is int and (short in numbers or (is_messages and _is_number(short, source))):
                self[name] = str(value)
            elif type(value) is tuple or isinstance(value, Mapping):
                self._add_table(name, value, source)
        for value in vars(module).values() if is_json else ():
            if is_record(value) and value.__module__.startswith(module.__package__):
                self.describe_type(value)
        for decoder, short in DECODED.findall(source):
            if hasattr(module, short):
                self.describe_type(getattr(module, short), is_named=decoder != "typed")

    def _add_binary(self, name, value):
        """A layout has its fields' names, because two fields of one type could otherwise swap unseen."""
        if isinstance(value, Layout):
            self[name] = " ".join([value.struct.format, *(field.name for field in value.fields)])
        elif value.format[0] in "<>!" or not name.startswith("aisexec.net."):  # the others are the kernel's
            self[name] = value.format

    def _add_class(self, kind):
        if issubclass(kind, Enum) and issubclass(kind, int):
            self.describe_type(kind)
        elif issubclass(kind, Service) and "id" in vars(kind):
            self[f"{name_of(kind)}.id"] = str(kind.id)

    def _add_table(self, name, table, source):
        is_codec = name.rpartition(".")[0].endswith("codec")
        for key, value in table.items() if isinstance(table, Mapping) else enumerate(table):
            if isinstance(value, Call):
                self[f"{name}[{key:d}]"] = value.request.struct.format
            elif not is_codec:
                return
            elif is_record(key) and isinstance(value, int | str):
                self[f"{name}[{key.__name__}]"] = str(value)
            elif is_record(value) and isinstance(key, bytes):
                self[f"{name}[{key.decode()}]"] = self.describe_type(value, is_named=True)
            elif is_record(value) and isinstance(key, int) and "json" in source:
                self[f"{name}[{key:d}]"] = self.describe_type(value)
            elif type(value) is tuple and isinstance(value[0], Struct):
                self[f"{name}[{key:d}]"] = " ".join([value[0].format, value[1].__name__, *value[1]._fields])

    def describe_type(self, kind, is_named=False):
        """Describe a type that travels as JSON, and add the records and enums that it contains."""
        if get_origin(kind) is Annotated:
            return str(get_args(kind)[1])
        if parts := [self.describe_type(part, is_named) for part in get_args(kind)]:
            return "|".join(parts) if isinstance(kind, UnionType) else f"[{','.join(parts)}]"
        if is_record(kind):
            self._add_record(kind, is_named)
        elif isinstance(kind, type) and issubclass(kind, Enum):
            self.update({f"{name_of(kind)}.{name}": str(one.value) for name, one in kind.__members__.items()})
        return "..." if kind is ... else kind.__name__

    def _add_record(self, kind, is_named):
        """The record's line has the members that are always sent. Each optional one has its own line."""
        hints = get_type_hints(kind, include_extras=True)
        members = {name: self.describe_type(hint, is_named) for name, hint in hints.items()}
        if dataclasses.is_dataclass(kind):
            optional = {field.name: field.default for field in dataclasses.fields(kind) if field.metadata}
        else:
            optional = kind._field_defaults if is_named else {}
        for name, default in optional.items():
            self[f"{name_of(kind)}.{name}"] = f"{members.pop(name)} = {default!r}"
        listed = [f"{name}:{text}" for name, text in members.items()]
        is_object = is_named or dataclasses.is_dataclass(kind)
        self[name_of(kind)] = " ".join(["object", *sorted(listed)] if is_object else ["array", *listed])


def _declares_json(path, source):
    """Return True if the records of a module travel as JSON."""
    codec = path.with_name("codec.py")
    if path.name == "messages.py":
        return "import json" in (codec.read_text() if codec.exists() else source)
    return path.name != "engine.py" and "typed_json import plain" in source


def _is_number(name, source):
    """Return True for a literal that follows a service's id, and is no limit."""
    is_literal = re.search(rf"^SERVICE\b(.*\n)+{name}: Final = \d+$", source, re.MULTILINE)
    return bool(is_literal) and not name.endswith("_MAX")


def formats():
    """Return the formats of the current sources."""
    found = Formats()
    for package in PACKAGES:
        root = Path(importlib.import_module(package).__file__).parent
        for path in sorted(root.rglob("*.py")):
            name = ".".join([package, *path.relative_to(root).with_suffix("").parts])
            if not name.endswith(".__main__"):
                found.add_module(importlib.import_module(name.removesuffix(".__init__")), path.read_text())
    return found


def recorded():
    """Map each name to its format in the last release, or after a deliberate change."""
    return {name: text for name, text in (_read(RELEASED) | _read(CHANGED)).items() if text != GONE}


def differences(before, now):
    """Map each name of `before` whose format has changed to the new one. Declarations may change modules."""
    new = {(_without_module(name), text) for name, text in now.items() if name not in before}
    moved = {name for name in before.keys() - now.keys() if (_without_module(name), before[name]) in new}
    changed = (name for name, text in before.items() if now.get(name) != text)
    return {name: now.get(name, GONE) for name in changed if name not in moved}


def _without_module(name):
    return re.sub(r"^([a-z_0-9]+\.)+", "", name)


def _read(path):
    return dict(line.split(" ", 1) for line in path.read_text().splitlines())


def _write(path, descriptions):
    path.write_text("".join(f"{name} {text}\n" for name, text in sorted(descriptions.items())))


def record_changes(prefixes):
    """Record the changes of these names. The name of an enum or a table stands for all its members."""
    changes = _read(CHANGED)
    found = differences(recorded(), formats())
    for prefix in prefixes:
        pattern = re.compile(rf"{re.escape(prefix)}($|[.[])")
        chosen = {name: text for name, text in found.items() if pattern.match(name)}
        if not chosen:
            sys.exit(f"{prefix} has not changed. tests/unit/test_formats.py lists the names that have.")
        changes |= chosen
    _write(CHANGED, changes)


if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        _write(RELEASED, formats())
        _write(CHANGED, {})
    elif sys.argv[1:2] == ["--changed"] and sys.argv[2:]:
        record_changes(sys.argv[2:])
    else:
        sys.exit(__doc__)
