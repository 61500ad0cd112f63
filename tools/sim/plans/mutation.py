"""The types for mutations, which are bugs planted on purpose to test the checkers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NamedTuple


class Mutation(NamedTuple):
    """A planted bug."""

    text: str
    """A description of the bug."""
    apply: Callable[[], AbstractContextManager[None]]
    caught_by: tuple[str, ...]
    """The properties that can detect the bug. At least one must be violated."""
    profile: str
    """The profile whose plans expose the bug most often."""


Patches = list[tuple[Any, str, Any]]
"""Attribute patches, each as (object, attribute name, replacement)."""


@contextmanager
def _patched(patches: Patches) -> Iterator[None]:
    before = [(where, name, getattr(where, name)) for where, name, _ in patches]
    try:
        for where, name, instead in patches:
            setattr(where, name, instead)
        yield
    finally:
        for where, name, was in before:
            setattr(where, name, was)


class Mutations(dict[str, Mutation]):
    """A registry of mutations by name."""

    def __init__(self, profile: str = "mixed") -> None:
        """Create a registry whose mutations use `profile` by default."""
        super().__init__()
        self._profile = profile

    def add(
        self, name: str, text: str, *caught_by: str, profile: str = ""
    ) -> Callable[[Callable[[], Patches]], None]:
        """Register a mutation whose patches the decorated function returns."""

        def register(patches: Callable[[], Patches]) -> None:
            self[name] = Mutation(text, lambda: _patched(patches()), caught_by, profile or self._profile)

        return register
