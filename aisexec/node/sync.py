"""Synchronises the services after a membership change, in rounds (docs/protocol/totem.md 12).

After each regular configuration, every member multicasts the list of its services. All members then go
through the union of the lists in order. A member sends a barrier when it has sent all its state for the
services of the current round, or at once if it lacks them. When all barriers are delivered, these services
are activated in order of id, on every member at the same point in the total order.

Corosync runs a round for each service. Without it, services share rounds (ROUND_STARTS).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from enum import Enum
from itertools import groupby
from typing import Final, Protocol

from aisexec.limits import SERVICES_COUNT_MAX, SYNC_SERVICES_MAX
from aisexec.node._state import SyncState
from aisexec.services.base.messages import (
    AISEXEC_MARK,
    ARRIVING,
    BARRIER,
    EXEC_HEADER,
    HAS_CHARTERS,
    OLDEST_LEVEL,
    PROTOCOL_LEVEL,
    SERVICE_BUILD,
    Barrier,
    ExecHeader,
    ServiceBuild,
    SyncMessage,
)
from aisexec.services.base.service import Service, SyncWait
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.cpg.joinlist import SERVICE as CPG
from aisexec.services.data.ckpt.messages import SERVICE as CKPT
from aisexec.services.ledger.facts import SERVICE as LEDGER
from aisexec.totem.types import Configuration, RingId

ROUND_STARTS: Final = (CPG, LEDGER, CKPT)
"""The service ids at which a new round begins. They are part of the protocol.

What a service sends must not depend on the activation of another service of its round.

* cmap is alone, so that a node with an outdated configuration exits before its votes and processes count.
* cpg, quorum and votequorum decide quorum.
* The ledger, the definitions and durable state announce that decision, and choose whose state applies.
* The services from ckpt on merge their state by that choice.
"""

ROUND_SUBJECTS: Final = (
    "the configuration",
    "process groups and quorum",
    "the ledger and durable state",
    "checkpoints, locks, queues and services",
)
"""What the status calls each of these rounds."""

PACED_STEP_INTERVAL: Final = 0.005
"""Seconds between the steps of a service that waits for a client, such as the quorum device.

