"""The limits of the AMF service."""

from __future__ import annotations

from typing import Final

GROUPS_PER_MESSAGE: Final = 8
"""The maximum number of groups to schedule per delivered message, so that the token is not delayed."""

HEALTH_UNITS_MAX: Final = 128
"""The maximum number of units that one HEALTH request evaluates, so that the token is not delayed."""

LISTINGS_MAX: Final = 8
"""The most listings that are kept for clients between two pages. Others are computed again for each page."""

TROUBLE_DELAY: Final = 0.5
"""Seconds for which a unit's trouble must last before it is reported. Most recoveries are quicker."""

QUIET_TIME: Final = 60.0
"""Two failures of a unit within this many seconds count as a restart loop.

The loop is over when the unit has not failed for the same time.
"""

STATE_ROWS_MAX: Final = 200
"""The most changes of state that one HISTORY request lists. Monitors repeat that request every second."""

SHOWN_ATTRIBUTES_MAX: Final = 8
"""The most node attributes that the status shows for one replica."""

SHOWN_ATTRIBUTE_TEXT_MAX: Final = 64
"""The most characters that the status shows of an attribute's name, and of its value."""

SLOW_ACTION_TIME: Final = 1.0
"""Seconds after which the status shows a running action, and the history records even a routine one."""

TEXT_MAX: Final = 200
"""The maximum size in bytes of a reason or note in a message. Longer texts are truncated."""

AMF_UNSENT_MAX: Final = 65_536
"""AMF's outbox is full when this many messages are waiting for room in the send queue."""

AMF_UNSENT_BYTES_MAX: Final = 16 * 1024 * 1024
"""AMF's outbox is full when its waiting messages total this many bytes."""

ATTRIBUTE_BYTES_MAX: Final = 4096
"""The maximum size in bytes of a request that sets a node attribute, including name and value."""

ATTRIBUTES_MAX: Final = 15_000
"""The maximum number of node attributes in the whole cluster, including those that describe replicas."""

AGENT_ACTIONS_MAX: Final = 256
"""The maximum number of queued actions for one OCF resource. Further notify actions are skipped."""

ADDRESSES_AT_ONCE_MAX: Final = 128
"""The most virtual IPs that a unit adds or removes together. The answers to their probes fit a socket."""

SLOTS_MAX: Final = 16
"""The most starts and monitors that a node runs at once. Further ones wait for a slot.

Even an overloaded node begins this many in each SLOT_TIME, so a small machine must be able to keep up.
"""

SLOT_TIME: Final = 1.0
"""Seconds after which a start or monitor frees its slot, so that hung ones starve nothing."""

TASKS_AT_ONCE_MAX: Final = 100
"""The maximum number of tasks that a unit runs in a row before it yields to the event loop."""

PROBE_INTERVAL: Final = 60.0
"""Seconds between two probes of a systemd unit or OCF resource that should be stopped on this node."""

LOOKUP_INTERVAL: Final = 20.0
"""Seconds between two probes of an exclusive disk or virtual IP that this node should not have."""

ABSENT_MOUNT_TIME: Final = 60.0
"""Seconds for which starts still wait for the foreign mount of a node that has left, as for a restart."""

PROBES_AT_ONCE_MAX: Final = 8
"""The maximum number of probe commands that run at a time, unless a node's start or a failover waits."""

STOP_RETRY_INTERVAL: Final = 5.0
"""Seconds between attempts to stop a component that has failed to stop."""

NOTIFICATIONS_REMEMBERED_MAX: Final = 4096
"""The most agent notifications that a node remembers in order to run each once. It forgets the oldest."""

REPORT_ENTRIES_MAX: Final = 1024
"""The most leftovers, new steps or waits in one report. New steps wait for a node with more leftovers."""

MOUNT_SOURCES_MAX: Final = 1024
"""The most reports of absent nodes' mount units that a member passes on. Those of disks come first."""

FOLLOW_TIME: Final = 10.0
"""Seconds after which a replica that has not been notified of a promotion reports a trouble."""

MOVE_WAIT_MAX: Final = 8.0
"""The most seconds that a planned move waits for replicas to take their roles, to be notified, or to gain."""

MOVE_FINISH_MAX: Final = 15.0
"""Seconds after a demotion in which a move's target has to apply the last writes, before a rollback."""

ROLE_CHECK_INTERVAL: Final = 2.0
"""Seconds between two tests of a replica's role while its service is in maintenance."""

LOGGED_LINES_MAX: Final = 50
"""The most lines that are logged of the output of a failed start or `prepare` command. The last are kept."""

START_EXTENSION_MAX: Final = 3600.0
"""The most seconds by which a systemd unit can extend its start timeout. A start in a loop must end too."""
