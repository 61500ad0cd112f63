"""The initial settings of votequorum. aisexec.config creates them, so this module imports no service."""

from __future__ import annotations

from dataclasses import dataclass, replace

from aisexec_ipc.votes import TieBreaker, votes_needed


@dataclass(frozen=True, slots=True)
class DeviceOptions:
    """The settings of the `quorum.device` section. Timeouts are in milliseconds."""

    votes: int = 0
    timeout: int = 10000
    sync_timeout: int = 30000


@dataclass(frozen=True, slots=True)
class QuorumOptions:
    """The initial settings of votequorum, with contradictions already resolved by aisexec.config.quorum."""

    votes: int = 1
    expected_votes: int = 1
    two_node: bool = False
    wait_for_all: bool = False
    wait_for_all_follows_two_node: bool = False
    """True if wait_for_all was not set explicitly, and therefore follows two_node."""
    last_man_standing: bool = False
    last_man_standing_window: int = 10000
    """The last_man_standing window in milliseconds."""
    tie_breaker: TieBreaker = TieBreaker.NONE
    configured_tie_breaker: TieBreaker = TieBreaker.NONE
    """The tie breaker as configured. `tie_breaker` can differ, because an odd vote total disables it."""
    tie_breaker_nodes: tuple[int, ...] = ()
    allow_downscale: bool = False
    expected_votes_tracking: bool = False
    tracked_votes: int = 0
    """The highest number of expected votes, as stored by the previous run."""
    device: DeviceOptions | None = None

    def fewest_votes(self, expected: int) -> int:
        """Return the votes that can give quorum, which are only half of the expected with a tie breaker."""
        if self.configured_tie_breaker is TieBreaker.NONE:
            return votes_needed(expected, 0)
        return max(1, expected // 2)

    def reloaded(self, new: QuorumOptions) -> QuorumOptions:
        """Return the settings that are in effect after a reload. Those kept here need a restart."""
        return replace(
            new,
            last_man_standing=self.last_man_standing,
            allow_downscale=self.allow_downscale,
            configured_tie_breaker=self.configured_tie_breaker,
            tie_breaker_nodes=self.tie_breaker_nodes,
        )
