"""A gRPC connection of the gateway without sockets, on a store that answers when it is told to."""

from types import SimpleNamespace

from aisexec_ipc import kv
from aisexec_ipc.kv_filters import Filtered
from aisexec_tools.gateway.grpc_server import GrpcConnection
from aisexec_tools.gateway.limits import Budget


def result_for(request):
    """Return a result that fits a read or a write of keys, or None for another request."""
    request = request.operation if isinstance(request, Filtered) else request
    if isinstance(request, kv.Txn):
        return kv.Branch(True, tuple(map(result_for, request.success)))
    if isinstance(request, kv.Put):
        return kv.Found(5, 0, ())
    if isinstance(request, kv.Range | kv.Delete):
        return kv.Found(5, 1, (kv.Entry(request.key, b"value", 2, 3, 1, 0),))
    return None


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
        """Answer the reads and writes of keys. Other calls stay open."""
        calls, self.calls = self.calls, []
        for request, callback in calls:
            if (result := result_for(request)) is not None:
                callback(kv.Answer(1, kv.Header(1, 1, 5, 1), result))

    def output(self):
        """Return all that the connection would write now."""
        data = b""
        while self.connection.has_output():
            data += self.connection.take_output()
        return data
