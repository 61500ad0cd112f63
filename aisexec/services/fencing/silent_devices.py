"""Keeps a node of a pair from sending `off` to a fence device that has stopped answering.

Such a device is probably behind the same failed switch as the peer. An agent repeats its request, so the
requests of both nodes would arrive when the switch returns, whatever `fence_delay` is, and before the nodes
can rejoin.

The first query runs while Totem waits for consensus, and a fence does not wait for it until it is overdue.
So a device that answers delays nothing. All this only postpones fences, and the peer need not agree on it.

A silent level is skipped and its agent is killed, which cannot take back a command that the agent has sent.
The level keeps its turn only if its queries fail at once while another level answers. It is used again when
it has answered for one lease, or reports the peer as off. A device that is much slower than in its last test
also counts as silent, which delays the failover.

A device that answers delays no failover. <!-- promise: fence-answer-no-delay --> If the peer has not rejoined
one lease after the device answers again, the race runs as usual. <!-- promise: fence-silent-race --> A custom
command, an agent without a status, and a device that was already failing its tests are used without waiting
for an answer. So is any device for `aisctl node fence` or a failed stop.
<!-- promise: fence-silent-exceptions -->

Both nodes can still send `off` if the devices' network fails just after they have answered, or if the fence
begins before an answer is overdue, as at the end of maintenance mode.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Set
from enum import Enum, auto
from functools import partial
from typing import Final

from aisexec.services.base.lease import configured_lease
from aisexec.services.base.timers import Alarm
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.fencing.fence_topology import Level, Target, Topology
from aisexec.services.fencing.power_query import PowerQuery
from aisexec.totem.types import LOG_NOTICE

QUERY_PAUSE: Final = 1.0
"""The seconds between a failed query and the next. There is no back-off, because both nodes have to notice
the device's return at about the same time, or `fence_delay` would not keep their fences apart.
"""

CONSENSUS_SHARE: Final = 2 / 3
"""An answer within this share of the consensus timeout leaves the nodes the rest of it to rejoin."""


class State(Enum):
    """What is known about the power switches of one level."""

    ASKED = auto()
    """The first query is not overdue yet."""
    SILENT = auto()
    """An answer is overdue."""
    RETURNED = auto()
    """The answer has come late, and the peer gets one lease to rejoin. Further queries show whether the
    network stays up for that long.
    """
    ANSWERS = auto()
    """An answer has come in time, or that lease is over. No further query follows."""


USABLE: Final = State.ASKED, State.ANSWERS


class LevelWatch:
    """Asks the power switches of one level until they answer in time.

    `on_silent` is called when the level stops being usable. `on_off` gets the time of a query that has found
    the peer powered off.
    """

    def __init__(
        self,
        monitor: FenceMonitor,
        peer: Target,
        level: Level,
        on_silent: Callable[[], None],
        on_off: Callable[[float], None],
    ) -> None:
        self._monitor = monitor
        self._context = monitor.context
        self._peer = peer
        self.level = level
        self._switches = tuple(device for device in level if device.reports_power)
        assert self._switches, "a level without a status cannot be watched"
        self._on_silent = on_silent
        self._on_off = on_off
        self.labels = " + ".join(device.label for device in self._switches)
        self.state = State.ASKED
        self.problem = ""
        """How the last query has failed, or an empty string."""
        self.fails_at_once = False
        """True if the last query has failed within the time limit, so its agent did not keep repeating it."""
        self._was_broken = any(monitor.failed_before_loss(peer.nodeid, one) for one in self._switches)
        self._time_limit = self._usual_time_limit()
        self._query: PowerQuery | None = None
        self._next_step: Alarm | None = None
        self._deadline: Alarm | None = None
        """Fires when an answer is overdue. A failed query does not end it."""
        self._rejoin_deadline = 0.0

    def _usual_time_limit(self) -> float:
        usual = sum(self._monitor.answer_time(self._peer.nodeid, device) for device in self._switches)
        consensus = self._context.map.number("runtime.config.totem.consensus", 3600) / 1000
        # A device that accepts one session may serve the peer first, and this node at its second attempt.
        return max(2 * usual + QUERY_PAUSE, CONSENSUS_SHARE * consensus)

    def start(self, *, is_silent: bool) -> None:
        """Begin to ask. With `is_silent`, the first answer counts as late."""
        if self._was_broken:  # its silence says nothing about the network, so it is asked only once
            self._ask()
        elif is_silent:
            self.state = State.SILENT
            self._ask()
        else:
            self._ask_with_deadline()

    def cancel(self) -> None:
        """Stop asking, and drop an answer that has not arrived yet."""
        for pending in (self._query, self._next_step, self._deadline):
            if pending is not None:
                pending.cancel()

    def _ask_with_deadline(self) -> None:
        self._deadline = self._context.call_later(self._time_limit, self._on_overdue)
        self._ask()

    def _ask(self) -> None:
        if self._query is not None:
            self._query.cancel()
        # A guard that is still connecting drops the command, and no result follows.
        longest = sum(device.timeout for device in self._switches)
        self._next_step = self._context.call_later(longest + QUERY_PAUSE, self._ask)
        on_result = partial(self._on_result, self._context.now)
        self._query = PowerQuery(self._monitor.tasks, [self._switches], on_result)

    def _on_overdue(self) -> None:
        was_usable = self.state in USABLE
        self.state = State.SILENT
        if was_usable:
            self._on_silent()
        else:  # a device that has only become slower must get its turn in the end
            self._time_limit *= 2

    def _on_result(self, asked_at: float, is_off: bool) -> None:
        assert self._query is not None
        assert self._next_step is not None
        self._next_step.cancel()
        self.problem = self._query.problem
        self.fails_at_once = bool(self.problem) and self._context.now - asked_at < self._time_limit
        if self.problem and not self._was_broken:
            self._next_step = self._context.call_later(QUERY_PAUSE, self._ask)
            return
        self.cancel()
        is_off = is_off and self._monitor.can_tell_power(self._peer.nodeid, self.level)
        if self.state is State.SILENT:
            self._on_return(is_off=is_off)
        elif is_off:
            self._finish()
            self._on_off(asked_at)
        elif self.state is State.RETURNED:
            self._await_rejoin()
        else:
            self._finish()

    def _on_return(self, *, is_off: bool) -> None:
        lease = configured_lease(self._context)
        self.state = State.RETURNED
        self._rejoin_deadline = self._context.now + lease
        if is_off:  # the peer cannot rejoin, but only a recent report lets the fence skip its delay
            self._ask_with_deadline()
        else:
            text = f"{self.labels} answers again. Giving {self._peer.name} {lease:g} s to rejoin"
            self._context.log(LOG_NOTICE, text)
            self._await_rejoin()

    def _await_rejoin(self) -> None:
        """Keep asking, but only while the query ends in time. It could take the session that `off` needs."""
        time_left = self._rejoin_deadline - self._context.now
        if time_left > QUERY_PAUSE + self._time_limit:
            self._next_step = self._context.call_later(QUERY_PAUSE, self._ask_with_deadline)
        else:
            self._next_step = self._context.call_later(max(0.0, time_left), self._finish)

    def _finish(self) -> None:
        self.state = State.ANSWERS


class SilentDevices:
    """Watches all levels of the missing peer of a pair at once.

    `on_silent` gets the peer's id and a level that has stopped being usable. `on_off` gets the peer, and the
    time of a query that has found it powered off.
    """

    def __init__(self, monitor: FenceMonitor, topology: Topology) -> None:
        self._monitor = monitor
        self._topology = topology
        self.on_silent: Callable[[int, Level], None] = lambda nodeid, level: None
        self.on_off: Callable[[Target, float], None] = lambda peer, asked_at: None
        self._peer: Target | None = None
        self._levels: list[Level] = []
        self._watches: list[LevelWatch] = []

    def watch(self, peer: Target, *, is_silent: bool = False) -> None:
        """Ask about a peer that has gone missing. Earlier answers no longer count."""
        self.stop()
        self._peer = peer
        self._levels = self._levels_of(peer)
        for level in self._levels:
            if any(device.reports_power for device in level):
                on_silent = partial(self._on_overdue, peer.nodeid, level)
                watch = LevelWatch(self._monitor, peer, level, on_silent, partial(self.on_off, peer))
                self._watches.append(watch)
                watch.start(is_silent=is_silent)

    def stop(self) -> None:
        """Stop asking, and make all levels usable."""
        for watch in self._watches:
            watch.cancel()
        self._peer = None
        self._levels = []
        self._watches = []

    def forget(self, members: Collection[int]) -> None:
        """Stop if the peer is among the members of a new ring."""
        if self._peer is not None and self._peer.nodeid in members:
            self.stop()

    def follow(self, due: Mapping[int, str], missing: Set[int]) -> None:
        """Watch a peer whose fence is `due`, if nothing has begun that. Stop unless the peer is `missing`."""
        if self._peer is not None and self._peer.nodeid not in missing:
            self.stop()
        if self._peer is None and due:
            self.watch(Target(*min(due.items())))

    def follow_settings(self) -> None:
        """Ask again if a reload has changed the devices. That does not bring a failed network back."""
        if self._peer is not None and self._levels != self._levels_of(self._peer):
            self.watch(self._peer, is_silent=bool(self._unusable(self._peer.nodeid)))

    def _levels_of(self, peer: Target) -> list[Level]:
        try:
            return self._topology.levels(peer)
        except ValueError:  # an attempt reports the broken setting
            return []

    def _unusable(self, nodeid: int) -> list[LevelWatch]:
        if self._peer is None or self._peer.nodeid != nodeid:
            return []
        unusable = [watch for watch in self._watches if watch.state not in USABLE]
        if any(watch.state is State.ANSWERS and not watch.problem for watch in self._watches):
            # The fence goes ahead anyway, and an `off` that fails at once cannot arrive late.
            return [watch for watch in unusable if not watch.fails_at_once]
        return unusable

    def _on_overdue(self, nodeid: int, level: Level) -> None:
        if self.problem(nodeid, level):
            self.on_silent(nodeid, level)

    def problem(self, nodeid: int, level: Level) -> str:
        """Return why a level must not be used now, or an empty string."""
        return next((_describe(watch) for watch in self._unusable(nodeid) if watch.level == level), "")

    def problems(self, nodeid: int) -> str:
        """Return why none of a node's levels may be used now, or an empty string if one may."""
        unusable = self._unusable(nodeid)
        return "; ".join(map(_describe, unusable)) if len(unusable) == len(self._levels) else ""

    def has_returned(self, nodeid: int) -> bool:
        """Return True if a level that was silent has answered, and the node has time to rejoin."""
        return any(watch.state is State.RETURNED for watch in self._unusable(nodeid))


def _describe(watch: LevelWatch) -> str:
    if watch.state is State.SILENT:
        return watch.problem or f"{watch.labels} does not answer"
    return f"{watch.labels} has only just answered again"
