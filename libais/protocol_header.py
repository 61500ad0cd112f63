"""Generates the C headers of the IPC protocol from the layouts that the daemon and Python clients use.

Every build of the library writes them to libais/src/*_protocol.h.  A public `Layout` becomes a struct with
explicit padding, named after its class.  An enumeration member becomes CLASS_MEMBER, and an integer or string
constant becomes SERVICE_NAME.
"""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Iterator
from enum import IntEnum, IntFlag
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from aisexec_ipc.layout import Array, Chars, Layout, Nested
from libais.linking import LIBRARIES

FOLDER: Final = Path(__file__).parent / "src"

# C types by the first letter of the wire type.  The rest of a wire type is padding.
INTEGERS: Final = {
    "B": "uint8_t",
    "b": "int8_t",
    "H": "uint16_t",
    "h": "int16_t",
    "I": "uint32_t",
    "i": "int32_t",
    "Q": "uint64_t",
    "q": "int64_t",
}

# Services that are implemented in the library alone and have no protocol.
LOCAL: Final = frozenset({"tmr"})

# Structures that saAis.h already defines.
KNOWN: Final = {"SaName": "SaNameT"}


def modules() -> dict[str, str]:
    """Return the source module of each generated header, by file name."""
    found = {"ipc_protocol.h": "aisexec_ipc.layouts.headers"}
    for service in sorted(LIBRARIES.keys() - LOCAL):
        found[f"{service}_protocol.h"] = f"aisexec_ipc.layouts.{service}"
    return found


def header(file: str, module_name: str) -> str:
    """Return the text of one header."""
    module = importlib.import_module(module_name)
    service = file.split("_")[0]
    guard = f"AIS_{file.upper().replace('.', '_')}"
    lines = [
        f"/* Generated from {module_name} during the build.  Do not edit. */",
        f"#ifndef {guard}",
        f"#define {guard}",
        "",
        "#include <stddef.h>",
        "#include <stdint.h>",
        "",
        '#include "saAis.h"',
        "",
        *_constants(module, service),
    ]
    written: set[str] = set()
    for name in _own_names(module):
        value = getattr(module, name)
        if isinstance(value, type) and issubclass(value, IntEnum | IntFlag):
            lines += _enumeration(value)
        elif isinstance(value, Layout):
            lines += _structure(value, written)
    return "\n".join([*lines, "#endif", ""])


def _snake(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def _own_names(module: ModuleType) -> Iterator[str]:
    """Yield the public names that the module defines, in source order."""
    assert module.__file__ is not None
    for node in ast.parse(Path(module.__file__).read_text()).body:
        names: list[str] = []
        if isinstance(node, ast.ClassDef):
            names = [node.name]
        elif isinstance(node, ast.Assign):
            names = [target.id for target in node.targets if isinstance(target, ast.Name)]
        elif isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
            names = [node.target.id]
        yield from (name for name in names if not name.startswith("_"))


def _constants(module: ModuleType, service: str) -> list[str]:
    lines = []
    for name in _own_names(module):
        value = getattr(module, name)
        if isinstance(value, str):
            lines.append(f'#define {service.upper()}_{name} "{value}"')
        elif type(value) is int:
            suffix = "" if -(2**31) <= value < 2**31 else "LL" if value < 2**63 else "ULL"
            lines.append(f"#define {service.upper()}_{name} {value}{suffix}")
    return [*lines, ""] if lines else []


def _enumeration(cls: type[IntEnum] | type[IntFlag]) -> list[str]:
    name = _snake(cls.__name__)
    members = [f"    {name.upper()}_{member} = {int(value)}," for member, value in cls.__members__.items()]
    return [f"enum {name} {{", *members, "};", ""]


def _structure(layout: Layout[Any], written: set[str]) -> list[str]:
    """Return the C definition of a struct, preceded by those of its nested structs."""
    if layout.name in written or layout.name in KNOWN:
        return []
    written.add(layout.name)
    before: list[str] = []
    fields: list[str] = []
    gaps = end = 0
    for field in [*layout.fields, None]:
        start = layout.size if field is None else field.offset
        if start > end:
            fields.append(f"    uint8_t padding{gaps}[{start - end}];")
            gaps += 1
        if field is not None:
            if isinstance(field.kind, Nested):
                before += _structure(field.kind.layout, written)
            fields.append(f"    {_declaration(field.name, field.kind)};")
            end = start + _size(field.kind, field.size)
    tag = f"struct {_snake(layout.name)}"
    checks = [
        f'_Static_assert(offsetof({tag}, {field.name}) == {field.offset}, "{field.name}");'
        for field in layout.fields
    ]
    size = f'_Static_assert(sizeof({tag}) == {layout.size}, "size");'
    return [*before, f"{tag} {{", *fields, "};", size, *checks, ""]


def _size(kind: object, size: int) -> int:
    """Return a field's size without the padding in a wire type such as "i4x"."""
    if isinstance(kind, str) and len(kind) > 1:
        return size - int(kind[1:-1])
    return size


def _declaration(name: str, kind: object) -> str:
    if isinstance(kind, str):
        return f"{INTEGERS[kind[0]]} {name}"
    if isinstance(kind, Chars):
        return f"uint8_t {name}[{kind.length}]"
    if isinstance(kind, Array):
        return f"{INTEGERS[kind.code]} {name}[{kind.length}]"
    assert isinstance(kind, Nested)
    inner = kind.layout.name
    return f"{KNOWN.get(inner) or 'struct ' + _snake(inner)} {name}"


def write() -> list[Path]:
    """Write the headers that have changed, and return the paths of all headers."""
    made = []
    for file, module in modules().items():
        path = FOLDER / file
        text = header(file, module)
        if not path.exists() or path.read_text() != text:
            path.write_text(text)
        made.append(path)
    return made
