"""The terms in which the services and the owner of the daemon's exit, aisexec.node.exit.stages, talk."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from math import inf

from aisexec_ipc.structure import NamedTuple


class Stage(Enum):
    """The stages of an exit, in their order. The node works as usual until `on_leaving` precedes STOPPING."""

    TRANSFERRING = auto()
    """A member may still need data that only this node has.

    The services name the short exchanges that follow a synchronisation or a transfer. The exit awaits them
    only if this node has data or restarts.
    """
    PREPARING = auto()
    """The services move or store what cannot outlast the daemon."""
    WORKING = auto()
    """The exit would interrupt an action, or leave a primary without a successor."""
    STOPPING = auto()
    """The services, lock holders and hooks stop, and so do the members' services if they lose quorum."""
    RETURNING = auto()
    """The work queues take no more jobs from clients, answer the puts in flight, and return the held jobs."""
    SENDING = auto()
    """The last messages wait for the token."""
    WRITING = auto()
    """The last changes wait for the journal."""
    CATCHING_UP = auto()
    """A restart waits for undelivered messages."""


class Reason(Enum):
    """What an exit waits for. The value is its name in the log."""

    TRANSFER = "a transfer"
    SYNCHRONISATION = "the end of a state exchange"
    VIEW = "the commit of durable state's view"
    HELLOS = "the members' hellos"
    JOB_TIMES = "the journal to take the times of jobs"
    MOVES = "the moves of the AMF-aware services"
    ACTION = "a running action"
    NEXT_ACTION = "an action that is due"
    SUCCESSOR = "a current replica"
    LAST_VOTE = "the members that need this node's vote"
    GUARD = "the guard's first report"
    SERVICES = "the stops of the local services"
    ANNOUNCEMENT = "the delivery of its announcement"
    LOCKS = "the release of the local locks"
    HOOKS = "the hooks"
    ALERTS = "the alerts in flight"
    JOBS = "the last puts, and the return of the local workers' jobs"
    TOKEN = "the token"
    JOURNAL = "the journal"
    MESSAGES = "undelivered messages"


class ExitWait(NamedTuple):
    """One thing for which the daemon delays its exit."""

    reason: Reason
    subject: str = ""
    """The service or the data, if the reason has one."""
    until: float = inf
    """The time at which the daemon gives up. The limit of the stage applies too."""


def has_time_left(waits: Iterable[ExitWait], now: float) -> bool:
    return any(now < wait.until for wait in waits)


@dataclass(slots=True)
class ExitStatus:
    """What the owner of the exit and the services know of each other."""

    waits: tuple[ExitWait, ...] = ()
    """The waits that delay the exit now. Only the owner writes them."""
    progressed_at: float = -inf
    """When AMF has last seen the stops wait for a running action, or -inf after a failure."""
    stop_timeout: Callable[[], float] = lambda: 0.0
    """Returns the seconds that amf.conf allows for the remaining stops, which is too costly for each poll."""


class Leavers:
    """The members that are known to be leaving, in this ring or an earlier one.

    A new ring forgets what its members have announced, so an exit has to remember it. A member that has
    joined again is staying. It may have restarted so quickly that no ring lacked it, so the methods take
    `Context.joined_in`. One that is still leaving repeats its message.
    """

    def __init__(self) -> None:
        self._joined_in: dict[int, int | None] = {}

    def note(self, nodes: Iterable[int], joined_in: Mapping[int, int]) -> None:
        """Record that these nodes are leaving."""
        self._joined_in.update((node, joined_in.get(node)) for node in nodes)

    def staying(self, members: Iterable[int], joined_in: Mapping[int, int]) -> set[int]:
        """Return those of `members` that are not leaving."""
        leaving = {node for node, ring in self._joined_in.items() if joined_in.get(node, ring) == ring}
        return set(members) - leaving
