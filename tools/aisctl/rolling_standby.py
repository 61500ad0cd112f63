"""The moves with which `aisctl node standby --rolling` begins."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec_ipc.status.rolling import Move
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.moves import MoveWatch
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.common.amf.admin_commands import wait_for
from aisexec_tools.common.amf.catch_up import order
from aisexec_tools.common.amf.deadline import Deadline
from libais.amf_admin import Handle, HaState, Operation, RefusedError, Row
from libais.errors import AccessError, TryAgainError


def move_in_batches(amf: Handle, host: Row, timeout: float) -> None:
    """Move the services that need not wait for the plain standby. `timeout` applies to each batch."""
    position = 0
    while True:
        plan = amf.standby_plan(host.name, position)
        if plan.refusal:
            raise CommandError(f"{host.label}: {plan.refusal}")
        try:
            if plan.batch:
                _move_batch(amf, host, plan.batch, timeout)
        except CommandError as error:
            text = f"{error.message}\n{host.label} is not on standby. Repeat the command to continue."
            raise CommandError(text, details={"changed": True}) from None
        if not (position := plan.resume_at):
            break
    output.note(f"Putting {host.label} on standby")


def _move_batch(amf: Handle, host: Row, batch: Sequence[Sequence[Move]], timeout: float) -> None:
    before = amf.entities()
    left = sum(row.role == HaState.ACTIVE and row.nodeid == host.nodeid for row in before)
    names = ", ".join(f"{move.label} to {move.target}" for moves in batch for move in moves)
    output.note(f"Moving {names} ({left} still on {host.label})")
    accepted = [move for moves in batch for move in _request(amf, moves, timeout)]
    watches = {move.label: MoveWatch(amf, before, move.name, move.target) for move in accepted}
    awaited: list[str] = []

    def is_complete(rows: Sequence[Row]) -> bool:
        awaited[:] = (label for label, watch in watches.items() if not watch.has_arrived(rows))
        return not awaited

    if not wait_for(amf, is_complete, Deadline(amf, timeout)):
        raise CommandError(
            f"the move of {', '.join(awaited)} is not complete after {timeout:g} s (--timeout)."
        )


def _request(amf: Handle, moves: Sequence[Move], timeout: float) -> Sequence[Move]:
    """Request the moves of connected services, up to the first refusal. Return those to wait for."""
    accepted: list[Move] = []
    for move in (move for move in moves if not move.follows):
        try:
            order(amf, Operation.SI_SWAP, move.name, move.target, timeout)
        except AccessError:
            raise
        except (RefusedError, TryAgainError) as error:
            output.note(f"Leaving {move.label} to the final step: {error.what}")
            return accepted
        accepted.append(move)
    return moves
