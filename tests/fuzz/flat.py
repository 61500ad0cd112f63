"""Mutators for inputs that have no fixed layout: packed records of varying length, and text."""

from __future__ import annotations

import random
import re
from collections.abc import Sequence

from tests.fuzz.hostile import Leaf, corrupt


def mutate_binary(data: bytes, rng: random.Random) -> bytes:
    """Write boundary values of any width at any offset."""
    widths = ("B", 1), ("B", 1), ("I", 4), ("q", 8)
    return corrupt(data, [Leaf(rng.randrange(len(data) + 1), *rng.choice(widths)) for _ in range(3)], rng)


def mutate_text(data: bytes, words: Sequence[bytes], rng: random.Random) -> bytes:
    """Replace, insert, repeat or drop a word or a sign."""
    tokens = re.findall(rb'"[^"]*"|[\w-]+|\r\n|.', data, re.S)
    at = rng.randrange(len(tokens) + 1)
    word, old = rng.choice(words), tokens[at : at + 1]
    tokens[at : at + 1] = rng.choice(([word], [word], [word, *old], old * 2, []))
    return b"".join(tokens)
