"""Named limits of the executive and its services. Totem and the IPC layer have their own."""

from typing import Final

SERVICES_COUNT_MAX: Final = 64
"""Service ids on the wire must be below this; corosync indexes a table of this size without checking."""

SYNC_SERVICES_MAX: Final = 128
"""The maximum number of entries in a service list on the wire."""

CLIENT_EVENT_LIST_MAX: Final = 128
"""Maximum number of list entries in a cpg event; the C library copies them to stack arrays of this size."""

PROCESSES_MAX: Final = 65536
"""The maximum number of processes that a node tracks in all cpg groups of the cluster."""

JOINLIST_ENTRIES_MAX: Final = 1000
"""The maximum number of processes in one cpg join list, so that a long list does not delay the token."""

JOIN_EVENTS_MAX: Final = 16384
"""Maximum number of events a group's pending joins may cause on this node (joins times local members)."""

ITERATIONS_PER_CLIENT_MAX: Final = 64
"""The maximum number of iterations that one cpg client may have open."""

ITERATION_ENTRIES_MAX: Final = 8 * PROCESSES_MAX
"""Maximum number of entries in all open cpg iterations. Beyond it, the client with the most loses them."""

PENDING_LEAVES_MAX: Final = 65536
"""The maximum number of procleave messages for dead clients that may wait for space in the send queue."""

HELD_EVENTS_MAX: Final = 65_536
"""The maximum number of client events held back until all services have synchronised. More are sent early."""

ADMISSION_VISITS: Final = 4
"""Client messages are accepted until the send queue holds frames for this many token visits.

A longer queue would delay every client's next message. A short one costs no throughput, because it is
refilled after each visit.
"""

QUEUE_CRITICAL_PERCENT: Final = 75
"""Clients are throttled when the send queue is this many percent full."""

QUEUE_RELAXED_PERCENT: Final = 70
"""Throttled clients may continue when the send queue is less than this many percent full."""

SERVICE_TIMERS_MAX: Final = 1024
"""The maximum number of timers of all services together, including cancelled ones that are still queued."""

VOTES_UNSENT_MAX: Final = 64
"""Maximum number of votequorum messages waiting for space in the send queue. More are refused or dropped."""

LOG_INTERVAL: Final = 10.0
"""The minimum seconds between log lines about the same fault of the same node or client."""

MAP_BYTES_MAX: Final = 256 * 1024 * 1024
"""The size in bytes of the configuration map beyond which clients may not add to it."""

MAP_CLIENT_CONFIGURED_MAX: Final = 256
"""Maximum number of client-created keys that a reload would remove; it notifies all their tracks at once."""

CMAP_ITERATIONS_PER_CLIENT_MAX: Final = 256
"""The maximum number of iterations that one cmap client may have open."""

CMAP_TRACKS_PER_CLIENT_MAX: Final = 256
"""The maximum number of tracks that one cmap client may have."""

CMAP_TRACKS_MAX: Final = 1024
"""The maximum number of cmap tracks of all clients together, since one change may notify all of them."""

STATS_TRACKS_MAX: Final = 128
"""Maximum number of tracks on the statistics map; each gets 13 events when a client connects or leaves."""

STATS_INTERVAL: Final = 1.5
"""The seconds between checks of the statistics that a client tracks."""

STATS_CACHE: Final = 0.02
"""The seconds for which statistics are cached, since a client that reads one usually reads them all."""

RELOAD_REQUESTS_MAX: Final = 64
"""The maximum number of clients that wait for a reload to begin. Further ones get TRY_AGAIN."""

RELOAD_CHECK_TIMEOUT: Final = 15.0
"""The seconds that other nodes get to check their configuration files before a reload is abandoned."""

RELOAD_ERRORS_LOGGED_MAX: Final = 100
"""The maximum number of errors in a configuration file that a reload logs individually. All are counted."""

RELOAD_READ_INTERVAL: Final = 0.2
"""The minimum seconds between the starts of two configuration reads that other nodes have requested."""

CFG_OUTBOX_MAX: Final = 16
"""The maximum number of cfg commands to nodes that wait for space in the send queue. More are dropped."""

WATCHED_RESOURCES_MAX: Final = 256
"""The maximum number of resources that the watchdog service monitors, each with its own timer."""
