"""The line `fence` of a plan, and what the history records of slow fence devices."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf


@dataclass(frozen=True)
class FenceHardware:
    """How the power switches behave, and the settings that go with them. 1 means yes."""

    seconds: float = 0.0
    """The time that an `off` takes. 0 gives an ideal device, which acts only while its agent runs."""
    graceful: float = 0.0
    """1 if the machine is asked to shut down when half of that time is over, as in a cloud."""
    reboot: float = 0.0
    """1 sets `action=reboot`."""
    delay: float = 0.0
    """The `fence_delay` in seconds, or 0 for the default."""
    optional: float = 0.0
    """1 sets `fence_required: no`."""

    @property
    def extra_time(self) -> float:
        """The most that these add to a fence: two power supplies, and the last place in a fence race."""
        return 2 * (self.seconds + self.delay)

    def settings(self, agent: str) -> dict[str, str]:
        """Return the keys of the section `amf` for a fence agent."""
        found = {"fence": f"{agent} action=reboot" if self.reboot else agent}
        if self.delay:
            found["fence_delay"] = str(round(1000 * self.delay))
        if self.optional:
            found["fence_required"] = "no"
        return found


@dataclass
class SlowOff:
    """An `off` that a slow device has accepted for a running machine."""

    at: float
    caller: tuple[int, int]
    """The incarnation of the daemon that runs the agent."""
    nodeid: int
    reboots: bool
    """True if the device has `action=reboot`."""
    acts_at: float
    agent_ended_at: float = inf
