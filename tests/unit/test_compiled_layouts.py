"""Checks that the packed structs of compiled modules match the layouts declared in Python.

A comment after each struct's name lists the layouts that it consists of, in order.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from aisexec_ipc.layout import Layout, Nested

ROOT = Path(__file__).parents[2]
STRUCT = re.compile(r"^cdef packed struct (\w+):  # (.+)\n((?:    .+\n)+)", re.MULTILINE)
SIZES = {"char": 1, "uint8_t": 1, "uint16_t": 2, "uint32_t": 4, "int32_t": 4, "uint64_t": 8, "int64_t": 8}


class Place(NamedTuple):
    """The position of a leaf field."""

    name: str
    offset: int
    size: int


class Compiled(NamedTuple):
    """A struct as a compiled module declares it."""

    module: str
    name: str
    layouts: list[str]
    places: list[Place]
    size: int


def structures() -> Iterator[Compiled]:
    tops = ("aisexec", "ipc", "tools")
    for path in sorted(path for top in tops for path in (ROOT / top).rglob("_*.p[yx][xd]")):
        known: dict[str, tuple[list[Place], int]] = {}
        text = path.read_text()
        assert text.count("cdef packed struct") == len(STRUCT.findall(text)), f"{path}: no layout is named"
        for name, layouts, body in STRUCT.findall(text):
            places, size = [], 0
            for line in body.splitlines():
                kind, count, field, behind = re.fullmatch(
                    r"(\w+)(?:\[(\d+)\])? (\w+)(?:\[(\d+)\])?", line.strip()
                ).groups()  # type: ignore[union-attr]
                inner, width = known.get(kind) or ([Place("", 0, SIZES[kind])], SIZES[kind])
                width *= int(count or behind or 1)
                if kind in known:
                    places += [place._replace(offset=size + place.offset) for place in inner]
                elif not field.startswith("pad"):
                    places.append(Place(field, size, width))
                size += width
            known[name] = places, size
            yield Compiled(path.stem, name, layouts.split(" + "), places, size)


def declared(layout: Layout[Any], base: int = 0, prefix: str = "") -> Iterator[Place]:
    for field in layout.fields:
        if isinstance(field.kind, Nested):
            yield from declared(field.kind.layout, base + field.offset, f"{prefix}{field.name}.")
        else:
            yield Place(prefix + field.name, base + field.offset, field.size)


@pytest.mark.parametrize("found", list(structures()), ids=lambda found: f"{found.module}.{found.name}")
def test_struct_matches_its_layouts(found: Compiled) -> None:
    places: list[Place] = []
    size = 0
    for path in found.layouts:
        module, _, name = path.rpartition(".")
        layout = getattr(import_module(module), name)
        places += declared(layout, size)
        size += layout.size
    assert found.size == size
    assert [place.offset for place in found.places] == [place.offset for place in places]
    ends = [place.offset for place in places[1:]] + [size]
    for ours, theirs, end in zip(found.places, places, ends, strict=True):
        names = theirs.name.split(".")
        assert ours.name in names or ours.name.endswith(names[-1]), f"{ours} for {theirs}"
        # A field may also cover the zero padding that follows it.
        assert theirs.size <= ours.size <= end - ours.offset, f"{ours} for {theirs}"
