"""Tells subscribed clients which services are active on this node, and when their lease ends.

A client that polled could miss a move just before the daemon exits or hangs, and would keep a wrong answer.
So the notice is sent in the step that withdraws an assignment, before another node can get it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from aisexec.services.base.service import Client
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.trouble import failure_of, interruption_of
from aisexec.services.failover.amf.table.state import is_adoptable
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, AmfRequest, pack_document, pack_text

REVIEW_INTERVAL, REVIEWED_MAX = 0.25, 16
"""The period and the number of units of a review. It finds what changes no assignment, such as a restart."""


class ActiveServices:
    """Serves TRACK_ACTIVE. It does no work while no client has subscribed."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, takeover: Takeover, supervisor: Supervisor
    ) -> None:
        self._context = local.host.context
        self._status, self._local, self._takeover, self._supervisor = status, local, takeover, supervisor
        self.clients: set[int] = set()
        self._sent: dict[str, bool] = {}
        self._sent_lease: object = None
        self._sent_cluster: object = None
        self._unreviewed: list[int] = []
        self._timer: Alarm | None = None

    def on_request(self, client: Client, message: bytes) -> None:
        """Subscribe a client. Its first notice lists all services."""
        self._context.respond(client.id, pack_text(AmfRequest.TRACK_ACTIVE, CsError.OK))
        self.clients.add(client.id)
        self._sent_cluster = None
        self._review()

    def _review(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._context.call_later(REVIEW_INTERVAL, self._review) if self.clients else None
        units = self._unreviewed or list(self._local.runners)
        self._unreviewed = units[REVIEWED_MAX:]
        self.update(units[:REVIEWED_MAX])

    def update(self, units: Iterable[int] | None) -> None:
        """Send what has changed about the lease, and about the services of these units, or of all."""
        if not (self.clients and self._status.is_guard_ready):
            return
        cluster, runners = self._status.table.cluster, self._local.runners
        is_all = units is None or cluster is not self._sent_cluster
        found = {one.label: False for kind in (cluster.groups, cluster.instances) if is_all for one in kind}
        for number in runners if is_all else filter(runners.__contains__, units or ()):
            found |= self._states(number)
        end, offset = self._supervisor.service_lease.guard_lease_end, self._context.machine.clock_offset or 0
        lease = end and end - offset, self._takeover.services_survive_daemon
        if is_all or lease != self._sent_lease or not found.items() <= self._sent.items():
            self._sent = found if is_all else self._sent | found
            self._sent_lease, self._sent_cluster = lease, cluster
            notice = pack_document(AmfNotice.ACTIVE, json.dumps([is_all, found, *lease]).encode())
            for client in sorted(self.clients):
                self._context.event_at_once(client, notice)

    def _states(self, number: int) -> dict[str, bool]:
        """Return whether a local unit's service, and each of its numbered copies, is active here."""
        table, unit = self._status.table, self._local.runners[number].unit
        works = (claim := unit.claim) and not (claim.standby or failure_of(unit) or interruption_of(unit))
        # Until a restarted daemon has adopted a service, only the guard knows about it.
        is_adopting = self._supervisor.readoption.is_pending and is_adoptable(unit.group)
        states = {
            table.cluster.instances[one].label: bool(works and (is_adopting or number in table.actives(one)))
            for one in unit.group.instances
        }
        return states | {unit.group.label: any(states.values())}
