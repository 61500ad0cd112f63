"""The messages that the lock services of different nodes exchange. Their encodings are in `codec`.

Every message has a `time`: the sender's clock in nanoseconds since 1970. Grants caused by the message take
their timestamp and fencing token from it, so that all nodes compute the same values.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.serials import Key
from aisexec.services.data.lck.table import Lock, Owner
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 21
"""The service id. corosync nodes drop its messages unread."""


class Open(NamedTuple):
    """Opens a handle on the resource `name`. The sender's id and `serial` identify the handle."""

    time: int
    name: bytes
    serial: int
    create: bool


class Close(NamedTuple):
    """Closes the sender's handle `serial` on the resource `name`."""

    time: int
    name: bytes
    serial: int


class LockRequest(NamedTuple):
    """Requests a lock through the handle `open_serial`. The sender's id and `serial` identify the lock."""

    time: int
    name: bytes
    serial: int
    open_serial: int
    client: int
    thread: int
    signal: int
    pid: int
    mode: int
    flags: int

    def to_lock(self, sender: int) -> Lock:
        """Return the table entry for this request from node `sender`."""
        time, _, serial, open_serial, client, thread, signal, pid, mode, flags = self
        make = tuple.__new__  # every node does this for every lock, and the constructors are slow
        key, opened = make(Key, (sender, serial)), make(Key, (sender, open_serial))
        return Lock(key, opened, make(Owner, (sender, client, thread)), pid, mode, flags, time, signal)


class Unlock(NamedTuple):
    """Releases the sender's lock `serial`, or cancels it if it is still waiting."""

    time: int
    serial: int


class Escalate(NamedTuple):
    """Gives the sender's request `serial` priority, because it has waited for `lck.fair_ms`."""

    time: int
    serial: int


class CheckDeadlock(NamedTuple):
    """Fails the sender's request `serial` if it is still in a wait-for cycle after `lck.deadlock_ms`."""

    time: int
    serial: int


class ForceRelease(NamedTuple):
    """Revokes the locks that one process holds on the resource `name` (`aisctl lock release`)."""

    time: int
    name: bytes
    holder_nodeid: int
    holder_pid: int


class Purge(NamedTuple):
    """Releases the orphan locks on the resource `name`."""

    time: int
    name: bytes


class ExpireNode(NamedTuple):
    """Closes all handles of a lost node whose lease has expired or that is known to be down."""

    time: int
    ring_seq: int
    lost_nodeid: int


class Leave(NamedTuple):
    """Closes all handles of the sender, which is shutting down and whose clients have stopped."""

    time: int


class SetClaim(NamedTuple):
    """The coordinator's announcement of which locks the ring `ring_seq` may grant from now on."""

    time: int
    ring_seq: int
    claim: Claim
    epoch_offset: int
    """The value of NewestQuorum.epoch_offset, or 0 if the ring has no quorum."""


class RenewLease(NamedTuple):
    """Renews the sender's lease from `sent_at`, in microseconds on its monotonic clock."""

    time: int
    sent_at: int


class Holdings(NamedTuple):
    """Reports resources that no absent node can hold: the sender held them, or knows that they are free."""

    time: int
    ring_seq: int
    held: tuple[tuple[bytes, bool], ...]
    """Pairs of a resource's name and whether it may be granted in exclusive mode."""


class Horizon(NamedTuple):
    """Precedes the sender's announcement in the state exchange; see TokenClock."""

    time: int
    horizon: int


Operation = (
    Open | Close | LockRequest | Unlock | Escalate | CheckDeadlock | ForceRelease | Purge
    | ExpireNode | Leave | SetClaim | RenewLease | Holdings | Horizon
)  # fmt: skip


class Entry(NamedTuple):
    """One item of the state exchange: a lock, or an open handle that has no locks."""

    name: bytes
    opened: Key
    lock: Lock | None = None
