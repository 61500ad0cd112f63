"""Supplies the values of cmap's statistics map, including those that corosync derives from its counters."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence

from aisexec.services.corosync.cmap.stats_map import CONNECTION_KEYS, Connection
from aisexec.totem.ring import CONTINUOUS_GATHER_WARNING
from aisexec.totem.stack import Totem
from aisexec.turn.runner import Runner
from aisexec_ipc.server.connection import Connection as ServerConnection


class Statistics:
    """The daemon's implementation of cmap's `stats_map.Source`, which documents the methods."""

    def __init__(self, counters: Callable[[], Iterator[tuple[str, int]]], runner: Runner) -> None:
        self.counters = counters
        self._runner = runner
        self._connections = runner.server.connections
        self._totem = runner.executive.totem

    def connections(self) -> Iterator[Connection]:
        return map(_figures, self._connections.values())

    def connection(self, client: int) -> Connection | None:
        closing = self._runner.closing
        if closing is not None and closing.id == client:
            return _figures(closing)
        found = self._connections.get(client)
        return None if found is None else _figures(found)

    def pauses(self) -> Sequence[tuple[int, float]]:
        epoch = time.time() - time.monotonic()
        return [
            (round((epoch + at) * 1000), duration * 1000) for at, duration in self._totem.stats.pauses
        ]

    def forget_pauses(self) -> None:
        self._totem.stats.pauses.clear()


def _figures(connection: ServerConnection) -> Connection:
    figures = {name: getattr(connection.stats, name) for name in CONNECTION_KEYS}
    return Connection(connection.service, connection.creds.pid, connection.id, figures)


def derived(totem: Totem, now: float, send_failures: int) -> Iterator[tuple[str, int]]:
    """Yield the statistics that corosync derives from its counters every 1.5 seconds."""
    firewall = totem.stats.continuous_gather > CONTINUOUS_GATHER_WARNING
    yield "stats.srp.continuous_sendmsg_failures", send_failures
    yield "stats.srp.firewall_enabled_or_nic_failure", int(firewall)
    yield "stats.srp.time_since_token_last_received", round((now - totem.token_received_at) * 1000)
    yield "stats.pg.msg_queue_avail", totem.slots_free()
    yield "stats.pg.msg_reserved", totem.frames_waiting()
