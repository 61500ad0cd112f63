"""What votequorum starts with.  The configuration makes it, so this knows nothing of the executive."""

from __future__ import annotations

from dataclasses import dataclass

from aisexec_ipc.votes import TieBreaker


@dataclass(frozen=True, slots=True)
class DeviceOptions:
    """Section quorum.device; times in milliseconds."""

    votes: int = 0
    timeout: int = 10000
    sync_timeout: int = 30000


@dataclass(frozen=True, slots=True)
class QuorumOptions:
    """What votequorum starts with; contradictions are solved already (aisexec.config.quorum)."""

    votes: int = 1
    expected_votes: int = 1
    two_node: bool = False
    wait_for_all: bool = False
    wait_for_all_follows_two_node: bool = False
    """It was not configured, so it changes with two_node."""
    last_man_standing: bool = False
    last_man_standing_window: int = 10000
    """Milliseconds."""
    tie_breaker: TieBreaker = TieBreaker.NONE
    configured_tie_breaker: TieBreaker = TieBreaker.NONE
    """As written: an odd number of votes switches it off until the configuration changes."""
    tie_breaker_nodes: tuple[int, ...] = ()
    allow_downscale: bool = False
    expected_votes_tracking: bool = False
    tracked_votes: int = 0
    """The most that was ever expected, as stored by the last run."""
    device: DeviceOptions | None = None
