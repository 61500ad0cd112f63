"""Compares the fast NamedTuple with typing.NamedTuple."""

from __future__ import annotations

import copy
import pickle
import sys
import typing
from inspect import signature
from typing import Any

import pytest

from aisexec_ipc import structure


class Ours(structure.NamedTuple):
    """A sample structure."""

    one: int
    two: str = "2"

    @property
    def both(self) -> str:
        return f"{self.one}{self.two}"


class Typings(typing.NamedTuple):
    """A sample structure."""

    one: int
    two: str = "2"

    @property
    def both(self) -> str:
        return f"{self.one}{self.two}"


PAIR: tuple[Any, Any] = (Ours, Typings)


@pytest.mark.parametrize(
    "use",
    [
        lambda kind: kind(1),
        lambda kind: kind(1, "x"),
        lambda kind: kind(two="x", one=1),
        lambda kind: kind(1, two="x")._replace(one=3),
        lambda kind: kind(1)._asdict(),
        lambda kind: kind._make([1, "x"]),
        lambda kind: kind(5).both,
        lambda kind: hash(kind(5)),
        lambda kind: copy.deepcopy(kind(5, "x")),
        lambda kind: pickle.loads(pickle.dumps(kind(5, "x"))),
        lambda kind: repr(kind(5, "x")).partition("(")[2],
        lambda kind: (kind._fields, kind._field_defaults, kind.__match_args__, kind.__doc__),
        lambda kind: typing.get_type_hints(kind),
        lambda kind: [(each.name, each.kind, each.default) for each in signature(kind).parameters.values()],
    ],
)
def test_behaves_like_typing_namedtuple(use: Any) -> None:
    ours, theirs = map(use, PAIR)
    assert ours == theirs
    assert type(ours).__name__ == type(theirs).__name__ or isinstance(ours, Ours)


@pytest.mark.parametrize("values", [(), (1, 2, 3)])
@pytest.mark.parametrize("named", [{}, {"one": 1, "three": 3}, {"one": 1, "two": 2, "three": 3}])
def test_rejects_the_same_misuse(values: tuple[int, ...], named: dict[str, int]) -> None:
    for kind in PAIR:
        with pytest.raises(TypeError):
            kind(*values, **named)
    for kind in PAIR:
        with pytest.raises(ValueError if kind is Typings and sys.version_info < (3, 13) else TypeError):
            kind(1)._replace(three=3)
        with pytest.raises(AttributeError):
            kind(1).one = 2


def test_defaults_fill_the_last_fields():
    class Three(structure.NamedTuple):
        one: int
        two: int = 2
        three: int = 3

    assert [Three(7), Three(7, 8), Three(7, three=9)] == [(7, 2, 3), (7, 8, 3), (7, 2, 9)]


def test_subclass_keeps_its_constructor_if_it_is_used_first():
    class Base(structure.NamedTuple):
        one: int

    class Doubling(Base):
        def __new__(cls, one):
            return super().__new__(cls, 2 * one)

    assert [Doubling(1), Doubling(2), Base(3)] == [(2,), (4,), (3,)]


def test_misuse_names_the_structure_and_the_field():
    with pytest.raises(TypeError, match=r"Ours\(\) missing .* 'one'"):
        Ours()
    with pytest.raises(TypeError, match="Ours has no field three"):
        Ours(1)._replace(three=3)


def test_wrapper_of_the_constructor_outlasts_the_first_use():
    class Wrapped(structure.NamedTuple):
        one: int

    plain = Wrapped.__new__
    Wrapped.__new__ = staticmethod(lambda cls, one: plain(cls, 2 * one))
    assert [Wrapped(1), Wrapped(2)] == [(2,), (4,)]
