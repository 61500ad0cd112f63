"""Recognise the OCF agents that provide storage, which must start before the file systems on it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from aisexec.config.amf.grammar import Item
from aisexec.config.types.agents import known_agent

_DIRECTORY: Final = re.compile(r"""\sdirectory=["']?([^\s"']+)""")


def agent_type(item: Item) -> str:
    """Return the type of an `agent` line, such as `drbd`. Return "" for any other line."""
    words = item.value.split() if item.key == "agent" else []
    return words[0].strip("\"'").rpartition(":")[2] if words else ""


def provides_storage(program: Item, steps: Sequence[Item]) -> bool:
    """Return True if `program` is a storage agent that a `mount` below it may depend on."""
    mounts = [item for item in steps[steps.index(program) + 1 :] if item.key == "mount"]
    agent = known_agent(agent_type(program))
    if agent.mounts_device and (found := _DIRECTORY.search(program.value)):
        inside = f"{found[1].rstrip('/')}/"  # mounted last, the agent's file system would hide the other one
        return any(word.startswith(inside) for item in mounts for word in item.value.split()[:2])
    return bool(mounts) and agent.provides_storage
