"""A gRPC connection of the gateway without sockets, on a store that answers when it is told to."""

from types import SimpleNamespace

from aisexec_ipc import kv
from aisexec_tools.gateway.grpc_server import GrpcConnection
from aisexec_tools.gateway.limits import Budget


class Offline:
    """It implements `Store` for its own `connection`."""

    def __init__(self):
        self.budget, self.calls, self.watches = Budget(), [], self
        peer = SimpleNamespace(store=self, budget=self.budget, refusal=None, members=lambda *_: [])
        peer.is_local = True
        self.connection = GrpcConnection(peer)

    def call(self, request, callback, is_local=False):
        self.calls.append((request, callback))
        return len(self.calls)

    def cancel(self, watch):
        """Do nothing: no watch ever begins."""

    def answer(self):
        """Answer the reads and writes of single keys and ranges. Other calls stay open."""
        calls, self.calls = self.calls, []
        for request, callback in calls:
            if isinstance(request, kv.Range | kv.Put | kv.Delete):
                callback(kv.Answer(1, kv.Header(1, 1, 5, 1), kv.Found(5, 0, ())))

    def output(self):
        """Return all that the connection would write now."""
        data = b""
        while self.connection.has_output():
            data += self.connection.take_output()
        return data
