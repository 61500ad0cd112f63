"""Collects what happens in a cluster, and prints it in an order that does not depend on network delays."""

from enum import IntEnum
from typing import NamedTuple

QUIET_TIME = 0.2
"""A pause of these seconds begins a new step. Messages take far less, and an agent's action takes more."""


class Phase(IntEnum):
    """The order of the lines within a step: causes, then decisions, then the actions that follow."""

    COMMAND = 0
    RESULT = 1
    DECISION = 2
    ACTION = 3
    ANSWER = 4


class Entry(NamedTuple):
    at: float
    phase: Phase
    text: str
    node: str = ""
    lists: str = ""
    """The notify variables of an agent's action."""


def in_steps(entries):
    steps = []
    for entry in entries:
        is_new = not steps or entry.phase is Phase.COMMAND or entry.at >= steps[-1][-1].at + QUIET_TIME
        if is_new:
            steps.append([])
        steps[-1].append(entry)
    return steps


def lines_of(entries):
    """Return a line for each entry. Equal actions of one step share a line, and `>` marks each new step."""
    lines = []
    for step in in_steps(entries):
        nodes_of = {}
        for entry in sorted(step, key=lambda entry: (entry.phase, entry.node)):
            nodes_of.setdefault((entry.text, entry.lists), []).append(entry.node)
        for place, ((text, lists), nodes) in enumerate(nodes_of.items()):
            where = f" on {','.join(nodes)}" if any(nodes) else ""
            lines.append(f"{' ' if place else '>'} {text}{where}{f' [{lists}]' if lists else ''}")
    return lines
