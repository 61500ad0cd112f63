"""The pairs, and what is expected of each. This module imports nothing of the product."""

from enum import StrEnum, auto
from itertools import product
from typing import NamedTuple


class Layout(StrEnum):
    TWO_FENCED = auto()
    THREE_FENCED = auto()
    THREE_UNFENCED = auto()


class Defect(StrEnum):
    HUNG_DISK = auto()
    SLOW_DISK = auto()
    FULL_DISK = auto()
    DAMAGED_DISK = auto()
    FAILING_STOP = auto()
    """The next stop of APP will fail."""
    FAILED_STOP = auto()
    """The stop of APP has failed when the node's lease expired, and the node has rejoined."""
    HUNG_START = auto()
    DEAD_FENCE = auto()
    STANDBY = auto()


class Event(StrEnum):
    RESTART = auto()
    ROLLING_RESTART = auto()
    REBOOT = auto()
    APPLY = auto()
    MOVE = auto()
    STANDBY = auto()
    SHORT_CUT = auto()
    LONG_CUT = auto()
    SWITCH_REBOOT = auto()
    POWER_LOSS = auto()


class Place(StrEnum):
    """Whether the event happens on the node with the defect."""

    SAME = auto()
    OTHER = auto()


APP = "app"
"""The service whose stop fails or whose start hangs. It begins on the bad node."""
NEIGHBOUR = "one"
"""A service that begins on the bad node. The operator's checkers know this name and the next."""
REMOTE = "two"
"""A service that begins on the other node."""
REPLICATED = "sql"
"""A service with a replica on each node."""
ADDED = "new"
"""The service that the event APPLY adds."""
STORE = "the store"
LOCKS = "locks"

SLOW_FENCE_SEEDS = 100
"""Every second block of this many seeds has slow fence devices: 100 to 199, 300 to 399, and so on."""

LATE_BOOT_SEEDS = 200
"""Every second block of this many seeds has machines that boot up to two minutes apart."""


class Pair(NamedTuple):
    layout: Layout
    defect: Defect
    event: Event
    place: Place
    seed: int = 0

    def __str__(self):
        return "-".join(map(str, self))

    @classmethod
    def named(cls, name):
        layout, defect, event, place, seed = name.split("-")
        return cls(Layout(layout), Defect(defect), Event(event), Place(place), int(seed))

    @property
    def row(self):
        return f"{self.layout}-{self.defect}"

    @property
    def nodes(self):
        """The node ids: the bad node, the other node, and any third. The seed rotates them."""
        count = 2 if self.layout is Layout.TWO_FENCED else 3
        return tuple((self.seed + position) % count + 1 for position in range(count))

    @property
    def bad(self):
        return self.nodes[0]

    @property
    def primary(self):
        """The node on which REPLICATED is promoted first, because the simulated scores rise with the id."""
        return max(self.nodes)

    @property
    def target(self):
        """The node on which the event happens."""
        return self.bad if self.place is Place.SAME else self.nodes[1]

    @property
    def is_fenced(self):
        return self.layout is not Layout.THREE_UNFENCED

    @property
    def has_slow_fence(self):
        return self.is_fenced and self.seed // SLOW_FENCE_SEEDS % 2 == 1

    @property
    def has_late_boots(self):
        return self.seed // LATE_BOOT_SEEDS % 2 == 1

    @property
    def may_need_fence(self):
        """True if a node is lost, cannot stop a service, or cannot start its daemon again."""
        if self.event in (Event.LONG_CUT, Event.SWITCH_REBOOT, Event.POWER_LOSS):
            return self.is_fenced
        hits_bad_node = self.place is Place.SAME or self.event is Event.ROLLING_RESTART
        return self.is_fenced and hits_bad_node and self.defect in (Defect.FAILING_STOP, Defect.HUNG_DISK)


def all_pairs(seed):
    for pair in (Pair(*cell, seed) for cell in product(Layout, Defect, Event, Place)):
        # With fencing, a node whose stop has failed is powered off, so that defect cannot last.
        if pair.defect is not (Defect.FAILED_STOP if pair.is_fenced else Defect.DEAD_FENCE):
            yield pair


def good_disks(pair, present):
    return present - {pair.bad} if pair.defect in (Defect.HUNG_DISK, Defect.FULL_DISK) else present


def must_serve(pair, present):
    """Return the parts that must serve after the event, if the nodes `present` are up and connected."""
    quorum = len(pair.nodes) - 1
    if len(present) < quorum:
        return set()
    parts = {LOCKS}
    disks = good_disks(pair, present)
    if len(disks) >= quorum:
        parts.add(STORE)
    in_standby = {pair.bad} if pair.defect is Defect.STANDBY else set()
    in_standby |= {pair.target} if pair.event is Event.STANDBY else set()
    # A promotion must be stored on its own node, and on enough nodes for quorum.
    if disks - in_standby and len(disks) >= quorum:
        parts.add(REPLICATED)
    if present - in_standby:
        parts |= {APP, NEIGHBOUR, REMOTE}
        parts |= {ADDED} if pair.event is Event.APPLY else set()
    return parts - _may_wait(pair, present)


def _may_wait(pair, present):
    """Return the parts that wait for safety. docs/reference/quorum-cases.md lists them.

    A service whose stop fails needs no entry, because it goes on running where it is.
    """
    if pair.defect is Defect.DEAD_FENCE and pair.bad not in present:
        return {APP, NEIGHBOUR, REPLICATED, LOCKS} | ({STORE} if len(pair.nodes) == 2 else set())
    if (pair.defect, pair.event, pair.place) == (Defect.HUNG_DISK, Event.ROLLING_RESTART, Place.OTHER):
        # A primary cannot store that its only replica has returned, and is then lost itself.
        return {REPLICATED} if len(pair.nodes) == 2 and pair.bad == pair.primary else set()
    if pair.defect is Defect.HUNG_START and pair.bad in present:
        return {APP}
    return set()


def may_lose(pair):
    """Return the healthy nodes of which one may be fenced."""
    if pair.layout is Layout.TWO_FENCED and pair.event in (Event.LONG_CUT, Event.SWITCH_REBOOT):
        return set(pair.nodes)
    return {pair.target} if pair.event is Event.LONG_CUT else set()
