"""Finds the members that could no longer exchange packets if each loaded its own files."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Final

from aisexec.services.configuration.definitions.comparison import HOST, Summary

# These entries of a summary begin with HOST, so that `differences` leaves them to `disconnections`.
CIPHER: Final = f"{HOST}crypto_cipher"
HASH: Final = f"{HOST}crypto_hash"
KEY: Final = f"{HOST}key"
"""The entry with the key's fingerprint. It is absent if the node uses no key."""
PORTS: Final = f"{HOST}ports"
"""The entry with a word for each link, which consists of its number and its port."""

ADVICE: Final = "The change would cut a node off. Correct that node's files or stop it, and try again."


def disconnections(summaries: Mapping[int, Summary], names: Mapping[int, str]) -> list[str]:
    """Return a sentence for each difference that would separate members. Absent entries are not compared."""

    def nodes_by_value(entry: str) -> dict[str, list[str]]:
        nodes: dict[str, list[str]] = {}
        for nodeid, summary in sorted(summaries.items()):
            if entry in summary:
                nodes.setdefault(summary[entry].value, []).append(names.get(nodeid, f"node {nodeid}"))
        return nodes

    return [
        *_other_keys(nodes_by_value(KEY)),
        *_other_algorithms("crypto_cipher", nodes_by_value(CIPHER)),
        *_other_algorithms("crypto_hash", nodes_by_value(HASH)),
        *_without_common_link(nodes_by_value(PORTS)),
    ]


def _other_keys(nodes: Mapping[str, list[str]]) -> Iterator[str]:
    groups = sorted(nodes.values(), key=len, reverse=True)
    for group in groups[1:]:
        yield f"The key on {', '.join(group)} differs from the key on {', '.join(groups[0])}."


def _other_algorithms(setting: str, nodes: Mapping[str, list[str]]) -> Iterator[str]:
    if len(nodes) > 1:
        sides = " and ".join(f"{value} on {', '.join(group)}" for value, group in nodes.items())
        yield f"totem.{setting} differs: {sides}."


def _without_common_link(nodes: Mapping[str, list[str]]) -> Iterator[str]:
    for one, other in combinations(nodes, 2):
        if set(one.split()).isdisjoint(other.split()):
            sides = f"on {', '.join(nodes[one])} as on {', '.join(nodes[other])}"
            yield f"No link has the same number and port {sides}."
