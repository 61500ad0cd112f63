"""Finds the largest set of nodes that can all reach each other (a maximum clique).

Broken links are few compared with nodes, so the search works on conflicts: pairs that cannot share a ring.
Cliques are ordered by size, then by the lowest nodeid in which they differ. All nodes that search the same
graph therefore find the same set, and so does a node that knows only its own neighbourhood, provided that the
set lies within it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from aisexec.totem.limits import CLIQUE_SEARCH_STEPS

Conflicts = Mapping[int, Collection[int]]
"""Maps each node to the nodes that it cannot share a ring with. The relation is symmetric."""


def largest_clique(nodes: Collection[int], conflicts: Conflicts) -> frozenset[int]:
    """Return the best conflict-free subset of `nodes`, or the best found within CLIQUE_SEARCH_STEPS."""
    graph = {n: {m for m in conflicts.get(n, ()) if m in nodes and m != n} for n in nodes}
    chosen = {n for n, opponents in graph.items() if not opponents}
    for component in _components({n: opponents for n, opponents in graph.items() if opponents}):
        chosen |= _Search(component).best
    return frozenset(chosen)


def better(a: frozenset[int], b: frozenset[int]) -> bool:
    """Return whether clique `a` is preferred to `b`. The order is total, so all nodes prefer the same one."""
    if len(a) != len(b):
        return len(a) > len(b)
    return a != b and min(a ^ b) in a


def _components(graph: dict[int, set[int]]) -> list[dict[int, set[int]]]:
    """Return the connected components of the conflict graph, which can be solved independently."""
    left = set(graph)
    found = []
    while left:
        part: set[int] = set()
        border = {min(left)}
        while border:
            part |= border
            border = {m for n in border for m in graph[n]} - part
        left -= part
        found.append({n: graph[n] for n in part})
    return found


class _Search:
    """A branch-and-bound search that drops either the node with the most conflicts or all its opponents."""

    def __init__(self, graph: dict[int, set[int]]) -> None:
        self.best = self._greedy(graph)
        self._steps = CLIQUE_SEARCH_STEPS
        self._branch(graph)

    @staticmethod
    def _greedy(graph: dict[int, set[int]]) -> frozenset[int]:
        left = {n: set(opponents) for n, opponents in graph.items()}
        while worst := max(((len(h), n) for n, h in left.items() if h), default=None):
            for opponents in left.values():
                opponents.discard(worst[1])
            del left[worst[1]]
        return frozenset(left)

    def _branch(self, graph: dict[int, set[int]]) -> None:
        self._steps -= 1
        if self._steps < 0:
            return
        worst = max(((len(h), n) for n, h in graph.items() if h), default=None)
        if worst is None:
            found = frozenset(graph)
            if better(found, self.best):
                self.best = found
            return
        degree, node = worst
        edges = sum(map(len, graph.values())) // 2
        # Leaving out one node removes at most `degree` conflicts.
        if len(graph) - -(-edges // degree) < len(self.best):
            return
        for gone in (graph[node], {node}):
            self._branch({n: h - gone for n, h in graph.items() if n not in gone})
