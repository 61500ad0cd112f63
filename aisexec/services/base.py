"""What a service engine is: requests of local programs in, executive messages out, and back again.

Services are pure: what they do to the world goes through the `Context` they are given.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar, NamedTuple, Protocol

from aisexec.icmap import Icmap
from aisexec.journal.steps import Step
from aisexec.services.links import Links
from aisexec.services.machine import Machine
from aisexec.services.messages import ExecHeader, exec_id
from aisexec.services.newest_quorum import NewestQuorum
from aisexec.services.options import ConfigResult, ExecutiveOptions, Reconfiguration
from aisexec.services.programs import ProgramEvent
from aisexec.services.timers import Alarm
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc._event_batch import Batches
from aisexec_ipc.layout import Buffer


class Client(NamedTuple):
    """A connected program.  `id` is unique for the life of the executive."""

    id: int
    pid: int
    uid: int
    gid: int


class Context(Protocol):
    """What a service may do.  Implemented by the executive."""

    @property
    def nodeid(self) -> int:
        """Our node."""

    @property
    def now(self) -> float:
        """Seconds on the monotonic clock."""

    @property
    def wall_time(self) -> int:
        """Nanoseconds since 1970 by this computer's clock, which may jump."""

    @property
    def boot_time(self) -> int:
        """When this computer was started, in nanoseconds since 1970."""

    @property
    def host_name(self) -> str:
        """This computer's name."""

    @property
    def machine(self) -> Machine:
        """The computer."""

    @property
    def map(self) -> Icmap:
        """The executive's configuration map."""

    @property
    def options(self) -> ExecutiveOptions:
        """The configuration in force."""

    @property
    def members(self) -> Sequence[int]:
        """Nodeids of the installed ring."""

    @property
    def aisexec_members(self) -> frozenset[int]:
        """Those of the members that run this executive and not corosync, ourselves included."""

    def members_with(self, service: int) -> frozenset[int]:
        """Those of the companions that have this service, too, and take part in its synchronisation."""

    @property
    def ring_ended_at(self) -> float:
        """When we had the token of the ring before this one for the last time, by `now`."""

    @property
    def rotation_began_at(self) -> float:
        """When we had the token that all other members have had since, by `now`.

        What is counted from then on is no longer than what they count from their last token with us, also
        if this node has stood still and now reads what had come before."""

    @property
    def last_rotation_at(self) -> float:
        """What that was when the ring before this one ended."""

    @property
    def is_up_to_date(self) -> bool:
        """No message that all members have got was delivered elsewhere and not here."""

    @property
    def quorate(self) -> bool:
        """A quorum provider says that this partition may act; False without one."""

    @property
    def newest_quorum(self) -> NewestQuorum:
        """Which of two rings with quorum was the later one."""

    @property
    def mtu(self) -> int:
        """Bytes of a frame's content, as corosync counts them."""

    @property
    def others_are_stopping_processes(self) -> bool:
        """Another service does, as this node is about to leave: see Service.ends_programs."""

    @property
    def link_up(self) -> bool:
        """The network interface is there."""

    @property
    def links(self) -> Links | None:
        """Redundant links to the other nodes, where the transport has them."""

    def reaches(self, nodeid: int) -> bool:
        """Do we hear this node, member already or not?"""

    def read_configuration(self, done: Callable[[ConfigResult], None]) -> None:
        """Read and check the configuration file beside the loop; `done` is called later."""

    def reconfigure(self, reconfiguration: Reconfiguration) -> None:
        """Let it take effect: Totem's settings, the map's keys, all services, then the world outside."""

    def reopen_logs(self, client: int, done: bytes, failed: bytes) -> None:
        """Open the log files anew and answer the client with one or the other."""

    def multicast(self, parts: Sequence[bytes], *, safe: bool = False) -> bool:
        """Send an executive message, header first, to all nodes and ourselves, in total order.

        False when the send queue has no room.
        """

    def multicast_tentatively(self, parts: Sequence[bytes]) -> bool:
        """As `multicast`, of something that may be taken back in a moment."""

    def cancel_multicast(self, parts: Sequence[bytes]) -> bool:
        """Unsay what was multicast last; False when it may be on its way, or something was said after it."""

    def respond(self, client: int, message: bytes) -> None:
        """Answer a synchronous request."""

    def event(self, client: int, *parts: Buffer) -> None:
        """Send an event; never blocks and never loses one.

        After a ring change it leaves when all services are in step.
        """

    def event_at_once(self, client: int, *parts: Buffer) -> None:
        """Send one that the synchronisation itself waits for to be heard."""

    def event_to_all(self, clients: Sequence[int], *parts: Buffer) -> None:
        """Send the same event to many."""

    def close(self, client: int, reason: str) -> None:
        """Close a client that broke the rules; logged."""

    def log(self, priority: int, text: str) -> None:
        """A line under the service's subsystem."""

    def call_later(self, delay: float, callback: Callable[[], None]) -> Alarm:
        """Have `callback` called in `delay` seconds, unless the alarm is cancelled before."""

    def report_node_off(self, nodeid: int) -> None:
        """It is certain that this node can do nothing any more: Service.node_off() of all."""

    def report_device_vote(self, votes: bool) -> None:
        """The quorum device has said whether it votes for this node: Service.device_voted() of all."""

    def decide_quorum(self, quorate: bool) -> None:
        """The quorum provider's verdict, for all services."""

    def want_token(self) -> None:
        """Have Service.token_passed() called after the next visit of the token."""

    def store_expected_votes(self, votes: int) -> None:
        """Keep the number over restarts."""

    def write_journal(self, next_step: Callable[[], Step | None], done: Callable[[str | None], None]) -> None:
        """Carry out what aisexec.journal.journal wants next; `done` is called later, with what went wrong.

        `next_step` is asked when all that has come has been delivered, so that it shares a commit; if there
        is none, `done` is not called.  One at a time.  What the files held at the start is in
        `machine.journal()`.
        """

    def expect_exit(self, nodeid: int, by: str) -> None:
        """Another node has been ordered to end at once: the log tells it when it is missed."""

    def refuse_outdated(self, nodeid: int) -> None:
        """Report that a member's synchronisation message has the encoding of a release before 1.3.4.

        Synchronisation of this ring is aborted, and one side exits: see aisexec.node.outdated. The caller
        drops the message.
        """

    def shut_down(self, reason: str, exit_code: int, *, leave: bool) -> None:
        """End the executive, with or without saying goodbye to the ring."""

    @property
    def batches(self) -> Batches:
        """Events for clients that are written in compiled code."""

    def open_buffer(self, client: int, path: str, size: int) -> None:
        """Map a client's zero-copy buffer; raises OSError when it must not be mapped."""

    def read_buffer(self, client: int, cookie: int, offset: int, size: int) -> bytes:
        """Copy out of it; raises KeyError, ValueError or OSError."""

    def release_buffer(self, client: int, cookie: int) -> None:
        """Unmap it; raises KeyError."""


