"""Records which parts of the state table the scripts have exercised."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from aisexec.totem import ring
from aisexec.totem._visit import token_arrived
from aisexec.totem.core import Core, GatherReason, State
from aisexec.totem.ring import Input
from aisexec.totem.timers import Timer

Pair = tuple[State, Input]
Path = tuple[State, State, GatherReason | None]
"""A state transition, with its reason if it leads to GATHER."""

_ENTERING = re.compile(r"entering (\w+) state(?: from (\d+)\()?")
_REASONS = {reason.value[0]: reason for reason in GatherReason}

_BY_COMMIT = "enter_commit() stops it, and only GATHER starts it"
_BY_GATHER = "enter_gather() stops it, and only a token that is used starts it"

IMPOSSIBLE: dict[Pair, str] = {
    (State.OPERATIONAL, Input.JOIN_TIMEOUT): _BY_COMMIT,
    (State.COMMIT, Input.JOIN_TIMEOUT): _BY_COMMIT,
    (State.RECOVERY, Input.JOIN_TIMEOUT): _BY_COMMIT,
    (State.OPERATIONAL, Input.SEND_JOIN_TIMEOUT): _BY_COMMIT,
    (State.COMMIT, Input.SEND_JOIN_TIMEOUT): _BY_COMMIT,
    (State.RECOVERY, Input.SEND_JOIN_TIMEOUT): _BY_COMMIT,
    (State.OPERATIONAL, Input.CONSENSUS_TIMEOUT): _BY_COMMIT,
    (State.COMMIT, Input.CONSENSUS_TIMEOUT): _BY_COMMIT,
    (State.RECOVERY, Input.CONSENSUS_TIMEOUT): _BY_COMMIT,
    (State.GATHER, Input.TOKEN_RETRANSMIT_TIMEOUT): _BY_GATHER,
    (State.GATHER, Input.HOLD_TIMEOUT): _BY_GATHER,
    (State.COMMIT, Input.HOLD_TIMEOUT): _BY_GATHER,
    (State.GATHER, Input.MERGE_TIMEOUT): _BY_GATHER,
    (State.COMMIT, Input.MERGE_TIMEOUT): _BY_GATHER,
}
"""The (state, input) pairs that cannot occur, and why. Their timers are checked after every command."""

TIMERS: dict[Timer, Input] = {
    Timer.TOKEN: Input.TOKEN_TIMEOUT,
    Timer.HEARTBEAT: Input.TOKEN_TIMEOUT,
    Timer.TOKEN_RETRANSMIT: Input.TOKEN_RETRANSMIT_TIMEOUT,
    Timer.HOLD: Input.HOLD_TIMEOUT,
    Timer.JOIN: Input.JOIN_TIMEOUT,
    Timer.SEND_JOIN: Input.SEND_JOIN_TIMEOUT,
    Timer.CONSENSUS: Input.CONSENSUS_TIMEOUT,
    Timer.MERGE: Input.MERGE_TIMEOUT,
}

PATHS: frozenset[Path] = frozenset(
    [
        (State.GATHER, State.COMMIT, None),
        (State.COMMIT, State.RECOVERY, None),
        (State.RECOVERY, State.OPERATIONAL, None),
        (State.OPERATIONAL, State.GATHER, GatherReason.INTERFACE_CHANGE),
        (State.GATHER, State.GATHER, GatherReason.INTERFACE_CHANGE),
        (State.COMMIT, State.GATHER, GatherReason.INTERFACE_CHANGE),
        (State.RECOVERY, State.GATHER, GatherReason.INTERFACE_CHANGE),
        (State.OPERATIONAL, State.GATHER, GatherReason.TOKEN_LOST_OPERATIONAL),
        (State.GATHER, State.GATHER, GatherReason.CONSENSUS_EXPIRED),
        (State.COMMIT, State.GATHER, GatherReason.TOKEN_LOST_COMMIT),
        (State.RECOVERY, State.GATHER, GatherReason.TOKEN_LOST_RECOVERY),
        (State.OPERATIONAL, State.GATHER, GatherReason.FAILED_TO_RECEIVE),
        (State.RECOVERY, State.GATHER, GatherReason.FAILED_TO_RECEIVE),
        (State.OPERATIONAL, State.GATHER, GatherReason.FOREIGN_MESSAGE_OPERATIONAL),
        (State.GATHER, State.GATHER, GatherReason.FOREIGN_MESSAGE_GATHER),
        (State.OPERATIONAL, State.GATHER, GatherReason.MERGE_OPERATIONAL),
        (State.GATHER, State.GATHER, GatherReason.MERGE_GATHER),
        (State.OPERATIONAL, State.GATHER, GatherReason.MERGE_JOIN),
        (State.GATHER, State.GATHER, GatherReason.MERGE_JOIN),
        (State.COMMIT, State.GATHER, GatherReason.MERGE_JOIN),
        (State.RECOVERY, State.GATHER, GatherReason.MERGE_JOIN),
        (State.OPERATIONAL, State.GATHER, GatherReason.JOIN_OPERATIONAL),
        (State.COMMIT, State.GATHER, GatherReason.JOIN_COMMIT),
        (State.RECOVERY, State.GATHER, GatherReason.JOIN_RECOVERY),
        # A JOIN with new information makes a node enter GATHER twice, for two different reasons.
        (State.GATHER, State.GATHER, GatherReason.JOIN_COMMIT),
        (State.GATHER, State.GATHER, GatherReason.JOIN_RECOVERY),
        (State.GATHER, State.GATHER, GatherReason.CONSENSUS_TIMEOUT),
    ]
)
"""Every state transition that the scripts must cover, with its reason."""


class Coverage:
    """The inputs and transitions seen so far in all scripts that share this object."""

    def __init__(self) -> None:
        self.pairs: set[Pair] = set()
        self.paths: set[Path] = set()
        self._states: dict[int, State] = {}

    def begin(self, nodeid: int) -> None:
        """Record the start of a process, which is OPERATIONAL without members."""
        self._states[nodeid] = State.OPERATIONAL

    def log(self, nodeid: int, text: str) -> None:
        """Record the state transition that a node's log line reports, if any."""
        if (match := _ENTERING.match(text)) is None:
            return
        name, number = match.groups()
        before, after = self._states[nodeid], State(name)
        self.paths.add((before, after, None if number is None else _REASONS[int(number)]))
        self._states[nodeid] = after

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record every input of the ring, whether handled or dropped, while the context is active."""
        dispatch = ring.dispatch

        def noted(core: Core, what: Input) -> bool:
            self.pairs.add((core.state, what))
            return dispatch(core, what)

        def noted_visit(core: Core, frame: bytes, sender: str) -> bool:
            self.pairs.add((core.state, Input.ORF_TOKEN))
            return token_arrived(core, frame, sender)

        with patch.object(ring, "dispatch", noted), patch.object(ring, "token_arrived", noted_visit):
            yield


def impossible_timers(core: Core) -> list[str]:
    """Return a message for each running timer that IMPOSSIBLE rules out in the current state."""
    return [
        f"{timer.value} timer armed in {core.state.name}, but: {IMPOSSIBLE[core.state, what]}"
        for timer, what in TIMERS.items()
        if (core.state, what) in IMPOSSIBLE and core.timers.running(timer)
    ]
