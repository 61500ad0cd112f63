"""The counters of the IPC server and of each connection.  They are never reset."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from enum import StrEnum

from aisexec_ipc._histogram import Histogram
from aisexec_ipc.server._state import ClientCounts


class CutOff(StrEnum):
    """The reasons for which the server disconnects a client."""

    RULES = "protocol violation"
    """The client sent an invalid request."""
    FAULT = "internal error"
    """The handler raised an exception on the client's request."""
    RINGS = "corrupted its rings"
    EVENTS = "does not read events"
    RESPONSES = "does not read responses"
    ALL = "largest queue at the total limit"


class Refusal(StrEnum):
    """The reasons for which the server refuses a new client."""

    HANDLER = "by the handler"
    SIZE = "message size"
    CLIENTS = "too many clients"
    PROCESS = "too many clients of one process"
    DESCRIPTORS = "descriptors"
    RINGS = "no memory for rings"


@dataclass(slots=True)
class ConnectionStats(ClientCounts):
    """The counters that corosync publishes for each connection under stats.ipcs.*, with the same names."""

    procname: str = ""
    queueing: int = 0
    """The value is 1 while events are queued in memory, and otherwise 0."""
    queued: int = 0
    """The number of events that are queued in memory."""
    sent: int = 0
    """The number of queued events that were sent since the queue was last empty."""
    invalid_request: int = 0
    overload: int = 0
    """How often the client's requests were deferred."""
    requests: int = 0
    responses: int = 0
    dispatched: int = 0
    """The number of events written to the ring."""
    send_retries: int = 0
    recv_retries: int = 0
    flow_control: int = 0
    """The current flow-control level."""
    flow_control_count: int = 0
    """How often the flow-control level has changed."""


@dataclass(slots=True)
class ServerStats:
    """The counters for all clients together."""

    accepted: int = 0
    closed: int = 0
    refused: Counter[Refusal] = field(default_factory=Counter)
    cut_off: Counter[CutOff] = field(default_factory=Counter)
    half_open_dropped: int = 0
    """Handshakes that were dropped because they timed out, or because too many were pending."""
    put_off: int = 0
    """How often a client's requests were deferred."""
    turns_cut: int = 0
    """Turns that ran out of time while clients still had requests."""
    requests_per_turn: Histogram = field(default_factory=Histogram)
    events_per_notification: Histogram = field(default_factory=Histogram)
