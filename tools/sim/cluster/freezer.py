"""What the guard of a simulated node does when its whole machine is paused (see aisexec_guard.freezer)."""

from __future__ import annotations

from collections.abc import Callable, Collection
from math import inf


class SimulatedFreezer:
    """Records "frozen" and "thawed" for the components, which cannot act in between.

    A waking guard reacts at once here. The milliseconds that a real one takes are not simulated.
    """

    def __init__(self, held: Collection[str], record: Callable[[str, str], None]) -> None:
        self._held = held
        self._record = record
        self.is_paused = self.is_frozen = self.is_fenced = False
        self.seconds = 0.0
        self.resumed_at = -inf
        self.unfreezable: set[str] = set()
        """The components that are mounts, systemd units or agents' resources."""
        self._still: set[str] = set()
        """The components that are recorded as frozen."""
        self.deferred: list[Callable[[], None]] = []
        """The requests that wait for the thaw."""

    @property
    def deadline(self) -> float:
        return self.resumed_at + self.seconds

    def may_freeze(self, now: float) -> bool:
        return now < self.deadline and (self.is_fenced or self.unfreezable.isdisjoint(self._held))

    def freeze(self) -> None:
        """Freeze everything while the machine is paused, and otherwise what a signal can stop."""
        self.is_frozen = True
        self._keep_still({one for one in self._held if self.is_paused or one not in self.unfreezable})

    def _keep_still(self, still: set[str]) -> None:
        for component in self._held:
            if (component in still) != (component in self._still):
                self._record("frozen" if component in still else "thawed", component)
        self._still = still

    def thaw(self) -> None:
        if self.is_frozen and not self.is_paused:
            self.is_frozen = False
            self._keep_still(set())
            deferred, self.deferred = self.deferred, []
            for action in deferred:
                action()

    def forget(self) -> None:
        """Drop the waiting requests, because the guard stops everything."""
        self.is_frozen, self.deferred, self._still = False, [], set()
