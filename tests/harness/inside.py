"""Moves the calling thread into the network namespace of a test host."""

from __future__ import annotations

import contextlib
import ctypes
import os
from collections.abc import Iterator
from typing import Any, TypeVar

from libais._common.waiting_calls import WaitingHandle
from tests.harness.node import Node

CLONE_NEWNET = 0x40000000

H = TypeVar("H", bound=WaitingHandle[Any])


@contextlib.contextmanager
def inside(node: Node) -> Iterator[None]:
    """Enter the node's network namespace, so that new connections reach its daemon."""
    with inside_namespace(node.host.name):
        yield


def bound_to(node: Node, handle: H) -> H:
    """Let a handle's calls wait in any namespace. A call that has to wait opens a further connection."""
    handle._connect_again = inside(node)(handle._connect_again)  # type: ignore[method-assign]
    return handle


@contextlib.contextmanager
def inside_namespace(name):
    """Enter the named network namespace for the duration of the block."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{name}") as other:
        assert libc.setns(other.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            yield
        finally:
            assert libc.setns(own.fileno(), CLONE_NEWNET) == 0
