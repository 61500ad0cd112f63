"""Carrying out what the executive leaves behind, in its order."""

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
    """Frames leave first, what is for clients comes behind the token that everybody waits for."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        server: Server,
        timing: Timing,
        others: Callable[[ExecutiveEffect], object],
    ) -> None:
        """others: carries out one that is neither a frame nor for a client."""
        self._executive = executive
        self._transport = transport
        self._server = server
        self._timing = timing
        self._others = others
        self.more_than_traffic = True
        """Something else than frames and clients' words was among them, since this was last set to False."""

    def carry_out(self, effects: list[ExecutiveEffect]) -> None:
        """In order; clients are told at the end."""
        others = [effect for effect in effects if not isinstance(effect, FOR_CLIENTS)]
        backlog = self._executive.totem.backlog
        while others:
            sent = send_frames(self._transport, others, self._timing, backlog)
            if sent < len(others):
                self.more_than_traffic = True
                self._others(others[sent])
            del others[: sent + 1]
        for effect in effects:
            if isinstance(effect, FOR_CLIENTS):
                self.tell_clients(effect)

    def tell_clients(self, effect: ExecutiveEffect) -> None:
        """One that is for them."""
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
