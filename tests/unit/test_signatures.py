"""The calls of libais keep their parameters, defaults, annotations, kinds and docstrings."""

from __future__ import annotations

import pytest

from tests.released.signatures import describe, describe_member, recorded


def test_public_signatures_are_the_recorded_ones() -> None:
    before = recorded()
    assert {"connection.Connection.lock", "connection.kv.KeyValue.aput", "timeout"} <= before.keys()
    changes = [
        f"{name}\n    was {text}\n    is  {now}"
        for name, text in before.items()
        if (now := describe(name)) != text
    ]
    if changes:
        advice = (
            "A final # stands for a docstring. Restore what has changed by accident. Describe a deliberate"
            " change in CHANGES.md, and run `python -m tests.released.signatures --changed`."
        )
        pytest.fail("\n".join([*changes, advice]), pytrace=False)


class Planted:
    def original(self, key: str, *, timeout: float = 1.0) -> int:
        """Text."""

    def renamed(self, name: str, *, timeout: float = 1.0) -> int:
        """Text."""

    def positional(self, key: str, timeout: float = 1.0) -> int:
        """Text."""

    def default(self, key: str, *, timeout: float = 2.0) -> int:
        """Text."""

    def annotation(self, key: bytes, *, timeout: float = 1.0) -> int:
        """Text."""

    def result(self, key: str, *, timeout: float = 1.0) -> None:
        """Text."""

    async def coroutine(self, key: str, *, timeout: float = 1.0) -> int:
        """Text."""

    def undocumented(self, key: str, *, timeout: float = 1.0) -> int: ...


def test_each_kind_of_change_is_seen() -> None:
    methods = [name for name in vars(Planted) if name[0] != "_"]
    assert describe_member(Planted, "original") == "def(key: str, *, timeout: float = 1.0) -> int #"
    assert len({describe_member(Planted, name) for name in methods}) == len(methods)
    assert describe("connection.Connection.unlock") == "gone"
