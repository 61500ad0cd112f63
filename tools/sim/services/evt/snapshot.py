"""Snapshots of a node's event channels, for the checkers to compare."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.data.evt.engine import Evt
from aisexec_tools.sim.services.simulated import Handle, References


class ChannelSnapshot(NamedTuple):
    """A snapshot of one channel: whether it is linked, and the nodes that use it."""

    linked: bool
    users: frozenset[int]


class EventsSnapshot(NamedTuple):
    """A snapshot of the event service on one node."""

    channels: Mapping[tuple[str, int], ChannelSnapshot]
    """The channels, by name and generation."""
    retained: Mapping[int, tuple[str, int]]
    """The channel of each retained event, by event id."""
    handles: Mapping[Handle, tuple[str, int]]
    waiting: int
    """The number of events queued for local clients."""
    bytes: int
    """The bytes charged to the clients' memory budget."""


def hold(engine: Evt, pids: Mapping[int, int]) -> EventsSnapshot:
    """Take a snapshot of a node's event service."""
    programs = list(engine.connections)
    return EventsSnapshot(
        {
            (key.name.decode(), key.generation): ChannelSnapshot(channel.linked, frozenset(channel.users))
            for key, channel in engine.channels.items()
        },
        {
            number: (kept.channel.name.decode(), kept.channel.generation)
            for number in engine.retained.ids
            if (kept := engine.retained.get(number)) is not None
        },
        {
            (program.client.pid, number): (channel.channel.name.decode(), channel.channel.generation)
            for program in programs
            for number, channel in program.opens.items()
        },
        sum(len(program.queue) for program in programs),
        engine.connections.budget.used,
    )


def left_behind(content: EventsSnapshot, clock: int) -> Iterator[str]:
    """Describe the state that should be gone once all clients have exited and retention has expired."""
    for key, channel in content.channels.items():
        if channel.users or not channel.linked:
            yield f"channel {key} (linked: {channel.linked}), used by {sorted(channel.users)}"
    if content.retained:
        yield f"retained events {sorted(content.retained)[:5]}"
    if content.handles or content.waiting or content.bytes:
        yield f"{len(content.handles)} open channels, {content.waiting} events, {content.bytes} bytes"


def _open_here(content: EventsSnapshot) -> dict[tuple[str, int], int]:
    return dict.fromkeys(content.handles.values(), 1)


def _open_by(content: EventsSnapshot, nodeid: int) -> dict[tuple[str, int], int]:
    return {key: 1 for key, one in content.channels.items() if nodeid in one.users}


REFERENCES = References(_open_here, _open_by)
