"""Fuzz nodes in the COMMIT state with forged frames; see tests.fuzz.ring."""

from __future__ import annotations

from tests.fuzz import ring
from tests.fuzz.ring import inputs, mutate, seeds

__all__ = ["SECONDS", "fuzz", "inputs", "mutate", "seeds"]

SECONDS = 10.0


def fuzz(data: bytes) -> None:
    ring.attack(ring.commit, data)
