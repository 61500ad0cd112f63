"""Hypothesis strategies that build structures with boundary values from declared layouts."""

from __future__ import annotations

import random
import struct
from collections.abc import Sequence
from typing import Any

from hypothesis import strategies as st
from hypothesis.strategies import SearchStrategy

from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from tests.fuzz.hostile import HOSTILE, Leaf, bounds, leaves
from tests.fuzz.records import Mutation, Step, join


def integer(code: str) -> SearchStrategy[int]:
    """Generate integers for a struct code, favouring boundary values."""
    return st.sampled_from(HOSTILE[code]) | st.integers(*bounds(code)) | st.integers(0, 9)


def _leaf(leaf: Leaf) -> SearchStrategy[bytes]:
    if leaf.code == "s":
        return st.binary(max_size=leaf.size).map(lambda value: value.ljust(leaf.size, b"\0"))
    return integer(leaf.code).map(lambda value: struct.pack("<" + leaf.code, value))


def structure(layout: Layout[Any]) -> SearchStrategy[bytes]:
    """Generate the bytes of a structure with this layout."""
    parts = [(leaf.offset, _leaf(leaf)) for leaf in leaves(layout)]

    def place(values: tuple[bytes, ...]) -> bytes:
        data = bytearray(layout.size)
        for (offset, _), value in zip(parts, values, strict=True):
            data[offset : offset + len(value)] = value
        return bytes(data)

    return st.tuples(*(strategy for _, strategy in parts)).map(place)


def followed(head: SearchStrategy[bytes], tail: SearchStrategy[bytes]) -> SearchStrategy[bytes]:
    """Generate the concatenation of a head and a tail."""
    return st.tuples(head, tail).map(b"".join)


def damaged(seeds: Sequence[bytes], mutate: Mutation) -> SearchStrategy[bytes]:
    """Generate seeds after one to six of a target's mutations."""

    def corrupt(seed: bytes, key: int, times: int) -> bytes:
        rng = random.Random(key)
        for _ in range(times):
            seed = mutate(seed, rng)
        return seed

    return st.builds(corrupt, st.sampled_from(seeds), st.integers(0, 1 << 30), st.integers(1, 6))


def step_lists(step: SearchStrategy[Step], most: int = 8) -> SearchStrategy[bytes]:
    """Generate inputs of up to `most` steps."""
    return st.lists(step, max_size=most).map(join)


def step(
    what: SearchStrategy[int], data: SearchStrategy[bytes], where: SearchStrategy[int] | None = None
) -> SearchStrategy[Step]:
    """Generate a single step."""
    return st.builds(Step, what, where if where is not None else st.integers(0, 255), data)


def cut(data: SearchStrategy[bytes]) -> SearchStrategy[bytes]:
    """Generate data that is sometimes truncated."""

    def shorten(whole: bytes, keep: int) -> bytes:
        return whole[:keep] if keep < len(whole) else whole

    return st.builds(shorten, data, st.one_of(st.just(1 << 20), st.just(1 << 20), st.integers(0, 200)))


def requests(calls):
    """Generate requests for these calls or for unknown ones, sometimes truncated."""

    def proper(number, body):
        return REQUEST_HEADER.pack(RequestHeader(number, len(body))) + body[REQUEST_HEADER.size :]

    known = [
        st.builds(proper, st.just(number), followed(structure(call.request), st.binary(max_size=40)))
        for number, call in calls.items()
    ]
    return cut(st.one_of(*known) | st.builds(proper, integer("i"), st.binary(min_size=16, max_size=60)))


def mixed(*sorts: SearchStrategy[bytes]) -> SearchStrategy[bytes]:
    """Generate data from any of the strategies, or random bytes."""
    return st.one_of(*sorts, st.binary(max_size=300))

