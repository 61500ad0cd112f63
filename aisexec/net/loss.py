"""For tests only: drops a share of the received frames, to exercise retransmission on real sockets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.net.base import NetError

VARIABLE: Final = "AISEXEC_TEST_DROP_RX"


class TestLoss:
    """Decides from a seed which frames to drop. `percent` is between 0 and 100."""

    __test__ = False  # tells pytest that this is not a test class

    def __init__(self, percent: float, seed: int) -> None:
        self.percent = percent
        self.seed = seed
        import random

        self._random = random.Random(seed)

    @classmethod
    def from_environment(cls, environment: Mapping[str, str]) -> TestLoss | None:
        """Parse AISEXEC_TEST_DROP_RX="percent,seed". Return None if unset; raise NetError if invalid."""
        value = environment.get(VARIABLE)
        if not value:
            return None
        try:
            percent_text, seed_text = value.split(",")
            percent, seed = float(percent_text), int(seed_text)
        except ValueError:
            percent, seed = -1.0, 0
        if not 0 <= percent <= 100:
            raise NetError(
                f"environment variable {VARIABLE} is {value!r}; write percent,seed (as in 5,42) or unset it",
                ExitCode.FAILURE,
            )
        return cls(percent, seed)

    def loses(self) -> bool:
        """Return whether to drop the next frame."""
        return self._random.random() * 100 < self.percent
