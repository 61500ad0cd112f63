"""Carries out the executive's effects in order."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.diagnostics._timing import Timing
from aisexec.net._transport import FrameTransport
from aisexec.node.effects import FOR_CLIENTS, CloseClient, Event, Events, ExecutiveEffect, Respond
from aisexec.node.executive import Executive
from aisexec.turn._turn import send_frames
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layout import Buffer
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Server


class Effects:
    """Sends frames first and serves clients afterwards, because the whole ring waits for the token."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        server: Server,
        timing: Timing,
        others: Callable[[ExecutiveEffect], object],
    ) -> None:
        """`others` carries out an effect that is neither a frame nor for a client."""
        self._executive = executive
        self._transport = transport
        self._server = server
        self._timing = timing
        self._others = others
        self.had_host_effects = True
        """True if an effect other than a frame or client message ran since the runner cleared this flag."""

    def carry_out(self, effects: list[ExecutiveEffect]) -> None:
        """Carry out the effects in order, except that those for clients come last."""
        others = [effect for effect in effects if not isinstance(effect, FOR_CLIENTS)]
        backlog = self._executive.totem.backlog
        while others:
            sent = send_frames(self._transport, others, self._timing, backlog)
            if sent < len(others):
                self.had_host_effects = True
                self._others(others[sent])
            del others[: sent + 1]
        for effect in effects:
            if isinstance(effect, FOR_CLIENTS):
                self.send_to_clients(effect)

    def send_to_clients(self, effect: ExecutiveEffect) -> None:
        """Carry out one effect that is addressed to clients."""
        match effect:
            case Event(client, parts):
                self._event((client,), parts)
            case Events(clients, parts):
                self._event(clients, parts)
            case EventBatch():
                self._server.events(effect)
            case Respond(client, message):
                for conn in self._connected((client,)):
                    conn.respond(message)
            case CloseClient(client, reason):
                for conn in self._connected((client,)):
                    conn.close(reason)

    def _connected(self, clients: Iterable[int]) -> list[Connection]:
        connections = self._server.connections
        return [connections[client] for client in clients if client in connections]

    def _event(self, clients: Iterable[int], parts: tuple[Buffer, ...]) -> None:
        for conn in self._connected(clients):
            conn.event(*parts)
