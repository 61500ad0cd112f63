"""Describes the public signatures of libais, and records them.

    python -m tests.released.signatures --write    # after a release: replaces signatures.txt
    python -m tests.released.signatures --changed  # records deliberate changes in signatures-changed.txt

A line has a name, its kind, and the signature. It ends with `#` if the call has a docstring.
This file imports only libais, so the Python of another checkout can run it with `-P`.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import importlib
import inspect
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import libais

RELEASED = Path(__file__).with_name("signatures.txt")
CHANGED = Path(__file__).with_name("signatures-changed.txt")

UNEXPORTED = ("connection.kv.KeyValue", "connection.kv_leases.Lease", "connection.kv_watches.Watch")
"""The classes that programs get from a connection, and that no `__all__` names."""

PROTOCOLS = {
    f"__{name}__"
    for name in (
        "aenter", "aexit", "aiter", "anext", "await", "bool", "call", "contains", "delitem", "enter", "exit",
        "getitem", "iter", "len", "next", "setitem",
    )
}  # fmt: skip
"""Python calls these methods, so only their presence is public."""


class Text(str):
    """Appears in a signature without quotes."""

    def __repr__(self) -> str:
        return str(self)


def recorded() -> dict[str, str]:
    """Map each name to its description in the last release, or after a deliberate change."""
    return {name: text for name, text in (_read(RELEASED) | _read(CHANGED)).items() if text != "gone"}


def describe(name: str) -> str:
    """Describe what a name such as `lck.Handle.exclusive` is today."""
    try:
        return describe_member(*_locate(name))
    except (AttributeError, ImportError):
        return "gone"


def _locate(name: str) -> tuple[object, str]:
    owner, _, member = f"libais.{name}".rpartition(".")
    return pkgutil.resolve_name(owner), member


def describe_member(owner: object, name: str) -> str:
    thing = getattr(owner, name)
    if name in PROTOCOLS:
        return "method"
    if inspect.isclass(thing):
        kind = "class"
    elif callable(thing):
        is_async = inspect.iscoroutinefunction(thing) or inspect.isasyncgenfunction(thing)
        kind = "async" if is_async else "def"
    else:
        kind = "settable" if getattr(thing, "fset", None) else "property"
    has_self = inspect.isclass(owner) and not isinstance(
        inspect.getattr_static(owner, name), staticmethod | classmethod
    )
    if kind == "class":
        signature = _signature(thing, 0).partition(" -> ")[0] if _is_made_by_programs(thing) else ""
    else:
        function = thing if callable(thing) else getattr(thing, "fget", None) or getattr(thing, "func", None)
        signature = _signature(function, int(has_self)) if function else ""
    return f"{kind}{signature}{' #' if inspect.getdoc(thing) else ''}"


def _is_made_by_programs(cls: type) -> bool:
    """Return False for a class such as `Lock`, whose objects come from calls of the library."""
    is_record = dataclasses.is_dataclass(cls) or issubclass(cls, tuple)
    is_wrapper = cls.__name__ == "AsyncConnection"
    return (
        is_record
        or is_wrapper
        or cls.__name__.endswith(("Component", "Handle", "Pipeline", "Waiter", "timeout"))
    )


def _signature(function: Any, skipped: int) -> str:
    signature = inspect.signature(function)
    parameters = [
        each.replace(annotation=_annotation(each.annotation), default=_default(each.default))
        for each in list(signature.parameters.values())[skipped:]
        if each.name[0] != "_"
    ]
    return str(inspect.Signature(parameters, return_annotation=_annotation(signature.return_annotation)))


def _annotation(annotation: Any) -> object:
    """Drop quotes and the names of modules, which depend on how the source imports a type."""
    if annotation is inspect.Signature.empty:
        return annotation
    annotation = getattr(annotation, "__forward_arg__", annotation)
    text = annotation if isinstance(annotation, str) else inspect.formatannotation(annotation)
    return Text(re.sub(r"\b(?:[a-z_]\w*\.)+|['\"]", "", text))


def _default(value: object) -> object:
    if value is inspect.Signature.empty:
        return value
    if isinstance(value, enum.Enum):
        return Text(f"{type(value).__name__}({value.value!r})")
    return Text("..." if " at 0x" in repr(value) else repr(value))


def names() -> Iterator[str]:
    """Yield the public calls, classes, methods and properties. A class with several names appears once."""
    modules = sorted(each.name for each in pkgutil.iter_modules(libais.__path__) if each.name[0] != "_")
    exported = [
        f"{module}.{name}"
        for module in modules
        for name in getattr(importlib.import_module(f"libais.{module}"), "__all__", ())
    ]
    seen = set()
    for name in (*exported, *UNEXPORTED, *libais.__all__):
        thing = getattr(*_locate(name))
        is_plain = inspect.isclass(thing) and issubclass(thing, enum.Enum | BaseException)
        if (inspect.isclass(thing) or inspect.isroutine(thing)) and not is_plain and thing not in seen:
            seen.add(thing)
            yield name
            if inspect.isclass(thing):
                yield from (f"{name}.{member}" for member in _members(thing))


def _members(cls: type) -> set[str]:
    """Return the methods and properties that a class has from the project's own classes."""
    own = (base for base in cls.__mro__ if base.__module__.startswith(("libais", "aisexec_ipc")))
    return {
        name
        for base in own
        for name, member in vars(base).items()
        if name[0] != "_" or name in PROTOCOLS
        if callable(member) or isinstance(member, property | functools.cached_property | classmethod)
    }


def _read(path: Path) -> dict[str, str]:
    return dict(line.split(" ", 1) for line in path.read_text().splitlines())


def _write(path: Path, descriptions: dict[str, str]) -> None:
    path.write_text("".join(f"{name} {text}\n" for name, text in sorted(descriptions.items())))


if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        _write(RELEASED, {name: describe(name) for name in names()})
        _write(CHANGED, {})
    elif sys.argv[1:] == ["--changed"]:
        released = _read(RELEASED)
        today = {name: describe(name) for name in {*names(), *released}}
        _write(CHANGED, dict(today.items() - released.items()))
    else:
        sys.exit(__doc__)
