"""What a unit is waiting for: others are told when it takes longer than a moment.

Of a unit that waits for one component those before it run, and those behind it do not.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from aisexec.services.amf.model import Component, Kind, Unit
from aisexec_ipc.layouts.amf import HaState, Presence

MOMENT: Final = 1.0
"""Seconds."""

ENDING: Final = 1
"""Flag of the message's detail, behind which the place of the component is."""


class Step(NamedTuple):
    """Of a unit."""

    place: int
    """Of the component."""
    ending: bool
    since: int
    """Nanoseconds since 1970."""


def packed(place: int, *, ending: bool) -> int:
    """For a message."""
    return place << 1 | ENDING * ending


def unpacked(detail: int, time: int) -> Step:
    """Inverse of packed."""
    return Step(detail >> 1, bool(detail & ENDING), time)


def parts(
    unit: Unit, role: HaState, step: Step | None, *, done: bool
) -> Iterator[tuple[Component, Presence]]:
    """How each component is.  role, done: what the unit is ordered to be, and whether it is."""
    for place, component in enumerate(unit.components):
        if component.kind in (Kind.CLEANUP, Kind.EXTERNAL):
            continue
        wanted = role is HaState.ACTIVE or (component.standby and role is not HaState.NONE)
        presence = Presence.INSTANTIATED if wanted else Presence.UNINSTANTIATED
        if not done and step is not None:
            if place == step.place:
                presence = Presence.TERMINATING if step.ending else Presence.INSTANTIATING
            elif place < step.place:
                presence = Presence.INSTANTIATED
            else:
                presence = Presence.UNINSTANTIATED
        yield component, presence