class Request(NamedTuple):
    """A library call: how it is handled, and what is checked before."""

    handler: Callable[[Client, bytes], None]
    size: int
    """Bytes that the request must have at least."""
    flow_control: bool
    """Not served while the ring is being synchronised or the send queue is full."""
    answered: bool = True
    """A request that is refused gets an error answer."""
    settled: bool = False
    """The answer tells of the membership: not served while the services are synchronised."""


class Message(NamedTuple):
    """An executive message: how it is handled, and the bytes it must have at least."""

    handler: Callable[[int, bytes], None]
    size: int


class AnomalyError(ValueError):
    """A member sent what cannot be used: dropped, and logged at most once per node and interval."""


class Service:
    """Base of all engines.  Those with `syncs` take part in synchronisation after each ring change."""

    id: ClassVar[int]
    name: ClassVar[str]
    subsystem: ClassVar[str]
    socket: ClassVar[str | None] = None
    syncs: ClassVar[bool] = False

    def __init__(self, context: Context) -> None:
        self.context = context
        self.heads: dict[int, bytes] = {}
        """What goes in front of a client's multicasts, sizes 0, by client: of those who may send some now.
        Their requests are taken together (aisexec.services._admission)."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service | None:
        """A node's engine; None when its configuration does without.

        others: by id, those before it in the registry.
        """
        return cls(context)

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        return {}

    def messages(self) -> Mapping[int, Message]:
        """Executive messages by function number."""
        return {}

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        return {}

    def start(self) -> None:
        """The network is about to come up; what is sent here is the node's first message."""

    def connected(self, client: Client) -> None:
        """A program has connected to our socket."""

    def disconnected(self, client: Client) -> None:
        """It has gone, for whatever reason."""

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue: token_passed() is wanted."""
        return False

    def token_passed(self) -> None:
        """The token went by: there may be room in the send queue again."""

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """A changed configuration has taken effect; the map's keys are those of the new one already."""

    def configuration(self, change: Configuration) -> None:
        """Totem's transitional and regular configurations, at their places in the order of messages."""

    def quorum_changed(self) -> None:
        """Context.quorate has another value."""

    def node_off(self, nodeid: int) -> None:
        """A fence or an operator on this node says that it is off, see aisexec.services.lost_nodes."""

    def device_voted(self, votes: bool) -> None:
        """The quorum device has polled; if it does not vote for this node, it may vote for others."""

    def program_event(self, event: ProgramEvent) -> None:
        """What came of something that a service has asked of `Context.machine.programs`."""

    def leaving(self) -> bool:
        """The node is about to leave the ring; True: last words were sent, which are waited for."""
        return False

    @property
    def is_stopping_processes(self) -> bool:
        """After leaving(): it still has to end some, and then to say so."""
        return False

    # Synchronisation, see aisexec.node.sync.

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """A new ring was installed; `trans` came along from our old one through all changes since."""

    def sync_process(self) -> bool:
        """Send what the others need; called at every token until it returns True."""
        return True

    def sync_activate(self) -> None:
        """Everybody's messages are here: take over the new state."""

    def sync_abort(self) -> None:
        """The ring changed again before the end."""

    def synchronised(self) -> None:
        """All services are in step: normal traffic goes on."""

    def header(self, function: int, size: int) -> ExecHeader:
        """Head of an executive message of ours of `size` bytes."""
        return ExecHeader(exec_id(self.id, function), size)
