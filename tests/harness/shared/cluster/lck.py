"""Connects to the lock service of a real node, and runs `aisctl lock` there."""

from __future__ import annotations

import subprocess
from collections.abc import Callable

from aisexec.config.types.lease_length import lease_length
from libais import lck
from tests.harness.forking import AISCTL
from tests.harness.inside import bound_to, inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

LEASE = lease_length(1.0, 1.2)
PROVIDER = {"provider": "corosync_votequorum"}


def wait_for(condition: Callable[[], bool]) -> None:
    wait_until(condition, TIMEOUT, "a lock, or its loss")


def connect(node: Node) -> lck.Handle:
    with inside(node):
        return bound_to(node, lck.Handle(retry_for=TIMEOUT))


def take_away(name: str) -> None:
    """Release the lock of this name by force, as an operator does, and wait until its holder was told."""
    with lck.Handle() as operator:
        holder = next(one for one in operator.taken() if one.name == name.encode())
        operator.free(holder.name, holder.node, holder.pid)
        wait_for(lambda: holder not in operator.taken())


def waits(handle: lck.Handle) -> bool:
    return any(taken.waits for taken in handle.taken())


def run(node: Node, *arguments: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        ["ip", "netns", "exec", node.host.name, AISCTL, "lock", *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
