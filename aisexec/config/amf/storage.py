"""Recognise the OCF agents that provide storage, which must start before the file systems on it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from aisexec.config.amf.grammar import Item

STORAGE_AGENTS: Final = frozenset(
    {
        "drbd", "LVM", "LVM-activate", "lvmlockd", "clvm", "controld", "dlm", "o2cb", "Raid1", "mdraid",
        "crypt", "vdo-vol", "ZFS", "iscsi", "rbd", "sfex", "sg_persist", "mpathpersist", "scsi2reservation",
        "LinuxSCSI", "ManageRAID", "ServeRAID", "ICP", "EvmsSCC", "Evmsd", "gcp-pd-move",
        "openstack-cinder-volume",
    }
)  # fmt: skip
"""The agents that create, attach or reserve a block device, or provide the locks for one."""

_DIRECTORY: Final = re.compile(r"""\sdirectory=["']?([^\s"']+)""")


def agent_type(item: Item) -> str:
    """Return the type of an `agent` line, such as `drbd`. Return "" for any other line."""
    words = item.value.split() if item.key == "agent" else []
    return words[0].strip("\"'").rpartition(":")[2] if words else ""


def provides_storage(program: Item, steps: Sequence[Item]) -> bool:
    """Return True if `program` is a storage agent that a `mount` below it may depend on."""
    mounts = [item for item in steps[steps.index(program) + 1 :] if item.key == "mount"]
    if agent_type(program) == "Filesystem" and (found := _DIRECTORY.search(program.value)):
        inside = f"{found[1].rstrip('/')}/"  # mounted last, the agent's file system would hide the other one
        return any(word.startswith(inside) for item in mounts for word in item.value.split()[:2])
    return bool(mounts) and agent_type(program) in STORAGE_AGENTS
