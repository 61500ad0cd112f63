"""Finds out whether a cluster serves, from its machines and with ordinary clients instead of its status."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from typing import Any, Final, cast

from aisexec.services.data.lck.engine import Lck
from aisexec_ipc import kv
from aisexec_ipc.layouts.lck import LckStatus
from aisexec_tools.sim.cluster.history import Answered, Notified, Record
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site

ANSWER_TIME: Final = 1.5
"""Seconds within which a cluster that serves answers a client."""

FIRST_PID: Final = 400_000


class Probes:
    """The clients with which the operator tries a cluster out."""

    def __init__(self, site: Site, answer_time: float = ANSWER_TIME) -> None:
        self._site = site
        self._answer_time = answer_time
        self._pids = count(FIRST_PID)
        self.services = tuple(group.label for group in site.first.options.amf.groups)
        self.written: list[bytes] = []
        """The keys that the probes have tried to write."""

    def host_of(self, service: str) -> ConfiguredNode | None:
        """Return the machine on which all steps of a service run, if there is one."""
        for node in self._site.running:
            cluster = node.executive.options.amf
            own = (one for one in cluster.units if one.nodeid == node.nodeid)
            for unit in (one for one in own if cluster.groups[one.group].label == service):
                if all(node.guard.runs(one.name) for one in unit.components):
                    return node
        return None

    def lack(self, node: ConfiguredNode) -> str:
        """Return what the cluster fails to do for the clients of a node, or "" if it serves."""
        if stopped := [one for one in self.services if self.host_of(one) is None]:
            return f"the service {stopped[0]} does not run"
        if not self.is_lock_granted(node):
            return "some locks are not granted"
        if not self.is_write_accepted(node):
            return "the store accepts no write"
        return ""

    def is_write_accepted(self, node: ConfiguredNode) -> bool:
        self.written.append(key := b"probe-%d." % len(self.written))
        return self._ask_store(node, lambda client: client.want_put(key.decode(), "8")) is not None

    def keys(self, node: ConfiguredNode) -> frozenset[bytes]:
        """Return the keys in the store."""
        found = self._ask_store(node, lambda client: client.want_read())
        return frozenset(entry.key for entry in found.entries) if found is not None else frozenset()

    def is_lock_granted(self, node: ConfiguredNode) -> bool:
        """Return True if a client gets a free lock, and would also get one that an absent node had held."""

        def begin(client: Any) -> None:
            client.want_open(f"probe-{client.pid}")
            client.want_lock("exclusive", str(self._answer_time))

        answers = (one for one in self._records(node, "lck", begin) if isinstance(one, Answered))
        is_granted = [one.result[0] == LckStatus.GRANTED for one in answers if one.result] == [True]
        return is_granted and any(one is node and _grants_everything(one) for one in self._site.running)

    def _ask_store(self, node: ConfiguredNode, begin: Callable[[Any], None]) -> kv.Found | None:
        events = (one for one in self._records(node, "kv", begin) if isinstance(one, Notified))
        results = (one.content[0].result for one in events)
        return next((one for one in results if isinstance(one, kv.Found)), None)

    def _records(self, node: ConfiguredNode, service: str, begin: Callable[[Any], None]) -> list[Record]:
        """Run a client until it has a result or its time is up, and return its answers and events."""
        site, pid, first = self._site, next(self._pids), len(self._site.history.records)

        def own() -> Iterator[Answered | Notified]:
            records = site.history.records[first:]
            return (one for one in records if isinstance(one, Answered | Notified) and one.pid == pid)

        site.do(lambda: site.connect(node.nodeid, pid, service, begin))
        until = site.now + self._answer_time
        while site.now < until and not any(isinstance(one, Notified) or one.result for one in own()):
            site.wait(ANSWER_TIME / 15)
        site.do(lambda: node.clients.exit(pid))
        return list(own())


def _grants_everything(node: ConfiguredNode) -> bool:
    return cast("Lck", node.executive.services[Lck.id]).table.grants_everything