The daemon has real-time priority, so a token that circulates without a pause would starve that client.
"""


class State(Enum):
    """The phase of synchronisation."""

    IDLE = "idle"
    BUILDING = "waiting for the members' service lists"
    PROCESSING = "processing the services of a round"


class SyncHost(Protocol):
    """The part of the executive that synchronisation uses."""

    ready: bool
    """True once this node serves clients."""

    def multicast_sync(self, message: bytes) -> bool:
        """Multicast to the Totem group "sync". Return False if the send queue is full."""

    def call_when_token_passed(self) -> None:
        """Arrange for `Sync.token_passed` to be called after the next token visit."""

    def call_later(self, delay: float, callback: Callable[[], None]) -> Alarm:
        """Call `callback` after `delay` seconds."""

    def on_synchronised(self) -> None:
        """Handle the completion of synchronisation."""

    def refuse_outdated(self, nodeid: int) -> None:
        """Make one side exit, because this member runs a release that is too old."""

    def anomaly(self, nodeid: int, text: str) -> None:
        """Log an invalid message from a member."""


class Sync(SyncState):
    """The synchronisation state machine of one node."""

    def __init__(self, host: SyncHost, services: Sequence[Service]) -> None:
        self._host = host
        self._all = {service.id: service for service in sorted(services, key=lambda s: s.id) if service.syncs}
        assert all(0 <= number < SERVICES_COUNT_MAX for number in self._all)
        self._own = self._all
        """The services that take part in the current ring."""
        self.running = True
        self.last_barrier_sent = False
        """True from sending the barrier of the last round until synchronisation completes."""
        self.aisexec_members: frozenset[int] = frozenset()
        """The members that run aisexec and not corosync, according to their service lists."""
        self._levels: dict[int, int] = {}
        """The protocol level of each of them."""
        self.protocol_level = OLDEST_LEVEL
        """The lowest of these levels, or OLDEST_LEVEL until all service lists have arrived."""
        self.serving: frozenset[int] = frozenset()
        """The members that already served clients, and so have the cluster's state. Corosync nodes count."""
        self.came_along: frozenset[int] = frozenset()
        """The members that were in our previous ring, this node included."""
        self._transitional: frozenset[int] = frozenset()
        self._members_by_service: dict[int, frozenset[int]] = {}
        self._state = State.IDLE
        self._ring_id: RingId | None = None
        self._barrier = b""
        """The barrier message of the current ring, which is the same for all members and rounds."""
        self._members: tuple[int, ...] = ()
        # For each service, the members that have been with us since it was last synchronised.
        self._trans: dict[int, tuple[int, ...]] = dict.fromkeys(self._own, ())
        self._synchronised = set(self._own)
        self._ever_synchronised: set[int] = set()
        self._received: set[int] = set()
        self._rounds: list[list[Service]] = []
        """This node's services in each round. A round may have services of other members only."""
        self._subjects: list[str] = []
        self._index = 0
        self._sending: list[Service] = []
        """The services of the current round that have not yet sent all their state."""
        self._unsent: Callable[[], bool] | None = None
        self.is_paced = False
        """True if a service of the current round waits for a client."""
        self._pause: Alarm | None = None

    # Configurations.

    def configuration(self, change: Configuration) -> None:
        """Abort any synchronisation in progress. A regular configuration starts a new one."""
        if change.transitional:
            self.running = True
            self._abort()
            self._transitional = frozenset(change.members)
            self._narrow_transitional_sets(change.members)
        else:
            self._abort()
            self._begin(change)

    def _narrow_transitional_sets(self, members: tuple[int, ...]) -> None:
        """Narrow each service's transitional set to the members that have never been away since it
        synchronised.

        Corosync looks at the last change only, and so misses a member that was away while the previous
        synchronisation was aborted.
        """
        for number, before in self._trans.items():
            known = members if number in self._synchronised else before
            self._trans[number] = tuple(n for n in members if n in known)

    def _begin(self, change: Configuration) -> None:
        self.running = True
        self._own = {number: service for number, service in self._all.items() if not service.is_absent}
        self._ring_id = change.ring_id
        self._barrier = BARRIER.pack(Barrier(ExecHeader(SyncMessage.BARRIER, BARRIER.size), change.ring_id))
        self._members = change.members
        self._received = set()
        self.aisexec_members = self.serving = frozenset()
        self._levels, self.protocol_level = {}, OLDEST_LEVEL
        self._members_by_service = {}
        self._state = State.BUILDING
        self.came_along = self._transitional & set(change.members)
        self._synchronised -= self._ever_synchronised
        self._send(self._send_service_build)
        for number, service in self._own.items():
            trans = [n for n in self._trans[number] if n in change.members]
            service.sync_init(trans, self._members, change.ring_id)

    def _abort(self) -> None:
        if self._state is State.PROCESSING:
            for service in self._rounds[self._index]:
                service.sync_abort()
        self._state = State.IDLE
        self._ring_id = None
        self._unsent = None
        self.last_barrier_sent = False

    @property
    def all_run_aisexec(self) -> bool:
        """True if no member runs corosync."""
        return self.aisexec_members.issuperset(self._members)

    @property
    def wait(self) -> SyncWait | None:
        """Implements `Context.sync_wait`."""
        if self._state is State.IDLE:
            return None
        subject = "the list of services" if self._state is State.BUILDING else self._subjects[self._index]
        return SyncWait(frozenset(self._members) - self._received, subject)

    def runs_corosync(self, nodeid: int) -> bool:
        """Return True if a member's service list has arrived, and lacks aisexec's mark."""
        has_arrived = self._state is not State.BUILDING or nodeid in self._received
        return has_arrived and nodeid not in self.aisexec_members

    def members_with(self, service: int) -> frozenset[int]:
        """Return the aisexec members whose service list includes this service."""
        return self.aisexec_members & self._members_by_service.get(service, frozenset())

    # Messages.

    def deliver(self, nodeid: int, message: bytes) -> None:
        """Handle a message of the Totem group "sync"."""
        if len(message) < EXEC_HEADER.size:
            self._host.anomaly(nodeid, f"sync message of {len(message)} bytes")
            return
        if message == self._barrier:  # a large ring delivers hundreds, so do not decode them
            self._on_barrier(nodeid)
            return
        kind = EXEC_HEADER.unpack(message).id
        if kind == SyncMessage.SERVICE_BUILD and len(message) >= SERVICE_BUILD.size:
            self._on_service_build(nodeid, SERVICE_BUILD.unpack(message))
        elif kind == SyncMessage.BARRIER and len(message) >= BARRIER.size:
            if BARRIER.unpack(message).ring_id == self._ring_id:  # corosync does not clear the padding
                self._on_barrier(nodeid)
        else:
            self._host.anomaly(nodeid, f"sync message {kind} of {len(message)} bytes")

    def _on_service_build(self, nodeid: int, build: ServiceBuild) -> None:
        if self._state is not State.BUILDING or build.ring_id != self._ring_id:
            return
        if not 0 <= build.service_list_entries <= SYNC_SERVICES_MAX:
            self._host.anomaly(nodeid, f"service list of {build.service_list_entries} entries")
            return
        for number in build.service_list[: build.service_list_entries]:
            if not 0 <= number < SERVICES_COUNT_MAX:
                self._host.anomaly(nodeid, f"service {number} in a service list, limit {SERVICES_COUNT_MAX}")
                continue
            self._members_by_service[number] = self._members_by_service.get(number, frozenset()) | {nodeid}
        level, _, arriving, *mark = build.service_list[-len(AISEXEC_MARK) - 3 :]
        is_aisexec = tuple(mark) == AISEXEC_MARK
        if is_aisexec:
            self.aisexec_members |= {nodeid}
            self._levels[nodeid] = level
        if not (is_aisexec and arriving == ARRIVING):
            self.serving |= {nodeid}
        if not self._all_received(nodeid):
            return
        if outdated := [member for member, level in self._levels.items() if level < OLDEST_LEVEL]:
            self._abort()  # no member completes this ring, because our barriers are never sent
            for member in sorted(outdated):
                self._host.refuse_outdated(member)
        else:
            self.protocol_level = min(self._levels.values(), default=OLDEST_LEVEL)
            rounds = self._plan_rounds()
            self._rounds = [[self._own[number] for number in ids if number in self._own] for ids in rounds]
            self._subjects = [ROUND_SUBJECTS[bisect_right(ROUND_STARTS, ids[0])] for ids in rounds]
            self._start(0)

    def _plan_rounds(self) -> list[list[int]]:
        """Divide the service ids into rounds. All members get the same rounds from the same service lists."""
        are_shared = self.all_run_aisexec
        numbers = sorted({*self._own, *self._members_by_service})
        rounds = groupby(numbers, lambda number: bisect_right(ROUND_STARTS, number) if are_shared else number)
        return [list(group) for _, group in rounds]

    def _on_barrier(self, nodeid: int) -> None:
        if self._state is not State.PROCESSING or not self._all_received(nodeid):
            return
        for service in self._rounds[self._index]:
            service.sync_activate()
            self._synchronised.add(service.id)
            self._ever_synchronised.add(service.id)
        if self._index + 1 < len(self._rounds):
            self._start(self._index + 1)
            return
        self._state = State.IDLE
        self.running = self.last_barrier_sent = False
        self._host.on_synchronised()

    def _all_received(self, nodeid: int) -> bool:
        if nodeid in self._members:
            self._received.add(nodeid)
        return len(self._received) == len(self._members)

    # Steps.

    def _start(self, index: int) -> None:
        self._state = State.PROCESSING
        self._index, self.is_paced = index, False
        self._sending = self._rounds[index]
        self._received = set()
        self._send(self._process)

    def token_passed(self) -> None:
        """Run one step for each token visit, so that no service holds up the token."""
        step, self._unsent = self._unsent, None
        if step is None or step():
            return
        if not self.is_paced:
            self._send(step)
            return
        self._unsent = step
        if self._pause is None or not self._pause.pending:
            self._pause = self._host.call_later(PACED_STEP_INTERVAL, self._host.call_when_token_passed)

    def _send(self, step: Callable[[], bool]) -> None:
        """Run `step` after the next token visit, and again after each visit until it succeeds."""
        if step == self._send_service_build and step():
            return
        self._unsent = step
        self._host.call_when_token_passed()

    def _send_service_build(self) -> bool:
        assert self._ring_id is not None
        numbers = tuple(self._own)
        header = ExecHeader(SyncMessage.SERVICE_BUILD, SERVICE_BUILD.size)
        about_us = PROTOCOL_LEVEL, HAS_CHARTERS, 0 if self._host.ready else ARRIVING, *AISEXEC_MARK
        unused = (0,) * (SYNC_SERVICES_MAX - len(numbers) - len(about_us))
        build = ServiceBuild(header, self._ring_id, len(numbers), (*numbers, *unused, *about_us))
        return self._host.multicast_sync(SERVICE_BUILD.pack(build))

    def _process(self) -> bool:
        assert self._ring_id is not None
        self._sending = [service for service in self._sending if not service.sync_process()]
        if self._sending:
            return False
        self._unsent = None
        if not self._send_barrier():
            self._send(self._send_barrier)
        return True

    def _send_barrier(self) -> bool:
        assert self._ring_id is not None
        sent = self._host.multicast_sync(self._barrier)
        self.last_barrier_sent = sent and self._index + 1 == len(self._rounds)
        return sent
