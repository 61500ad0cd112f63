"""Every time limit of the daemon's exit, in seconds, in the order of the stages in aisexec.node.exit.stages.

The services, the node and the quorum device's stop command all use this module, so it imports none of them.
Two further times belong to other rules: lock holders get `lease_length.STOPPING`, as after an expired lease,
and each action of a service has the timeout that amf.conf gives it.
"""

from typing import Final

LEAVE_POLL: Final = 0.01
"""The interval at which the daemon tests whether it may exit."""

# Transfers of data that only this node has.

TRANSFER_TIMEOUT: Final = 300.0
"""How long a stopping node waits for transfers, in total."""

SYNC_TIMEOUT: Final = 30.0
"""How long it waits for a synchronisation to show whether any member lacks data."""

SETTLE_TIMEOUT: Final = 2.0
"""How long it waits for the exchange after a synchronisation or transfer, which a failing disk can block."""

# Work that the exit would interrupt.

GAP_MAX: Final = 5.0
"""How long the daemon waits for something that is due, but is no action and so has no timeout.

The time counts from the request to exit, and again from the end of each action.
"""

SUCCESSOR_WAIT_MAX: Final = 120.0
"""How long a primary's shutdown waits for a current replica. A full copy could outlast systemd's limit."""

# The stops of services, lock holders and hooks.

PROGRAMS_END_TIMEOUT: Final = 60.0
"""The time that local processes get to stop.

The services of amf.conf that are still stopping then also get their stop timeouts. Unless something has
failed, the shutdown also lasts until none of their actions has run for this long. The guard kills the rest.
"""

HANDOVER_WAIT_MAX: Final = 30.0
"""How long a shutdown waits for other services while none of their actions runs.

A restart waits equally long for the AMF-aware services to move.
"""

PROGRESS_INTERVAL: Final = 1.0
"""The interval at which a shutdown tests whether those services are making progress."""

SYNC_WAIT: Final = 1.0
"""How long a synchronisation, and then the ledger's decision, may each delay a shutdown.

The time counts from the beginning of each and not from the request to exit, because this node may delay them.
"""

SYNC_WAIT_MAX: Final = 300.0
"""How long a shutdown that takes quorum waits for a synchronisation, during which no member reports stops."""

COMMIT_MARGIN: Final = 5.0
"""The time that a change of votes gets for its commit, beyond the old lease for which it may wait."""

HOLDERS_POLL: Final = 0.02
"""The interval at which the lock service tests whether local clients still hold locks."""

ALERTS_TIMEOUT: Final = 2.0
"""How long a shutdown waits for the alerts in flight, which another node would otherwise repeat."""

# A demoted primary's wait for its replicas. These also apply to a demotion without an exit.

RECEIPT_WAIT_MAX: Final = 30.0
"""How long a demoted primary waits until its replicas have received its last position, in total."""

POSITION_RETRY_TIME: Final = 4.0
"""How long that wait outlasts failed queries of the position. The poller repeats them after an action."""

GAIN_WAIT_MAX: Final = 5.0
"""The time after which a replica that has received nothing more is given up."""

LINK_WAIT_MAX: Final = 1.0
"""The same for a replica that does not follow. Its report may be older than the demotion."""

RECORD_WAIT_MAX: Final = 1.0
"""The part of RECEIPT_WAIT_MAX for the delivery of the record in which replicas are stale."""

# The last messages and writes.

JOBS_TIMEOUT: Final = 2.0
"""How long the daemon waits for the puts in flight, and for the return of its workers' jobs."""

LEAVE_FLUSH_TIMEOUT: Final = 1.0
"""How long the daemon waits for the token to take the services' final messages."""

WRITE_TIMEOUT: Final = 1.0
"""How long it waits for the disk to take the changes that no client has awaited, such as a job's `ack`."""

CATCH_UP_TIMEOUT: Final = 0.1
"""How long a restart waits to deliver all messages, without which it hands over nothing."""

DRAIN_TIME: Final = 0.25
"""The time that clients get to read the events already sent to them, after the node has left the ring."""

# systemd.

STOP_PROGRESS_INTERVAL: Final = 1.0
"""The interval at which the daemon reports to systemd that its exit is still in progress."""

STOP_EXTENSION: Final = 30.0
"""How long each of those reports keeps systemd from killing the daemon."""

# The stop command of the quorum device, which keeps the device's vote until the daemon has exited.

JOB_INTERVAL: Final = 0.2
"""The interval at which the command queries systemd."""

EXIT_INTERVAL: Final = 0.02
"""The interval at which it tests for a process's exit. The lease runs meanwhile if the daemon restarts."""

DAEMON_ANSWER_TIMEOUT: Final = 10.0
"""The time after which a daemon that has not begun to stop is left to systemd."""

DEVICE_TIMEOUT: Final = 90.0
"""The time after which a device that ignores SIGTERM is killed. It is systemd's default."""

ORPHAN_TIMEOUT: Final = 1.0
"""The same for a device whose daemon has exited. It has no vote to withdraw, and must not delay a restart."""
