"""Tells subscribed clients which services are active on this node, and when their lease ends.

A client that polled could miss a move just before the daemon exits or hangs, and would keep a wrong answer.
So the notice is sent in the step that withdraws an assignment, before another node can get it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Final

from aisexec.services.base.service import Client
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.trouble import failure_of, interruption_of
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, AmfRequest, pack_document, pack_text

REVIEW_INTERVAL: Final = 0.25
"""Seconds between reviews of all services. They find what changes no assignment, such as a restart."""


class ActiveServices:
    """Serves TRACK_ACTIVE. It does no work while no client has subscribed."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, takeover: Takeover, supervisor: Supervisor
    ) -> None:
        self._context = local.host.context
        self._status, self._local, self._takeover, self._supervisor = status, local, takeover, supervisor
        self.clients: set[int] = set()
        self._sent: dict[str, bool | None] = {}
        self._sent_lease: object = None
        self._timer: Alarm | None = None

    def on_request(self, client: Client, message: bytes) -> None:
        """Subscribe a client. Its first notice lists all services."""
        self._context.respond(client.id, pack_text(AmfRequest.TRACK_ACTIVE, CsError.OK))
        self.clients.add(client.id)
        self._sent_lease = None
        self._review()

    def _review(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._context.call_later(REVIEW_INTERVAL, self._review) if self.clients else None
        self.update(None)

    def update(self, units: Iterable[int] | None) -> None:
        """Send what has changed about the lease, and about the services of these units, or of all."""
        if not (self.clients and self._status.is_guard_ready):
            return
        cluster, runners = self._status.table.cluster, self._local.runners
        is_first = self._sent_lease is None
        found: dict[str, bool | None] = {}
        if units is None or is_first:
            found = dict.fromkeys(self._sent)
            found |= {one.label: False for kind in (cluster.groups, cluster.instances) for one in kind}
            units = runners
        found.update(state for number in units if number in runners for state in self._states(number))
        changes = {name: state for name, state in found.items() if is_first or self._sent.get(name) != state}
        end, offset = self._supervisor.service_lease.guard_lease_end, self._context.machine.clock_offset or 0
        lease = end and end - offset, self._takeover.services_survive_daemon
        if changes or lease != self._sent_lease:
            self._sent_lease = lease
            self._sent |= changes
            for name in (name for name, state in changes.items() if state is None):
                del self._sent[name]
            notice = pack_document(AmfNotice.ACTIVE, json.dumps([is_first, changes, *lease]).encode())
            for client in sorted(self.clients):
                self._context.event_at_once(client, notice)

    def _states(self, number: int) -> Iterator[tuple[str, bool]]:
        """Yield whether a local unit's service, and each of its numbered copies, is active here."""
        table, unit = self._status.table, self._local.runners[number].unit
        claim, instances = unit.claim, unit.group.instances
        works = claim is not None and not (claim.standby or failure_of(unit) or interruption_of(unit))
        here = {one: works and number in table.actives(one) for one in instances}
        # Until a restarted daemon has adopted its services, only the guard knows about them.
        is_adopting = works and self._supervisor.readoption.is_pending
        yield from ((table.cluster.instances[one].label, is_active) for one, is_active in here.items())
        yield unit.group.label, is_adopting or any(here.values())
