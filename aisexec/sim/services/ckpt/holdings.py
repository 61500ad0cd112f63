"""What a node holds of checkpoints, as checkers compare it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.ckpt.engine import Ckpt
from aisexec.sim.services.simulated import Handle, References
from aisexec_ipc.layouts.ckpt import CkptAttributes
from aisexec_ipc.layouts.sa import TIME_END

PATIENCE = 1_500_000_000
"""Nanoseconds after its time for which something may still be there."""


class SectionHeld(NamedTuple):
    """Of a checkpoint; `data` is None where it is still on its way."""

    data: bytes | None
    expiration: int


class CheckpointHeld(NamedTuple):
    """A node's copy."""

    name: str
    unlinked: bool
    attributes: CkptAttributes
    opens: Mapping[int, int]
    """How often it is open, by node."""
    whole: bool
    """All of it is here."""
    sections: Mapping[bytes, SectionHeld]
    durable: bool = False


class CheckpointsHeld(NamedTuple):
    """All that a node knows of them."""

    checkpoints: Mapping[tuple[int, int], CheckpointHeld]
    """By id."""
    handles: Mapping[Handle, tuple[int, int] | None]
    """Which one the programs of the node have open; None: it was lost with the nodes that had it."""
    clock: int
    """What the node's clock on the wall shows, nanoseconds."""
    keeps_idle: bool = False
    """Without quorum no checkpoint ends because nobody has it open."""
    goes_on: bool = False
    """Durable ones may change, so the node has the newest state."""
    deleted: frozenset[tuple[int, int]] = frozenset()


def hold(engine: Ckpt, pids: Mapping[int, int]) -> CheckpointsHeld:
    """See SimulatedService."""
    checkpoints = {
        (one.id.nodeid, one.id.serial): CheckpointHeld(
            one.name.decode(),
            one.unlinked,
            one.attributes,
            dict(one.opens),
            one.incoming is None or one.incoming.is_done,
            {
                key: SectionHeld(None if section.data is None else bytes(section.data), section.expiration)
                for key, section in one.sections.items()
            },
            one.durable,
        )
        for one in engine.registry.table
    }
    handles = {
        (pids[user.id], number): None
        if handle.checkpoint is None
        else (handle.checkpoint.id.nodeid, handle.checkpoint.id.serial)
        for user in engine._requests.users.values()
        for number, handle in user.handles.items()
    }
    goes_on = engine._keeping is not None and engine._keeping.goes_on
    clock = engine.context.wall_time
    deleted = frozenset(engine.registry.graves)
    return CheckpointsHeld(checkpoints, handles, clock, engine.registry.keeps_idle, goes_on, deleted)


def left_behind(content: CheckpointsHeld, clock: int) -> Iterator[str]:
    """clock: that of the node that is behind all others."""
    for ident, one in content.checkpoints.items():
        if one.opens:
            yield f"checkpoint {one.name!r} {ident} open at {dict(one.opens)}"
        ends = one.unlinked or one.attributes.retention_duration != TIME_END
        if ends and not content.keeps_idle:
            yield f"checkpoint {one.name!r} {ident} (unlinked: {one.unlinked}) that nobody has open"
        for key, section in one.sections.items():
            if section.expiration + PATIENCE < clock:
                late = (clock - section.expiration) / 1e9
                yield f"section {key!r} of {one.name!r}, {late:.3f} s after it should have ended"


def _open_here(content: CheckpointsHeld) -> Counter[tuple[int, int]]:
    return Counter(ident for ident in content.handles.values() if ident is not None)


def _open_by(content: CheckpointsHeld, nodeid: int) -> dict[tuple[int, int], int]:
    return {ident: one.opens[nodeid] for ident, one in content.checkpoints.items() if nodeid in one.opens}


REFERENCES = References(_open_here, _open_by)
