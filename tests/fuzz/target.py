"""The interface of a fuzz target. Each module in tests.fuzz.targets implements it."""

from __future__ import annotations

import importlib
import pkgutil
import random
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol, cast

from tests.fuzz import targets

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

REGRESSIONS: Final = Path(__file__).parent / "regressions"


class Target(Protocol):
    """A decoder together with the invariants that must hold after any input."""

    SECONDS: float
    """The time limit for one input, on a slow machine and with instrumentation."""

    def fuzz(self, data: bytes) -> None:
        """Process an input. Any exception counts as a failure."""

    def seeds(self) -> Sequence[bytes]:
        """Return the initial corpus."""

    def mutate(self, data: bytes, rng: random.Random) -> bytes:
        """Return a variant of `data`, changed in fields that matter according to its layout."""

    def inputs(self) -> SearchStrategy[bytes]:
        """Return a Hypothesis strategy for inputs."""


def names() -> list[str]:
    """Return the names of all targets."""
    return sorted(module.name for module in pkgutil.iter_modules(targets.__path__))


def load(name: str) -> Target:
    """Import a target. Raises ModuleNotFoundError for an unknown name."""
    return cast("Target", importlib.import_module(f"tests.fuzz.targets.{name}"))


def regressions(name: str) -> list[Path]:
    """Return the files with inputs that once made a target fail."""
    directory = REGRESSIONS / name
    return sorted(directory.iterdir()) if directory.is_dir() else []
