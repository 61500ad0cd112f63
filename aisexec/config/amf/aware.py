"""Parse `amf_aware`, which makes the program of a `service` block an SA-aware component.

When such a service is added to a running cluster, the first program that registers becomes active.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.failures import FAILURE_KEYS
from aisexec.config.amf.grammar import Block
from aisexec.config.amf.placement import SEPARATIONS
from aisexec.config.amf.steps import STEP_OPTIONS
from aisexec.config.types.cluster import Component, Kind, Recovery

REFUSED_KEYS: Final = {
    "copies": "one program is active at a time",
    "cleanup": "the program keeps running when it gives up its role",
    **dict.fromkeys(("after", "restart_with"), "the program starts before it has a role"),
    **dict.fromkeys(("with", "optional", "leader_check"), "no other node could be its standby"),
    **dict.fromkeys(SEPARATIONS, "the program runs on all of the service's nodes"),
    **dict.fromkeys(FAILURE_KEYS, "the standby takes over at the first failure"),
}
"""The keys that an AMF-aware service cannot honour, each with the reason."""


def check_aware(block: Block, builder: Builder) -> bool:
    """Report the lines that an AMF-aware service cannot have. Return True if the block is valid."""
    program = next((item for item in block.items if item.key == "run"), None)
    if program is None:
        builder.problems.error(block.where, "'amf_aware' without a 'run'", "write run = COMMAND")
        return False
    is_valid = True
    for item in block.items:
        if item.key in REFUSED_KEYS:
            what = f"{item.key!r} does not apply to an AMF-aware service, because {REFUSED_KEYS[item.key]}"
            write = "remove it"
        elif item.key in STEP_OPTIONS and item.key != "address" and item is not program:
            what = f"{item.key}: an AMF-aware service has only one 'run' and its addresses"
            write = f"move this step to its own service with 'with = {block.name}'"
        else:
            continue
        builder.problems.error(item.where, what, write)
        is_valid = False
    return is_valid


def as_aware(components: Sequence[Component]) -> list[Component]:
    """Make the program SA-aware. It comes first, because it also runs where the addresses are absent."""
    (program,) = (step for step in components if step.kind is Kind.PROGRAM)
    addresses = (step for step in components if step is not program)
    return [replace(program, aware=True, recovery=Recovery.COMPONENT_FAILOVER), *addresses]
