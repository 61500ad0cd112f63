"""The limits and times of alerts and hooks. Times are in seconds."""

from __future__ import annotations

from typing import Final

ALERTS_QUEUED_MAX: Final = 4096
"""The most events that wait for one destination. The oldest is dropped, and that is logged."""

ALERTS_PENDING_MAX: Final = 4 * ALERTS_QUEUED_MAX
"""The most unfinished events that a node remembers in case it has to take over. It forgets the oldest."""

ALERTS_FINISHED_MAX: Final = 1024
"""The number of finished deliveries that a node remembers, so that a merge does not repeat them."""

DISK_RECOVERY_TIME: Final = 45.0
"""The seconds before a disk's recovery is reported. A restarted daemon needs 30 s to find its disk slow."""

ALERT_SUBJECTS_MAX: Final = 65_536
"""The most subjects whose reported state a node remembers. Each service has two, and each node four."""

EVENT_TEXT_MAX: Final = 600
"""The most characters in an event's text. A longer one is truncated."""

HOOKS_QUEUED_MAX: Final = 64
"""The most hooks that wait for one service on one node. The oldest is dropped, and that is logged."""

HOOKS_RUNNING_MAX: Final = 8
"""The most hooks that run on a node at the same time, each for another service."""

ENTRIES_PER_MESSAGE: Final = 64
SEND_INTERVAL: Final = 0.01
"""The pause after each message. It leaves Totem's send queue to the messages of a failover."""

TICK: Final = 0.5
"""The interval at which the cluster's state is compared with what has been reported."""

PAUSE_TIME: Final = 2.0
"""The time without a tick that shows that this node has been paused."""

SERVICES_PER_STEP: Final = 50
"""The most services whose health is computed in one turn of the event loop."""

STEP_INTERVAL: Final = 0.1
"""The pause between such turns, which bounds the processor time that a large cluster spends on them."""

SETTLE_TIME: Final = 2.0
"""How long a state must differ from the reported one before that is an event."""

TRANSITION_TIME: Final = 30.0
"""The same while the cluster is changing the state by itself, and for a node or service that is new."""

MOVE_TIME: Final = 300.0
"""The same during a planned move, as long as none of its actions has failed."""
