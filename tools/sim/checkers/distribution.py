"""Checks that a distributed file reaches all nodes or none, once all nodes are together again."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from aisexec.services.configuration.distribution.messages import Result
from aisexec_tools.sim.cluster.node import Node


class Attempt(NamedTuple):
    """A request to install a text that no other request has."""

    text: str
    result: Result | None
    """None if the node died before it answered."""


def violations(
    name: str, first: str, attempts: Sequence[Attempt], nodes: Mapping[int, Node]
) -> Iterator[str]:
    """Describe each broken promise about one file. `attempts` are in the order of their requests."""
    on_disk = {nodeid: node.config_files.texts.get(name) for nodeid, node in nodes.items()}
    if len(set(on_disk.values())) > 1:
        yield f"all or nothing: the nodes have different files: {on_disk}"
    refusals = Result.REFUSED, Result.BUSY
    possible = {first, *(attempt.text for attempt in attempts if attempt.result not in refusals)}
    applied = [place for place, attempt in enumerate(attempts) if attempt.result is Result.APPLIED]
    final = {attempt.text for attempt in attempts[applied[-1] :]} if applied else possible
    for nodeid, node in nodes.items():
        if stray := {texts.get(name) for texts in node.config_files.versions} - possible:
            yield f"nothing if refused: node {nodeid} has installed {stray}"
        if on_disk[nodeid] not in final:
            yield f"never lost: node {nodeid} has {on_disk[nodeid]!r}, which a confirmed change replaced"
        if node.executive.options.files.get(name) != on_disk[nodeid]:
            yield f"in use: node {nodeid} has not loaded its {name}"
        if node.executive.options.amf != node.options.amf:
            yield f"in use: node {nodeid} does not use the services in its file"
