"""Builds requests to the EVS service."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec_ipc.layouts.evs import (
    EVS_GROUPS_REQUEST,
    EVS_MCAST_JOINED_REQUEST,
    GROUP_SIZE,
    EvsGroupsRequest,
    EvsMcastJoinedRequest,
    EvsRequest,
)


def keys(groups: Sequence[str]) -> bytes:
    return b"".join(group.encode().ljust(GROUP_SIZE, b"\0") for group in groups)


def groups_request(kind: EvsRequest, groups: Sequence[str]) -> bytes:
    size = EVS_GROUPS_REQUEST.size + GROUP_SIZE * len(groups)
    return EVS_GROUPS_REQUEST.pack(EvsGroupsRequest(kind, size, len(groups))) + keys(groups)


def to_joined(message: bytes, guarantee: int = 2) -> bytes:
    size = EVS_MCAST_JOINED_REQUEST.size + len(message)
    request = EvsMcastJoinedRequest(EvsRequest.MCAST_JOINED, size, 0, guarantee, len(message))
    return EVS_MCAST_JOINED_REQUEST.pack(request) + message
