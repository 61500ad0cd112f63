"""The effects that the executive asks its driver to carry out, in order."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from aisexec.config.types.options import FileTask
from aisexec.journal.steps import Step
from aisexec.totem.types import Effect
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layout import Buffer


class Respond(NamedTuple):
    """Answer a client's synchronous request. A long response is a tuple of immutable parts."""

    client: int
    message: bytes | tuple[Buffer, ...]


class Event(NamedTuple):
    """Send an event to a client. The event is the concatenation of `parts`."""

    client: int
    parts: tuple[Buffer, ...]


class Events(NamedTuple):
    """Send the same event to several clients."""

    clients: tuple[int, ...]
    parts: tuple[Buffer, ...]


EventEffect = Event | Events | EventBatch


class CloseClient(NamedTuple):
    """Disconnect a client that violated the protocol."""

    client: int
    reason: str


class Shutdown(NamedTuple):
    """Exit the daemon. With `leave`, the node first leaves the ring cleanly."""

    reason: str
    exit_code: int
    leave: bool


class WriteJournal(NamedTuple):
    """Carry out a journal step outside the event loop, then call `journal_written`."""

    step: Step


class ReadConfiguration(NamedTuple):
    """Read and check the configuration file outside the event loop, then call `configuration_read`."""

    serial: int
    task: FileTask | None = None


class StoreExpectedVotes(NamedTuple):
    """Persist the highest number of expected votes."""

    votes: int


class Reconfigured(NamedTuple):
    """Apply a reloaded configuration to the network, the log and the files."""

    world: object


class NodesLearned(NamedTuple):
    """Send to the nodes at these addresses from now on. Only a node without a nodelist has this effect."""

    addresses: Mapping[int, str]


class TotemKeysChanged(NamedTuple):
    """A client has set `totem.*` keys in cmap. The driver must call `change_settings`."""


class LoggingKeysChanged(NamedTuple):
    """A client has set `logging.*` keys in cmap. The driver must reconfigure the log."""


class ReopenLogs(NamedTuple):
    """Reopen the log files, then answer the client with `done` or `failed`."""

    client: int
    done: bytes
    failed: bytes


ExecutiveEffect = (
    Effect
    | Respond
    | EventEffect
    | CloseClient
    | Shutdown
    | StoreExpectedVotes
    | WriteJournal
    | ReadConfiguration
    | Reconfigured
    | NodesLearned
    | TotemKeysChanged
    | LoggingKeysChanged
    | ReopenLogs
)


FOR_CLIENTS = (EventBatch, Event, Events, Respond, CloseClient)
"""The effects for clients. The driver sends the frames of the same turn first."""
